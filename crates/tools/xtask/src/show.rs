//! `cargo xtask show [NAME]`: long-running tests at full size (docs/internals/testing.md).

use crate::build::{Builder, Profile};
use crate::prerequisites::Purpose;
use crate::workspace::{self, Workspace};
use crate::{prerequisites, probe, python};
use anyhow::bail;
use std::time::Instant;

/// A long-running test.
struct Show {
    name: &'static str,
    about: &'static str,
    run: fn(&Workspace) -> anyhow::Result<()>,
}

const SHOWS: &[Show] = &[
    Show {
        name: "log-crashes",
        about: "the shared log under 10,000 seeds of crashes, torn writes and corruption",
        run: log_crashes,
    },
    Show {
        name: "real-input",
        about: "100,000 lines through boto3 and the AWS CLI while the node is killed and restarted",
        run: |workspace| aws(workspace, "test_real_input.py", &[("ANABRANCH_REAL_INPUT_LINES", "100000")]),
    },
    Show {
        name: "fire",
        about: "100,000 lines into three nodes; leaders killed, disks lost, all killed at once",
        run: |workspace| {
            let lines = ("ANABRANCH_FIRE_LINES", "100000");
            let leaders = ("ANABRANCH_FIRE_LEADERS", "10");
            let lost = ("ANABRANCH_FIRE_LOST", "3");
            let all = ("ANABRANCH_FIRE_ALL", "3");
            aws(workspace, "test_fire.py", &[lines, leaders, lost, all])
        },
    },
    Show {
        name: "failover",
        about: "write downtime over three runs of 20 leader kills, and over rolling restarts",
        run: |workspace| {
            let runs = ("ANABRANCH_FAILOVER_RUNS", "3");
            let kills = ("ANABRANCH_FAILOVER_KILLS", "20");
            let rounds = ("ANABRANCH_FAILOVER_ROUNDS", "3");
            let enforce = ("ANABRANCH_FAILOVER_JUDGE", "1");
            aws(workspace, "test_failover.py", &[runs, kills, rounds, enforce])
        },
    },
    Show {
        name: "availability",
        about: "put latency while one of three replicas is down or its syncs take 100 ms longer",
        run: |workspace| {
            let rounds = ("ANABRANCH_AVAILABILITY_ROUNDS", "5");
            let calls = ("ANABRANCH_AVAILABILITY_CALLS", "500");
            aws(workspace, "test_availability.py", &[rounds, calls, ("ANABRANCH_AVAILABILITY_JUDGE", "1")])
        },
    },
    Show {
        name: "growth",
        about: "under load, a node with 1 GiB grows to three, loses its disk, grows to five and shrinks to four",
        run: |workspace| aws(workspace, "test_growth.py", &[("ANABRANCH_GROWTH_MIB", "1024")]),
    },
    Show {
        name: "size",
        about: "costs at 100 and 1,000 buckets; a restart, an interrupted move and a split at 10 GiB per node",
        run: |workspace| {
            let sizes = [("ANABRANCH_SIZE_BUCKETS", "1000"), ("ANABRANCH_SIZE_MIB", "10240")];
            aws(workspace, "capacity/test_size.py", &sizes)
        },
    },
    Show {
        name: "leaders",
        about: "shard limits across leader changes; reads from 30 paused and 20 partitioned leaders; needs root",
        run: |workspace| {
            aws(workspace, "test_limits_cluster.py", &[("ANABRANCH_LIMIT_SECONDS", "60")])?;
            aws(workspace, "test_stale_reads.py", &[("ANABRANCH_PAUSES", "30"), ("ANABRANCH_CUTS", "20")])
        },
    },
    Show {
        name: "reshards",
        about: "write pauses while scaling from 1 to 64 to 8 shards and over 100 splits and merges, with kills",
        run: |workspace| {
            let reshards = ("ANABRANCH_RESHARDS", "100");
            let enforce = ("ANABRANCH_RESHARDS_JUDGE", "1");
            let targets = ("ANABRANCH_RESHARDS_TARGETS", "2,4,8,16,32,64,32,16,8");
            aws(workspace, "test_reshards.py", &[targets, reshards, enforce])
        },
    },
    Show {
        name: "many-shards",
        about: "one stream doubled from 1 to 1,000 shards: time and memory",
        run: |workspace| aws(workspace, "test_many_shards.py", &[("ANABRANCH_SHARDS", "1000")]),
    },
    Show {
        name: "on-demand",
        about: "skewed keys: automatic splits compared with splits in the middle of the range",
        run: |workspace| aws(workspace, "test_skewed_load.py", &[("ANABRANCH_SKEWED_PAIRS", "5")]),
    },
    Show {
        name: "subscribers",
        about: "delivery latency of 50 subscriptions to one shard whose leader is killed",
        run: |workspace| {
            let count = ("ANABRANCH_SUBSCRIBERS", "50");
            let enforce = ("ANABRANCH_SUBSCRIBERS_JUDGE", "1");
            aws(workspace, "test_subscribers.py", &[count, enforce, ("ANABRANCH_SUBSCRIBED_RECORDS", "300")])
        },
    },
    Show {
        name: "pressure",
        about: "a stalled follower and 1,000 slow or greedy clients: memory, and the throughput of other clients",
        run: |workspace| {
            let sizes = [("ANABRANCH_GREEDY", "1000"), ("ANABRANCH_GREEDY_SECONDS", "30")];
            aws(workspace, "test_back_pressure.py", &sizes)
        },
    },
    Show {
        name: "bad-input",
        about: "20,000 bad requests and an expired iterator, with and without verified signatures",
        run: |workspace| {
            process(workspace, "bad_input", &[("ANABRANCH_BAD_REQUESTS", "20000"), ("ANABRANCH_EXPIRED_ITERATOR", "1")])
        },
    },
    Show {
        name: "idle",
        about: "10,000 shards with a record each, idle for five minutes: CPU time and memory",
        run: |workspace| {
            process(workspace, "idle", &[("ANABRANCH_IDLE_SHARDS", "10000"), ("ANABRANCH_IDLE_SECONDS", "300")])
        },
    },
    Show {
        name: "disk-full",
        about: "a disk fills up and space is freed again; needs root",
        run: |workspace| process(workspace, "disk_full", &[]),
    },
    Show {
        name: "kills",
        about: "kill -9 under load, 100 times; every acknowledged record is read back",
        run: |workspace| process(workspace, "kills", &[("ANABRANCH_KILLS", "100")]),
    },
    Show {
        name: "fresh-clone",
        about: "the last commit, cloned, through .ci/run with an empty target directory",
        run: fresh_clone,
    },
];

