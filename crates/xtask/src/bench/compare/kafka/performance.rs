//! Parses the output of Kafka's performance tools.

use anyhow::Context;
use serde_json::{Value, json};

/// The last summary of ProducerPerformance, which excludes the warm-up.
#[derive(Debug, PartialEq)]
pub struct Produced {
    /// Acknowledged records.
    pub records_per_second: f64,
    /// Median latency from send to acknowledgement.
    pub p50_ms: f64,
    p95_ms: f64,
    /// p99 latency.
    pub p99_ms: f64,
    p999_ms: f64,
    output: String,
}

impl Produced {
    /// Parses the tool's output.
    pub fn parse(output: &str) -> anyhow::Result<Produced> {
        let line = output.lines().rev().find(|line| line.contains(" ms 99.9th"));
        let line = line.with_context(|| format!("no summary in {output:?}"))?;
        let before = |unit: &str| {
            let (head, _) = line.split_once(unit).with_context(|| format!("no {unit:?} in {line:?}"))?;
            let number = head.rsplit([' ', '(']).next().unwrap_or_default();
            number.parse::<f64>().with_context(|| format!("{number:?} before {unit:?}"))
        };
        Ok(Produced {
            records_per_second: before(" records/sec")?,
            p50_ms: before(" ms 50th")?,
            p95_ms: before(" ms 95th")?,
            p99_ms: before(" ms 99th")?,
            p999_ms: before(" ms 99.9th")?,
            output: line.to_owned(),
        })
    }

    /// The values under the names that our load generator uses.
    pub fn raw(&self) -> Value {
        json!({
            "latency_p50_ms": self.p50_ms, "latency_p95_ms": self.p95_ms, "latency_p99_ms": self.p99_ms,
            "latency_p999_ms": self.p999_ms, "records_per_second": self.records_per_second, "said": self.output,
        })
    }
}

/// The progress reports of ConsumerPerformance.
#[derive(Debug, PartialEq)]
pub struct Consumed {
    /// Records that were read.
    pub records: f64,
    /// The rate over the second half of the records. The first half is the warm-up.
    pub records_per_second: f64,
    output: String,
}

impl Consumed {
    /// Parses the tool's output. Of a line's ten fields, the fifth is the record count so far and the eighth is the
    /// fetch time in milliseconds since the previous line.
    pub fn parse(output: &str) -> anyhow::Result<Consumed> {
        let interval = |line: &str| match line.split(',').map(str::trim).collect::<Vec<_>>()[..] {
            [_, _, _, _, records, _, _, fetch_ms, _, _] => records.parse().ok().zip(fetch_ms.parse().ok()),
            _ => None,
        };
        let intervals: Vec<(f64, f64)> = output.lines().filter_map(interval).collect();
        let records = intervals.last().map_or(0.0, |(records, _)| *records);
        let (warm_up, counted) = intervals.split_at(intervals.partition_point(|(so_far, _)| *so_far <= records / 2.0));
        let fetch_ms: f64 = counted.iter().map(|(_, fetch_ms)| fetch_ms).sum();
        let (before, _) =
            warm_up.last().filter(|_| fetch_ms > 0.0).with_context(|| format!("no progress in {output:?}"))?;
        Ok(Consumed { records, records_per_second: (records - before) * 1000.0 / fetch_ms, output: output.to_owned() })
    }

    /// The values and the raw output.
    pub fn raw(&self) -> Value {
        json!({ "records": self.records, "records_per_second": self.records_per_second, "said": self.output })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const PRODUCED: &str = "\
Warmup first 1000 records. Steady state results will print after the complete test summary.
6000 records sent, 1805.054152 records/sec (1.76 MB/sec), 1241.77 ms avg latency, 1744.00 ms max latency, 1237 ms 50th, 1708 ms 95th, 1724 ms 99th, 1742 ms 99.9th.
5000 steady state records sent, 2187.226597 records/sec (2.14 MB/sec), 1315.80 ms avg latency, 1744.00 ms max latency, 1293 ms 50th, 1710 ms 95th, 1725 ms 99th, 1743 ms 99.9th.
";

    #[test]
    fn records_of_the_warm_up_do_not_count() {
        let produced = Produced::parse(PRODUCED).expect("a summary");
        assert_eq!(produced.records_per_second, 2187.226597);
        assert_eq!(
            (produced.p50_ms, produced.p95_ms, produced.p99_ms, produced.p999_ms),
            (1293.0, 1710.0, 1725.0, 1743.0)
        );
        assert_eq!(produced.raw()["latency_p999_ms"], 1743.0);
    }

    #[test]
    fn the_first_half_of_what_is_read_does_not_count() {
        let output = "\
2026-12-25 02:18:45:625, 0, 0.0010, 0.0005, 1, 0.4706, 1836, 289, 0.0034, 3.4602
2026-12-25 02:18:46:127, 0, 38.0607, 75.8162, 38789, 77266.9323, 0, 502, 75.8162, 77266.9323
2026-12-25 02:18:46:631, 0, 102.8333, 128.5170, 104801, 130976.1905, 0, 504, 128.5170, 130976.1905
2026-12-25 02:18:47:135, 0, 182.4812, 158.0316, 185973, 161055.5556, 0, 504, 158.0316, 161055.5556
";
        let consumed = Consumed::parse(output).expect("two halves");
        assert_eq!((consumed.records, consumed.records_per_second.round()), (185_973.0, 146_016.0));
    }

    #[test]
    fn output_without_a_summary_is_an_error() {
        assert!(Produced::parse("Exception in thread main\n").is_err());
        assert!(Consumed::parse("WARNING: Exiting before consuming\n").is_err());
    }
}
