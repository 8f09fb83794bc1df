//! The performance targets of `compare`.

use super::super::cell::{Load, RECORD_BYTES};
use super::super::contestant::Contestant;
use super::super::numbers::{Spread, thousands};
use super::Measured;
use super::participant::Participant;
use super::replicated::{self, MAX_THROUGHPUT, READ, Replicated};
use super::results::{Results, Row};
use super::single;

/// The minimum ratio of three replicas over gRPC to JetStream's best result.
const JETSTREAM_MIN: f64 = 2.0;
/// The minimum ratio of our fastest catch-up read to the fastest rival's.
const CATCH_UP_MIN: f64 = 1.0;
/// The minimum ratio of one durable node to each emulator.
const EMULATORS_MIN: [(Contestant, f64); 3] =
    [(Contestant::FerrokinesisMemory, 2.0), (Contestant::Kinesalite, 10.0), (Contestant::FerrokinesisDisk, 50.0)];
/// This share of the disk's limit also meets an emulator target, if it is lower.
const DISK_SHARE_MIN: f64 = 0.8;

/// For each target, whether it is met and a line with the numbers.
pub fn check(measured: &Measured) -> Vec<(bool, String)> {
    let mut verdicts = vec![jetstream(measured)];
    verdicts.push(catch_up("three replicas", READ, &replicated::ALL, &measured.replicated));
    let disk = disk_records_per_second(measured);
    for (title, load) in single::LOADS {
        match load {
            Load::Put { .. } => {
                verdicts.extend(EMULATORS_MIN.map(|(rival, times)| emulator(measured, title, rival, times, disk)));
            }
            Load::Produce { .. } => {}
            Load::Read { .. } => {
                verdicts.push(catch_up("one durable node", title, &Contestant::EMULATORS, &measured.single));
            }
        }
    }
    verdicts
}

/// The disk's limit in 1 KiB records per second, at our write amplification.
pub fn disk_records_per_second(measured: &Measured) -> Option<f64> {
    let disk = Spread::of(measured.disk.iter().copied())?.median;
    let written = measured.amplification.of_process() * f64::from(RECORD_BYTES);
    (written > 0.0).then(|| disk / written)
}

/// The ratio of our three replicas over gRPC to the best result of `other`, if both were measured.
pub fn ratio_to(measured: &Measured, other: Replicated) -> Option<f64> {
    let ours = measured.replicated.best(MAX_THROUGHPUT, is_grpc)?;
    let name = other.name();
    Some(ours / measured.replicated.best(MAX_THROUGHPUT, |row| row.contestant == name)?)
}

fn is_grpc(row: &Row) -> bool {
    row.is_ours() && row.method.starts_with("gRPC")
}

fn jetstream(measured: &Measured) -> (bool, String) {
    let ratios = [1, 8].map(|streams| ratio_to(measured, Replicated::JetStream { streams }));
    let min = ratios.iter().flatten().copied().min_by(f64::total_cmp);
    let seen = min.map_or("not measured".to_owned(), |seen| format!("{seen:.2}"));
    let line = format!("three replicas, fsync, gRPC: {seen} × JetStream's best (at least {JETSTREAM_MIN})");
    // JetStream's best result is known only if both configurations were measured.
    (ratios.iter().all(Option::is_some) && min.is_some_and(|seen| seen >= JETSTREAM_MIN), line)
}

fn catch_up<C: Participant>(section: &str, title: &str, all: &[C], results: &Results) -> (bool, String) {
    let rivals = all.iter().copied().filter(|one| !one.is_ours()).map(C::title);
    // The fastest rival is known only if all were measured.
    let theirs: Option<Vec<f64>> = rivals.map(|name| results.best(title, |row| row.contestant == name)).collect();
    let fastest = theirs.and_then(|rates| rates.into_iter().max_by(f64::total_cmp));
    let ratio = results.best(title, Row::is_ours).zip(fastest).map(|(ours, theirs)| ours / theirs);
    let seen = ratio.map_or("not measured".to_owned(), |ratio| format!("{ratio:.2}"));
    let line = format!("{section}, catch-up: {seen} × the fastest rival (at least {CATCH_UP_MIN})");
    (ratio.is_some_and(|ratio| ratio >= CATCH_UP_MIN), line)
}

