//! A lease's checkpoints, confirmations and end, which its session and its background task share with it.

use crate::consumer::queue::{Queue, Stop};
use crate::consumer::session::Group;
use crate::proto::{self, CheckpointRequest, RecordPosition, Release};
use crate::{Error, ErrorKind, Position};
use futures::future::BoxFuture;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{Mutex, watch};
use tokio::time::timeout;

/// How often in a lease time a lease is confirmed during a handover, or while its events are late.
const CONFIRMATIONS: u32 = 4;

/// The state that a lease shares with its session.
#[derive(Debug)]
pub(in crate::consumer) struct Shared {
    pub(super) group: Arc<Group>,
    pub id: proto::Lease,
    pub(super) generation: u64,
    pub queue: watch::Sender<Queue>,
    /// The stored checkpoint. It is locked during a call, so that checkpoints reach the server in order.
    pub(super) stored: Mutex<Option<Position>>,
}

impl Shared {
    pub fn stop(&self, reason: Stop) {
        self.queue.send_modify(|queue| queue.stop(reason));
    }

    /// The server asks for the shard.
    pub fn revoke(&self) {
        self.stop(Stop::Handover);
        self.group.revoked.notify_one();
    }

    /// Stops with `Stop::Lost`, and warns if the application was asked for a handover and has not begun it.
    pub fn lose(&self) {
        self.queue.send_modify(|queue| {
            if queue.stop == Some(Stop::Handover) && !queue.has_tried_release {
                tracing::warn!(
                    shard = self.id.shard_id,
                    "the handler has outlasted the limit of a handover, so the next owner may process the same records \
                     meanwhile; use smaller batches"
                );
            }
            queue.stop(Stop::Lost);
        });
    }

    /// Stops the lease if the renewals have failed for a lease time. The session does that too, but after a pause of
    /// the whole process, the application may run first.
    pub(super) fn stop_if_lapsed(&self) {
        if !self.has_ended() && self.group.tenure.lock().has_lapsed() {
            self.stop(Stop::Lapsed);
        }
    }

    fn has_ended(&self) -> bool {
        self.queue.borrow().stop >= Some(Stop::Lapsed)
    }

    /// Whether the next lease of this shard must wait for this one, or continue after it.
    pub fn needs_successor(&self) -> bool {
        let is_stored = || self.stored.try_lock().is_ok_and(|stored| *stored >= self.processed());
        let is_dropped = self.queue.borrow().is_dropped;
        !is_dropped || !is_stored()
    }

    pub(super) async fn dropped(&self) {
        drop(self.queue.subscribe().wait_for(|queue| queue.is_dropped).await);
    }

    /// Completes once the lease has stopped for the reason `at_least`, or a greater one.
    pub fn stopped(self: &Arc<Self>, at_least: Stop) -> impl Future<Output = ()> + use<> {
        let shared = Arc::downgrade(self);
        let mut queue = self.queue.subscribe();
        async move {
            let mut stopped = std::pin::pin!(queue.wait_for(|queue| queue.stop >= Some(at_least)));
            let checked = std::future::poll_fn(|context| {
                if let Some(shared) = shared.upgrade() {
                    shared.stop_if_lapsed();
                }
                stopped.as_mut().poll(context).map(drop)
            });
            checked.await;
        }
    }

    pub(super) fn processed(&self) -> Option<Position> {
        self.queue.borrow().processed.clone()
    }

