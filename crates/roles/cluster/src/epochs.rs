//! Detects that this node's data directory was restored from an old copy
//! (docs/internals/design/recovery.md#restored-disks).
//!
//! A node has one epoch for each peer. It raises that epoch whenever the peer accepts it, and announces an epoch only
//! after syncing it. A peer therefore never remembers more than the node has on disk, unless the disk went back in time.
//!
//! `wire/client/epochs.rs` has the calls that exchange epochs.

mod file;

use crate::writable::Hold;
use anabranch_runtime::blocking;
use anabranch_runtime::fs::{Fs, is_full};
use anabranch_types::{Incarnation, NodeId};
use file::{EpochFile, PEERS_MAX, Pair, Table, VERSION};
use parking_lot::Mutex;
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use std::{fmt, io};
use tokio::sync::SetOnce;

/// The name of the file in the data directory.
pub const EPOCHS_FILE: &str = "epochs";
/// How long a restored node waits for its disk to record the detection.
const RECORD_TIMEOUT: Duration = Duration::from_secs(5);

/// The node must stop.
#[derive(Debug, thiserror::Error)]
pub enum EpochError {
    /// A peer remembers a higher epoch than the data directory has.
    #[error(
        "the data directory was restored from an old copy, or lost its file {EPOCHS_FILE:?}: node {peer} remembers a \
         later state of this node. It may lack votes and records that the cluster relies on. Nothing was deleted. If \
         several nodes were restored, keep every directory, and see `anabranch group recover --restored` under \
         \"Restored disks\" in docs/operations/nodes.md. Only if `anabranch health` on another node reports no lost \
         majority, move the directory's contents away, and join as a new node with the same peer address"
    )]
    Restored {
        /// The peer that objected.
        peer: NodeId,
    },
    /// A newer version of Anabranch wrote the file (D15).
    #[error("{path} has format {found}, but this version supports up to {VERSION}: upgrade Anabranch", path = path.display())]
    NewerFormat { path: PathBuf, found: u8 },
    #[error("cannot read or write {path}. Restart the node once the disk is healthy", path = path.display())]
    Io {
        path: PathBuf,
        #[source]
        source: io::Error,
    },
}

/// This node's epochs, and those that it remembers of its peers.
pub struct Epochs {
    path: PathBuf,
    /// Never locked during I/O, so a slow disk delays no call.
    state: Mutex<State>,
    file: Mutex<EpochFile>,
    /// Set when the epoch check at startup has finished. Until then this node sends no Raft messages.
    start_checked: SetOnce<()>,
    /// The first peer that remembered a higher epoch.
    objector: SetOnce<NodeId>,
}

#[derive(Default)]
struct State {
    current: Table,
    /// The last table that this process synced. The table that it read may only be in the page cache.
    synced: Table,
    /// The peers that have accepted the epoch of this process.
    accepted: BTreeSet<NodeId>,
    hold: Hold,
    /// The peers that remembered a higher epoch while this node was held. Marking a node clears its memory.
    unmarked: BTreeSet<NodeId>,
}

impl Epochs {
    /// Reads the epochs of the data directory `dir`, and changes nothing. Without a file, all epochs are 0.
    ///
    /// # Errors
    /// [`EpochError`], also if an earlier process found that the directory was restored.
    pub fn open(fs: Arc<dyn Fs>, dir: &Path, incarnation: Incarnation) -> Result<Arc<Self>, EpochError> {
        let (file, current) = EpochFile::read(fs, dir, incarnation)?;
        if let Some(peer) = current.objector {
            return Err(EpochError::Restored { peer });
        }
        Ok(Arc::new(Epochs {
            path: dir.join(EPOCHS_FILE),
            state: Mutex::new(State { current, ..State::default() }),
            file: Mutex::new(file),
            start_checked: SetOnce::new(),
            objector: SetOnce::new(),
        }))
    }

    /// While `hold` is set, no epoch changes, so that the other nodes can be marked in any order. Only objections from
    /// most members then stop this node, because those may be a cluster that was never restored.
    pub fn pause_during(&self, hold: Hold) {
        self.state.lock().hold = hold;
    }

    /// Waits until a peer objects, and records that on disk. The next start then fails even if that peer is down.
    /// Cancel-safe.
    pub async fn restored(self: &Arc<Self>) -> EpochError {
        let peer = self.objection().await;
        if !matches!(tokio::time::timeout(RECORD_TIMEOUT, self.save()).await, Ok(Ok(()))) {
            tracing::warn!(path = %self.path.display(), "cannot record that the data directory was restored");
        }
        EpochError::Restored { peer }
    }

    /// The highest epoch that `peer` has announced to this node, or 0.
    pub fn remembered(&self, peer: NodeId) -> u64 {
        self.state.lock().current.peers.get(&peer).map_or(0, |pair| pair.remembered)
    }

    /// Waits until a peer objects, and returns it. Cancel-safe.
    pub(crate) async fn objection(&self) -> NodeId {
        *self.objector.wait().await
    }

    /// Whether a peer has objected.
    pub(crate) fn is_restored(&self) -> bool {
        self.objector.initialized()
    }

