//! Crash tests (D3, I1): seeded runs with power cuts, killed processes, torn writes, failed syncs, full disks and
//! flipped bits on a simulated disk.
//!
//! `ANABRANCH_LOG_SEEDS` sets the number of seeds (default 500) and `ANABRANCH_LOG_FIRST_SEED` the first one. A failure
//! prints its seed.
#![allow(clippy::print_stdout, reason = "the test prints its fault counts")]

use crate::crash_harness::{Kind, Problem, Report, run_seed};
use anabranch_walog::Bug;

/// A planted bug must be found within this many seeds.
const SEEDS_FOR_A_BUG: u64 = 200;
/// Each fault must occur once per this many seeds, on average.
const SEEDS_FOR_A_FAULT: u64 = 20;

fn number_from_env(name: &str) -> Option<u64> {
    std::env::var(name).ok()?.parse().ok()
}

fn seeds() -> std::ops::Range<u64> {
    let first = number_from_env("ANABRANCH_LOG_FIRST_SEED").unwrap_or(0);
    first..first + number_from_env("ANABRANCH_LOG_SEEDS").unwrap_or(500)
}

#[test]
fn no_acknowledged_request_is_lost_and_no_corrupt_data_is_served() {
    let mut sum = Report::default();
    for seed in seeds() {
        sum.add(&run_seed(seed, None).unwrap_or_else(|problem| panic!("{problem}")));
    }
    println!("seeds {:?}: {sum:?}", seeds());
    let least = (seeds().end - seeds().start) / SEEDS_FOR_A_FAULT;
    for (fault, count) in sum.faults.named() {
        assert!(count >= least, "{fault} occurred {count} times, expected at least {least}");
    }
}

#[test]
fn a_seed_is_deterministic() {
    let (first, second) = (run_seed(7, None).expect("sound"), run_seed(7, None).expect("sound"));
    assert_eq!(format!("{first:?}"), format!("{second:?}"));
}

/// Asserts that some seed finds the bug, as one of `kinds`.
fn is_found(bug: Bug, kinds: &[Kind]) {
    for seed in 0..SEEDS_FOR_A_BUG {
        let run = std::panic::catch_unwind(|| run_seed(seed, Some(bug)));
        let problem = match run {
            Ok(Ok(_)) => continue,
            Ok(Err(problem)) => problem,
            Err(_) => Problem::new(Kind::Panicked, "an assertion failed").at(format!("seed {seed}")),
        };
        assert!(kinds.contains(&problem.kind), "{bug:?} caused an unexpected kind of failure: {problem}");
        return println!("{bug:?} found: {problem}");
    }
    panic!("{bug:?} was not found in {SEEDS_FOR_A_BUG} seeds");
}

#[test]
fn an_ack_before_the_sync_is_found() {
    is_found(Bug::AckBeforeSync, &[Kind::Lost]);
}

#[test]
fn stopping_at_corruption_is_found() {
    is_found(Bug::StopAtCorruption, &[Kind::Lost, Kind::Unnoticed]);
}

#[test]
fn treating_a_torn_tail_as_corruption_is_found() {
    is_found(Bug::DistrustTornTail, &[Kind::FalseAlarm]);
}

#[test]
fn a_retry_after_a_failed_sync_is_found() {
    is_found(Bug::RetryFailedSync, &[Kind::Lost, Kind::FalseAlarm]);
}

#[test]
fn an_accepted_frame_of_a_recycled_segment_is_found() {
    is_found(Bug::AcceptRecycledFrames, &[Kind::Lost, Kind::FalseAlarm]);
}

#[test]
fn trusting_the_page_cache_after_a_failed_sync_is_found() {
    is_found(Bug::TrustWhatIsRead, &[Kind::Lost, Kind::FalseAlarm]);
}
