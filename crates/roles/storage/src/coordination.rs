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
use anabranch_cluster::{NodeError, Router, ViewWatch};
use anabranch_coordination::{Command, Query, Reply, Request, decode, encode};
use anabranch_lease::{Coordinator, GroupKey, Leases, WorkerId};
use anabranch_runtime::OnFailure;
use batcher::Batcher;
use bytes::Bytes;
use parking_lot::Mutex;
use std::sync::Arc;

/// The volatile state of a replica of the coordination group.
pub(crate) struct Coordination {
    batcher: Batcher,
    /// The Raft term, and the deadlines that are valid in it.
    coordinator: Mutex<(u64, Coordinator)>,
    snapshot: export::HeldSnapshot,
}

/// Lets `host` serve as the coordination group until the replica stops.
pub(crate) fn start(host: &Arc<HostedGroup>, view: ViewWatch, router: Router) {
    let (batcher, proposals) = Batcher::new(Arc::clone(host));
    host.coordination.get_or_init(|| Coordination {
        batcher,
        coordinator: Mutex::default(),
        snapshot: Default::default(),
    });
    let (host, env) = (Arc::clone(host), host.env.clone());
    let stopping = env.tasks.stopping();
    env.tasks.spawn("coordination", OnFailure::ShutDown, async move {
        let timers = futures::future::join(timers::assign_leases(&host, view), timers::expire_items(&host, router));
        stopping.run_until_cancelled(futures::future::join(proposals, timers)).await;
    });
}

/// Applies an encoded [`Request`] and returns the encoded result.
pub(crate) async fn execute(host: &HostedGroup, request: &[u8]) -> Result<Bytes, NodeError> {
    host.check_leader()?;
    host.check_writable()?;
    let (bytes, request): (_, Request) = (request.len(), decode(request).map_err(malformed)?);
    let key = if let Command::Lease(key, _) = &request.command { Some(key.clone()) } else { None };
    let executed = host.coordination()?.batcher.submit(request, bytes).await?;
    if let (Some(key), Some(Reply::Done(Some(worker)) | Reply::Revoked(worker))) = (key, &executed.reply) {
        renew(host, &key, *worker)?;
    }
    Ok(encode(&executed))
}

/// Evaluates an encoded [`Query`] and returns the encoded reply.
pub(crate) async fn query(host: &HostedGroup, query: &[u8]) -> Result<Bytes, NodeError> {
    let query = decode(query).map_err(malformed)?;
    host.read_barrier().await?;
    let shared = host.current.load();
    let evaluate = || shared.coordination.read().query(&query);
    match &query {
        Query::Renew(key, worker) => renew(host, key, *worker)?,
        Query::Watch { known, wait, .. } => {
            let is_news = |_: &u64| !matches!(evaluate(), Reply::Assignment(now) if now.fingerprint() == *known);
            let mut revisions = shared.coordination.lease_revisions();
            // Without a change, the reply repeats the known assignment.
            drop(tokio::time::timeout(*wait, revisions.wait_for(is_news)).await);
        }
        _ => {}
    }
    Ok(encode(&evaluate()))
}

fn renew(host: &HostedGroup, key: &GroupKey, worker: WorkerId) -> Result<(), NodeError> {
    with_coordinator(host, |coordinator, leases| coordinator.renew(leases, key, worker, host.env.clock.monotonic()))
}

fn with_coordinator<T>(host: &HostedGroup, work: impl FnOnce(&mut Coordinator, &Leases) -> T) -> Result<T, NodeError> {
    let (term, shared) = (host.group.term(), host.current.load());
    let mut guard = host.coordination()?.coordinator.lock();
    if guard.0 < term {
        *guard = (term, Coordinator::default());
    }
    Ok(work(&mut guard.1, shared.coordination.read().leases()))
}

fn malformed(error: anabranch_coordination::DecodeError) -> NodeError {
    NodeError::Unavailable { reason: error.to_string() }
}

impl HostedGroup {
    fn coordination(&self) -> Result<&Coordination, NodeError> {
        self.coordination.get().ok_or(NodeError::NotLeader { group: self.id(), leader: None })
    }
}
