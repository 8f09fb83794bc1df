//! Leaves a connection that shows signs of life but delivers almost nothing, such as one that loses many packets.
//!
//! A read at the tip of a shard can be silent for any time, so its silence proves nothing. Health checks on the same
//! connection tell an idle shard from a bad path.

use super::{Client, Current};
use crate::Connection;
use crate::connection::Identity;
use crate::patience::{PATIENT_TIME, unless_late};
use anabranch_proto::health::v1::HealthCheckRequest;
use anabranch_proto::health::v1::health_client::HealthClient;
use parking_lot::Mutex;
use std::sync::{Arc, Weak};
use std::time::Duration;
use tokio::time::sleep;
use tonic::Status;

/// The pause between checks, and the time after which one is late.
const CHECK_TIME: Duration = Duration::from_secs(4);

impl Client {
    /// Awaits a step of a read on `connection`, but fails if the connection crawls meanwhile.
    pub(crate) async fn unless_crawling<T>(
        &self,
        connection: &Connection,
        step: impl Future<Output = Result<T, Status>>,
    ) -> Result<T, Status> {
        let identity = &connection.identity;
        identity.crawl_watch.call_once(|| {
            let watch = watch(Arc::downgrade(identity), Arc::downgrade(&self.current));
            tokio::spawn(watch);
        });

        tokio::select! {
            biased;
            result = step => result,
            () = identity.crawling.cancelled() => Err(Status::unavailable("the connection delivers almost nothing")),
        }
    }
}

/// Keeps neither the client nor the connection alive for longer than a check.
async fn watch(identity: Weak<Identity>, current: Weak<Mutex<Current>>) -> Option<()> {
    loop {
        sleep(CHECK_TIME).await;
        let identity = identity.upgrade()?;
        let mut health = HealthClient::new(identity.probes.get()?.clone());
        let excuses = |since| current.upgrade().is_some_and(|it| it.lock().check_patience.excuses(since, PATIENT_TIME));
        if unless_late(&identity, CHECK_TIME, excuses, health.check(HealthCheckRequest::default())).await.is_none() {
            identity.crawling.cancel();
            return Some(());
        }
    }
}
