//! Backups and restores between a directory and clusters in memory.

mod chosen_streams;
mod concurrency;
mod continuous;
mod corruption;
mod divergence;
mod gaps;
mod last_backup;
mod lock;
mod outage;
mod ownership;
mod references;
mod round_trip;

use crate::Node;
use crate::call::{Call, ClusterInfo, LatestRestore, RestoreInfo};
use crate::*;
use anabranch_catalog::*;
use anabranch_cluster::{ChunkPage, ReadablePage, TierRead, pack, unpack};
use anabranch_coordination::{Snapshot, decode, encode};
use anabranch_runtime::Env;
use anabranch_shard::StoredChunk;
use anabranch_types::*;
use bytes::Bytes;
use futures::future::LocalBoxFuture;
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::num::{NonZeroU32, NonZeroUsize};
use std::path::{Path, PathBuf};

const START: Timestamp = Timestamp::from_millis(1_742_000_000_000);
const UID: StreamUid = StreamUid(1);

/// One stream of three shards, or nothing.
#[derive(Default)]
struct State {
    info: ClusterInfo,
    image: Vec<u8>,
    coordination: Snapshot,
    shards: BTreeMap<ShardId, Vec<StoredChunk>>,
    visible_from: Timestamp,
    /// The chunks that cannot be read, by the number of their write.
    unreadable: std::ops::Range<u64>,
    written: u64,
    /// The last record that the tier has of each shard.
    uploaded: BTreeMap<ShardId, RecordMark>,
    /// How many objects precede the last one of such a shard.
    earlier_objects: u64,
    calls: usize,
    /// The call with this number fails.
    fails_at: Option<usize>,
}

struct Cluster(RefCell<State>);

fn image(created: Timestamp) -> Vec<u8> {
    image_after(&[], created)
}

/// The stream, if it is created after `commands`.
fn image_after(commands: &[Bytes], created: Timestamp) -> Vec<u8> {
    Image::of_stream(map_after(commands, created).stream(UID).expect("created")).encode()
}

fn map_after(commands: &[Bytes], created: Timestamp) -> std::sync::Arc<ShardMap> {
    let bootstrap = Bootstrap {
        cluster: ClusterId(7),
        node: NodeId(1),
        incarnation: Incarnation(11),
        addresses: NodeAddresses::new("", "").expect("valid"),
        feature_level: FEATURE_LEVEL,
        data_groups: 1,
        token_secret: TokenSecret::new([1; 32]),
        now: START,
    };
    let create = creation("orders", 1, created);
    let mut catalog = Catalog::default();
    for (index, command) in (1..).zip([&[bootstrap.encode()], commands, &[create.encode()]].concat()) {
        catalog.apply(index, &command, &mut Vec::new()).expect("a known command");
    }
    catalog.shard_map()
}

fn creation(name: &str, request: u128, now: Timestamp) -> CreateStream {
    let name = StreamName::new(name).expect("valid");
    let shard_count = NonZeroU32::new(3).expect("from 1");
    CreateStream { account: AccountId::DEFAULT, name, shard_count, now, shard_limit: 999, request: RequestId(request) }
}

impl Cluster {
    fn empty(id: u128) -> Self {
        Cluster(RefCell::new(State {
            info: ClusterInfo { id, account: AccountId::DEFAULT.to_string(), ..ClusterInfo::default() },
            ..State::default()
        }))
    }

    fn with_chunks(count: u64) -> Self {
        let cluster = Cluster::empty(1);
        {
            let mut state = cluster.0.borrow_mut();
            (state.info.streams, state.image) = (vec![UID], image(START));
            state.coordination = Snapshot { tables: 1, groups: 0, rows: vec![(vec![1], vec![2; 100])] };
        }
        cluster.write(count);
        cluster
    }

    /// Adds chunks of one record, one millisecond apart.
    fn write(&self, count: u64) {
        let mut state = self.0.borrow_mut();
        for _ in 0..count {
            state.written += 1;
            let (head, record) = ([1, 0, 0, 1], [&[1, b'k', 0xc0, 1][..], &[state.written as u8; 192]].concat());
            let checksum = crc_fast::crc32_iscsi(&[&head[..], &record].concat());
            let value = Bytes::from([&head[..], &checksum.to_be_bytes(), &record].concat());
            let arrival = Timestamp::from_millis(START.as_millis() + state.written);
            let chunk = StoredChunk::new(Counter::new(0, state.written, 0), arrival, value).expect("a header");
            let shard = ShardId((state.written % 3) as u32);
            state.shards.entry(shard).or_default().push(chunk);
        }
    }

