//! A PutRecord or PutRecords load, in a closed or open loop, with one request in flight per connection.

use crate::args::Args;
use crate::cpu::CpuMeter;
use crate::http::Connection;
use crate::idle::Subscribers;
use crate::pace::Pace;
use crate::report::{Counts, Report, gather};
use crate::requests::{Batch, PutRequests};
use crate::sigv4::Signer;
use crate::window::Window;
use memchr::memmem;
use tokio::task::LocalSet;
use tokio::time::timeout_at;

/// The total record data in the prepared requests of all connections.
const PREPARED_BYTES: usize = 32 * 1024 * 1024;

/// Runs the load and prints the report.
pub async fn run(args: &Args) -> anyhow::Result<()> {
    let addresses = args.addresses()?;
    let connections: usize = args.value("connections")?;
    let batch = Batch { records: args.value("records")?, record_bytes: args.record_bytes()? };
    let per_connection = (PREPARED_BYTES / (connections * batch.records * batch.record_bytes).max(1)).max(2);
    let stream = args.text("stream")?;
    let subscribers = Subscribers::open(args).await?;
    let mut prepared = Vec::new();
    for address in addresses.iter().copied().cycle().take(connections) {
        let requests = PutRequests::prepare(Signer::new(address), stream, batch, per_connection);
        let requests = if args.value_or("idempotent", true)? { requests } else { requests.without_invocation_ids() };
        prepared.push((Connection::open(address).await?, requests));
    }
    let window = Window::open(args)?;
    let meter = CpuMeter::start(args, &window)?;
    let pace = Pace::open(args, &window, batch.records)?;
    let local = LocalSet::new();
    let tasks: Vec<_> = prepared
        .into_iter()
        .map(|(connection, requests)| {
            local.spawn_local(send(connection, requests, batch, window.clone(), pace.clone()))
        })
        .collect();
    let mut counts = gather(local, tasks).await?;
    subscribers.close()?;
    counts.push(pace.finish(&counts, 1));
    Report::new(window.measured(), counts, meter.finish()?).print()
}

async fn send(
    mut connection: Connection,
    mut requests: PutRequests,
    batch: Batch,
    window: Window,
    pace: Pace,
) -> anyhow::Result<Counts> {
    let mut counts = Counts::default();
    while let Some(due) = pace.next().await {
        let exchange = connection.exchange(requests.next());
        let Ok(response) = timeout_at(window.deadline(), exchange).await else { break };
        let (status, body) = response?;
        if !pace.counts(due) {
            continue;
        }
        if status == 200 {
            let refused = if batch.records == 1 { 0 } else { refused(body).min(batch.records as u64) };
            counts.requests += 1;
            counts.records += batch.records as u64 - refused;
            counts.refused += refused;
            let latency_us = u64::try_from(due.elapsed().as_micros())?;
            counts.latencies_us.push(latency_us);
            let worst =
                counts.worst_us.entry(due.saturating_duration_since(window.counts_from()).as_secs()).or_default();
            *worst = latency_us.max(*worst);
        } else {
            counts.errors += 1;
            counts.first_error.get_or_insert_with(|| format!("{status} {}", String::from_utf8_lossy(body)));
        }
    }
    Ok(counts)
}

/// The response's `FailedRecordCount`, or `u64::MAX` if it is missing. The field is normally before or after the long
/// list of records, so both ends are searched first.
fn refused(body: &[u8]) -> u64 {
    const NAME: &[u8] = b"\"FailedRecordCount\":";
    const NEAR: usize = 80;
    let tail = body.len().saturating_sub(NEAR);
    let at = memmem::find(&body[..body.len().min(NEAR)], NAME)
        .or_else(|| memmem::rfind(&body[tail..], NAME).map(|at| at + tail))
        .or_else(|| memmem::find(body, NAME));
    let Some(at) = at else { return u64::MAX };
    let digits = body[at + NAME.len()..].iter().skip_while(|byte| **byte == b' ').take_while(|b| b.is_ascii_digit());
    digits.fold(0_u64, |number, digit| number.saturating_mul(10).saturating_add(u64::from(digit - b'0')))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_failed_record_count_is_found_anywhere_in_the_body() {
        let long = "x".repeat(300);
        assert_eq!(refused(format!("{{\"FailedRecordCount\":12,\"Records\":[{long}]}}").as_bytes()), 12);
        assert_eq!(refused(format!("{{\"Records\":[{long}],\"FailedRecordCount\": 7}}").as_bytes()), 7);
        let middle = format!("{{\"A\":\"{long}\",\"FailedRecordCount\":3,\"Records\":[{long}]}}");
        assert_eq!(refused(middle.as_bytes()), 3);
    }

    #[test]
    fn a_response_without_a_count_fails_all_records() {
        assert_eq!(refused(b"{}"), u64::MAX);
    }
}