fn emulator(measured: &Measured, title: &str, rival: Contestant, times: f64, disk: Option<f64>) -> (bool, String) {
    let rate = |contestant: Contestant| measured.single.best(title, |row| row.contestant == contestant.name());
    let (Some(ours), Some(theirs)) = (rate(Contestant::Anabranch), rate(rival)) else {
        return (false, format!("one durable node, {title}: {} was not measured", rival.name()));
    };
    let enough = disk.map(|disk| disk * DISK_SHARE_MIN).filter(|enough| *enough < times * theirs);
    let line = format!("one durable node, {title}: {:.2} × {} (at least {times})", ours / theirs, rival.name());
    match enough {
        Some(enough) => (
            ours >= enough,
            format!(
                "{line}, or {} records/s, {:.0} % of the disk's limit: {}",
                thousands(enough),
                DISK_SHARE_MIN * 100.0,
                thousands(ours)
            ),
        ),
        None => (ours >= times * theirs, line),
    }
}

#[cfg(test)]
mod tests {
    use super::super::super::samples::sample;
    use super::super::results::label;
    use super::*;

    fn measured(ours: f64, jetstream: &[(u32, f64)]) -> Measured {
        let mut measured = Measured::default();
        measured.replicated.add(&label(MAX_THROUGHPUT, "anabranch", "gRPC Produce"), sample(ours));
        measured.replicated.add(&label(MAX_THROUGHPUT, "anabranch", "PutRecords"), sample(ours * 10.0));
        for (streams, rate) in jetstream {
            let name = Replicated::JetStream { streams: *streams }.name();
            measured.replicated.add(&label(MAX_THROUGHPUT, &name, "window"), sample(*rate));
        }
        measured
    }

    #[test]
    fn our_grpc_rate_is_compared_with_the_faster_jetstream_configuration() {
        let (holds, line) = jetstream(&measured(50.0, &[(1, 10.0), (8, 20.0)]));
        assert!(holds && line.contains("2.50 ×"), "{line}");
        assert!(!jetstream(&measured(39.0, &[(1, 20.0), (8, 10.0)])).0);
    }

    #[test]
    fn a_target_whose_rival_is_missing_is_missed() {
        assert!(!jetstream(&measured(50.0, &[(1, 10.0)])).0);
        let (_, line) = jetstream(&measured(50.0, &[]));
        assert!(line.contains("not measured"), "{line}");
        let verdicts = check(&Measured::default());
        assert!(verdicts.len() == 9 && verdicts.iter().all(|(holds, _)| !holds), "{verdicts:?}");
    }

    #[test]
    fn our_fastest_catch_up_is_compared_with_the_fastest_rival() {
        let mut results = Results::default();
        results.add(&label(READ, "anabranch", "gRPC Follow"), sample(10.0));
        results.add(&label(READ, "anabranch", "GetRecords"), sample(30.0));
        for (rival, rate) in replicated::ALL[1..].iter().zip([15.0, 20.0, 5.0, 10.0]) {
            assert!(!catch_up("three", READ, &replicated::ALL, &results).0, "{} is not there yet", rival.name());
            results.add(&label(READ, &rival.name(), "x"), sample(rate));
        }
        let (holds, line) = catch_up("three", READ, &replicated::ALL, &results);
        assert!(holds && line.contains("1.50 × the fastest rival"), "{line}");
        results.add(&label(READ, &replicated::ALL[4].name(), "y"), sample(31.0));
        assert!(!catch_up("three", READ, &replicated::ALL, &results).0);
    }

    #[test]
    fn the_disk_limit_applies_only_when_it_is_lower() {
        let title = single::LOADS[0].0;
        let verdict = |ours: f64, theirs: f64, disk: f64| {
            let mut measured = Measured::default();
            measured.single.add(&label(title, Contestant::Anabranch.name(), "x"), sample(ours));
            measured.single.add(&label(title, Contestant::FerrokinesisDisk.name(), "x"), sample(theirs));
            emulator(&measured, title, Contestant::FerrokinesisDisk, 50.0, Some(disk))
        };
        assert!(verdict(500.0, 10.0, 10_000.0).0);
        assert!(!verdict(499.0, 10.0, 10_000.0).0);
        assert!(verdict(400.0, 10.0, 500.0).0);
        let (holds, line) = verdict(399.0, 10.0, 500.0);
        assert!(!holds && line.contains("80 % of the disk's limit"), "{line}");
    }
}
