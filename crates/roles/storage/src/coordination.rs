//! Serves the coordination group: tables and consumer groups.
//!
//! The group is hosted like a data group but holds no shards. Its leader batches writes into log entries, keeps lease
//! renewals in memory, and runs the timers.

mod batcher;
mod export;
mod renewals;
mod state;
mod timers;
mod turns;

pub(crate) use export::export;
pub(crate) use state::CoordinationState;

use crate::error::unknown;
use crate::hosted_group::HostedGroup;
use anabranch_cluster::{NodeError, ViewWatch};
use anabranch_coordination::{Command, Executed, Query, Reply, Request, decode, encode};
use anabranch_runtime::OnFailure;
use batcher::Batcher;
use bytes::Bytes;
use renewals::{LeaseWrite, Renewals, renew, with_coordinator};
use std::sync::Arc;
use tokio::sync::Semaphore;
use turns::Turns;

/// The cheap table queries and large messages that are processed at a time. This bounds their CPU and their memory.
/// They are decoded under the state's read lock, so their memory never adds to that of an apply.
const WORK_SLOTS: usize = 2;
/// Larger messages are decoded on the blocking pool. The replies to a full batch of lease renewals are smaller.
const INLINE_BYTES: usize = 32 << 10;
/// All table requests above [`INLINE_BYTES`] queue under this name, because finding their table needs a costly decode.
const LARGE_REQUESTS: &str = "";

/// The volatile state of a replica of the coordination group.
pub(crate) struct Coordination {
    batcher: Batcher,
    renewals: Renewals,
    snapshot: export::HeldSnapshot,
    work_slots: Arc<Semaphore>,
    writes: Turns,
    filtered_reads: Turns,
    /// Separate, so that the scan of a large lease table never waits for a slow filter.
    plain_reads: Turns,
}

/// Lets `host` serve as the coordination group until the replica stops.
pub(crate) fn start(host: &Arc<HostedGroup>, view: ViewWatch) {
    let (batcher, proposals) = Batcher::new(Arc::clone(host));
    host.start_coordination(Coordination {
        batcher,
        renewals: Renewals::default(),
        snapshot: Default::default(),
        work_slots: Arc::new(Semaphore::new(WORK_SLOTS)),
        writes: Turns::default(),
        filtered_reads: Turns::default(),
        plain_reads: Turns::default(),
    });

    let host = Arc::clone(host);
    let env = host.env().clone();
    env.tasks.spawn_until_stopped("coordination", OnFailure::ShutDown, async move {
        let timers = futures::future::join(timers::assign_leases(&host, view), timers::expire_items(&host));
        futures::future::join(proposals, timers).await;
    });
}

/// Applies an encoded [`Request`] and returns the encoded result.
pub(crate) async fn execute(host: &HostedGroup, request: Bytes) -> Result<Bytes, NodeError> {
    host.check_leader()?;
    host.check_coordination_writable()?;

    let is_small = request.len() <= INLINE_BYTES;
    if !is_small && Request::is_table(&request) {
        return Ok(encode(&execute_in_turn(host, LARGE_REQUESTS, request).await?));
    }

    let target = |Request { command, .. }| match command {
        Command::Lease(key, command) => (Some(LeaseWrite::new(key, &command)), String::new()),
        Command::Table(command) => (None, command.first_table().to_owned()),
        _ => (None, String::new()),
    };
    let decoded = if is_small {
        decode(&request).map(target)
    } else {
        let shared = host.shared();
        let encoded = request.clone();
        let check = move || {
            let _state = shared.coordination.read();
            decode(&encoded).map(target)
        };
        table_work(host, check).await?
    };
    let (lease_write, table) = decoded.map_err(malformed)?;

    if let Some(write) = &lease_write {
        write.arrive(host).await?;
    }
    let mut executed = match host.coordination()?.batcher.submit(request.clone(), None).await? {
        Some(executed) => executed,
        None => execute_in_turn(host, &table, request).await?,
    };
    if let (Some(write), Some(reply)) = (&lease_write, &mut executed.reply) {
        write.complete(host, reply).await?;
    }
    Ok(encode(&executed))
}

async fn execute_in_turn(host: &HostedGroup, table: &str, request: Bytes) -> Result<Executed, NodeError> {
    let coordination = host.coordination()?;
    let turn = coordination.writes.take(table).await?;
    let executed = coordination.batcher.submit(request, Some(turn)).await?;
    Ok(executed.expect("a request with a turn is always proposed"))
}

/// Evaluates an encoded [`Query`] and returns the encoded reply.
pub(crate) async fn query(host: &HostedGroup, encoded: Bytes) -> Result<Bytes, NodeError> {
    // A table query waits in its encoded form, which can be a hundred times smaller.
    let query = (!Query::is_table(&encoded)).then(|| decode::<Query>(&encoded)).transpose().map_err(malformed)?;
    if let Some(Query::Renew(key, worker)) = &query {
        renew(host, key, *worker).await?;
    }
    host.read_barrier().await?;
    let Some(query) = query else { return query_table(host, encoded).await };

    let shared = host.shared();
    let evaluate = || shared.coordination.with(|state| state.query(&query));
    match &query {
        // The barrier may have taken most of a lease time.
        Query::Renew(key, worker) => renew(host, key, *worker).await?,
        Query::ProlongHandovers(key, worker, limit) => {
            renew(host, key, *worker).await?;
            with_coordinator(host, |coordinator, leases| coordinator.prolong_handovers(leases, key, *worker, *limit))
                .await?;
        }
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

/// Evaluates a cheap query at once, and any other in its turn.
async fn query_table(host: &HostedGroup, encoded: Bytes) -> Result<Bytes, NodeError> {
    let mut table = LARGE_REQUESTS.to_owned();
    let mut has_filter = true;
    if encoded.len() <= INLINE_BYTES {
        let shared = host.shared();
        let encoded = encoded.clone();
        let probe = move || {
            let state = shared.coordination.read();
            let Query::Table(query) = decode(&encoded).map_err(malformed)? else { unreachable!("a table query") };
            let reply = state.tables().query_if_cheap(&query).map(|result| encode(&Reply::Table(result)));
            Ok::<_, NodeError>((reply, query.first_table().to_owned(), query.has_filter()))
        };
        let reply;
        (reply, table, has_filter) = table_work(host, probe).await??;
        if let Some(reply) = reply {
            return Ok(reply);
        }
    }

    let Coordination { filtered_reads, plain_reads, .. } = host.coordination()?;
    let turn = if has_filter { filtered_reads } else { plain_reads }.take(&table).await?;
    let shared = host.shared();
    let evaluate = move || {
        let reply = shared.coordination.read().query(&decode(&encoded).map_err(malformed)?);
        Ok(encode(&reply))
    };
    holding(turn, evaluate).await?.0
}

/// Runs `work` on the blocking pool, once a slot is free.
async fn table_work<T: Send + 'static>(
    host: &HostedGroup,
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T, NodeError> {
    let slot = Arc::clone(&host.coordination()?.work_slots).acquire_owned().await;
    holding(slot, work).await.map(|(result, _)| result)
}

/// Runs `work` on the blocking pool. It continues if the caller leaves, so it holds the `permit` itself.
async fn holding<P: Send + 'static, T: Send + 'static>(
    permit: P,
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<(T, P), NodeError> {
    let done = anabranch_runtime::blocking(move || (work(), permit));
    done.await.map_err(unknown)
}

fn malformed(error: anabranch_coordination::DecodeError) -> NodeError {
    NodeError::unavailable(error)
}
