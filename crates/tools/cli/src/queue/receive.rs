//! `anabranch queue receive`.

use super::held::{Held, Printed, visibility_seconds};
use super::settle::{Outcome, settle};
use super::{BATCH_MAX, QueueName, VISIBILITY_SECONDS_MAX, describe};
use crate::attachment::time_text;
use crate::output::note;
use crate::printer::{Ending, Format, Output, Printer};
use crate::temporary::{is_key_unavailable, pause};
use crate::values::seconds;
use anabranch_client::proto::{QueueRecord, ReceiveQueueRecordsRequest};
use anabranch_client::{Client, Error, ErrorKind, unpack_aggregate};
use anabranch_runtime::MOMENT;
use anyhow::Context;
use clap::{Args, value_parser};
use futures::FutureExt;
use serde::Serialize;
use std::collections::HashSet;
use std::future::pending;
use std::time::{Duration, Instant};
use tokio::sync::mpsc;

/// Small, because a slow reader of the output keeps these records from other workers.
const RECORDS_PER_CALL: usize = 100;
/// An output is fast once it has taken more than a pipe holds, at a rate of [`BATCH_MAX`] records in a moment.
const FAST_OUTPUT_BYTES: usize = 128 << 10;
/// How long a stop waits for a call that probably returns records. They would stay hidden for their whole timeout.
const RESPONSE_GRACE: Duration = Duration::from_secs(2);

#[derive(Debug, Args)]
pub(super) struct ReceiveArgs {
    #[command(flatten)]
    queue: QueueName,
    /// Exit after this many records [default: 1, or no limit with --follow].
    #[arg(long, value_name = "N", value_parser = value_parser!(u64).range(1..))]
    count: Option<u64>,
    /// Exit when no record arrives for this long, from 1s to 20s.
    #[arg(long, value_name = "DURATION", value_parser = seconds::<1, 20>, default_value = "5s")]
    wait: u32,
    /// Acknowledge each record once the program or file behind the output has it.
    #[arg(long, alias = "acknowledge")]
    ack: bool,
    /// Wait for records until interrupted. Needs --ack, because they would all become dead letters.
    #[arg(long, requires = "ack", conflicts_with = "wait")]
    follow: bool,
    /// How long the records are hidden, from 0s to 12h [default: the queue's setting].
    #[arg(long, value_name = "DURATION", value_parser = seconds::<0, VISIBILITY_SECONDS_MAX>)]
    visibility_timeout: Option<u32>,
    /// Output format. Only json has the receipt handles [default: data with --ack, json without].
    #[arg(short, long, value_name = "FORMAT", value_enum)]
    output: Option<Format>,
}

#[derive(Serialize)]
struct JsonRecord<'a> {
    record_id: &'a str,
    sub_sequence_number: u64,
    #[serde(skip_serializing_if = "Option::is_none")]
    receipt_handle: Option<&'a str>,
    receive_count: u32,
    partition_key: &'a str,
    arrival: Option<String>,
}

pub(super) async fn run(client: &Client, mut args: ReceiveArgs) -> anyhow::Result<()> {
    let arn = args.queue.arn(client).await?;
    if args.ack {
        args.visibility_timeout = visibility_seconds(client, &arn, args.visibility_timeout).await;
    }
    let ending = Ending::on_signal()?;
    let format = args.output.unwrap_or(if args.ack { Format::Data } else { Format::Json });
    let mut printer = Printer::unlimited(format, &ending)?;
    if args.ack {
        let output = printer.watch_output();
        // With one place, receiving waits for the acknowledgements.
        let (sender, received) = mpsc::channel(1);
        let held = Held::new(client, &arn, &ending, args.follow, args.visibility_timeout);
        let (printed, acknowledged) = tokio::join!(
            print_all(client, &arn, &args, &mut printer, &ending, Some((&output, sender))).map(stopping(&ending)),
            held.run(received, &output).map(stopping(&ending)),
        );
        printed.and(printer.result()).and(acknowledged)?;
    } else {
        print_all(client, &arn, &args, &mut printer, &ending, None).await?;
        printer.result()?;
    }

    if !args.follow || args.count.is_some() {
        ending.check_finished()?;
    }
    Ok(())
}

/// Ends the other half of the command too.
fn stopping<T>(ending: &Ending) -> impl FnOnce(T) -> T {
    |result| {
        ending.stop.cancel();
        result
    }
}

