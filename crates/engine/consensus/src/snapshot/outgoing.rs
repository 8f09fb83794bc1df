//! The copies that a leader keeps for other replicas, and the log entries that it retains for them.
//!
//! After installing a copy, a receiver needs the entries that follow it. While a copy exists, flushes therefore report
//! at most what the copy covers, and openraft purges no further. A log that cannot keep those entries is purged anyway,
//! so the receiver may need another copy (openraft #1706).

use super::catch_up::CatchUp;
use super::checkpoint::{Checkpoint, CheckpointError};
use super::config::Snapshots;
use super::manifest::SnapshotId;
use super::message::{Fetch, Part};
use super::page_message::PageFetch;
use crate::machine::pages::{Pages, ReadPage};
use crate::machine::{AppliedState, CheckpointJob};
use crate::metrics;
use anabranch_runtime::OnFailure;
use anabranch_types::{GroupId, ReplicaId};
use anabranch_walog::{GroupLog, LogId};
use bytes::Bytes;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::io;
use std::path::PathBuf;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

/// Begins a copy. Returns the current applied state, the bytes that the job will flush, and the job.
type Begin = Box<dyn Fn(PathBuf) -> (AppliedState, u64, CheckpointJob) + Send + Sync>;
/// Whether the replica leads now.
type Leads = Box<dyn Fn() -> bool + Send + Sync>;

/// How a copy is pulled.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Format {
    /// All files of a checkpoint.
    Files,
    /// Only the pages that the receiver lacks.
    Pages,
}

/// One replica's copies for others.
pub(crate) struct Outgoing {
    group: GroupId,
    replica: ReplicaId,
    pub(super) snapshots: Snapshots,
    log: GroupLog,
    begin: Begin,
    pub(super) pages: Option<Arc<dyn Pages>>,
    leads: OnceLock<Leads>,
    /// Held while a copy is being created.
    creating: tokio::sync::Mutex<()>,
    /// One copy per format, so that receivers of different builds do not replace each other's.
    kept: Mutex<BTreeMap<Format, Arc<KeptCopy>>>,
    holds: Holds,
    copies: AtomicU64,
    pub(crate) catch_up: Mutex<CatchUp>,
    /// Cancelled when the replica stops, which removes the copies and releases the machine.
    stopped: CancellationToken,
}

/// What each copy covers, by copy number. Includes copies that are still being created.
type Holds = Arc<Mutex<BTreeMap<u64, AppliedState>>>;

/// Retains the log entries after a copy until it is dropped.
struct Hold {
    holds: Holds,
    number: u64,
}

impl Hold {
    fn set(&self, covers: AppliedState) {
        self.holds.lock().insert(self.number, covers);
    }
}

impl Drop for Hold {
    fn drop(&mut self) {
        self.holds.lock().remove(&self.number);
    }
}

/// A copy and its hold on the log.
pub(crate) struct KeptCopy {
    /// Set for [`Format::Pages`]. Declared first, so that it closes its files before they are removed.
    read_page: Option<ReadPage>,
    pub copy: Checkpoint,
    _hold: Hold,
}

impl Outgoing {
    pub(crate) fn new(
        group: GroupId,
        replica: ReplicaId,
        snapshots: Snapshots,
        log: GroupLog,
        begin: Begin,
        pages: Option<Arc<dyn Pages>>,
    ) -> Self {
        Outgoing {
            group,
            replica,
            snapshots,
            log,
            begin,
            pages,
            leads: OnceLock::new(),
            creating: tokio::sync::Mutex::default(),
            kept: Mutex::default(),
            holds: Holds::default(),
            copies: AtomicU64::new(0),
            catch_up: Mutex::default(),
            stopped: CancellationToken::new(),
        }
    }

    /// Sets the leadership check. Until then the replica counts as the leader.
    pub(crate) fn set_leads(&self, leads: Leads) {
        self.leads.get_or_init(|| leads);
    }

    /// Removes the current copies and prevents new ones.
    pub(crate) async fn stop(&self) {
        self.stopped.cancel();
        self.withdraw().await;
    }

    /// Returns once the files of all present copies are gone. Their receivers resume with a new copy.
    pub(crate) async fn discard(&self) {
        let creating = self.creating.lock().await;
        let next = self.copies.load(Ordering::Relaxed);
        self.withdraw().await;
        drop(creating);
        while self.holds.lock().range(..next).next().is_some() {
            self.snapshots.0.env.sleep(self.snapshots.0.options.offer_every).await;
        }
    }

