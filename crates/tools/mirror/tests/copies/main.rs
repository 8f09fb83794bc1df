//! The delivery guarantees of docs/reference/mirror.md, between fake endpoints and on a paused clock.
//!
//! A seed generates the shards, the records and the faults. `ANABRANCH_MIRROR_SEEDS` sets the number of seeds, and
//! `ANABRANCH_MIRROR_FIRST_SEED` the first one. The mirror's backoff is not seeded, so a failure may need several runs
//! of its seed to recur.
#![allow(clippy::disallowed_methods, reason = "the mirror uses Tokio and the system clock directly")]
#![allow(clippy::unwrap_used, reason = "a failure of the fake endpoint fails the test")]
#![allow(clippy::print_stdout, reason = "a failed test shows its seed")]

mod kinesis;
mod scenario;
mod server;
mod stream;

use anabranch_mirror::{Destination, Options, Source};
use kinesis::Vendor;
use scenario::{Scenario, copy};
use std::time::Duration;
use stream::Record;
use tokio::time::{sleep, timeout};

const KILLS: usize = 4;
/// An idle runtime jumps to its next timer, even while a socket has data. Short timers keep calls from timing out.
const TICK: Duration = Duration::from_millis(20);
const SCENARIO_TIME_MAX: Duration = Duration::from_secs(1800);

fn number_from_env(name: &str) -> Option<u64> {
    std::env::var(name).ok()?.parse().ok()
}

fn for_seeds(default_count: u64, test: impl AsyncFn(u64)) {
    let first = number_from_env("ANABRANCH_MIRROR_FIRST_SEED").unwrap_or(0);
    for seed in first..first + number_from_env("ANABRANCH_MIRROR_SEEDS").unwrap_or(default_count) {
        println!("seed {seed}");
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().start_paused(true).build().unwrap();
        runtime.spawn(async {
            loop {
                sleep(TICK).await;
            }
        });
        runtime.block_on(async { timeout(SCENARIO_TIME_MAX, Box::pin(test(seed))).await.expect("the mirror stalls") });
    }
}

fn either_vendor(seed: u64) -> Vendor {
    if seed & 1 == 0 { Vendor::Anabranch } else { Vendor::Aws }
}

async fn copy_through_restarts(seed: u64, target: Vendor) {
    let mut scenario = Scenario::new(seed, target).await;
    for _ in 0..KILLS {
        scenario.follow_until_killed().await;
        match scenario.below(6) {
            0 => scenario.lose_state(),
            1 => scenario.target.kinesis().pass_deduplication_window(),
            2 => {
                scenario.age_state();
                scenario.target.kinesis().pass_deduplication_window();
            }
            _ => {}
        }
    }
    scenario.catch_up().await.unwrap();
    scenario.assert_copied();
}

#[test]
fn a_node_gets_each_record_once_and_in_the_order_of_its_shard() {
    for_seeds(8, async |seed| copy_through_restarts(seed, Vendor::Anabranch).await);
}

#[test]
fn aws_gets_each_record_once_and_in_the_order_of_its_key() {
    for_seeds(8, async |seed| copy_through_restarts(seed, Vendor::Aws).await);
}

#[test]
fn an_immediate_restart_from_an_older_state_repeats_and_skips_nothing() {
    for_seeds(8, async |seed| {
        let scenario = Scenario::new(seed, Vendor::Anabranch).await;
        for _ in 0..KILLS {
            scenario.follow_until_killed().await;
            scenario.age_state();
        }
        scenario.catch_up().await.unwrap();
        scenario.assert_copied();
    });
}

#[test]
fn a_foreign_record_stops_the_mirror_until_it_is_allowed() {
    for_seeds(4, async |seed| {
        let mut scenario = Scenario::new(seed, either_vendor(seed)).await;
        scenario.grow_source();
        scenario.catch_up().await.unwrap();
        let foreign = Record { key: "another producer".to_owned(), base64: "AAAA".to_owned() };
        let now = scenario.target.kinesis().now();
        let twins = scenario.target.kinesis().stream().open_shards();
        let twin = twins[scenario.below(twins.len())];
        let number = scenario.target.kinesis().stream().append(twin, foreign.clone(), now);
        scenario.grow_source();

        let error = format!("{:#}", scenario.catch_up().await.unwrap_err());
        assert!(error.contains(&number) && error.contains("--allow-foreign-records"), "{error}");

        scenario.allow_foreign_records = true;
        scenario.catch_up().await.unwrap();
        assert_eq!(scenario.target.kinesis().stream().remove_records(|record| *record == foreign), 1);
        scenario.assert_copied();
    });
}

#[test]
fn repeated_exports_and_imports_add_only_the_newer_records() {
    for_seeds(2, async |seed| {
        let scenario = Scenario::new(seed, either_vendor(seed)).await;
        let export = scenario.directory.path().join("export");
        for _ in 0..2 {
            scenario.grow_source();
            let options = Options { state: export.join("export.state"), ..scenario.options() };
            copy(scenario.open_source().await, Destination::Directory(export.clone()), options).await.unwrap();
            copy(Source::of_export(&export, false).await.unwrap(), scenario.destination(), scenario.options())
                .await
                .unwrap();
            scenario.assert_copied();
        }
    });
}
