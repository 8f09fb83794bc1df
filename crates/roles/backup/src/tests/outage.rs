//! Backups while some replication groups have no majority.

use super::continuous::{in_memory, run};
use super::*;
use crate::Node;
use std::cell::Cell;
use std::time::Duration;

struct Failing {
    cluster: Cluster,
    dead_shard: Cell<Option<ShardId>>,
    has_dead_tables: Cell<bool>,
    /// How many backups were reported to the cluster.
    reported: Cell<u64>,
}

impl Failing {
    fn new() -> Self {
        let (dead_shard, has_dead_tables, reported) = Default::default();
        Failing { cluster: Cluster::with_chunks(6), dead_shard, has_dead_tables, reported }
    }
}

impl Node for Failing {
    fn call(&self, message: Bytes) -> LocalBoxFuture<'_, Result<Bytes, BackupError>> {
        Box::pin(async move {
            let (call, export) = unpack::<Call>(&message).expect("a call");
            self.reported.update(|count| count + u64::from(matches!(call, Call::RecordBackup(_))));
            if call != Call::UnlessDown {
                return self.cluster.call(message).await;
            }
            let is_down = match unpack::<Call>(&export).expect("a call").0 {
                Call::ExportReadable(_, shard, _) => self.dead_shard.get() == Some(shard),
                Call::ExportCoordination { .. } => self.has_dead_tables.get(),
                _ => false,
            };
            Ok(if is_down { pack(&false, &[]) } else { pack(&true, &self.cluster.call(export).await?) })
        })
    }
}

async fn restore(place: &Place, id: &str) -> State {
    let target = Cluster::empty(2);
    let options =
        RestoreOptions { id: Some(id.to_owned()), allow_gaps: true, generation: Some(9), ..Default::default() };
    place.job().restore(&target, &options).await.expect("a restore");
    target.0.into_inner()
}

#[tokio::test(start_paused = true)]
async fn a_series_saves_the_live_shards_keeps_the_records_of_a_dead_one_and_fills_its_gap() {
    // The first size causes final merges, and the second early ones.
    for (seed, segment_bytes) in (0..6).zip([4 << 10, 16 << 20].into_iter().cycle()) {
        let place = in_memory();
        let source = Failing::new();
        let random = Env::simulated(START, seed).random;
        let mut expected = BTreeMap::new();
        let mut complete = Vec::new();
        run((&place, &source), (segment_bytes, 45), async |round, created| {
            let dead = source.dead_shard.get();
            let shards = source.cluster.0.borrow().shards.clone();
            expected.extend(shards.into_iter().filter(|(shard, _)| Some(*shard) != dead));
            assert_eq!(restore(&place, &created.backup.id).await.shards, expected, "seed {seed}, round {round}");
            let missing = created.backup.missing.iter().map(|gap| gap.shard_id.clone());
            assert!(missing.eq(dead.map(|shard| shard.to_string())), "seed {seed}, round {round}");

            complete.extend(dead.is_none().then(|| (created.backup.id, expected.clone())));
            let (id, records) = complete.last().expect("the first backup is complete");
            assert_eq!(restore(&place, id).await.shards, *records, "seed {seed}, round {round}");
            assert_eq!(source.reported.get(), complete.len() as u64);

            source.cluster.write(3);
            if round % 5 == 2 {
                source.dead_shard.set(Some(ShardId(random.u64() as u32 % 5)).filter(|shard| shard.0 < 3));
            }
        })
        .await;
    }
}

#[tokio::test(start_paused = true)]
async fn without_the_coordination_group_a_backup_has_the_previous_tables_and_displaces_no_complete_one() {
    let place = in_memory();
    let source = Failing::new();
    let rows = source.cluster.0.borrow().coordination.rows.clone();
    let mut backups = Vec::new();
    run((&place, &source), (4 << 10, 6), async |round, created| {
        backups.push(created.backup);
        source.has_dead_tables.set(round >= 2);
        source.cluster.write(3);
    })
    .await;
    let newest = place.job().create(&source, keep_one()).await.expect("a backup").backup;

    assert!(newest.missing.is_empty() && newest.problems[0].ends_with(&backups[2].created), "{newest:?}");
    assert_eq!(place.ids().await, [backups[2].id.clone(), newest.id.clone()]);
    assert_eq!(source.reported.get(), 3);
    let restored = restore(&place, &newest.id).await;
    assert_eq!(restored.coordination.rows, rows);
    assert_eq!(restored.shards, source.cluster.0.borrow().shards);
}

#[tokio::test(start_paused = true)]
async fn a_first_backup_reports_missing_tables_and_the_next_one_waits_for_their_return() {
    let place = in_memory();
    let source = Failing::new();
    source.has_dead_tables.set(true);
    let job = place.job();
    let first = job.create(&source, keep_one()).await.expect("a backup").backup;
    assert!(first.records == 6 && first.problems[0].ends_with("are missing"), "{first:?}");

    let heal = async {
        place.env.sleep(Duration::from_secs(5)).await;
        source.has_dead_tables.set(false);
    };
    let (second, ()) = futures::future::join(job.create(&source, keep_one()), heal).await;
    let second = second.expect("a backup");
    assert!(second.backup.is_complete() && second.deleted == [first.id], "{second:?}");
}

#[tokio::test(start_paused = true)]
async fn an_interrupted_merge_drops_no_record_of_a_dead_shard() {
    let place = in_memory();
    let source = Failing::new();
    run((&place, &source), (4 << 10, 14), async |round, created| match round {
        ..12 => source.cluster.write(1),
        12 => {
            source.dead_shard.set(Some(ShardId(1)));
            source.cluster.write(300);
            // The new records take about 100 calls, and so does their merge.
            source.cluster.fail_after(200);
        }
        _ => assert_eq!(created.backup.records, 6 + 12 + 200),
    })
    .await;
}

fn keep_one() -> CreateOptions {
    CreateOptions { keep: Keep { count: NonZeroUsize::new(1), duration: None }, ..CreateOptions::default() }
}