/// With `--ack`, `held` gets the records before they are printed.
async fn print_all(
    client: &Client,
    arn: &str,
    args: &ReceiveArgs,
    printer: &mut Printer,
    ending: &Ending,
    held: Option<(&Output, mpsc::Sender<Vec<Printed>>)>,
) -> anyhow::Result<()> {
    let stop = &ending.stop;
    let wanted = args.count.unwrap_or(if args.follow { u64::MAX } else { 1 });
    let mut received = 0_u64;
    let mut unacknowledged = HashSet::new();
    let mut last_error = None;
    let mut has_backlog = false;
    let mut fast_bytes = 0_usize;
    while !stop.is_cancelled() {
        // Most of a call's cost on the server does not depend on its size.
        let limit = if fast_bytes > FAST_OUTPUT_BYTES { BATCH_MAX } else { RECORDS_PER_CALL };
        let request = ReceiveQueueRecordsRequest {
            queue_arn: arn.to_owned(),
            limit: Some((limit as u64).min(wanted - received) as u32),
            wait: span(args.wait),
            visibility_timeout: args.visibility_timeout.and_then(span),
        };
        let call = client.call(request, |c, it| async move { c.queue_records().receive_queue_records(it).await });
        let grace = if has_backlog { RESPONSE_GRACE } else { Duration::ZERO };
        let response = tokio::select! {
            biased;
            response = call => response,
            () = async { stop.cancelled().await; tokio::time::sleep(grace).await } => break,
        };
        let records = match response {
            Err(error) if args.follow && (error.is_retryable() || is_key_unavailable(&error)) => {
                if last_error.as_ref() != Some(&error) {
                    warn_of_wait(&error);
                }
                last_error = Some(error);
                pause(stop).await;
                continue;
            }
            response => response?.records,
        };
        last_error = None;
        has_backlog = !records.is_empty();
        if records.is_empty() && !args.follow {
            stop.run_until_cancelled(check_reachable(client, arn)).await.transpose()?;
            note(&format!("no {}records arrived in {}s", if received > 0 { "more " } else { "" }, args.wait));
            ending.complete();
            break;
        }

        let lines = lines(printer, &records, !args.ack);
        let bytes: usize = lines.iter().map(Vec::len).sum();
        let fast_until = Instant::now() + MOMENT * limit as u32 / BATCH_MAX as u32;
        let is_full = records.len() >= RECORDS_PER_CALL;
        let handles: Vec<_> = records.iter().map(|record| record.receipt_handle.clone()).collect();
        if let Some((output, sender)) = &held {
            // Its receiver reports why it has ended.
            if sender.send(output.ends(&lines).zip(handles).collect()).await.is_err() {
                break;
            }
            received += printer.print(lines, pending()).await as u64;
        } else {
            let printed = printer.print(lines, pending()).await;
            received += printed as u64;
            settle(client, arn, Outcome::Release, &handles[printed..]).await?;
            if !records.into_iter().all(|record| unacknowledged.insert(record.record_id)) {
                // Further rounds would turn the records into dead letters.
                note("stopped, because the records repeat; use --ack or a longer --visibility-timeout");
                ending.complete();
            }
        }
        fast_bytes = if is_full && Instant::now() < fast_until { fast_bytes.saturating_add(bytes) } else { 0 };
        if received >= wanted {
            ending.complete();
        }
    }
    Ok(())
}

fn warn_of_wait(error: &Error) {
    if is_key_unavailable(error) {
        tracing::warn!(%error, "records wait for their master key; restore the key before they expire");
    } else {
        tracing::warn!(%error, "receiving failed; retrying");
    }
}

/// A receive passes over a group without a leader, and a count does not. A worker may lack the right to count.
async fn check_reachable(client: &Client, arn: &str) -> anyhow::Result<()> {
    match describe::count(client, arn).await {
        Err(error) if error.kind() != ErrorKind::Denied => Err(error).context("the queue may have more records"),
        _ => Ok(()),
    }
}

pub(super) fn span<T: TryFrom<Duration>>(seconds: u32) -> Option<T> {
    T::try_from(Duration::from_secs(seconds.into())).ok()
}

/// The text of each record. An aggregate has one line per part.
pub(super) fn lines(printer: &Printer, records: &[QueueRecord], with_handles: bool) -> Vec<Vec<u8>> {
    records.iter().map(|record| lines_of(printer, record, with_handles)).collect()
}

fn lines_of(printer: &Printer, record: &QueueRecord, with_handle: bool) -> Vec<u8> {
    let line = |sub_sequence_number: u64, partition_key: &str, data: &[u8]| {
        printer.line(data, || JsonRecord {
            record_id: &record.record_id,
            sub_sequence_number,
            receipt_handle: with_handle.then_some(record.receipt_handle.as_str()),
            receive_count: record.receive_count,
            partition_key,
            arrival: time_text(record.arrival),
        })
    };
    match unpack_aggregate(&record.data) {
        Some(parts) => parts.iter().flat_map(|part| line(part.index, &part.partition_key, &part.data)).collect(),
        None => line(0, record.partition_key(), &record.data),
    }
}
