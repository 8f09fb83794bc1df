//! One attempt to finish a batch: an invocation, or the record of its discarding.

use crate::backlog::{Batch, Outcome};
use crate::discards::{Condition, Discards};
use crate::event::{Names, encode};
use crate::expiry::Source;
use crate::handler::{Handler, InvokeError};
use crate::response::{first_failure, is_empty_list, lists_failures};
use crate::{Config, metrics};
use std::sync::atomic::AtomicUsize;
use std::time::SystemTime;
use tokio::sync::Semaphore;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

/// The state that all shards of a worker share.
pub(crate) struct Delivery {
    pub config: Config,
    pub names: Names,
    pub source: Source,
    pub handler: Handler,
    pub discards: Discards,
    /// Bounds the handler's processes and the events in memory. It is fair, so no shard starves.
    pub turns: Semaphore,
    pub backlog_bytes: AtomicUsize,
    /// The server's time at an instant. A wrong local clock must not expire records.
    pub clock: (SystemTime, Instant),
}

impl Delivery {
    pub fn now(&self) -> SystemTime {
        self.clock.0 + self.clock.1.elapsed()
    }

    /// `stop` postpones the batch unless the handler already has it.
    pub async fn attempt(&self, shard: &str, batch: Batch, stop: &CancellationToken) -> (Batch, Outcome) {
        let Some(_turn) = stop.run_until_cancelled(self.turns.acquire()).await else {
            return (batch, Outcome::Postponed);
        };
        let outcome = match self.expired(&batch) {
            _ if stop.is_cancelled() => Outcome::Postponed,
            _ if batch.is_exhausted => {
                self.discards.record(shard, &batch.items, &batch.failures, Condition::RetryAttemptsExhausted).await
            }
            0 => self.invoke(shard, &batch, stop).await,
            count => {
                self.discards.record(shard, &batch.items[..count], &batch.failures, Condition::RecordAgeExceeded).await
            }
        };
        (batch, outcome)
    }

    /// How many of the first records are too old.
    fn expired(&self, batch: &Batch) -> usize {
        let Some(age_max) = self.config.record_age_max else { return 0 };
        let now = self.now();
        batch.items.iter().take_while(|item| now.duration_since(item.arrival).is_ok_and(|age| age > age_max)).count()
    }

    async fn invoke(&self, shard: &str, batch: &Batch, stop: &CancellationToken) -> Outcome {
        let items = &batch.items;
        let started = Instant::now();
        let response = self.handler.invoke(encode(items).into(), stop).await;
        let has_timed_out = matches!(response, Err(InvokeError::TimedOut));
        let (result, failure) = match response {
            Ok(response) if self.config.target.is_lambda() && is_empty_list(&response) => ("success", None),
            Ok(response) if !self.config.reports_item_failures && !lists_failures(&response) => ("success", None),
            Ok(response) => match first_failure(&response, items) {
                Ok(None) => ("success", None),
                Ok(Some(index)) => {
                    ("partial", Some((index, "the handler reported the record in batchItemFailures".to_owned())))
                }
                Err(error) => ("error", Some((0, error))),
            },
            Err(InvokeError::Failed(error)) => ("error", Some((0, error))),
            Err(InvokeError::TimedOut) => {
                ("timeout", Some((0, format!("the handler exceeded the --timeout of {:?}", self.config.timeout))))
            }
            Err(InvokeError::Unavailable(error)) => {
                metrics::invoked("unavailable", started.elapsed());
                tracing::warn!(%error, "the handler is unavailable; its records wait and use no retry attempts");
                return Outcome::Postponed;
            }
            Err(InvokeError::Stopped) => return Outcome::Postponed,
        };
        metrics::invoked(result, started.elapsed());
        metrics::records("processed").increment(failure.as_ref().map_or(items.len(), |(index, _)| *index) as u64);
        let Some((index, error)) = failure else {
            return Outcome::Processed { timeout_share: started.elapsed().div_duration_f64(self.config.timeout) };
        };
        let first = &*items[index].position.sequence_number;
        let last = &*items[items.len() - 1].position.sequence_number;
        tracing::warn!(shard, first, last, records = items.len() - index, %error, "an invocation failed");
        if has_timed_out && items.len() > 1 { Outcome::TimedOut } else { Outcome::Failed(index, error) }
    }
}
