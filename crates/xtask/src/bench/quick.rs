//! `cargo xtask bench quick`: three interleaved repeats of every contestant and load.

use super::Harness;
use super::cell::{self, Load};
use super::contestant::Contestant;
use super::samples::Samples;
use super::server::{self, Server};
use super::three_nodes::ThreeNodes;
use super::{amplification, published, table, targets, three_nodes_table};
use crate::probe;
use anyhow::{Context, bail};
use serde_json::json;
use std::fs::{self, File};
use std::io::Write;
use std::path::Path;
use std::time::Instant;

const LOADS: [Load; 5] = [
    Load::Put { records: 500, connections: 8 },
    Load::Put { records: 500, connections: 16 },
    Load::Put { records: 100, connections: 8 },
    Load::Put { records: 100, connections: 16 },
    Load::Read { connections: 8 },
];

/// Runs the suite, prints its tables and saves them in the target directory. Fails if a target is missed.
pub fn quick(harness: &Harness) -> anyhow::Result<()> {
    let contestants: Vec<Contestant> =
        Contestant::ALL.into_iter().filter(|contestant| takes_part(*contestant, harness)).collect();
    let started = Instant::now();
    let before = machine(&harness.folder)?;
    let mut raw = File::create(harness.folder.join("quick.jsonl"))?;
    let (samples, three, command_lines) = measure(harness, &contestants, &mut raw)?;
    eprintln!("   write amplification");
    let cost = amplification::measure(harness).context("write amplification")?;
    let after = machine(&harness.folder)?;

    let mut rows = contestants.clone();
    rows.push(Contestant::Sink);
    let mut verdicts = targets::check(&LOADS, &samples, &cost);
    verdicts.extend(targets::check_three_nodes(&three, &samples));
    let mut page = format!(
        "commit {}{}, release profile, 64 shards (three nodes: 8), limits off, {} interleaved repeats, {:.0} s in total\n\n\
         - before: {before}\n- after: {after}\n",
        published::commit(harness.workspace)?,
        if harness.options.as_built { " (binaries from an earlier build)" } else { "" },
        harness.options.repeats(),
        started.elapsed().as_secs_f64()
    );
    page += &table::classes(&command_lines);
    page += &table::cells(&LOADS, &rows, &samples);
    page += &table::costs(&cost);
    page += &three_nodes_table::page(&three, &samples);
    page += "\nTargets:\n\n";
    for (holds, line) in &verdicts {
        page += &format!("- {}: {line}\n", if *holds { "met" } else { "MISSED" });
    }
    let path = harness.folder.join("quick.md");
    fs::write(&path, &page)?;
    println!("{page}\nsaved as {}", path.display());
    let missed = verdicts.iter().filter(|(holds, _)| !holds).count();
    if missed > 0 {
        bail!("{missed} of {} targets missed", verdicts.len());
    }
    Ok(())
}

/// Probes the machine, and prints and returns the result.
fn machine(folder: &Path) -> anyhow::Result<String> {
    let disk = probe::disk_bytes_per_second(folder)? / f64::from(1 << 20);
    let machine = format!("{}; {disk:.0} MiB/s of sequential writes with a sync per MiB", probe::text(folder)?);
    eprintln!("   machine: {machine}");
    Ok(machine)
}

fn takes_part(contestant: Contestant, harness: &Harness) -> bool {
    contestant.install(harness).inspect_err(|error| eprintln!("   without {}: {error:#}", contestant.name())).is_ok()
}

type Started = Vec<(Contestant, String)>;

/// Each repeat restarts every contestant, in rotating order, and ends with the three-node cluster.
fn measure(
    harness: &Harness,
    contestants: &[Contestant],
    raw: &mut File,
) -> anyhow::Result<(Samples, ThreeNodes, Started)> {
    let (mut samples, mut three) = (Samples::default(), ThreeNodes::default());
    let mut command_lines = Started::new();
    let repeats = harness.options.repeats();
    for repeat in 0..repeats {
        let mut order = contestants.to_vec();
        order.rotate_left(repeat % contestants.len());
        if repeat == 0 {
            order.push(Contestant::Sink);
        }
        for contestant in order {
            let server = Server::start(harness, contestant, server::SHARDS)?;
            if repeat == 0 {
                command_lines.push((contestant, server.command_line.clone()));
            }
            for load in LOADS {
                if matches!(load, Load::Read { .. }) && !contestant.has_streams() {
                    continue;
                }
                let name = contestant.name();
                let sample = cell::run(harness, &server, load).with_context(|| format!("{name}: {}", load.name()))?;
                eprintln!("   {}/{repeats} {name}: {}: {:.0}/s", repeat + 1, load.name(), sample.records_per_second);
                writeln!(
                    raw,
                    "{}",
                    json!({ "contestant": name, "load": load.name(), "repeat": repeat, "client": sample.raw })
                )?;
                samples.add(load, contestant, sample);
            }
            // Kill the server. Only the write amplification run measures a graceful stop.
            drop(server);
        }
        three.repeat(harness, repeat, raw)?;
    }
    Ok((samples, three, command_lines))
}
