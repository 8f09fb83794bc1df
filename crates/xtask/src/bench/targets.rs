//! The performance targets of `quick`.

use super::amplification::Amplification;
use super::cell::Load;
use super::contestant::Contestant;
use super::numbers::Spread;
use super::samples::Samples;
use super::three_nodes::{self, AtHalf, ThreeNodes};

/// The minimum ratio to ferrokinesis in memory, for writes and reads.
const FERROKINESIS_MIN: f64 = 1.0;
/// The minimum ratio to kinesalite, for writes.
const KINESALITE_MIN: f64 = 5.0;
/// The minimum ratio of three nodes over AWS JSON to kinesalite.
const THREE_NODES_KINESALITE_MIN: f64 = 2.0;
/// The minimum ratio of three nodes over gRPC to the same nodes over AWS JSON.
const THREE_NODES_GRPC_MIN: f64 = 1.5;
/// The maximum p50 put latency at half load, in multiples of the disk's concurrent p50 fdatasync latency.
const PUT_SYNCS_MAX: f64 = 2.0;
/// The allowance on top of that, in milliseconds.
const PUT_EXTRA_MS_MAX: f64 = 2.0;
/// The maximum write amplification, including flushes.
const AMPLIFICATION_MAX: f64 = 3.2;

/// For each single-node target, whether it is met and a line with the numbers.
pub fn check(loads: &[Load], samples: &Samples, amplification: &Amplification) -> Vec<(bool, String)> {
    let mut verdicts = Vec::new();
    for load in loads {
        let rivals: &[(Contestant, f64)] = match load {
            Load::Put { .. } => {
                &[(Contestant::FerrokinesisMemory, FERROKINESIS_MIN), (Contestant::Kinesalite, KINESALITE_MIN)]
            }
            Load::Produce { .. } => &[],
            Load::Read { .. } => &[(Contestant::FerrokinesisMemory, FERROKINESIS_MIN)],
        };
        for (rival, min) in rivals {
            let ratio = samples.ratio(*load, Contestant::Anabranch, *rival);
            verdicts.push(at_least(&load.name(), ratio, rival.name(), *min));
        }
    }
    let seen = amplification.of_process();
    let line = format!("write amplification {seen:.2} (at most {AMPLIFICATION_MAX})");
    verdicts.push((seen <= AMPLIFICATION_MAX, line));
    verdicts
}

/// Like [`check`], for three nodes. `samples` has the rivals' results from the same run.
pub fn check_three_nodes(three: &ThreeNodes, samples: &Samples) -> Vec<(bool, String)> {
    let ratio = |rate: Option<f64>, of: Option<f64>| Some(rate? / of?);
    let mut verdicts = Vec::new();
    for (put, produce) in three_nodes::LOADS {
        let kinesalite = samples.rate(put, Contestant::Kinesalite);
        let (by_json, by_grpc) = (ratio(three.rate(put), kinesalite), ratio(three.rate(produce), three.rate(put)));
        let name = |load: Load| format!("three nodes, {}", load.name());
        verdicts.push(at_least(&name(put), by_json, Contestant::Kinesalite.name(), THREE_NODES_KINESALITE_MIN));
        verdicts.push(at_least(&name(produce), by_grpc, "their own PutRecords", THREE_NODES_GRPC_MIN));
    }
    verdicts.extend(three_nodes::AT_HALF.map(|load| put_time(load, three)));
    verdicts
}

/// The p50 put latency target.
pub fn put_ms_max(half: &AtHalf) -> f64 {
    PUT_SYNCS_MAX * half.sync_p50_ms + PUT_EXTRA_MS_MAX
}

fn put_time(load: Load, three: &ThreeNodes) -> (bool, String) {
    let median = |number: fn(&AtHalf) -> f64| Some(Spread::of(three.at_half(load).map(number))?.median);
    let name = format!("three nodes, {} at half load, p50", load.name());
    match median(|half| half.sample.latency_p50_ms).zip(median(put_ms_max)) {
        Some((seen, max)) => (
            seen <= max,
            format!("{name}: {seen:.1} ms (at most {max:.1}: {PUT_SYNCS_MAX} fdatasync and {PUT_EXTRA_MS_MAX} ms)"),
        ),
        None => (false, format!("{name}: not measured")),
    }
}

fn at_least(load: &str, ratio: Option<f64>, rival: &str, min: f64) -> (bool, String) {
    let seen = ratio.map_or("not measured".to_owned(), |ratio| format!("{ratio:.2}"));
    (ratio.is_some_and(|ratio| ratio >= min), format!("{load}: {seen} × {rival} (at least {min})"))
}

#[cfg(test)]
mod tests {
    use super::super::samples::sample;
    use super::*;

    #[test]
    fn an_unmeasured_target_is_missed() {
        let load = Load::Put { records: 500, connections: 8 };
        let mut samples = Samples::default();
        samples.add(load, Contestant::Anabranch, sample(60.0));
        samples.add(load, Contestant::FerrokinesisMemory, sample(50.0));
        let verdicts = check(&[load], &samples, &Amplification::default());
        let holds: Vec<bool> = verdicts.iter().map(|(holds, _)| *holds).collect();
        assert_eq!(holds, [true, false, true]);
        assert!(verdicts[0].1.contains("1.20 × ferrokinesis"), "{}", verdicts[0].1);
    }

    #[test]
    fn three_nodes_are_compared_with_the_rivals_and_the_disk() {
        let (mut three, mut samples) = (ThreeNodes::default(), Samples::default());
        for (put, produce) in three_nodes::LOADS {
            samples.add(put, Contestant::Kinesalite, sample(10.0));
            three.closed.add(put, Contestant::Anabranch, sample(20.0));
            three.closed.add(produce, Contestant::Anabranch, sample(29.0));
        }
        let half = |load, latency_p50_ms, sync_p50_ms| {
            let sample = crate::bench::cell::Sample { latency_p50_ms, ..sample(10.0) };
            AtHalf { load, offered: 10.0, sample, sync_p50_ms }
        };
        three.half = vec![half(three_nodes::AT_HALF[0], 6.0, 2.0), half(three_nodes::AT_HALF[1], 6.1, 2.0)];
        let verdicts = check_three_nodes(&three, &samples);
        let holds: Vec<bool> = verdicts.iter().map(|(holds, _)| *holds).collect();
        assert_eq!(holds, [true, false, true, false, true, false], "{verdicts:?}");
        assert!(verdicts[1].1.contains("1.45 × their own PutRecords"), "{}", verdicts[1].1);
        let nothing = check_three_nodes(&ThreeNodes::default(), &samples);
        assert!(nothing.iter().all(|(holds, line)| !holds && line.contains("not measured")), "{nothing:?}");
    }
}