    /// Follows the catalog, which has the other members `peers` and has assigned the ids below `next_node`.
    pub(crate) fn track(&self, peers: &[NodeId], next_node: NodeId) {
        let mut state = self.state.lock();
        let State { current, accepted, .. } = &mut *state;
        let may_be_member = |peer: &NodeId| *peer >= next_node || peers.contains(peer);
        accepted.retain(may_be_member);
        current.peers.retain(|peer, _| may_be_member(peer));

        for peer in peers {
            // After a restart, the catalog may show a removed node again for a moment.
            if peer.0 >= current.next_node && current.peers.len() < PEERS_MAX {
                current.peers.insert(*peer, Pair::default());
            }
        }
        current.next_node = current.next_node.max(next_node.0);
    }

    /// The epoch to announce to `peer`.
    pub(crate) fn announced(&self, peer: NodeId) -> u64 {
        self.state.lock().synced.peers.get(&peer).map_or(0, |pair| pair.own)
    }

    pub(crate) fn remember(&self, peer: NodeId, epoch: u64) {
        let mut state = self.state.lock();
        if !state.hold.is_held()
            && let Some(pair) = state.current.peers.get_mut(&peer)
        {
            pair.remembered = pair.remembered.max(epoch);
        }
    }

    /// Compares the epoch that `peer` remembers with this node's. A higher one is an objection. A delayed message can
    /// only carry a lower one. Returns whether `peer` objects.
    pub(crate) fn compare(&self, peer: NodeId, remembered: u64) -> bool {
        #[cfg(feature = "planted-bugs")]
        if anabranch_runtime::planted::is_planted(anabranch_runtime::planted::Bug::IgnoresEpochs) {
            return false;
        }

        let mut state = self.state.lock();
        if state.current.own_epoch(peer).is_none_or(|own| remembered <= own) {
            state.unmarked.remove(&peer);
            return false;
        }

        state.unmarked.insert(peer);
        let peers = &state.current.peers;
        let unmarked = peers.keys().filter(|peer| state.unmarked.contains(*peer)).count();
        if !state.hold.is_held() || unmarked >= anabranch_types::majority(peers.len() + 1) {
            drop(self.objector.set(peer));
        }
        true
    }

    /// Handles the reply of `peer` to an announcement. `remembered` is `None` if its build has no epochs.
    ///
    /// Only this raises an epoch. A restored node therefore stays below the epoch that a peer remembers, however long
    /// it runs and however often it restarts.
    pub(crate) fn record_reply(&self, peer: NodeId, remembered: Option<u64>) {
        let objects = self.compare(peer, remembered.unwrap_or(0));
        if objects || self.is_restored() || self.state.lock().hold.is_held() {
            return;
        }

        let mut state = self.state.lock();
        state.accepted.insert(peer);
        if let (Some(pair), Some(_)) = (state.current.peers.get_mut(&peer), remembered) {
            pair.own += 1;
        }
    }

    /// Ends the epoch check at startup. Call it after the attempt to exchange epochs with every member.
    pub(crate) fn finish_start_check(&self) {
        drop(self.start_checked.set(()));
    }

    /// Waits for [`Epochs::finish_start_check`]. Cancel-safe.
    pub(crate) async fn start_checked(&self) {
        self.start_checked.wait().await;
    }

    /// Whether this node may send Raft messages to `peer`.
    pub(crate) fn may_send_to(&self, peer: NodeId) -> bool {
        self.start_checked.initialized() && !self.is_restored() && self.state.lock().accepted.contains(&peer)
    }

    /// Syncs the epochs. On a full disk, the announced epochs stay as they are.
    ///
    /// # Errors
    /// [`EpochError::Io`] for any other failure.
    pub(crate) async fn save(self: &Arc<Self>) -> Result<(), EpochError> {
        let epochs = Arc::clone(self);
        match blocking(move || epochs.write()).await.unwrap_or_else(|error| Err(io::Error::other(error))) {
            Err(source) if !is_full(&source) => Err(EpochError::Io { path: self.path.clone(), source }),
            Ok(()) | Err(_) => Ok(()),
        }
    }

    fn write(&self) -> io::Result<()> {
        // Lock the file first, so that an older table cannot overwrite a newer one.
        let mut file = self.file.lock();
        let table = Table { objector: self.objector.get().copied(), ..self.state.lock().current.clone() };
        let is_empty = table.peers.is_empty() && table.objector.is_none();
        if is_empty || table == self.state.lock().synced {
            return Ok(());
        }

        debug_assert!(keeps_epochs(&self.state.lock().synced, &table), "an epoch on disk never falls");
        file.write(&table)?;
        self.state.lock().synced = table;
        Ok(())
    }
}

/// Whether no epoch is lower in `new` than in `old`. The epochs of a removed peer may be missing.
fn keeps_epochs(old: &Table, new: &Table) -> bool {
    old.peers
        .iter()
        .all(|(peer, old)| new.peers.get(peer).is_none_or(|new| new.own >= old.own && new.remembered >= old.remembered))
}

impl fmt::Debug for Epochs {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "epochs in {}", self.path.display())
    }
}

#[cfg(test)]
mod tests;