    pub(crate) fn is_in_use(&self) -> bool {
        let has_copy = !self.holds.lock().is_empty();
        has_copy && self.catch_up.lock().is_advancing()
    }

    async fn withdraw(&self) {
        let kept = std::mem::take(&mut *self.kept.lock());
        for copy in kept.into_values() {
            remove(Some(copy)).await;
        }
    }

    /// Limits `flushed` to what openraft may purge.
    pub(crate) fn reportable(&self, flushed: AppliedState) -> AppliedState {
        let holds = self.holds.lock();
        let fits = |held: &&AppliedState| self.log.can_keep(held.last.map_or(0, |last| last.index + 1));
        match holds.values().filter(fits).min_by_key(|held| held.last) {
            Some(held) if held.last < flushed.last => held.clone(),
            Some(_) | None => flushed,
        }
    }

    /// What the copy of pages covers, if there is one.
    pub(crate) fn exported(&self) -> Option<AppliedState> {
        self.kept.lock().get(&Format::Pages).map(|kept| kept.copy.manifest.applied.clone())
    }

    /// Returns a copy that covers `at_least`, creating one if necessary. Cancel-safe: an unfinished copy is abandoned
    /// and removed.
    pub(crate) async fn checkpoint(
        self: &Arc<Self>,
        at_least: LogId,
        format: Format,
    ) -> Result<Arc<KeptCopy>, CheckpointError> {
        let _making = self.creating.lock().await;
        if self.stopped.is_cancelled() {
            return Err(CheckpointError::Unusable("this replica is stopping"));
        }
        let kept = self.kept.lock().get(&format).cloned();
        if let Some(kept) = kept.filter(|kept| kept.copy.id.last.index >= at_least.index) {
            return Ok(kept);
        }

        self.catch_up.lock().begin_copy();
        let this = Arc::clone(self);
        let given_up = self.stopped.child_token();
        let _given_up_with_this = given_up.clone().drop_guard();
        let create = move || this.create(format, &|| !given_up.is_cancelled());
        let created = anabranch_runtime::blocking(create).await.map_err(io::Error::other)??;

        let kept = Arc::new(created);
        let replaced = self.kept.lock().insert(format, Arc::clone(&kept));
        remove(replaced).await;
        metrics::snapshots_created().increment(1);
        tracing::info!(
            group = %self.group,
            snapshot = %kept.copy.id,
            ?format,
            bytes = kept.copy.total_bytes,
            "created a snapshot for replicas that need purged entries"
        );

        let keeping = keep(Arc::clone(self), Arc::clone(&kept), format);
        self.snapshots.0.env.tasks.spawn("snapshot-copy", OnFailure::Log, keeping);
        Ok(kept)
    }

    fn create(&self, format: Format, is_wanted: &dyn Fn() -> bool) -> Result<KeptCopy, CheckpointError> {
        let parent = self.snapshots.outgoing_dir(self.group);
        std::fs::create_dir_all(&parent)?;
        let number = self.copies.fetch_add(1, Ordering::Relaxed);
        let dir = parent.join(number.to_string());

        let hold = Hold { holds: Arc::clone(&self.holds), number };
        let (moment, unflushed_bytes, job) = (self.begin)(dir.clone());
        if !self.snapshots.0.env.disk_space.fits_flush(unflushed_bytes) {
            return Err(CheckpointError::Unusable("not enough disk space for a flush"));
        }

        // Retain the log from here, so that the first receiver finds the entries after the copy.
        hold.set(moment);
        if let (Format::Pages, Some(pages)) = (format, &self.pages) {
            let (copy, read_page) = Checkpoint::export(self.group, self.replica, dir, &**pages)?;
            hold.set(copy.manifest.applied.clone());
            return Ok(KeptCopy { read_page: Some(read_page), copy, _hold: hold });
        }

        // Verification may take long before the machine copies. Advance the hold to what the copy actually covers
        // before checksumming.
        let job = || job(is_wanted).inspect(|covers| hold.set(covers.clone()));
        let copy = Checkpoint::create(self.group, self.replica, dir, is_wanted, job)?;
        Ok(KeptCopy { read_page: None, copy, _hold: hold })
    }

    /// Whether the copy is still offered.
    pub(super) fn keeps(&self, copy: &Arc<KeptCopy>) -> bool {
        self.kept.lock().values().any(|kept| Arc::ptr_eq(kept, copy))
    }

