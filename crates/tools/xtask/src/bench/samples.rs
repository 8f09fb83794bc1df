//! The clients' reports of one run, and their statistics.

use super::loads::{Load, Work};
use serde_json::Value;

/// The round that tries each setting. It only chooses one, because the winner's sample is biased upwards.
pub const TRYOUT: usize = 0;

/// Which server binary ran. Rivals count as `Current`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Build {
    Current,
    Baseline,
}

/// A number in a report.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Metric {
    Rate,
    Seconds,
    P50,
    P99,
    Cpu,
    ServerCores,
    ClientCores,
    /// Bytes written to the disk per record byte, or read from it if the load reads.
    DiskBytes,
    DiskRate,
    /// Bytes between the servers per record byte.
    PeerBytes,
    /// Bytes in one replica's files per record byte.
    StoredBytes,
    Failed,
}

/// One number of one load.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Figure {
    pub build: Build,
    pub load: Load,
    pub metric: Metric,
}

/// Identifies a sample.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Step {
    pub build: Build,
    pub load: Load,
    /// [`TRYOUT`], or a repeat, counted from 1.
    pub round: usize,
    pub setting: String,
}

/// One run of a load.
#[derive(Debug)]
pub struct Sample {
    pub step: Step,
    pub report: Value,
}

#[derive(Debug, Default)]
pub struct Samples(pub Vec<Sample>);

/// A median with its range.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct Spread {
    pub min: f64,
    pub median: f64,
    pub max: f64,
}

impl Metric {
    /// The field of the report, and the unit in tables.
    pub fn field_and_unit(self) -> (&'static str, &'static str) {
        match self {
            Metric::Rate => ("records_per_second", "records/s"),
            Metric::Seconds => ("seconds", "seconds"),
            Metric::P50 => ("latency_p50_ms", "p50 ms"),
            Metric::P99 => ("latency_p99_ms", "p99 ms"),
            Metric::Cpu => ("server_cpu_us_per_record", "CPU µs/record"),
            Metric::ServerCores => ("server_cores", "cores"),
            Metric::ClientCores => ("client_cores", "client cores"),
            Metric::DiskBytes => ("disk_bytes_per_byte", "disk bytes"),
            Metric::DiskRate => ("disk_mib_per_second", "disk MiB/s"),
            Metric::PeerBytes => ("peer_bytes_per_byte", "bytes between nodes"),
            Metric::StoredBytes => ("stored_bytes_per_byte", "stored bytes"),
            Metric::Failed => ("failed", "failed"),
        }
    }

    /// The number that decides which setting is best.
    pub fn deciding(work: Work) -> Metric {
        if work.is_open_loop() { Metric::P50 } else { Metric::Rate }
    }
}

impl Sample {
    pub fn get(&self, metric: Metric) -> Option<f64> {
        self.report[metric.field_and_unit().0].as_f64()
    }
}

impl Spread {
    /// The ratio of the medians. Its range pairs each side's worst sample with the other's best.
    pub fn over(self, other: Spread) -> Spread {
        Spread { min: self.min / other.max, median: self.median / other.median, max: self.max / other.min }
    }
}

impl Samples {
    pub fn tryouts(&self, load: Load) -> impl Iterator<Item = &Sample> {
        self.0.iter().filter(move |sample| sample.step.load == load && sample.step.round == TRYOUT)
    }

    /// The setting that did best in the tryout, if there was one. The baseline uses it too.
    pub fn best_setting(&self, load: Load) -> Option<&str> {
        let metric = Metric::deciding(load.1);
        let sign = if metric == Metric::Rate { 1.0 } else { -1.0 };
        let scored = self.tryouts(load).filter_map(|sample| Some((sign * sample.get(metric)?, sample)));
        scored.max_by(|a, b| a.0.total_cmp(&b.0)).map(|(_, sample)| sample.step.setting.as_str())
    }

    /// The figure over the repeats, if each of them has it.
    pub fn spread(&self, figure: Figure) -> Option<Spread> {
        let is_repeat = |step: &Step| step.build == figure.build && step.load == figure.load && step.round != TRYOUT;
        let repeats = self.0.iter().filter(|sample| is_repeat(&sample.step));
        let mut values: Vec<f64> = repeats.map(|sample| sample.get(figure.metric)).collect::<Option<_>>()?;
        values.sort_by(f64::total_cmp);
        let last = values.len().checked_sub(1)?;
        Some(Spread { min: values[0], median: values[last / 2].midpoint(values[values.len() / 2]), max: values[last] })
    }

    /// A sample for each step, with the same value for every metric.
    #[cfg(test)]
    pub fn filled(steps: &[Step], value: impl Fn(&Step) -> f64) -> Samples {
        let sample = |step: &Step| {
            let fields = super::tables::METRICS.map(|metric| (metric.field_and_unit().0, value(step)));
            Sample { step: step.clone(), report: fields.into_iter().collect() }
        };
        Samples(steps.iter().map(sample).collect())
    }
}

#[cfg(test)]
mod tests {
    use super::super::loads::System;
    use super::*;

    /// Each setting is named after its result.
    fn samples(load: Load, results: &[(usize, u32)]) -> Samples {
        let step =
            |&(round, value): &(usize, u32)| Step { build: Build::Current, load, round, setting: value.to_string() };
        Samples::filled(&results.iter().map(step).collect::<Vec<_>>(), |step| step.setting.parse().unwrap())
    }

    #[test]
    fn the_best_setting_has_the_highest_rate_or_the_lowest_latency_of_the_tryout() {
        for (work, best) in [(Work::Bulk, "30"), (Work::Single5000, "10")] {
            let load = Load(System::JetStream, work);
            assert_eq!(samples(load, &[(0, 10), (0, 30), (0, 20), (1, 5), (2, 50)]).best_setting(load), Some(best));
        }
    }

    #[test]
    fn a_figure_has_the_median_and_range_of_the_repeats_without_the_tryout() {
        let load = Load(System::JetStream, Work::Bulk);
        let spread =
            |results: &[_]| samples(load, results).spread(Figure { build: Build::Current, load, metric: Metric::Rate });
        assert_eq!(spread(&[(0, 99), (1, 8), (2, 1), (3, 2)]), Some(Spread { min: 1.0, median: 2.0, max: 8.0 }));
        assert_eq!(spread(&[(1, 8), (2, 2)]), Some(Spread { min: 2.0, median: 5.0, max: 8.0 }));
        assert_eq!(spread(&[(0, 99)]), None);
    }

    #[test]
    fn the_range_of_a_ratio_covers_every_pair_of_samples() {
        let ratio = Spread { min: 4.0, median: 6.0, max: 10.0 }.over(Spread { min: 2.0, median: 3.0, max: 8.0 });
        assert_eq!(ratio, Spread { min: 0.5, median: 2.0, max: 5.0 });
    }
}
