//! Backups and restores between a directory and clusters in memory.

use crate::call::{Call, ClusterInfo};
use crate::*;
use anabranch_catalog::*;
use anabranch_cluster::{ChunkPage, pack, unpack};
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
    written: u64,
    calls: usize,
    /// The call with this number fails.
    fails_at: Option<usize>,
}

struct Cluster(RefCell<State>);

fn image() -> Vec<u8> {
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
    let (name, shard_count) = (StreamName::new("orders").expect("valid"), NonZeroU32::new(3).expect("from 1"));
    let create = CreateStream {
        account: AccountId::DEFAULT,
        name,
        shard_count,
        now: START,
        shard_limit: 9,
        request: RequestId(1),
    };
    let mut catalog = Catalog::default();
    for (index, command) in (1..).zip([bootstrap.encode(), create.encode()]) {
        catalog.apply(index, &command, &mut Vec::new()).expect("a known command");
    }
    Image::of_stream(catalog.shard_map().stream(UID).expect("created")).encode()
}

impl Cluster {
    fn empty(id: u128) -> Self {
        Cluster(RefCell::new(State { info: ClusterInfo { id, ..ClusterInfo::default() }, ..State::default() }))
    }

    fn with_chunks(count: u64) -> Self {
        let cluster = Cluster::empty(1);
        {
            let mut state = cluster.0.borrow_mut();
            (state.info.streams, state.image) = (vec![UID], image());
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
            let value = Bytes::from([&[1u8, 0, 0, 1][..], &[state.written as u8; 200][..]].concat());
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
            Call::ExportChunks(_, shard, from) => return self.export(shard, from),
            Call::BeginRestore { backup, generation } => {
                (self.info.restored_from, self.info.generation, self.info.is_restoring) =
                    (Some(backup), generation, true);
            }
            Call::ImportCoordination => self.coordination.rows = decode(payload).expect("rows"),
            Call::RestoreStream { .. } => self.image = payload.to_vec(),
            Call::ImportChunks(_, shard) => {
                let chunks = self.shards.entry(shard).or_default();
                let (newest, sent) = (chunks.last().map(StoredChunk::last), StoredChunk::read_list(payload));
                chunks.extend(sent.expect("a list").into_iter().filter(|chunk| Some(chunk.last()) > newest));
                return pack(&newest, &[]);
            }
            Call::SealShards(_) => {}
            Call::FinishRestore { .. } => (self.info.is_restoring, self.info.streams) = (false, vec![UID]),
        }
        Bytes::new()
    }

    /// Pages have two chunks.
    fn export(&self, shard: ShardId, from: Counter) -> Bytes {
        let (tip, visible_from, mut list) = (Counter::new(0, self.written + 1, 0), self.visible_from, Vec::new());
        let chunks = self.shards.get(&shard).into_iter().flatten();
        let mut chunks = chunks.filter(|chunk| chunk.last() >= from && chunk.arrival() >= visible_from);
        chunks.by_ref().take(2).for_each(|chunk| chunk.write(&mut list));
        pack(&ChunkPage { next: chunks.next().map_or(tip, StoredChunk::last), tip, visible_from }, &list)
    }
}

