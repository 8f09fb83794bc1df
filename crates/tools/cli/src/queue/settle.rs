//! Ends or extends deliveries by their receipt handles.

use super::BATCH_MAX;
use super::receive::span;
use crate::output::counted;
use anabranch_client::proto::*;
use anabranch_client::{Client, Error};
use std::time::Duration;

/// Enough for an election.
const ATTEMPTS_MAX: u32 = 10;
const RETRY_PAUSE: Duration = Duration::from_secs(1);

#[derive(Debug, Clone, Copy)]
pub(super) enum Outcome {
    Acknowledge,
    Release,
    /// Hides the records for this many seconds from now.
    Extend(u32),
    RestoreDead,
    DiscardDead,
    ReleaseDead,
}

/// Attempts every handle, and fails if one is rejected. A release ignores deliveries that have already ended.
pub(super) async fn settle(client: &Client, arn: &str, outcome: Outcome, handles: &[String]) -> anyhow::Result<()> {
    let is_release = matches!(outcome, Outcome::Release | Outcome::ReleaseDead);
    let mut rejected = Vec::new();
    for batch in handles.chunks(BATCH_MAX) {
        let mut waiting = batch.to_vec();
        for attempt in 1..=ATTEMPTS_MAX {
            let sent = std::mem::take(&mut waiting);
            for failure in send(client, arn.to_owned(), outcome, sent.clone()).await? {
                let handle = sent.get(failure.index as usize).cloned().unwrap_or_default();
                let error = Error::from(failure.error.unwrap_or_default());
                match error.is_retryable() {
                    true if attempt == ATTEMPTS_MAX => return Err(error.into()),
                    true => waiting.push(handle),
                    false if is_release => {}
                    false => rejected.push((handle, error)),
                }
            }
            if waiting.is_empty() {
                break;
            }
            tokio::time::sleep(RETRY_PAUSE).await;
        }
    }
    let Some((handle, error)) = rejected.first() else { return Ok(()) };
    let total = counted(handles.len() as u64, "handle");
    anyhow::bail!("{} of {total} failed, first {handle:.60}: {error}", rejected.len())
}

async fn send(
    client: &Client,
    queue_arn: String,
    outcome: Outcome,
    receipt_handles: Vec<String>,
) -> Result<Vec<HandleFailure>, Error> {
    macro_rules! call {
        ($method:ident, $request:expr) => {
            client.call($request, |c, it| async move { c.queue_records().$method(it).await }).await?.failed
        };
    }
    let seconds = if let Outcome::Extend(seconds) = outcome { seconds } else { 0 };
    let change = |receipt_handle: String| VisibilityChange { receipt_handle, visibility_timeout: span(seconds) };
    Ok(match outcome {
        Outcome::Acknowledge => {
            call!(acknowledge_queue_records, AcknowledgeQueueRecordsRequest { queue_arn, receipt_handles })
        }
        Outcome::RestoreDead => call!(
            restore_dead_letter_queue_records,
            RestoreDeadLetterQueueRecordsRequest { queue_arn, receipt_handles }
        ),
        Outcome::DiscardDead => call!(
            acknowledge_dead_letter_queue_records,
            AcknowledgeDeadLetterQueueRecordsRequest { queue_arn, receipt_handles }
        ),
        Outcome::Release | Outcome::Extend(_) => {
            let entries = receipt_handles.into_iter().map(change).collect();
            call!(update_queue_records_visibility, UpdateQueueRecordsVisibilityRequest { queue_arn, entries })
        }
        Outcome::ReleaseDead => {
            let entries = receipt_handles.into_iter().map(change).collect();
            call!(
                update_dead_letter_queue_records_visibility,
                UpdateDeadLetterQueueRecordsVisibilityRequest { queue_arn, entries }
            )
        }
    })
}
