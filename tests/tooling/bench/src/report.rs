//! The load generator's report: one line of JSON.

use crate::cpu::Cpu;
use serde::Serialize;
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::task::{JoinHandle, LocalSet};

/// What one connection counted after the warm-up.
#[derive(Debug, Default)]
pub struct Counts {
    /// Requests with status 200.
    pub requests: u64,
    /// Records that were acknowledged, or read.
    pub records: u64,
    /// The same, including those outside the measured period. Puts and queues do not count these.
    pub total_records: u64,
    /// Records rejected within a 200 response.
    pub refused: u64,
    /// Requests with any other status.
    pub errors: u64,
    pub first_error: Option<String>,
    /// Open-loop requests that got no response in time.
    pub missed: u64,
    /// The latency of each request, or of each record of a produce stream, in microseconds.
    pub latencies_us: Vec<u64>,
    /// The highest latency of a put request, by the second in which it was due.
    pub worst_us: BTreeMap<u64, u64>,
    /// The time from each open-loop request's scheduled time until a connection took it.
    pub lags_us: Vec<u64>,
}

/// Runs all connections to completion on this thread and returns their counts.
pub async fn gather(
    local: LocalSet,
    connections: Vec<JoinHandle<anyhow::Result<Counts>>>,
) -> anyhow::Result<Vec<Counts>> {
    let all = async {
        let mut counts = Vec::new();
        for connection in connections {
            counts.push(connection.await??);
        }
        Ok(counts)
    };
    local.run_until(all).await
}

/// The result of a run, over the measured period.
#[derive(Debug, Serialize)]
pub struct Report {
    seconds: f64,
    total_records: u64,
    /// The rate of acknowledged or read records.
    records_per_second: f64,
    /// The latency of a request, or of a record in a produce stream. In an open loop it starts at the scheduled time.
    latency_p50_ms: f64,
    latency_p99_ms: f64,
    latency_p999_ms: f64,
    /// The part of the latency that passed before sending: the load generator was late, or no connection was free.
    send_lag_p50_ms: f64,
    send_lag_p99_ms: f64,
    /// Shows when the stalls of a put load happened.
    worst_ms_by_second: Vec<f64>,
    server_cpu_us_per_record: f64,
    /// The load generator's CPU use. Near 1, it limits the rate.
    client_cores: f64,
    /// Rejected records, failed requests and open-loop requests without a response.
    failed: u64,
    first_error: Option<String>,
}

impl Report {
    /// Adds up what the connections counted in `elapsed`.
    pub fn new(elapsed: Duration, connections: Vec<Counts>, cpu: Cpu) -> Report {
        let mut all = Counts::default();
        for counts in connections {
            all.records += counts.records;
            all.total_records += counts.total_records;
            all.errors += counts.refused + counts.errors + counts.missed;
            all.first_error = all.first_error.or(counts.first_error);
            all.latencies_us.extend(counts.latencies_us);
            all.lags_us.extend(counts.lags_us);
            for (second, latency_us) in counts.worst_us {
                let worst = all.worst_us.entry(second).or_default();
                *worst = latency_us.max(*worst);
            }
        }
        all.latencies_us.sort_unstable();
        all.lags_us.sort_unstable();
        Report {
            seconds: elapsed.as_secs_f64(),
            total_records: all.total_records,
            records_per_second: all.records as f64 / elapsed.as_secs_f64(),
            latency_p50_ms: percentile_ms(&all.latencies_us, 500),
            latency_p99_ms: percentile_ms(&all.latencies_us, 990),
            latency_p999_ms: percentile_ms(&all.latencies_us, 999),
            send_lag_p50_ms: percentile_ms(&all.lags_us, 500),
            send_lag_p99_ms: percentile_ms(&all.lags_us, 990),
            worst_ms_by_second: all.worst_us.values().map(|us| *us as f64 / 1000.0).collect(),
            server_cpu_us_per_record: cpu.server_seconds * 1e6 / all.records.max(1) as f64,
            client_cores: cpu.client_seconds / elapsed.as_secs_f64(),
            failed: all.errors,
            first_error: all.first_error,
        }
    }

    pub fn print(&self) -> anyhow::Result<()> {
        println!("{}", serde_json::to_string(self)?);
        Ok(())
    }
}

fn percentile_ms(sorted_us: &[u64], per_mille: usize) -> f64 {
    let last = sorted_us.len().saturating_sub(1);
    sorted_us.get(sorted_us.len() * per_mille / 1000).or(sorted_us.get(last)).map_or(0.0, |us| *us as f64 / 1000.0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn connections_are_added_up() {
        let counts = |records, latency| Counts {
            records,
            missed: 1,
            latencies_us: vec![latency],
            worst_us: BTreeMap::from([(0, latency)]),
            ..Counts::default()
        };
        let cpu = Cpu { server_seconds: 4.0, client_seconds: 1.0 };
        let report = Report::new(Duration::from_secs(2), vec![counts(10, 3000), counts(30, 1000)], cpu);
        assert_eq!((report.records_per_second, report.failed), (20.0, 2));
        assert_eq!((report.server_cpu_us_per_record, report.client_cores), (100_000.0, 0.5));
        assert_eq!(report.worst_ms_by_second, [3.0]);
    }

    #[test]
    fn percentiles_are_those_of_the_sorted_times() {
        let counts = Counts { latencies_us: (1..=2000).rev().map(|ms| ms * 1000).collect(), ..Counts::default() };
        let report = Report::new(Duration::from_secs(1), vec![counts], Cpu::default());
        assert_eq!([report.latency_p50_ms, report.latency_p99_ms, report.latency_p999_ms], [1001.0, 1981.0, 1999.0]);
    }

    #[test]
    fn nothing_measured_is_zero() {
        assert_eq!(percentile_ms(&[], 500), 0.0);
    }
}
