//! Exports a shard's chunks for a backup, and imports them for a restore. Neither counts against the shard's limits.

use crate::coordination;
use crate::error::store_failed;
use crate::hosted_group::HostedGroup;
use crate::read::scan_permits;
use anabranch_cluster::{BackupCall, ChunkPage, NodeError, pack, unpack};
use anabranch_shard::{ChunkError, ChunkKey, ImportChunks, Outcome, PrepareImport, ReadPlan, Rejection, StoredChunk};
use anabranch_store::{Direction, Family, Store, StoreError};
use anabranch_types::{Counter, ShardId, StreamUid};
use bytes::Bytes;
use std::ops::ControlFlow;
use std::sync::Arc;

/// The size of an exported page, unless it holds a single larger chunk. A restore imports a page as one log entry.
pub(crate) const PAGE_BYTES: usize = 2 << 20;

/// Serves an encoded [`BackupCall`].
pub(crate) async fn serve(host: &HostedGroup, message: &Bytes) -> Result<Bytes, NodeError> {
    host.check_leader()?;
    let (call, payload) = unpack::<BackupCall>(message)?;
    match call {
        BackupCall::ExportChunks(stream, shard, from) => export(host, stream, shard, from).await,
        BackupCall::ExportCoordination { snapshot, offset } => coordination::export(host, snapshot, offset).await,
        BackupCall::PrepareImport(stream, generation) => {
            let prepare = PrepareImport { stream, generation: generation.min(Counter::GENERATION_MAX) };
            propose(host, prepare.encode()).await.map(|()| Bytes::new())
        }
        BackupCall::ImportChunks(stream, shard) => import(host, stream, shard, &payload).await,
    }
}

async fn export(host: &HostedGroup, stream: StreamUid, shard: ShardId, from: Counter) -> Result<Bytes, NodeError> {
    host.read_barrier().await?;
    let shared = host.current.load();
    // Read before the plan, so that the plan and the store have everything below it.
    let tip = shared.published();
    let plan = {
        let state = shared.state.read();
        state.shard(stream, shard).and_then(|shard| state.read_plan(shard.no, from))
    };
    let plan = plan.ok_or(NodeError::NoSuchShard { group: host.id() })?;
    if plan.steps.is_empty() {
        return Ok(pack(&ChunkPage { next: tip.max(from), tip, visible_from: plan.visible_from }, &[]));
    }
    let busy = || NodeError::Unavailable { reason: "the disk is busy with other reads".to_owned() };
    let permit = scan_permits::next(&host.options.scans).await.ok_or_else(busy)?;
    let store = Arc::clone(&shared.store);
    let read = move || {
        let _permit = permit;
        scan(&*store, &plan, tip)
    };
    host.read_store(&shared, read).await
}

/// The chunks of one page, while they are read.
struct Page<'a> {
    plan: &'a ReadPlan,
    tip: Counter,
    chunks: Vec<u8>,
    /// Includes expired chunks, so that skipping them is bounded too.
    read_bytes: usize,
    /// The last counter of the first chunk that did not fit.
    rest: Option<Counter>,
}

impl Page<'_> {
    fn add(&mut self, key: &[u8], value: &[u8]) -> Result<ControlFlow<()>, ChunkError> {
        let ChunkKey { last, arrival, .. } = ChunkKey::decode(key)?;
        if last >= self.tip {
            return Ok(ControlFlow::Break(()));
        }
        if self.read_bytes > 0 && self.read_bytes + value.len() > PAGE_BYTES {
            self.rest = Some(last);
            return Ok(ControlFlow::Break(()));
        }
        self.read_bytes += key.len() + value.len();
        if arrival >= self.plan.visible_from {
            let chunk = StoredChunk::new(last, arrival, Bytes::copy_from_slice(value))?;
            chunk.verify()?;
            chunk.write(&mut self.chunks);
        }
        Ok(ControlFlow::Continue(()))
    }
}

fn scan(store: &dyn Store, plan: &ReadPlan, tip: Counter) -> Result<Bytes, NodeError> {
    let mut page = Page { plan, tip, chunks: Vec::new(), read_bytes: 0, rest: None };
    for step in &plan.steps {
        let (family, mut added) = (Family::Bucket(step.bucket.0), Ok(ControlFlow::Continue(())));
        let scanned = store.scan(family, &step.from, &step.to, Direction::Ascending, &mut |key, value| {
            added = page.add(key, value);
            *added.as_ref().unwrap_or(&ControlFlow::Break(()))
        });
        match scanned {
            // An unknown bucket was just dropped or is about to be created. It has no visible records below the tip.
            Ok(()) | Err(StoreError::UnknownBucket { .. }) => {}
            Err(error) => return Err(store_failed(error)),
        }
        if added.map_err(corrupt)?.is_break() {
            break;
        }
    }
    let next = page.rest.unwrap_or(tip.max(plan.from));
    Ok(pack(&ChunkPage { next, tip, visible_from: plan.visible_from }, &page.chunks))
}

async fn import(host: &HostedGroup, stream: StreamUid, shard: ShardId, list: &Bytes) -> Result<Bytes, NodeError> {
    let mut chunks = StoredChunk::read_list(list).map_err(corrupt)?;
    chunks.iter().try_for_each(StoredChunk::verify).map_err(corrupt)?;
    // A new leader's state may be stale. That only repeats work, because apply skips chunks too.
    let newest = {
        let shared = host.current.load();
        let state = shared.state.read();
        state.shard(stream, shard).and_then(|shard| shard.newest).map(|newest| newest.last)
    };
    chunks.retain(|chunk| Some(chunk.last()) > newest);
    if !chunks.is_empty() {
        propose(host, ImportChunks { stream, shard, now: host.env.now(), chunks }.encode()).await?;
    }
    Ok(pack(&newest, &[]))
}

/// Unlike [`HostedGroup::propose`], it leaves the reserve of a full log alone.
async fn propose(host: &HostedGroup, command: Bytes) -> Result<(), NodeError> {
    host.check_writable()?;
    let proposed = host.group.propose(command).await.map_err(|error| host.propose_failed(error))?;
    match Outcome::decode(&proposed.outcome).map_err(corrupt)? {
        Outcome::Rejected(Rejection::NotInitialized) => {
            Err(NodeError::Unavailable { reason: format!("group {} is still starting", host.id()) })
        }
        Outcome::Rejected(rejection) => Err(corrupt(format!("group {} rejected an import: {rejection}", host.id()))),
        _ => Ok(()),
    }
}

fn corrupt(reason: impl ToString) -> NodeError {
    NodeError::Corrupt { reason: reason.to_string() }
}
