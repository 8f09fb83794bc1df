//! Serves the coordination group: tables and consumer groups.
//!
//! The group is hosted like a data group but holds no shards. Its leader batches writes into log entries, keeps lease
//! renewals in memory, and runs the timers.

mod batcher;
mod export;
mod state;
mod timers;

pub(crate) use export::export;
pub(crate) use state::CoordinationState;

use crate::hosted_group::HostedGroup;
use anabranch_catalog::TABLE_WORK_LEVEL;
use anabranch_cluster::{NodeError, Router, ViewWatch};
use anabranch_coordination::{Command, Query, Reply, Request, decode, encode};
use anabranch_lease::{Coordinator, GroupKey, Leases, WorkerId};
use anabranch_runtime::OnFailure;
use batcher::Batcher;
use bytes::Bytes;
use parking_lot::Mutex;
use std::sync::Arc;
use tokio::sync::Semaphore;

/// The table queries and large messages that are processed at a time. This bounds their CPU and their decoded items.
/// They are decoded under the state's read lock, so their memory never adds to that of an apply.
const WORK_SLOTS: usize = 2;
/// Larger messages are decoded on the blocking pool. The replies to a full batch of lease renewals are smaller.
const INLINE_BYTES: usize = 32 << 10;

/// The volatile state of a replica of the coordination group.
pub(crate) struct Coordination {
    batcher: Batcher,
    /// The Raft term, and the deadlines that are valid in it.
    coordinator: Mutex<(u64, Coordinator)>,
    snapshot: export::HeldSnapshot,
    work_slots: Arc<Semaphore>,
    view: ViewWatch,
}

/// Lets `host` serve as the coordination group until the replica stops.
pub(crate) fn start(host: &Arc<HostedGroup>, view: ViewWatch, router: Router) {
    let (batcher, proposals) = Batcher::new(Arc::clone(host), view.clone());
    host.coordination.get_or_init(|| Coordination {
        batcher,
        coordinator: Mutex::default(),
        snapshot: Default::default(),
        work_slots: Arc::new(Semaphore::new(WORK_SLOTS)),
        view: view.clone(),
    });
    let (host, env) = (Arc::clone(host), host.env.clone());
    let stopping = env.tasks.stopping();
    env.tasks.spawn("coordination", OnFailure::ShutDown, async move {
        let timers = futures::future::join(timers::assign_leases(&host, view), timers::expire_items(&host, router));
        stopping.run_until_cancelled(futures::future::join(proposals, timers)).await;
    });
}

/// Applies an encoded [`Request`] and returns the encoded result.
pub(crate) async fn execute(host: &HostedGroup, request: Bytes) -> Result<Bytes, NodeError> {
    host.check_leader()?;
    host.check_writable()?;
    let lease_key = |Request { command, .. }| if let Command::Lease(key, _) = command { Some(key) } else { None };
    // Below this level, replicas apply an entry whatever it costs.
    let checks_work = host.coordination()?.view.load().feature_level < TABLE_WORK_LEVEL;
    let decoded = if request.len() <= INLINE_BYTES && !checks_work {
        decode(&request).map(|request| (None, lease_key(request)))
    } else {
        let (shared, encoded) = (host.current.load(), request.clone());
        let check = move || {
            let state = shared.coordination.read();
            let request: Request = decode(&encoded)?;
            Ok((checks_work.then(|| state.reject_expensive(&request)).flatten(), lease_key(request)))
        };
        table_work(host, check).await?
    };
    let (rejection, key) = decoded.map_err(malformed)?;
    if let Some(rejection) = rejection {
        return Ok(encode(&rejection));
    }
    let executed = host.coordination()?.batcher.submit(request).await?;
    if let (Some(key), Some(Reply::Done(Some(worker)) | Reply::Revoked(worker))) = (key, &executed.reply) {
        renew(host, &key, *worker).await?;
    }
    Ok(encode(&executed))
}

/// Evaluates an encoded [`Query`] and returns the encoded reply.
pub(crate) async fn query(host: &HostedGroup, encoded: Bytes) -> Result<Bytes, NodeError> {
    // A table query waits in its encoded form, which can be a hundred times smaller.
    let query = (!Query::is_table(&encoded)).then(|| decode::<Query>(&encoded)).transpose().map_err(malformed)?;
    host.read_barrier().await?;
    let shared = host.current.load();
    let Some(query) = query else {
        let evaluate = move || {
            let reply = shared.coordination.read().query(&decode(&encoded).map_err(malformed)?);
            Ok(encode(&reply))
        };
        return table_work(host, evaluate).await?;
    };
    let evaluate = || shared.coordination.with(|state| state.query(&query));
    match &query {
        Query::Renew(key, worker) => renew(host, key, *worker).await?,
        Query::Watch { known, wait, .. } => {
            let mut revisions = shared.coordination.lease_revisions();
            let is_known = |reply| matches!(reply, Reply::Assignment(now) if now.fingerprint() == *known);
            let news = async { while is_known(evaluate().await) && revisions.changed().await.is_ok() {} };
            // Without a change, the reply repeats the known assignment.
            drop(tokio::time::timeout(*wait, news).await);
        }
        _ => {}
    }
    Ok(encode(&evaluate().await))
}

/// Runs `work` on the blocking pool, in its turn.
async fn table_work<T: Send + 'static>(
    host: &HostedGroup,
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T, NodeError> {
    let slot = Arc::clone(&host.coordination()?.work_slots).acquire_owned().await;
    let done = anabranch_runtime::blocking(move || {
        // The work continues if the caller leaves, so it holds the slot itself.
        let _slot = slot;
        work()
    });
    done.await.map_err(|error| NodeError::Unknown { reason: error.to_string() })
}

/// Like [`table_work`], for work in proportion to a message of `bytes`. A small one is handled in place.
async fn sized_work<T: Send + 'static>(
    host: &HostedGroup,
    bytes: usize,
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T, NodeError> {
    if bytes <= INLINE_BYTES { Ok(work()) } else { table_work(host, work).await }
}

async fn renew(host: &HostedGroup, key: &GroupKey, worker: WorkerId) -> Result<(), NodeError> {
    with_coordinator(host, |coordinator, leases| coordinator.renew(leases, key, worker, host.env.clock.monotonic()))
        .await
}

async fn with_coordinator<T>(
    host: &HostedGroup,
    work: impl FnOnce(&mut Coordinator, &Leases) -> T,
) -> Result<T, NodeError> {
    let (coordinator, shared) = (&host.coordination()?.coordinator, host.current.load());
    let result = shared.coordination.with(|state| {
        let (term, mut guard) = (host.group.term(), coordinator.lock());
        if guard.0 < term {
            *guard = (term, Coordinator::default());
        }
        work(&mut guard.1, state.leases())
    });
    Ok(result.await)
}

fn malformed(error: anabranch_coordination::DecodeError) -> NodeError {
    NodeError::Unavailable { reason: error.to_string() }
}

impl HostedGroup {
    fn coordination(&self) -> Result<&Coordination, NodeError> {
        self.coordination.get().ok_or(NodeError::NotLeader { group: self.id(), leader: None })
    }
}