    fn visible(&self) -> Vec<StoredChunk> {
        let state = self.0.borrow();
        state.shards.values().flatten().filter(|chunk| chunk.arrival() >= state.visible_from).cloned().collect()
    }

    fn fail_after(&self, calls: usize) {
        let mut state = self.0.borrow_mut();
        state.fails_at = Some(state.calls + calls);
    }
}

impl State {
    fn serve(&mut self, call: Call, payload: &Bytes) -> Bytes {
        match call {
            Call::Describe => return pack(&self.info, &Image::default().encode()),
            Call::ExportCoordination { offset, .. } => {
                let all = encode(&self.coordination);
                return pack(&Some(all.len() as u64), &all[offset as usize..all.len().min(offset as usize + 64)]);
            }
            Call::ExportStream(_) => return pack(&true, &self.image),
            Call::ExportReadable(_, shard, from) => return self.export(shard, from),
            Call::BeginRestore { backup, generation } => {
                (self.info.restored_from, self.info.generation, self.info.is_restoring) =
                    (Some(backup), generation, true);
            }
            Call::ImportCoordination => self.coordination.rows = decode(payload).expect("rows"),
            Call::During(_) => return self.serve_packed(payload),
            Call::UnlessDown => return pack(&true, &self.serve_packed(payload)),
            Call::DescribeRestore => {
                let ClusterInfo { restored_from, generation, is_restoring: is_pending, .. } = self.info.clone();
                let latest = |backup| LatestRestore { backup, generation, is_pending, ..LatestRestore::default() };
                let info = RestoreInfo { restores_streams: true, latest: restored_from.map(latest) };
                return pack(&info, &pack(&(LEVEL_MIN, None::<u128>), &[]));
            }
            Call::AdoptStream { .. } => {
                self.image = payload.to_vec();
                let uid = (1..1_000).map(StreamUid).find(|uid| manifest::stream_of(*uid, payload).is_ok());
                return pack(&uid.expect("a stream"), &[]);
            }
            Call::ListLenders => return pack(&Vec::<u128>::new(), &[]),
            Call::ImportChunks(_, shard) => {
                let chunks = self.shards.entry(shard).or_default();
                let newest =
                    chunks.last().map(StoredChunk::last).max(self.uploaded.get(&shard).map(|last| last.counter));
                let sent = StoredChunk::read_list(payload);
                chunks.extend(sent.expect("a list").into_iter().filter(|chunk| Some(chunk.last()) > newest));
                return pack(&newest, &[]);
            }
            Call::CheckKeys => return pack(&None::<String>, &[]),
            Call::ExportTier(_, shard) => return references::export(self, shard),
            Call::CheckTier(_) => return pack(&true, payload),
            Call::ReadTier(_, TierRead::Beyond(_)) => return pack(&Vec::<String>::new(), &[]),
            Call::ReadTier(..) => return references::headers(payload),
            Call::ImportTier(_, shard) => references::import(self, shard, payload),
            Call::SealShards(_) | Call::BorrowTier(..) | Call::RecordBackup(_) | Call::ReserveStream { .. } => {}
            Call::RemoveEmptyStreams { .. } => return pack(&vec!["orders"], &[]),
            Call::FinishRestore { .. } => (self.info.is_restoring, self.info.streams) = (false, vec![UID]),
            call => unreachable!("{call:?} is not simulated"),
        }
        Bytes::new()
    }

    fn serve_packed(&mut self, message: &Bytes) -> Bytes {
        let (call, payload) = unpack(message).expect("a call");
        self.serve(call, &payload)
    }

