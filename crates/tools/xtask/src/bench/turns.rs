//! `cargo xtask bench turns`: the CPU time of two servers for the same work.
//!
//! Two clusters take short turns, and each is paused during the other's turn. A change in the machine's
//! speed therefore affects both alike, and the machine need not be idle.

mod costs;
mod rows;

use super::deployment::Deployment;
use super::tables::{self, number};
use super::traffic::Traffic;
use super::{Harness, Options, Suite, anabranch, job, measure};
use crate::workspace::Workspace;
use anyhow::{Context, ensure};
use costs::{Costs, Ratio, ThreadTimes};
use rows::Row;
use rustix::process::Signal;
use serde_json::Value;
use std::path::Path;
use std::time::{Duration, Instant};

pub use rows::SHARED_NAMES;

/// Enough that no call and no stored block repeats an event.
const EVENTS: u32 = 1 << 15;
const TRIAL_TURNS: usize = 2;
/// The time for the timers that have expired during a pause. It also keeps polls within their shards' limit.
const RESUME_TIME: Duration = Duration::from_millis(25);
/// A subscription ends after five minutes, and the load generator does not renew it.
const CLIENT_AGE_MAX: Duration = Duration::from_secs(240);
/// The server may need this much of the baseline's CPU time, plus the ratio's error.
const RATIO_MAX: f64 = 1.05;
const HEAD: [&str; 7] =
    ["row", "load", "CPU µs/record", "ratio", "client CPU µs/record", "bytes between nodes/record", "other"];

/// The baseline's cluster, and that of the server under test.
type Pair = [Deployment; 2];

/// Prints and saves the table. Fails if a row is clearly worse than with the baseline.
pub fn run(workspace: &Workspace, suite: Suite, options: Options) -> anyhow::Result<()> {
    let rows = rows::select(&options.only)?;
    let mut harness = Harness::prepare(workspace, suite, options)?;
    harness.write_events(EVENTS)?;
    job::write_certificate(&harness.folder)?;

    let baseline = harness.options.baseline.as_ref().unwrap_or(&harness.server);
    let is_judged = !harness.options.trial && !harness.options.links.are_shaped();

    let mut lines = Vec::new();
    let mut worse = Vec::new();
    for sharing in rows.chunk_by(Row::shares_clusters) {
        let mut pair = start(&harness, baseline, &sharing[0])?;
        for row in sharing {
            let failed = || format!("{} failed; the servers' logs are in {}/logs", row.name, harness.folder.display());
            let costs = take_turns(&harness, &mut pair, row).with_context(failed)?;
            let ratio = Ratio::of(&costs);
            if is_judged && ratio.typical - ratio.error > RATIO_MAX {
                worse.push(row.name);
            }

            let line = cells(row, &costs, ratio);
            eprintln!("   {}", line.join("; "));
            lines.push(line);
        }
    }

    let text = format!("Pairs are baseline / server.\n\n{}", tables::table(&HEAD, lines.into_iter()));
    let path = harness.folder.join("turns.md");
    std::fs::write(&path, &text)?;
    println!("{text}\nsaved as {}", path.display());
    ensure!(worse.is_empty(), "over {RATIO_MAX} times the baseline's CPU time: {}", worse.join(", "));
    Ok(())
}

fn start(harness: &Harness, baseline: &Path, row: &Row) -> anyhow::Result<Pair> {
    eprintln!("   starting two clusters with {} shards", row.shards);
    let start =
        |name, binary| anabranch::start_for_turns(harness, row.system, name, binary, row.shards, row.is_encrypted());
    let mut pair = [start("baseline", baseline)?, start("server", &harness.server)?];
    // The first use of memory is slow.
    if row.allows_warm_up() && !harness.options.trial {
        take_turns(harness, &mut pair, &Row { shards: row.shards, ..rows::PUT }).context("warm up")?;
    }
    Ok(pair)
}

