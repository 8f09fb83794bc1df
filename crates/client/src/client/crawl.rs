//! Leaves a connection that shows signs of life but delivers almost nothing, such as one that loses many packets.
//!
//! A read at the tip of a shard can be silent for any time, so its silence proves nothing. Health checks on the same
//! connection tell an idle shard from a bad path.

use super::{Client, Current};
use crate::Connection;
use crate::connection::Identity;
use anabranch_proto::health::v1::HealthCheckRequest;
use anabranch_proto::health::v1::health_client::HealthClient;
use anabranch_runtime::transfer_time;
use parking_lot::Mutex;
use std::sync::{Arc, Weak};
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout};
use tonic::Status;

/// The pause between checks, and the time after which one is late.
const CHECK_TIME: Duration = Duration::from_secs(4);
/// If the next connection crawls within this time, the link is slow, and leaving again would only repeat the transfer.
const SLOW_LINK_TIME: Duration = Duration::from_secs(30);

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
    let crawling = loop {
        sleep(CHECK_TIME).await;
        let identity = identity.upgrade()?;
        if crawls(&identity).await? {
            break identity;
        }
    };

    let previous = current.upgrade()?.lock().crawled.replace(Instant::now());
    if previous.is_none_or(|previous| previous.elapsed() > SLOW_LINK_TIME) {
        crawling.crawling.cancel();
    }
    Some(())
}

async fn crawls(identity: &Identity) -> Option<bool> {
    let received_before = identity.received_bytes();
    let mut health = HealthClient::new(identity.probes.get()?.clone());
    let is_late = timeout(CHECK_TIME, health.check(HealthCheckRequest::default())).await.is_err();

    // On a slow link, the response waits behind records that keep arriving.
    let earned = transfer_time(identity.received_bytes().wrapping_sub(received_before));
    Some(is_late && earned < CHECK_TIME / 2)
}