    /// Pages have two chunks.
    fn export(&self, shard: ShardId, from: Counter) -> Bytes {
        let (tip, visible_from, mut list) = (Counter::new(0, self.written + 1, 0), self.visible_from, Vec::new());
        let chunks = self.shards.get(&shard).map_or(&[][..], Vec::as_slice);
        let chunks = &chunks[chunks.partition_point(|chunk| chunk.last() < from)..];
        let mut chunks = chunks.iter().filter(|chunk| chunk.arrival() >= visible_from);
        let is_unreadable = |chunk: &StoredChunk| self.unreadable.contains(&chunk.last().log_index());
        let is_gap = chunks.clone().next().is_some_and(is_unreadable);
        let count = chunks.clone().take(2).take_while(|chunk| is_unreadable(chunk) == is_gap).count();
        let page: Vec<_> = chunks.by_ref().take(count).collect();
        page.iter().filter(|_| !is_gap).for_each(|chunk| chunk.write(&mut list));
        let next = page.last().filter(|_| is_gap).map(|chunk| chunk.last().next());
        let next = next.or(chunks.next().map(StoredChunk::last)).unwrap_or(tip);
        pack(&ReadablePage { page: ChunkPage { next, tip, visible_from }, is_gap }, &list)
    }
}

/// The call in `message`, without those that only wrap it.
fn inner_call(message: &Bytes) -> (Call, Bytes) {
    match unpack(message).expect("a call") {
        (Call::During(_) | Call::UnlessDown, inner) => inner_call(&inner),
        call => call,
    }
}

impl Node for Cluster {
    fn call(&self, message: Bytes) -> LocalBoxFuture<'_, Result<Bytes, BackupError>> {
        let (mut state, (call, payload)) = (self.0.borrow_mut(), unpack::<Call>(&message).expect("a call"));
        // As in 0.7.0.
        if call == Call::ExportAges {
            return Box::pin(std::future::ready(Err(BackupError::UnknownCall("malformed or too new".to_owned()))));
        }
        state.calls += 1;
        let fails = state.fails_at == Some(state.calls);
        let reply =
            if fails { Err(BackupError::Failed("interrupted".to_owned())) } else { Ok(state.serve(call, &payload)) };
        Box::pin(std::future::ready(reply))
    }
}

struct Place {
    directory: tempfile::TempDir,
    repository: Repository,
    env: Env,
}

impl Place {
    fn new() -> Self {
        let directory = tempfile::tempdir().expect("a temporary directory");
        let repository = Repository::open(&directory.path().to_string_lossy(), &S3Options::default(), false);
        Place { repository: repository.expect("a directory"), directory, env: Env::simulated(START, 1) }
    }

    async fn create(&self, cluster: &Cluster, keep: usize) -> Result<Created, BackupError> {
        let keep = Keep { count: NonZeroUsize::new(keep), duration: None };
        self.job().create(cluster, CreateOptions { keep, ..CreateOptions::default() }).await
    }

    fn job(&self) -> Job<'_> {
        let mut job = Job::new(&self.repository, &self.env, &|_: &str| ());
        job.segment_bytes = 1 << 10;
        job
    }

    async fn ids(&self) -> Vec<String> {
        self.repository.ids().await.expect("listable")
    }

    fn path(&self, name: &str) -> PathBuf {
        self.directory.path().join(name)
    }

    async fn objects(&self) -> Vec<String> {
        self.repository.sizes("objects").await.expect("listable").into_keys().collect()
    }

    async fn restore(&self, cluster: &Cluster, id: Option<&str>) -> Result<Restored, BackupError> {
        let options = RestoreOptions { id: id.map(str::to_owned), ..RestoreOptions::default() };
        self.job().restore(cluster, &options).await
    }

    async fn restored(&self, id: Option<&str>) -> Vec<StoredChunk> {
        let cluster = Cluster::empty(2);
        self.restore(&cluster, id).await.expect("an intact backup");
        cluster.visible()
    }

    async fn first_segment(&self, id: &str) -> PathBuf {
        let manifest = self.repository.manifest(id).await.expect("a manifest");
        self.directory.path().join(Path::new(&manifest.streams[&UID].segments[0].object.name))
    }
}

fn message<T: std::fmt::Debug>(result: Result<T, BackupError>) -> String {
    result.expect_err("it must fail").to_string()
}

fn flip(path: &Path, at: usize) {
    let mut bytes = std::fs::read(path).expect("readable");
    bytes[at] ^= 1;
    std::fs::write(path, bytes).expect("writable");
}