    fn find(&self, id: SnapshotId) -> Result<Arc<KeptCopy>, String> {
        let kept = self.kept.lock().values().find(|kept| kept.copy.id == id).cloned();
        kept.ok_or_else(|| format!("snapshot {id} is not available on this replica"))
    }

    /// Reads the requested page. Blocks.
    pub(crate) fn read_page(&self, fetch: PageFetch) -> Result<Bytes, String> {
        let kept = self.find(fetch.id)?;
        let read_page = kept.read_page.as_ref().ok_or_else(|| format!("snapshot {} has no pages", fetch.id))?;
        *kept.copy.used.lock() = Instant::now();
        let page = read_page(fetch.request).map_err(|error| error.0)?;
        self.catch_up.lock().advance();
        metrics::snapshot_sent_bytes().increment(page.len() as u64);
        Ok(page)
    }

    /// Reads the requested range. Blocks.
    pub(crate) fn read(&self, fetch: &Fetch) -> Result<Bytes, String> {
        let kept = self.find(fetch.id)?;
        let piece = kept.copy.read(fetch.part, fetch.offset, fetch.bytes).map_err(|error| error.to_string())?;
        if matches!(fetch.part, Part::File(_)) {
            self.catch_up.lock().advance();
        }
        metrics::snapshot_sent_bytes().increment(piece.len() as u64);
        Ok(piece)
    }

    fn is_wanted(&self, copy: &Checkpoint, now: Instant) -> bool {
        let idle = now.saturating_duration_since(*copy.used.lock());
        self.leads.get().is_none_or(|leads| leads()) && idle < self.snapshots.0.options.idle_max
    }
}

/// Removes `kept` and its hold on the log once it is no longer needed.
async fn keep(outgoing: Arc<Outgoing>, kept: Arc<KeptCopy>, format: Format) {
    let env = &outgoing.snapshots.0.env;
    let idle_max = outgoing.snapshots.0.options.idle_max;
    let look_every = (idle_max / 8).clamp(Duration::from_millis(10), Duration::from_secs(5));
    while outgoing.keeps(&kept) && outgoing.is_wanted(&kept.copy, Instant::now()) {
        if outgoing.stopped.run_until_cancelled(env.after(look_every)).await != Some(true) {
            break;
        }
    }

    let ended = {
        let mut offered = outgoing.kept.lock();
        let is_offered = offered.get(&format).is_some_and(|now| Arc::ptr_eq(now, &kept));
        if is_offered { offered.remove(&format) } else { None }
    };
    if ended.is_some() {
        tracing::info!(group = %outgoing.group, snapshot = %kept.copy.id, "snapshot is no longer offered");
    }
    drop(ended);
    remove(Some(kept)).await;
}