/// Runs the named test, or lists all tests.
pub fn show(workspace: &Workspace, name: Option<&str>) -> anyhow::Result<()> {
    let Some(name) = name else {
        SHOWS.iter().for_each(|show| println!("{:<12} {}", show.name, show.about));
        return Ok(());
    };
    let Some(show) = SHOWS.iter().find(|show| show.name == name) else {
        let names: Vec<&str> = SHOWS.iter().map(|show| show.name).collect();
        bail!("unknown test {name:?}; choose one of: {}", names.join(", "));
    };
    prerequisites::ensure(workspace, Purpose::Test)?;
    eprintln!("-- show {name}: {}", show.about);
    probe::print(workspace.target())?;
    let started = Instant::now();
    (show.run)(workspace)?;
    eprintln!("-- show {name}: passed in {:.1} s", started.elapsed().as_secs_f64());
    probe::print(workspace.target())
}

fn log_crashes(workspace: &Workspace) -> anyhow::Result<()> {
    let mut cargo = Builder::new(workspace, Profile::Optimised).cargo();
    cargo.env("ANABRANCH_LOG_SEEDS", "10000");
    cargo.args(["test", "--profile", "optimised", "--package", "anabranch-walog"]);
    workspace::run(cargo.args(["--test", "log", "--", "crashes::", "--nocapture"]))
}

/// Runs one file of `tests/aws` against the release binary. `variables` set its size.
fn aws(workspace: &Workspace, file: &str, variables: &[(&str, &str)]) -> anyhow::Result<()> {
    python::pytest(workspace, Profile::Release, &[&format!("tests/aws/{file}"), "-s"], variables)
}

/// Runs one module of the process tests against the release binary. `variables` set its size.
fn process(workspace: &Workspace, module: &str, variables: &[(&str, &str)]) -> anyhow::Result<()> {
    let binary = Builder::new(workspace, Profile::Release).server()?;
    let mut cargo = Builder::new(workspace, Profile::Dev).cargo();
    cargo.env("ANABRANCH_BIN", binary).envs(variables.iter().copied());
    // Run sequentially, because each test needs the machine to itself.
    let tests = ["test", "--workspace", "--test", "process", "--", "--nocapture", "--test-threads=1"];
    workspace::run(cargo.args(tests).arg(format!("{module}::")))
}

fn fresh_clone(workspace: &Workspace) -> anyhow::Result<()> {
    let folder = workspace.target().join("fresh-clone");
    if folder.exists() {
        std::fs::remove_dir_all(&folder)?;
    }
    let clone = folder.join("anabranch");
    workspace::run(workspace.command("git").args(["clone", "--quiet", "--no-hardlinks", "."]).arg(&clone))?;
    let mut ci = workspace.command(clone.join(".ci/run"));
    workspace::run(ci.current_dir(&clone).env("CARGO_TARGET_DIR", folder.join("target")))?;
    Ok(std::fs::remove_dir_all(&folder)?)
}
