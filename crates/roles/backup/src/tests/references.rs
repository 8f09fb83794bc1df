//! Backups that leave out the records in the tier.

use super::continuous::in_memory;
use super::*;
use anabranch_shard::TierRow;
use futures::StreamExt;
use futures::channel::mpsc;
use futures::future::{Either, select};
use std::pin::pin;
use std::time::Duration;

const GRACE: Duration = Duration::from_secs(3_600);
pub(super) const REFERRING: CreateOptions =
    CreateOptions { keep: Keep { count: None, duration: None }, take_over: false, refers_to_tier: true };

/// The reply for a shard with or without objects.
pub(super) fn export(state: &State, shard: ShardId) -> Bytes {
    let Some(last) = state.uploaded.get(&shard) else { return pack(&None::<()>, &[]) };
    let mut empty = TierRow::default().encode();
    // The row ends with three counts. The first is that of its runs.
    empty.splice(empty.len() - 3.., [&[1][..], &[0; 12]].concat());
    let mut row = TierRow::decode(&empty).expect("a run without objects");
    row.next = state.earlier_objects + 1;
    row.uploaded = Some(*last);
    pack(&Some((state.visible_from, GRACE)), &row.encode())
}

/// The reply for a row whose object exists.
pub(super) fn headers(row: &Bytes) -> Bytes {
    let last = TierRow::decode(row).expect("a row").uploaded.expect("an object").counter;
    pack(&vec![anabranch_cluster::TierSpan { number: 0, previous: None, last }], &[])
}

pub(super) fn import(state: &mut State, shard: ShardId, payload: &Bytes) {
    let (_, row) = unpack::<(Timestamp, Option<(Counter, Timestamp)>)>(payload).expect("an import");
    state.uploaded.insert(shard, TierRow::decode(&row).expect("a row").uploaded.expect("an object"));
}

/// The command after which new streams are tiered.
pub(super) fn set_tier() -> Bytes {
    let graces = [(anabranch_types::NodeId(1), GRACE)].into();
    let settings = TierSettings { marker: 1, location: "tier".to_owned(), graces, local_retention: Some(GRACE) };
    SetTier { replaces: None, settings }.encode()
}

fn tiered(chunks: u64) -> Cluster {
    let cluster = Cluster::with_chunks(chunks);
    cluster.0.borrow_mut().image = image_after(&[set_tier()], START);
    cluster
}

/// Uploads the shard's chunks up to the write with this number.
pub(super) fn upload(cluster: &Cluster, shard: u32, through: u64) {
    let state = &mut *cluster.0.borrow_mut();
    let chunks = state.shards.get(&ShardId(shard)).into_iter().flatten();
    let last = chunks.take_while(|chunk| chunk.last().log_index() <= through).last();
    state
        .uploaded
        .extend(last.map(|last| (ShardId(shard), RecordMark { counter: last.last(), arrival: last.arrival() })));
}

/// The restored cluster has the same objects, and every chunk that they lack.
fn assert_restored(target: &Cluster, source: &Cluster) {
    let state = source.0.borrow();
    assert_eq!(target.0.borrow().uploaded, state.uploaded);
    let local = state.shards.iter().flat_map(|(shard, chunks)| {
        let uploaded = state.uploaded.get(shard).map(|last| last.counter);
        chunks.iter().filter(move |chunk| Some(chunk.last()) > uploaded).cloned()
    });
    assert_eq!(target.visible(), Vec::from_iter(local));
}

#[tokio::test(start_paused = true)]
async fn a_backup_drops_the_segments_that_the_tier_has_and_a_plain_one_uploads_them_again() {
    let (place, source) = (Place::new(), tiered(60));
    let whole = place.job().create(&source, REFERRING).await.expect("a backup");
    assert_eq!((whole.backup.records, whole.backup.tier), (60, None));
    (0..3).for_each(|shard| upload(&source, shard, 60));
    source.write(3);
    let referring = place.job().create(&source, REFERRING).await.expect("a backup");
    assert!(referring.uploaded_records == 3 && referring.backup.records < 15, "{referring:?}");
    let references = referring.backup.tier.expect("it refers to the tier");
    assert_eq!(references.kept_until, place.env.clock.wall().plus(GRACE).to_rfc3339());
    let target = Cluster::empty(2);
    place.restore(&target, None).await.expect("a restore");
    assert_restored(&target, &source);

    let plain = place.job().create(&source, CreateOptions { take_over: true, ..Default::default() }).await;
    assert_eq!(plain.map(|created| (created.uploaded_records, created.backup.tier)).ok(), Some((63, None)));
}

#[tokio::test(start_paused = true)]
async fn a_restore_that_is_interrupted_at_any_call_skips_no_segment() {
    let (place, source) = (in_memory(), tiered(60));
    place.job().create(&source, REFERRING).await.expect("a backup");
    // Later segments start with chunks of this shard, which a restore has from its first step.
    upload(&source, 0, 60);
    place.job().create(&source, REFERRING).await.expect("a backup");
    let options = RestoreOptions { generation: Some(9), ..Default::default() };
    for calls in 1.. {
        let target = Cluster::empty(2);
        target.fail_after(calls);
        let is_whole = place.job().restore(&target, &options).await.is_ok();
        if !is_whole {
            place.job().restore(&target, &options).await.expect("the second run");
        }
        assert_restored(&target, &source);
        if is_whole {
            break;
        }
    }
}

#[tokio::test(start_paused = true)]
async fn every_backup_of_a_series_is_whole_while_shards_move_to_the_tier_at_their_own_pace() {
    let (place, source) = (in_memory(), tiered(1));
    let (job, (sender, mut created)) = (place.job(), mpsc::unbounded());
    let done = |one: &Created| sender.unbounded_send(one.clone()).expect("the test is listening");
    let interval = Duration::from_secs(5);
    let watch = async {
        for round in 0..60 {
            let created = created.next().await.expect("the backups continue");
            place.env.sleep(interval / 2).await;
            let target = Cluster::empty(2);
            let options = RestoreOptions { generation: Some(9), ..Default::default() };
            place.job().restore(&target, &options).await.expect("a whole backup");
            assert_restored(&target, &source);
            assert!(created.backup.records < 150, "round {round}: {created:?}");
            source.write([1, 1, 20, 0, 2][round % 5]);
            let written = source.0.borrow().written;
            (0..3)
                .filter(|shard| round % (*shard as usize + 2) == 1)
                .for_each(|shard| upload(&source, shard, written - 1));
        }
    };
    let backups = job.create_every(&source, interval, REFERRING, &done);
    if let Either::Left((Err(error), _)) = select(pin!(backups), pin!(watch)).await {
        panic!("{error}");
    }
}