    /// Stores `position` if it is after the stored checkpoint. `Release::Unspecified` keeps the lease, and the other
    /// values end it.
    pub(super) fn store(&self, position: Option<Position>, release: Release) -> BoxFuture<'_, Result<(), Error>> {
        Box::pin(async move {
            let mut stored = self.stored.lock().await;
            if self.has_ended() {
                return Err(Error::new(ErrorKind::LeaseLost, format!("the lease on {} has ended", self.id.shard_id)));
            }

            let position = position.filter(|position| Some(position) > stored.as_ref());
            if position.is_none() && release == Release::Unspecified {
                return Ok(());
            }
            self.send_checkpoint(position.as_ref(), release).await?;
            *stored = position.or(stored.take());
            Ok(())
        })
    }

    async fn send_checkpoint(&self, position: Option<&Position>, release: Release) -> Result<(), Error> {
        let encode = |at: &Position| RecordPosition {
            sequence_number: at.sequence_number.to_string(),
            sub_sequence_number: at.sub_sequence_number,
        };
        let lease = Some(self.id.clone());
        let request = CheckpointRequest { lease, position: position.map(encode), release: release.into() };
        if release != Release::Unspecified {
            // The event `Released` can arrive before the response, and must not be logged as a lost lease.
            self.queue.send_modify(|queue| queue.has_tried_release = true);
        }

        let client = self.group.control();
        let result = client.call(request, |c, request| async move { c.groups().checkpoint(request).await }).await;
        match &result {
            Ok(_) if release != Release::Unspecified => self.stop(Stop::Lost),
            Ok(response) if response.revoked => self.revoke(),
            Err(error) if error.kind() == ErrorKind::LeaseLost => self.lose(),
            _ => {}
        }
        result.map(drop)
    }

    /// Asks the server whether it has revoked or ended the lease, and stops it if so. An empty checkpoint does that, on
    /// a connection where it does not wait behind records.
    pub async fn confirm(&self) {
        // A failure needs no handling. An outage also fails the renewals, and their lapse ends the lease.
        drop(self.send_checkpoint(None, Release::Unspecified).await);
    }

    /// The lease's own task. It ends with the lease.
    pub(super) async fn run_in_background(self: Arc<Self>) {
        tokio::select! {
            biased;
            () = self.stopped(Stop::Lapsed) => {}
            () = self.store_until_released() => {}
            () = self.keep_confirming() => {}
        }

        // A call of the handler may outlast an outage, but not without a limit.
        tokio::select! {
            () = self.stopped(Stop::Lost) => {}
            _ = timeout(self.group.handover_time(), self.dropped()) => self.stop(Stop::Lost),
        }
    }

    /// A confirmation makes a handover wait for the handler. It also reveals a revocation whose event is late.
    async fn keep_confirming(&self) {
        loop {
            let pause = self.group.tenure.lock().lease_time / CONFIRMATIONS;
            tokio::time::sleep(pause).await;
            let is_stopping = self.queue.borrow().stop.is_some();
            if is_stopping || self.group.tenure.lock().are_events_late() {
                self.confirm().await;
            }
        }
    }

    /// Stores the marked position at each interval. When the application drops the lease, it hands the shard over.
    async fn store_until_released(&self) {
        let interval = self.group.config.checkpoint_interval.map(|interval| interval.max(Duration::from_millis(1)));
        loop {
            let release = tokio::select! {
                biased;
                () = self.dropped() => Release::HandOver,
                () = tokio::time::sleep(interval.unwrap_or_default()), if interval.is_some() => Release::Unspecified,
            };

            if let Err(error) = self.store(self.processed(), release).await {
                self.report_failure(error, release).await;
            }
            if release == Release::HandOver {
                return;
            }
        }
    }

    /// Handles the failure of a background checkpoint, which has no caller to return it to.
    async fn report_failure(&self, error: Error, release: Release) {
        let shard = self.id.shard_id.as_str();
        if error.kind() == ErrorKind::LeaseLost {
            let processed = self.processed();
            if processed > *self.stored.lock().await {
                tracing::warn!(shard, "lost a lease: its records since the last checkpoint may repeat");
            }
            return;
        }

        tracing::warn!(shard, %error, "a checkpoint failed");
        if release == Release::HandOver {
            // The session would keep renewing a lease that no task processes. This makes it join again instead.
            self.group.abandoned.send_replace(Some(error));
        }
    }
}
