//! Verifies a whole replica at full speed, so that a repair may delete a corrupt copy of its group
//! (docs/internals/design/recovery.md#repair).

use super::position::Place;
use super::reader::read_on;
use crate::hosted_group::HostedGroup;
use anabranch_cluster::NodeError;
use anabranch_runtime::OnFailure;
use anabranch_types::{Monotonic, ReplicaId};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// How long a replica counts as verified. A repair that waits longer has it read again.
const VALID_FOR: Duration = Duration::from_secs(120);

#[derive(Default)]
pub(crate) struct Verifications {
    /// When each result expires. `None` until its verification has finished.
    expiries: Mutex<BTreeMap<ReplicaId, Option<Monotonic>>>,
    /// Held while reading, so that the node verifies one replica at a time.
    turn: tokio::sync::Mutex<()>,
}

impl Verifications {
    /// Whether `replica` counts as verified at `now`.
    pub fn is_verified(&self, replica: ReplicaId, now: Monotonic) -> bool {
        self.expiries.lock().get(&replica).copied().flatten().is_some_and(|expiry| now < expiry)
    }

    /// Starts to verify `host`, unless it is corrupt, verified or being verified.
    pub fn request(self: &Arc<Self>, host: &Arc<HostedGroup>) {
        if host.report().condition.is_corrupt() {
            return;
        }

        let replica = host.group().replica_id();
        let now = host.monotonic();
        let mut expiries = self.expiries.lock();
        expiries.retain(|_, expiry| expiry.is_none_or(|expiry| now < expiry));
        if expiries.contains_key(&replica) {
            return;
        }
        expiries.insert(replica, None);
        drop(expiries);

        let this = Arc::clone(self);
        let verified = Arc::clone(host);
        host.env().tasks.spawn("verify", OnFailure::ShutDown, async move { this.run(&verified).await });
    }

    async fn run(&self, host: &HostedGroup) {
        let group = host.id();
        let replica = host.group().replica_id();
        if let Some(Ok(())) = host.env().tasks.until_stopped(self.read_all(host)).await {
            tracing::info!(%group, %replica, "the replica is intact");
            self.expiries.lock().insert(replica, Some(host.monotonic() + VALID_FOR));
        } else {
            self.expiries.lock().remove(&replica);
        }
    }

    async fn read_all(&self, host: &HostedGroup) -> Result<(), NodeError> {
        let _turn = self.turn.lock().await;
        tracing::info!(group = %host.id(), "verifying the replica, because another of its group is corrupt");
        let mut next = Some(Place::default());
        while let Some(place) = next {
            next = read_on(host, place, None).await?;
        }
        Ok(())
    }
}
