//! The receiver's side: handles offers and runs one pull at a time per group.
//!
//! The leader repeats its offer, and each response reports the progress. After a failed pull, the next offer resumes
//! from the data on disk.

use super::config::Snapshots;
use super::manifest::{Manifest, ManifestError, SnapshotId};
use super::message::{Offer, OfferResponse};
use super::pull::Puller;
use super::staging::Staging;
use crate::group::Group;
use crate::log::codec::{decode_membership, to_raft_log_id};
use crate::machine::adapter::SnapshotData;
use crate::machine::pages::Pages;
use crate::message::MessageError;
use crate::metrics;
use crate::raft_types::{RaftMembership, RaftStoredMembership, RaftVote};
use crate::transport::{Peer, Transport, TransportError};
use anabranch_runtime::OnFailure;
use anabranch_telemetry::GaugeGuard;
use anabranch_types::{GroupId, ReplicaId};
use openraft::async_runtime::watch::WatchReceiver;
use openraft::storage::{Snapshot, SnapshotMeta};
use parking_lot::Mutex;
use std::fmt::Display;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

/// A receiver without disk space lets this many offers pass before its next attempt.
const OFFERS_WITHOUT_SPACE: u32 = 20;
/// Enough to lift any rate limit.
const RATE_DOUBLINGS_MAX: u32 = 20;

