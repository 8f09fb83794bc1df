//! The load generator's reports of one run, and their medians.

use super::loads::Load;
use serde_json::Value;

/// Which server binary ran. Rivals count as `Current`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Build {
    Current,
    Baseline,
}

/// A number in a report.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Metric {
    Rate,
    P50,
    P99,
    Cpu,
    ServerCores,
    ClientCores,
    Failed,
}

/// One number of one load.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Figure {
    pub build: Build,
    pub load: Load,
    pub metric: Metric,
}

/// One run of a load.
#[derive(Debug)]
pub struct Sample {
    pub build: Build,
    pub load: Load,
    /// Counted from 0.
    pub repeat: usize,
    pub clients: u32,
    pub report: Value,
}

/// All samples, in the order in which they were taken.
#[derive(Debug, Default)]
pub struct Samples(pub Vec<Sample>);

impl Metric {
    /// The field of the report, and the unit in tables.
    pub fn field_and_unit(self) -> (&'static str, &'static str) {
        match self {
            Metric::Rate => ("records_per_second", "records/s"),
            Metric::P50 => ("latency_p50_ms", "p50 ms"),
            Metric::P99 => ("latency_p99_ms", "p99 ms"),
            Metric::Cpu => ("server_cpu_us_per_record", "CPU µs/record"),
            Metric::ServerCores => ("server_cores", "cores"),
            Metric::ClientCores => ("client_cores", "client cores"),
            Metric::Failed => ("failed", "failed"),
        }
    }

    /// The number that decides which client count is best for `load`.
    pub fn deciding(load: Load) -> Metric {
        if load.is_open_loop() { Metric::P50 } else { Metric::Rate }
    }
}

impl Sample {
    /// A number of the report. A missing one is NaN, which meets no target.
    pub fn get(&self, metric: Metric) -> f64 {
        self.report[metric.field_and_unit().0].as_f64().unwrap_or(f64::NAN)
    }
}

impl Samples {
    /// The samples of one load, with any client count.
    pub fn of(&self, build: Build, load: Load) -> impl Iterator<Item = &Sample> {
        self.0.iter().filter(move |sample| sample.build == build && sample.load == load)
    }

    /// The client count that did best in the load's first repeat.
    pub fn best_clients(&self, build: Build, load: Load) -> Option<u32> {
        let first = self.of(build, load).next()?.repeat;
        let score = |sample: &Sample| match Metric::deciding(load) {
            Metric::Rate => sample.get(Metric::Rate),
            latency => -sample.get(latency),
        };
        let tried = self.of(build, load).filter(|sample| sample.repeat == first);
        tried.max_by(|a, b| score(a).total_cmp(&score(b))).map(|sample| sample.clients)
    }

    /// The values with the best client count, sorted.
    pub fn values(&self, figure: Figure) -> Vec<f64> {
        let best = self.best_clients(figure.build, figure.load);
        let samples = self.of(figure.build, figure.load).filter(|sample| Some(sample.clients) == best);
        let mut values: Vec<f64> = samples.map(|sample| sample.get(figure.metric)).collect();
        values.sort_by(f64::total_cmp);
        values
    }

    /// The median of [`Samples::values`], if the load ran.
    pub fn median(&self, figure: Figure) -> Option<f64> {
        let values = self.values(figure);
        let last = values.len().checked_sub(1)?;
        Some(values[last / 2].midpoint(values[values.len() / 2]))
    }
}

#[cfg(test)]
mod tests {
    use super::super::loads::{System, Work};
    use super::*;
    use serde_json::json;

    #[test]
    fn a_figure_is_the_median_with_the_best_client_count_of_the_first_repeat() {
        let median = |work, metric| {
            let (build, load) = (Build::Current, Load(System::Kafka, work));
            let runs = [(0, 1, 10), (0, 2, 30), (0, 4, 20), (1, 2, 5), (2, 2, 25), (1, 1, 12)];
            let samples = runs.map(|(repeat, clients, value)| {
                let report = json!({ "records_per_second": value, "latency_p50_ms": value });
                Sample { build, load, repeat, clients, report }
            });
            Samples(samples.into()).median(Figure { build, load, metric })
        };
        assert_eq!(median(Work::Bulk, Metric::Rate), Some(25.0));
        assert_eq!(median(Work::Single5000, Metric::P50), Some(11.0));
    }
}
