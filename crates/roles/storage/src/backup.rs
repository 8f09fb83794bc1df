//! Exports a shard's chunks for a backup, and imports them for a restore. Neither counts against the shard's limits.

pub(crate) mod any_copy;
pub(crate) mod contents;
mod export;

use crate::coordination;
use crate::error::corrupt;
use crate::hosted_group::HostedGroup;
use crate::local_replica::LocalReplica;
use crate::tier::{Lookup, references};
use anabranch_cluster::{BackupCall, ChunkPage, NodeError, ReadablePage, ShardKey, pack, unpack};
use anabranch_runtime::blocking;
use anabranch_shard::{ImportChunks, Outcome, PauseExpiry, PrepareImport, Rejection, ResumeExpiry, StoredChunk};
use anabranch_types::{Counter, ShardId, StreamUid, Timestamp};
use bytes::Bytes;
use export::Export;
use std::collections::BTreeMap;

/// The size of an exported page, unless it holds a single larger chunk. A restore imports a page as one log entry.
pub(crate) const PAGE_BYTES: usize = 2 << 20;

/// When the backup with this id began.
pub fn backup_time(id: &str) -> Option<Timestamp> {
    let part = |from: usize, to: usize| id.get(from..to);
    let text = format!("{}-{}-{}:{}:{}", part(0, 4)?, part(4, 6)?, part(6, 11)?, part(11, 13)?, part(13, id.len())?);
    let since = humantime::parse_rfc3339(&text).ok()?.duration_since(std::time::UNIX_EPOCH).ok()?;
    Some(Timestamp::EPOCH.plus(since))
}

/// Serves an encoded [`BackupCall`].
pub(crate) async fn serve(host: &HostedGroup, message: &Bytes) -> Result<Bytes, NodeError> {
    let (call, payload) = unpack::<BackupCall>(message)?;
    if !matches!(call, BackupCall::ExportReadable(..)) {
        host.check_leader()?;
    }

    match call {
        BackupCall::ExportChunks(stream, shard, from) => {
            host.read_barrier().await?;
            let key = ShardKey { stream, shard };
            let exported = match export_released(host, key, from).await? {
                Some((read, _)) if read.is_gap => Err(corrupt("records in the tier cannot be read")),
                Some((read, chunks)) => Ok(pack(&read.page, &chunks)),
                None => Export::run(host, (stream, shard, from), Export::whole).await,
            };
            host.unless_moved(key, exported)
        }
        BackupCall::ExportReadable(stream, shard, from) => {
            let read = |export: &Export| {
                let (page, chunks) = export.readable();
                Ok(pack(&page, &chunks))
            };
            let key = ShardKey { stream, shard };
            let exported = match export_released(host, key, from).await? {
                Some((page, chunks)) => Ok(pack(&page, &chunks)),
                None => Export::run(host, (stream, shard, from), read).await,
            };
            host.unless_moved(key, exported)
        }
        BackupCall::ExportCoordination { snapshot, offset } => coordination::export(host, snapshot, offset).await,
        BackupCall::PrepareImport(stream, generation) => {
            let prepare = PrepareImport { stream, generation: generation.min(Counter::GENERATION_MAX) };
            propose(host, prepare.encode()).await.map(|()| Bytes::new())
        }
        BackupCall::ImportChunks(stream, shard) => {
            host.unless_moved(ShardKey { stream, shard }, import(host, stream, shard, &payload).await)
        }
        BackupCall::ExportTier(stream, shard) => {
            host.read_barrier().await?;
            let key = ShardKey { stream, shard };
            crate::tier::extension::before_read(host.for_tier(), key, Counter::ZERO).await?;
            let reply = references::export(&host.shared().state.read(), key);
            host.unless_moved(key, reply.ok_or(NodeError::NoSuchShard { group: host.id() }))
        }
        BackupCall::CheckTier(shard) => references::check(host.for_tier(), shard, &payload).await,
        BackupCall::ImportTier(stream, shard) => {
            references::import(host.for_tier(), ShardKey { stream, shard }, &payload).await
        }
        BackupCall::ReadTier(shard, read) => references::read(host.for_tier(), shard, read, &payload).await,
        BackupCall::ReserveTier => references::reserve(host.for_tier()).await,
        BackupCall::AdoptTier => references::adopt(host.for_tier()).await,
        BackupCall::ExportAges => Ok(export_ages(host)),
        BackupCall::PauseExpiry(stream, aged_to) => {
            propose(host, PauseExpiry { stream, aged_to, now: host.env().now() }.encode()).await.map(|()| Bytes::new())
        }
        BackupCall::ResumeExpiry => {
            if let Err(error) = crate::expiry::catch_up(host).await {
                tracing::debug!(group = %host.id(), %error, "no tick precedes the end of the restore");
            }
            propose(host, ResumeExpiry { now: host.env().now() }.encode()).await.map(|()| Bytes::new())
        }
    }
}