impl crate::Node for Cluster {
    fn call(&self, message: Bytes) -> LocalBoxFuture<'_, Result<Bytes, BackupError>> {
        let (mut state, (call, payload)) = (self.0.borrow_mut(), unpack::<Call>(&message).expect("a call"));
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
        Job::new(&self.repository, cluster, &self.env, &|_: &str| ()).create(NonZeroUsize::new(keep)).await
    }

    async fn restore(&self, cluster: &Cluster, id: Option<&str>) -> Result<Restored, BackupError> {
        let options = RestoreOptions { id: id.map(str::to_owned), ..RestoreOptions::default() };
        Job::new(&self.repository, cluster, &self.env, &|_: &str| ()).restore(&options).await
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

#[tokio::test]
async fn a_second_backup_uploads_only_new_records_and_both_can_be_restored() {
    let (place, source) = (Place::new(), Cluster::with_chunks(20));
    let (first, before) = (place.create(&source, 0).await.expect("a backup"), source.visible());
    source.write(7);
    let second = place.create(&source, 0).await.expect("a backup");
    assert_eq!((first.uploaded_records, second.uploaded_records, second.backup.records), (20, 7, 27));
    assert_eq!(place.restored(Some(&first.backup.id)).await, before);
    let target = Cluster::empty(2);
    let restored = place.restore(&target, None).await.expect("an empty cluster");
    assert_eq!((restored.backup, restored.generation), (second.backup, 2), "the first restore used generation 1");
    assert_eq!(target.visible(), source.visible());
    assert_eq!(target.0.borrow().coordination.rows, source.0.borrow().coordination.rows);
    assert!(message(place.restore(&target, None).await).contains("already restored"));
    assert!(message(place.create(&Cluster::empty(3), 1).await).contains("another cluster"));
    assert_eq!(place.create(&target, 0).await.expect("it was restored from here").backup.streams, 1);
}

#[tokio::test]
async fn interrupted_runs_continue_where_they_stopped() {
    let (place, source, target) = (Place::new(), Cluster::with_chunks(120), Cluster::empty(2));
    source.fail_after(50);
    assert_eq!(message(place.create(&source, 0).await), "interrupted");
    assert!(message(place.restore(&target, None).await).ends_with("has no backups"));
    let created = place.create(&source, 1).await.expect("a backup");
    assert!(created.backup.records == 120 && created.uploaded_records < 120, "{created:?}");
    target.fail_after(50);
    assert_eq!(message(place.restore(&target, None).await), "interrupted");
    target.fail_after(50);
    assert_eq!(place.restore(&target, None).await.expect("less than 50 calls are left").generation, 1);
    assert_eq!(target.visible(), source.visible());
}

#[tokio::test]
async fn expired_records_leave_the_backup_and_their_objects_are_deleted() {
    let (place, source) = (Place::new(), Cluster::with_chunks(30));
    let first = place.create(&source, 1).await.expect("a backup");
    let (segment, foreign) = (place.first_segment(&first.backup.id).await, place.directory.path().join("objects/x"));
    std::fs::write(&foreign, "not ours").expect("writable");
    source.0.borrow_mut().visible_from = Timestamp::from_millis(START.as_millis() + 15);
    let second = place.create(&source, 1).await.expect("a backup");
    assert_eq!((second.deleted, second.uploaded_records), (vec![first.backup.id], 0));
    assert!(!segment.exists() && foreign.exists());
    assert_eq!(place.restored(None).await, source.visible());
}

#[tokio::test]
async fn a_cluster_that_lost_its_newest_records_is_uploaded_again() {
    let place = Place::new();
    place.create(&Cluster::with_chunks(20), 0).await.expect("a backup");
    let older = Cluster::with_chunks(10);
    assert_eq!(place.create(&older, 0).await.expect("a backup").uploaded_records, 10);
    assert_eq!(place.restored(None).await, older.visible());
}

#[tokio::test]
async fn a_corrupt_or_missing_object_is_named() {
    let (place, source) = (Place::new(), Cluster::with_chunks(10));
    let segment = place.first_segment(&place.create(&source, 0).await.expect("a backup").backup.id).await;
    let bytes = std::fs::read(&segment).expect("readable");
    for at in [0, 4, 6, bytes.len() - 1] {
        let mut corrupt = bytes.clone();
        corrupt[at] ^= 1;
        std::fs::write(&segment, corrupt).expect("writable");
        let error = message(place.restore(&Cluster::empty(2), None).await);
        assert!(error.starts_with(&format!("{} is corrupt", segment.display())), "{error}");
    }
    std::fs::remove_file(&segment).expect("it exists");
    let target = Cluster::empty(2);
    assert!(message(place.restore(&target, None).await).contains("is missing"));
    assert!(!target.0.borrow().info.is_restoring);
    assert_eq!(place.create(&source, 0).await.expect("a backup").uploaded_records, 10);
}

#[tokio::test]
async fn an_older_backup_is_restored_above_the_generation_of_a_newer_one() {
    let (place, source) = (Place::new(), Cluster::with_chunks(3));
    let older = place.create(&source, 0).await.expect("a backup").backup.id;
    source.0.borrow_mut().info.generation = 5;
    place.create(&source, 0).await.expect("a backup");
    assert_eq!(place.restore(&Cluster::empty(2), Some(&older)).await.expect("an empty cluster").generation, 6);
}

#[tokio::test]
async fn a_huge_manifest_is_not_read() {
    let place = Place::new();
    let id = place.create(&Cluster::with_chunks(3), 0).await.expect("a backup").backup.id;
    let manifest = std::fs::File::options().write(true).open(place.directory.path().join("manifests").join(id));
    manifest.expect("it exists").set_len(2 << 30).expect("a sparse file");
    assert!(message(place.restore(&Cluster::empty(2), None).await).contains("it has more than"));
}

#[test]
fn invalid_locations_and_missing_keys_are_rejected_without_a_request() {
    let options = S3Options { region: "us-east-1".to_owned(), ..S3Options::default() };
    for (location, expected) in
        [("s3://b/p", "needs credentials"), ("s3://", "bucket"), ("gs://b", "s3://"), ("", "s3://")]
    {
        let error = Repository::open(location, &options, false).err();
        assert!(matches!(&error, Some(BackupError::Settings(text)) if text.contains(expected)), "{error:?}");
    }
}
