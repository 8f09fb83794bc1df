//! Keeps received records hidden while a slow reader of the output blocks them.
//!
//! Releasing them instead would count as a delivery, and lead to dead letters.

use super::settle::{Outcome, settle};
use anabranch_client::Client;
use anabranch_client::proto::DescribeQueueRequest;
use std::pin::pin;
use std::time::Duration;
use tokio::time::{Instant, timeout_at};
use tokio_util::sync::CancellationToken;

/// A third of the shortest timeout. The queue's own setting is unknown until an extension needs it.
const FIRST_EXTENSION_AFTER: Duration = Duration::from_millis(333);
/// The default of a queue, for a worker that may not describe it.
const ASSUMED_SECONDS: u32 = 30;

pub(super) struct Visibility<'a> {
    client: &'a Client,
    arn: &'a str,
    seconds: Option<u32>,
    stop: &'a CancellationToken,
    is_failing: bool,
}

impl<'a> Visibility<'a> {
    pub fn new(client: &'a Client, arn: &'a str, seconds: Option<u32>, stop: &'a CancellationToken) -> Self {
        Visibility { client, arn, seconds, stop, is_failing: false }
    }

    /// `printing` must continue while it is not polled. An extension ends first, so that it cannot undo a release.
    pub async fn extend_during<T>(&mut self, handles: &[String], printing: impl Future<Output = T>) -> T {
        let mut printing = pin!(printing);
        let mut extend_at = Instant::now() + FIRST_EXTENSION_AFTER;
        loop {
            if let Ok(printed) = timeout_at(extend_at, &mut printing).await {
                return printed;
            }
            let started = Instant::now();
            let stop = self.stop;
            match stop.run_until_cancelled(self.extend(handles)).await {
                None | Some(0) => return printing.await,
                Some(seconds) => extend_at = started + Duration::from_secs(seconds.into()) / 3,
            }
        }
    }

    /// Returns the visibility timeout in seconds.
    async fn extend(&mut self, handles: &[String]) -> u32 {
        let seconds = match self.seconds {
            Some(seconds) => seconds,
            None => self.queue_seconds().await.unwrap_or(ASSUMED_SECONDS),
        };
        self.seconds = Some(seconds);
        if seconds > 0 {
            let extended = settle(self.client, self.arn, Outcome::Extend(seconds), handles).await;
            if let Err(error) = &extended
                && !self.is_failing
            {
                tracing::warn!(%error, "cannot extend the visibility timeout for a slow output, so records may repeat");
            }
            self.is_failing = extended.is_err();
        }
        seconds
    }

    async fn queue_seconds(&self) -> Option<u32> {
        let request = DescribeQueueRequest { queue_arn: self.arn.to_owned() };
        let described = self.client.call(request, |c, it| async move { c.queues().describe_queue(it).await }).await;
        described.ok()?.queue?.attributes?.visibility_timeout_seconds
    }
}