/// A stale state has aged less, which only keeps restored records longer.
fn export_ages(replica: &LocalReplica) -> Bytes {
    let shared = replica.shared();
    let state = shared.state.read();
    let ages = state.streams().filter_map(|stream| Some((stream.uid, state.aged_to(stream.uid)?)));
    pack(&ages.collect::<BTreeMap<_, _>>(), &[])
}

/// `None` if the page at `from` is local.
async fn export_released(
    replica: &LocalReplica,
    key: ShardKey,
    from: Counter,
) -> Result<Option<(ReadablePage, Vec<u8>)>, NodeError> {
    crate::tier::extension::before_read(replica.for_tier(), key, from).await?;
    let shared = replica.shared();
    let Some(lookup) = Lookup::released(&shared, key, from, Timestamp::EPOCH) else { return Ok(None) };
    lookup.export(replica.for_tier(), shared.published()).await.map(Some)
}

/// A page of this replica's own chunks, and their list.
async fn export_local(replica: &LocalReplica, key: ShardKey, from: Counter) -> Result<(ChunkPage, Bytes), NodeError> {
    unpack(&Export::run(replica, (key.stream, key.shard, from), Export::copied).await?)
}

async fn import(replica: &LocalReplica, stream: StreamUid, shard: ShardId, list: &Bytes) -> Result<Bytes, NodeError> {
    let mut chunks = StoredChunk::read_list(list).map_err(corrupt)?;
    // Their expanded size would have no bound, and the cluster may not know them.
    if chunks.iter().any(StoredChunk::is_compressed) {
        return Err(corrupt("an import has a compressed chunk, which no backup contains"));
    }
    chunks.iter().try_for_each(StoredChunk::verify).map_err(corrupt)?;

    // A new leader's state may be stale. That only repeats work, because apply skips chunks too.
    let newest = {
        let shared = replica.shared();
        let state = shared.state.read();
        state.shard(stream, shard).and_then(|shard| shard.newest).map(|newest| newest.last)
    };
    chunks.retain(|chunk| Some(chunk.last()) > newest);

    if !chunks.is_empty() {
        let compress = move || chunks.into_iter().map(StoredChunk::compress).collect::<Result<_, _>>();
        let chunks = blocking(compress).await.map_err(corrupt)?.map_err(corrupt)?;
        propose(replica, ImportChunks { stream, shard, now: replica.env().now(), chunks }.encode()).await?;
    }
    Ok(pack(&newest, &[]))
}

async fn propose(replica: &LocalReplica, command: Bytes) -> Result<(), NodeError> {
    replica.check_writable()?;
    let proposed = replica.propose_unreserved(command).await?;
    match Outcome::decode(&proposed.outcome).map_err(corrupt)? {
        Outcome::Rejected(Rejection::NotInitialized) => {
            Err(NodeError::unavailable(format!("group {} is still starting", replica.id())))
        }
        Outcome::Rejected(rejection) => Err(corrupt(format!("group {} rejected an import: {rejection}", replica.id()))),
        _ => Ok(()),
    }
}