/// Drops a copy on the blocking pool, since that may delete its files.
async fn remove(kept: Option<Arc<KeptCopy>>) {
    let Some(kept) = kept else { return };
    if let Err(error) = anabranch_runtime::blocking(move || drop(kept)).await {
        tracing::warn!(%error, "cannot remove snapshot files; they remain until the next start");
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::group::confirmations::Confirmations;
    use crate::log::codec::{encode_membership, to_raft_log_id};
    use crate::log::pending_purge::PendingPurge;
    use crate::network::Network;
    use crate::raft_types::{Member, RaftMembership, RaftStoredMembership, RaftTypes, RaftVote};
    use crate::slow_disk::VoteSyncs;
    use crate::snapshot::SnapshotOptions;
    use crate::snapshot::message::{OfferResponse, offer_response};
    use crate::transport::{AppendMessage, AppendResponses, MessageKind, NoPeers, Peer, Transport, TransportError};
    use anabranch_runtime::Env;
    use anabranch_runtime::fs::StdFs;
    use anabranch_types::NodeId;
    use anabranch_walog::{Options, Walog};
    use futures::FutureExt;
    use futures::future::{BoxFuture, ready};
    use futures::stream::BoxStream;
    use openraft::errors::StreamingError;
    use openraft::network::RaftNetworkFactory;
    use openraft::raft::SnapshotResponse;
    use openraft::storage::SnapshotMeta;
    use std::collections::BTreeSet;
    use std::path::Path;

    const LAST: LogId = LogId { term: 1, index: 5 };

    /// Its copies cover one entry more than [`LAST`].
    struct NewerPages(AppliedState);

    impl Pages for NewerPages {
        fn export(&self, _: &Path) -> Result<crate::Export, crate::MachineError> {
            let applied = AppliedState { last: Some(LogId { index: LAST.index + 1, ..LAST }), ..self.0.clone() };
            Ok(crate::Export { applied, summary: Bytes::new(), total_bytes: 0, read_page: Box::new(Ok) })
        }

        fn import(&self, _: &Path, _: Bytes) -> Result<Box<dyn crate::Import>, crate::MachineError> {
            Err(crate::MachineError("a sender imports nothing".to_owned()))
        }
    }

    /// Creates an `Outgoing` and a log for replica 1. Each checkpoint job runs `work`.
    fn start(
        dir: &Path,
        env: &Env,
        work: impl Fn(&dyn Fn() -> bool) + Clone + Send + Sync + 'static,
    ) -> (Arc<Outgoing>, Walog) {
        let options = Options { segment_bytes: 256 << 10, entry_bytes_max: 16 << 10, ..Options::default() };
        let walog = Walog::open(Arc::new(StdFs), &dir.join("log"), options).expect("the log opens");
        let members = BTreeMap::from([(1_u64, Member { node: NodeId(1) })]);
        let members = RaftMembership::new(vec![BTreeSet::from([1])], members).expect("the voter is a member");
        let covers = AppliedState { last: Some(LAST), membership: Some((LAST, encode_membership(&members))) };
        let pages = Arc::new(NewerPages(covers.clone()));
        let begin = move |dir: PathBuf| {
            let (copied, work) = (covers.clone(), work.clone());
            let job: CheckpointJob = Box::new(move |is_wanted| {
                std::fs::create_dir(dir).expect("new");
                work(is_wanted);
                Ok(copied)
            });
            (covers.clone(), 1000, job)
        };
        let options = SnapshotOptions { offer_every: Duration::ZERO, ..SnapshotOptions::in_dir(dir.to_owned()) };
        let (snapshots, log) = (Snapshots::new(options, env.clone()), walog.group(GroupId(1)));
        (Arc::new(Outgoing::new(GroupId(1), ReplicaId(1), snapshots, log, Box::new(begin), Some(pages))), walog)
    }

    async fn stop(outgoing: &Outgoing, env: &Env, walog: Walog) {
        outgoing.stop().await;
        env.tasks.shutdown(Duration::from_secs(60)).await.expect("tasks end");
        walog.close();
    }

    #[tokio::test]
    async fn no_copy_is_started_without_disk_space_for_its_flush() {
        let temporary = tempfile::tempdir().expect("temporary directory");
        let (env, disk) = (Env::system(), temporary.path().join("disk"));
        // A directory that does not exist counts as full.
        env.disk_space.watch(&env.fs, &disk);
        let (outgoing, walog) = start(temporary.path(), &env, |_| {});
        let error = outgoing.checkpoint(LAST, Format::Files).await.err().expect("the disk is full");
        assert!(matches!(error, CheckpointError::Unusable(_)), "{error}");
        std::fs::create_dir(&disk).expect("new");
        drop(outgoing.checkpoint(LAST, Format::Files).await.expect("the disk has space"));
        stop(&outgoing, &env, walog).await;
    }

    #[tokio::test]
    async fn a_cancelled_copy_is_abandoned() {
        let (temporary, env) = (tempfile::tempdir().expect("temporary directory"), Env::system());
        let (events, mut received) = tokio::sync::mpsc::channel(1);
        let (outgoing, walog) = start(temporary.path(), &env, move |is_wanted| {
            events.blocking_send("begun").expect("the test listens");
            while is_wanted() {
                std::thread::yield_now();
            }
            events.blocking_send("cancelled").expect("the test listens");
        });
        tokio::select! {
            _ = outgoing.checkpoint(LAST, Format::Files) => panic!("the job runs until it is cancelled"),
            begun = received.recv() => assert_eq!(begun, Some("begun")),
        }
        assert_eq!(received.recv().await, Some("cancelled"));
        stop(&outgoing, &env, walog).await;
    }

    /// Sends a copy to replica 2 over `transport`.
    async fn send(
        outgoing: &Arc<Outgoing>,
        transport: impl Transport,
    ) -> Result<SnapshotResponse<RaftTypes>, StreamingError<RaftTypes>> {
        let options = crate::GroupOptions::default();
        let mut network = Network {
            awaited_commits: Default::default(),
            group: GroupId(1),
            replica: ReplicaId(1),
            transport: Arc::new(transport),
            vote_syncs: VoteSyncs::new(GroupId(1), ReplicaId(1), &options),
            confirmations: Confirmations::new(),
            append_timeout: Duration::ZERO,
            heartbeat_timeout: Duration::ZERO,
            pending_purge: PendingPurge::new(Duration::ZERO, 0),
            outgoing: Arc::downgrade(outgoing),
        };
        let client = network.new_client(2, &Member { node: NodeId(2) }).await;
        let last_membership = RaftStoredMembership::new(None, RaftMembership::default());
        let meta = SnapshotMeta { last_log_id: Some(to_raft_log_id(LAST)), last_membership };
        client.send_snapshot(outgoing, RaftVote::new_committed(1, 1), &meta).await
    }

    #[tokio::test]
    async fn no_copy_is_created_for_an_unreachable_replica() {
        let (temporary, env) = (tempfile::tempdir().expect("temporary directory"), Env::system());
        let (outgoing, walog) = start(temporary.path(), &env, |_| {});
        assert!(send(&outgoing, NoPeers).await.is_err());
        assert!(outgoing.kept.lock().is_empty());
        stop(&outgoing, &env, walog).await;
    }

    /// A replica that responds to heartbeats, and pops one response for each offer.
    #[derive(Debug)]
    struct Receiver {
        responses: Mutex<Vec<OfferResponse>>,
        /// An older build does not, and rejects positions.
        pulls_pages: bool,
    }

    impl Transport for Receiver {
        fn request(
            &self,
            peer: Peer,
            kind: MessageKind,
            _: Bytes,
            _: Duration,
        ) -> BoxFuture<'static, Result<Bytes, TransportError>> {
            if kind == MessageKind::Heartbeat || (kind == MessageKind::Positions && self.pulls_pages) {
                return ready(Ok(Bytes::new())).boxed();
            }
            if kind == MessageKind::Positions {
                return ready(Err(TransportError::Rejected { peer, reason: "unknown kind".to_owned() })).boxed();
            }
            let response = self.responses.lock().pop().expect("there is a response for each offer");
            ready(Ok(offer_response(&response))).boxed()
        }

        fn append(
            &self,
            to: Peer,
            messages: BoxStream<'static, AppendMessage>,
            within: Duration,
        ) -> BoxFuture<'static, Result<AppendResponses, TransportError>> {
            NoPeers.append(to, messages, within)
        }

        fn fetch(
            &self,
            from: Peer,
            request: Bytes,
            within: Duration,
        ) -> BoxFuture<'static, Result<Bytes, TransportError>> {
            NoPeers.fetch(from, request, within)
        }
    }

    #[tokio::test]
    async fn openraft_retries_without_a_backoff_after_a_newer_copy_was_installed() {
        let (temporary, env) = (tempfile::tempdir().expect("temporary directory"), Env::system());
        let (outgoing, walog) = start(temporary.path(), &env, |_| {});
        let responses = Mutex::new(vec![OfferResponse::Installed { vote: RaftVote::new_committed(1, 1) }]);
        let sent = send(&outgoing, Receiver { responses, pulls_pages: true }).await;
        assert!(matches!(sent, Err(StreamingError::Timeout(_))), "{sent:?}");
        assert!(outgoing.exported().is_some_and(|exported| exported.last > Some(LAST)));
        stop(&outgoing, &env, walog).await;
    }

    #[tokio::test]
    async fn a_copy_is_in_use_while_its_receiver_pulls_and_not_while_it_waits() {
        let (temporary, env) = (tempfile::tempdir().expect("temporary directory"), Env::system());
        let (outgoing, walog) = start(temporary.path(), &env, |_| {});
        let kept = outgoing.checkpoint(LAST, Format::Files).await.expect("created");
        let vote = RaftVote::new_committed(1, 1);
        for (response, is_use) in [(OfferResponse::Waiting, false), (OfferResponse::Pulling { bytes: 0 }, true)] {
            let used = *kept.copy.used.lock();
            let responses = Mutex::new(vec![OfferResponse::Installed { vote }, response]);
            send(&outgoing, Receiver { responses, pulls_pages: false }).await.expect("the receiver installed it");
            assert_eq!(*kept.copy.used.lock() > used, is_use);
        }
        stop(&outgoing, &env, walog).await;
    }
}