/// Leaves both clusters running, unless the row counts their files.
fn take_turns(harness: &Harness, pair: &mut Pair, row: &Row) -> anyhow::Result<[Costs; 2]> {
    let turns = if harness.options.trial { TRIAL_TURNS } else { row.turns * harness.options.repeats() };
    let mut costs = [Costs::default(), Costs::default()];
    let mut opening_turns = 0;
    while costs[0].turns_us.len() < turns {
        take_turns_with_new_clients(pair, row, turns, &mut costs)?;
        opening_turns += 1;
    }

    if row.counts_files() {
        for (cluster, costs) in pair.iter_mut().zip(&mut costs) {
            let records = costs.records / turns as f64 * (turns + opening_turns) as f64;
            costs.stored_share = Some(measure::stored_share(harness, cluster, records)?);
        }
    }
    Ok(costs)
}

/// Adds to `costs` until they have this many `turns`, or the clients are too old for another.
fn take_turns_with_new_clients(pair: &mut Pair, row: &Row, turns: usize, costs: &mut [Costs; 2]) -> anyhow::Result<()> {
    let opened = Instant::now();
    // The first turn opens the readers, which can take longer than a cluster may pause.
    for cluster in &mut *pair {
        cluster.spawn_generator(&row.command(cluster))?;
        cluster.request("turn")?;
    }
    let traffic = [Traffic::now(&pair[0].peers)?, Traffic::now(&pair[1].peers)?];

    for turn in costs[0].turns_us.len()..turns {
        // The order alternates, so that a drift favours neither.
        for side in [turn % 2, 1 - turn % 2] {
            if row.allows_pauses() {
                pair[1 - side].signal(Signal::STOP)?;
            }
            take_turn(&mut pair[side], &mut costs[side])?;
        }
        if opened.elapsed() > CLIENT_AGE_MAX {
            break;
        }
    }

    pair.iter().try_for_each(|cluster| cluster.signal(Signal::CONT))?;
    for ((cluster, costs), before) in pair.iter_mut().zip(costs).zip(&traffic) {
        let peer_bytes = Traffic::now(&cluster.peers)?.peer_bytes_since(before);
        costs.peer_bytes = peer_bytes.map(|bytes| bytes + costs.peer_bytes.unwrap_or(0));
        cluster.kill_client();
    }
    Ok(())
}

fn take_turn(cluster: &mut Deployment, costs: &mut Costs) -> anyhow::Result<()> {
    let servers = cluster.server_pids();
    let client = Vec::from_iter(cluster.client_pid());
    let paused = ThreadTimes::of(&servers)?;
    cluster.signal(Signal::CONT)?;
    std::thread::sleep(RESUME_TIME);

    let client_before = ThreadTimes::of(&client)?;
    let before = ThreadTimes::of(&servers)?;
    let report = cluster.request("turn")?;
    let after = ThreadTimes::of(&servers)?;

    let report: Value = serde_json::from_str(&report).with_context(|| format!("the client printed {report:?}"))?;
    costs.turns_us.push(after.micros_since(&before));
    costs.server_us += after.micros_since(&paused);
    costs.client_us += ThreadTimes::of(&client)?.micros_since(&client_before);
    costs.records += measure::number(&report, "records")?;
    costs.latencies_us.extend(report["latencies_us"].as_array().into_iter().flatten().filter_map(Value::as_f64));
    Ok(())
}

fn cells(row: &Row, costs: &[Costs; 2], ratio: Ratio) -> Vec<String> {
    let both = |figure: fn(&Costs) -> Option<f64>| {
        Some(format!("{} / {}", number(figure(&costs[0])?), number(figure(&costs[1])?)))
    };
    let others = [
        ("p50 ms", both(|own| own.latency_ms(50))),
        ("p99 ms", both(|own| own.latency_ms(99))),
        ("stored bytes", both(|own| own.stored_share)),
    ];
    let others: Vec<String> = others.into_iter().filter_map(|(unit, pair)| Some(format!("{unit} {}", pair?))).collect();
    vec![
        row.name.to_owned(),
        row.title.to_owned(),
        both(|own| Some(own.server_us / own.records)).unwrap_or_default(),
        format!("{:.2} ± {:.2}", ratio.typical, ratio.error),
        both(|own| Some(own.client_us / own.records)).unwrap_or_default(),
        both(|own| Some(own.peer_bytes? as f64 / own.records)).unwrap_or_default(),
        others.join(", "),
    ]
}
