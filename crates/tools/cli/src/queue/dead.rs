//! `anabranch queue dead`. The API finds dead letters only by receiving them, so each command hides those that it
//! passes, and releases them at its end.

use super::settle::{Outcome, settle};
use super::{BATCH_MAX, QueueName, describe, receive};
use crate::output::{counted, note, print, progress};
use crate::printer::{Ending, Format, Printer};
use anabranch_client::Client;
use anabranch_client::proto::{QueueRecord, ReceiveDeadLetterQueueRecordsRequest};
use anyhow::{Context, bail, ensure};
use clap::{Args, Subcommand};
use std::collections::{BTreeSet, HashMap};
use std::num::NonZeroUsize;

/// How long dead letters stay hidden if the command is killed.
const HIDE_SECONDS: u32 = 120;
const WAIT_SECONDS: u32 = 3;
const HIDDEN: &str = "another client may be holding them, or the tier may be failing, so check `anabranch health` \
    and run the command again later";

#[derive(Debug, Subcommand)]
pub(super) enum DeadCommand {
    /// Print dead letters. They stay in the queue.
    #[command(alias = "list")]
    Ls {
        #[command(flatten)]
        queue: QueueName,
        /// Exit after this many dead letters [default: all].
        #[arg(long, value_name = "N")]
        count: Option<NonZeroUsize>,
        /// Output format.
        #[arg(short, long, value_name = "FORMAT", value_enum, default_value_t = Format::Json)]
        output: Format,
    },
    /// Deliver dead letters to the workers again, with a receive count of 0.
    Restore(Selection),
    /// Remove dead letters permanently. The stream keeps its records.
    Discard(Selection),
}

#[derive(Debug, Args)]
pub(super) struct Selection {
    #[command(flatten)]
    queue: QueueName,
    /// The record_id of each dead letter, from `queue dead ls`.
    #[arg(value_name = "RECORD_ID", required_unless_present = "all")]
    ids: Vec<String>,
    /// Select all dead letters.
    #[arg(long, conflicts_with = "ids")]
    all: bool,
}

/// One pass over a queue's dead letters.
struct Scan<'a> {
    client: &'a Client,
    arn: String,
    ending: Ending,
    /// The id of every dead letter so far, with its handle while it must be released.
    seen: HashMap<String, Option<String>>,
    /// Receipts of a known id. A restored record can die again, and a hidden one can reappear.
    repeats: usize,
}

pub(super) async fn run(client: &Client, command: DeadCommand) -> anyhow::Result<()> {
    let arn = match &command {
        DeadCommand::Ls { queue, .. } => queue.arn(client).await?,
        DeadCommand::Restore(selection) | DeadCommand::Discard(selection) => selection.queue.arn(client).await?,
    };
    // The count ends the pass, even while more records die.
    let total = describe::count(client, &arn).await?.dead_letters as usize;
    let mut scan = Scan { client, arn, ending: Ending::on_signal()?, seen: HashMap::new(), repeats: 0 };
    let result = match command {
        DeadCommand::Ls { count, output, .. } => {
            scan.list(count.map_or(total, |count| total.min(count.get())), output).await
        }
        DeadCommand::Restore(selection) => scan.apply(&selection, total, Outcome::RestoreDead, "restored").await,
        DeadCommand::Discard(selection) => scan.apply(&selection, total, Outcome::DiscardDead, "discarded").await,
    };
    let held: Vec<_> = scan.seen.into_values().flatten().collect();
    result.and(settle(client, &scan.arn, Outcome::ReleaseDead, &held).await)
}

impl Scan<'_> {
    /// Up to `limit` dead letters that the pass has not had yet. `None` at its end.
    async fn receive(&mut self, limit: usize) -> anyhow::Result<Option<Vec<QueueRecord>>> {
        if self.ending.stop.is_cancelled() || self.repeats > self.seen.len() {
            return Ok(None);
        }
        let request = ReceiveDeadLetterQueueRecordsRequest {
            queue_arn: self.arn.clone(),
            limit: Some(limit.min(BATCH_MAX) as u32),
            wait: receive::span(WAIT_SECONDS),
            visibility_timeout: receive::span(HIDE_SECONDS),
        };
        let client = self.client;
        let call =
            client.call(request, |c, it| async move { c.queue_records().receive_dead_letter_queue_records(it).await });
        let mut records = call.await?.records;
        let received = records.len();
        records.retain(|one| self.seen.insert(one.record_id.clone(), Some(one.receipt_handle.clone())).is_none());
        self.repeats += received - records.len();
        Ok((received > 0).then_some(records))
    }

    async fn list(&mut self, wanted: usize, format: Format) -> anyhow::Result<()> {
        let mut printer = Printer::unlimited(format, &self.ending)?;
        let mut done = 0;
        if wanted == 0 {
            note("the queue has no dead letters");
        }
        while done < wanted
            && let Some(records) = self.receive(wanted - done).await?
        {
            done += printer.print(receive::lines(&printer, &records, false), std::future::pending()).await;
        }
        if done < wanted {
            self.ending.check_finished()?;
        }
        ensure!(done >= wanted || self.ending.stop.is_cancelled(), "found {done} of {wanted} dead letters; {HIDDEN}");
        printer.result()
    }

    async fn apply(&mut self, chosen: &Selection, total: usize, outcome: Outcome, verb: &str) -> anyhow::Result<()> {
        let mut missing: BTreeSet<_> = chosen.ids.iter().map(|id| id.trim().to_ascii_lowercase()).collect();
        let wanted = if chosen.all { total } else { missing.len() };
        let mut done = 0;
        let bar = progress("{bar:30} {pos}/{len} dead letters", Some(total as u64));
        while done < wanted {
            let received = self.receive(if chosen.all { wanted - done } else { BATCH_MAX }).await;
            let received = received.with_context(|| format!("{verb} {done} of {wanted} dead letters"))?;
            let Some(mut records) = received else { break };
            bar.inc(records.len() as u64);
            records.retain(|record| chosen.all || missing.remove(&record.record_id));
            let handles: Vec<_> = records.iter().map(|record| record.receipt_handle.clone()).collect();
            let settled = settle(self.client, &self.arn, outcome, &handles).await;
            settled.map_err(|error| error.context(format!("{verb} at least {done} of {wanted} dead letters")))?;
            done += handles.len();
            self.seen.extend(records.into_iter().map(|record| (record.record_id, None)));
        }
        drop(bar);
        print(&format!("{verb} {}", counted(done as u64, "dead letter")))?;
        match missing.first() {
            _ if done >= wanted => Ok(()),
            _ if self.ending.stop.is_cancelled() => Err(crate::Interrupted.into()),
            Some(id) if self.seen.len() >= total => {
                bail!("no dead letter has the id {id}; `anabranch queue dead ls` lists them")
            }
            _ => bail!("found {done} of {wanted} dead letters; {HIDDEN}"),
        }
    }
}