/// A snapshot was not installed.
#[derive(Debug, Clone, thiserror::Error)]
pub(crate) enum PullError {
    /// Another snapshot was offered, or the replica is stopping.
    #[error("the snapshot is no longer needed")]
    NotWanted,
    /// The leader is unreachable or no longer has the snapshot.
    #[error(transparent)]
    Transport(#[from] TransportError),
    /// The leader's response cannot be decoded.
    #[error(transparent)]
    Message(#[from] MessageError),
    /// The manifest is corrupt or from a newer build.
    #[error(transparent)]
    Manifest(#[from] ManifestError),
    #[error("the manifest does not match the offered snapshot")]
    WrongSnapshot,
    /// A piece failed verification on every attempt.
    #[error("a snapshot piece failed verification repeatedly")]
    Corrupt,
    /// The snapshot does not fit on the disk.
    #[error("not enough disk space for the remaining {bytes} bytes")]
    DiskFull {
        /// The bytes still to pull.
        bytes: u64,
    },
    #[error("the snapshot could not be stored: {0}")]
    Io(String),
    /// The group stopped, or the machine failed to install the state.
    #[error("the snapshot could not be installed: {0}")]
    Install(String),
}

impl From<io::Error> for PullError {
    fn from(error: io::Error) -> Self {
        PullError::Io(error.to_string())
    }
}

/// Receives snapshots for one replica.
pub(crate) struct Incoming {
    group: GroupId,
    replica: ReplicaId,
    snapshots: Snapshots,
    transport: Arc<dyn Transport>,
    pages: Option<Arc<dyn Pages>>,
    pull: Mutex<Option<Arc<Pull>>>,
    /// The last index of the snapshot that was installed last, and how often its pull doubled the rate limit.
    installed: Mutex<Option<(u64, u32)>>,
    /// The last index of the snapshot that may be staged on disk. Writers to the staging directory hold this lock.
    staged: tokio::sync::Mutex<Option<u64>>,
    stopped: AtomicBool,
}

/// A pull, running or ended.
struct Pull {
    id: SnapshotId,
    /// The newest vote of the offering leader.
    vote: Mutex<RaftVote>,
    bytes: Arc<AtomicU64>,
    /// Whether it holds one of the node's pull permits.
    runs: AtomicBool,
    cancel: CancellationToken,
    /// Set once, when the pull ends.
    outcome: watch::Sender<Option<Result<RaftVote, PullError>>>,
}

impl Incoming {
    /// `staged` is the last index of the snapshot that is partly on disk, if any.
    pub(crate) fn new(
        group: GroupId,
        replica: ReplicaId,
        snapshots: Snapshots,
        transport: Arc<dyn Transport>,
        staged: Option<u64>,
        pages: Option<Arc<dyn Pages>>,
    ) -> Self {
        let pull = Mutex::default();
        let installed = Mutex::default();
        let stopped = AtomicBool::new(false);
        let staged = tokio::sync::Mutex::new(staged);
        Incoming { group, replica, snapshots, transport, pages, pull, installed, staged, stopped }
    }

    /// Responds to an offer. Starts a pull if the snapshot is needed and no pull is running.
    pub(crate) fn handle_offer(self: &Arc<Self>, group: &Group, offer: Offer) -> OfferResponse {
        let (vote, applied) = {
            let metrics = group.raft().metrics();
            let now = metrics.borrow_watched();
            (now.vote, now.last_applied)
        };
        if offer.vote.leader_id.term < vote.leader_id.term {
            return OfferResponse::HigherVote { vote };
        }
        if applied.is_some_and(|applied| applied.index >= offer.id.last.index) {
            return OfferResponse::Installed { vote };
        }

        let mut current = self.pull.lock();
        if let Some(pull) = current.clone() {
            let outcome = pull.outcome.borrow().clone();
            match (outcome, pull.id == offer.id) {
                (None, true) => {
                    *pull.vote.lock() = offer.vote;
                    return pull.progress();
                }
                (None, false) => {
                    // Both pulls use the same directory, so the old one must end first.
                    pull.cancel.cancel();
                    return OfferResponse::Waiting;
                }
                (Some(Ok(vote)), true) => {
                    *current = None;
                    return OfferResponse::Installed { vote };
                }
                (Some(Err(error)), true) => {
                    *current = None;
                    return OfferResponse::Failed { reason: error.to_string() };
                }
                (Some(_), false) => {}
            }
        }

        if self.stopped.load(Ordering::Acquire) {
            return OfferResponse::Waiting;
        }
        let pull = Arc::new(Pull::new(&offer));
        *current = Some(Arc::clone(&pull));
        // Created outside the task, because a stopping node drops the task without polling it.
        let end = OutcomeGuard(Arc::clone(&pull));
        let pulling = pull_in_turn(Arc::clone(self), group.clone(), end, offer);
        self.snapshots.0.env.tasks.spawn("snapshot-pull", OnFailure::Log, pulling);
        pull.progress()
    }

    /// Cancels any running pull and starts no new ones.
    pub(crate) async fn stop(&self) {
        self.stopped.store(true, Ordering::Release);
        let Some(pull) = self.pull.lock().clone() else { return };
        pull.cancel.cancel();
        let mut outcome = pull.outcome.subscribe();
        // An error means that the task is gone.
        let _ = outcome.wait_for(Option::is_some).await;
    }

    pub(crate) fn has_files(&self) -> bool {
        !self.staged.try_lock().is_ok_and(|staged| staged.is_none())
    }

    /// Removes a partly pulled snapshot once the replica has applied everything that it covers. No leader will offer it
    /// again. Does nothing while a pull runs.
    pub(crate) async fn remove_passed(&self, applied_index: Option<u64>) {
        let Ok(mut staged) = self.staged.try_lock() else { return };
        if staged.is_none() || *staged > applied_index {
            return;
        }
        let staging = self.staging();
        let removed = anabranch_runtime::blocking(move || staging.remove()).await;
        if let Err(error) = removed.map_err(io::Error::other).flatten() {
            tracing::warn!(group = %self.group, %error, "cannot remove a partly pulled snapshot; it remains until the next start");
        }
        *staged = None;
    }

    /// A snapshot that directly follows another shows that the group writes more during a pull than the log can keep.
    /// Each such round doubles the rate limit, so that the rounds end whatever the limit is.
    fn rate_doublings(&self, applied_index: Option<u64>) -> u32 {
        match *self.installed.lock() {
            Some((index, doublings)) if applied_index <= Some(index) => (doublings + 1).min(RATE_DOUBLINGS_MAX),
            Some(_) | None => 0,
        }
    }

    fn staging(&self) -> Staging {
        Staging::in_dir(self.snapshots.incoming_dir(self.group))
    }
}

impl Pull {
    fn new(offer: &Offer) -> Self {
        Pull {
            id: offer.id,
            vote: Mutex::new(offer.vote),
            bytes: Arc::default(),
            runs: AtomicBool::new(false),
            cancel: CancellationToken::new(),
            outcome: watch::channel(None).0,
        }
    }

    fn progress(&self) -> OfferResponse {
        if self.runs.load(Ordering::Relaxed) {
            OfferResponse::Pulling { bytes: self.bytes.load(Ordering::Relaxed) }
        } else {
            OfferResponse::Waiting
        }
    }
}

/// Sets the outcome of a pull whose task is dropped or panics.
struct OutcomeGuard(Arc<Pull>);

impl Drop for OutcomeGuard {
    fn drop(&mut self) {
        self.0.outcome.send_if_modified(|outcome| {
            let is_unset = outcome.is_none();
            if is_unset {
                *outcome = Some(Err(PullError::NotWanted));
            }
            is_unset
        });
    }
}

async fn pull_in_turn(incoming: Arc<Incoming>, group: Group, end: OutcomeGuard, offer: Offer) {
    let pull = &end.0;
    let outcome = pull_and_install(&incoming, &group, pull, offer).await;
    match &outcome {
        Ok(_) => tracing::info!(group = %incoming.group, snapshot = %pull.id, "snapshot installed"),
        Err(error) => tracing::warn!(group = %incoming.group, snapshot = %pull.id, %error, "snapshot not installed"),
    }
    if matches!(outcome, Err(PullError::DiskFull { .. })) {
        pull.runs.store(false, Ordering::Relaxed);
        let shared = &incoming.snapshots.0;
        pull.cancel.run_until_cancelled(shared.env.after(shared.options.offer_every * OFFERS_WITHOUT_SPACE)).await;
    }
    pull.outcome.send_replace(Some(outcome));
}

async fn pull_and_install(
    incoming: &Incoming,
    group: &Group,
    pull: &Pull,
    offer: Offer,
) -> Result<RaftVote, PullError> {
    let snapshots = &incoming.snapshots;
    // The catalog is small, and a node needs it before any records.
    let permits = u32::from(incoming.group != GroupId::METADATA);
    let turn = Arc::clone(&snapshots.0.incoming).acquire_many_owned(permits);
    let turn = snapshots.0.env.tasks.until_stopped(pull.cancel.run_until_cancelled(turn)).await;
    let _turn = turn.flatten().ok_or(PullError::NotWanted)?.expect("the semaphore is never closed");

    let mut staged = incoming.staged.lock().await;
    *staged = Some(offer.id.last.index);
    let _counted = GaugeGuard::enter(metrics::snapshots_incoming());
    pull.runs.store(true, Ordering::Relaxed);

    let peer = Peer { group: incoming.group, replica: offer.id.origin, node: offer.node };
    tracing::info!(snapshot = %offer.id, from = %peer, bytes = offer.total_bytes, "pulling a snapshot");
    let puller = Puller {
        snapshots: snapshots.clone(),
        transport: Arc::clone(&incoming.transport),
        replica: incoming.replica,
        peer,
        offer,
        staging: incoming.staging(),
        bytes: Arc::clone(&pull.bytes),
        cancel: pull.cancel.clone(),
        pages: incoming.pages.clone(),
        rate_doublings: incoming.rate_doublings(group.status().applied_index),
    };

    let stop = async {
        snapshots.0.env.tasks.stopping().cancelled().await;
        pull.cancel.cancel();
        std::future::pending().await
    };
    let (manifest, reused_bytes) = tokio::select! {
        pulled = puller.run() => pulled?,
        never = stop => never,
    };

    let vote = *pull.vote.lock();
    let vote = install(group, vote, manifest, &puller.staging).await?;
    *incoming.installed.lock() = Some((offer.id.last.index, puller.rate_doublings));
    metrics::snapshot_reused_bytes().increment(reused_bytes);
    metrics::snapshots_installed().increment(1);

    let staging = puller.staging.clone();
    anabranch_runtime::blocking(move || staging.remove()).await.map_err(io::Error::other)??;
    *staged = None;
    Ok(vote)
}

/// Passes the complete snapshot to openraft, which installs it unless the replica is already further ahead.
async fn install(group: &Group, vote: RaftVote, manifest: Manifest, staging: &Staging) -> Result<RaftVote, PullError> {
    let last_membership = match manifest.applied.membership {
        None => RaftStoredMembership::new(None, RaftMembership::default()),
        Some((id, members)) => {
            let members = decode_membership(members).map_err(not_installed)?;
            RaftStoredMembership::new(Some(to_raft_log_id(id)), members)
        }
    };
    let meta = SnapshotMeta { last_log_id: manifest.applied.last.map(to_raft_log_id), last_membership };
    let snapshot = Snapshot { meta, snapshot: SnapshotData::Received(staging.files()) };
    let response = group.raft().install_full_snapshot(vote, snapshot).await.map_err(not_installed)?;
    if response.vote.leader_id.term > vote.leader_id.term {
        return Err(PullError::NotWanted);
    }
    Ok(response.vote)
}

fn not_installed(error: impl Display) -> PullError {
    PullError::Install(error.to_string())
}
