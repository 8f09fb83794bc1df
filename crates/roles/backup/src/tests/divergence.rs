//! Backups of a cluster that was rolled back, although each shard still ends with the same record.

use super::continuous::{in_memory, run};
use super::*;
use crate::manifest::stream_of;
use std::sync::Arc;

const CHUNKS: u64 = 120;

fn expire_half(cluster: &Cluster) {
    cluster.0.borrow_mut().visible_from = Timestamp::from_millis(START.as_millis() + CHUNKS / 2);
}

/// Removes the first ten chunks of shard 0.
fn trim(cluster: &Cluster) {
    let mut state = cluster.0.borrow_mut();
    let last = state.shards.get_mut(&ShardId(0)).expect("written").drain(..10).next_back().expect("ten chunks");
    let mut map = stream_of(UID, &state.image).expect("an image");
    let cut = RecordMark { counter: last.last(), arrival: last.arrival() };
    Arc::make_mut(&mut map).stream.cuts.insert(ShardId(0), cut);
    state.image = Image::of_stream(&map).encode();
}

const LOSSES: [fn(&Cluster); 2] = [expire_half, trim];

fn after(change: fn(&Cluster)) -> Cluster {
    let cluster = Cluster::with_chunks(CHUNKS);
    change(&cluster);
    cluster
}

/// Makes a backup look like one of version 0.4.0.
async fn remove_histories(place: &Place, id: &str) {
    let mut manifest = place.repository.manifest(id).await.expect("a manifest");
    manifest.streams.values_mut().for_each(|records| records.history = None);
    place.repository.write_manifest(&manifest).await.expect("writable");
}

#[tokio::test(start_paused = true)]
async fn a_stream_that_has_lost_an_expiry_or_a_trim_is_uploaded_again_once() {
    for (change, is_old) in LOSSES.into_iter().flat_map(|change| [(change, false), (change, true)]) {
        let (place, rolled_back) = (in_memory(), Cluster::with_chunks(CHUNKS));
        let lost = place.create(&after(change), 1).await.expect("a backup").backup.id;
        if is_old {
            remove_histories(&place, &lost).await;
        }

        assert_eq!(place.create(&rolled_back, 1).await.expect("a backup").uploaded_records, CHUNKS);
        assert_eq!(place.create(&rolled_back, 1).await.expect("a backup").uploaded_records, 0);
        assert_eq!(place.restored(None).await, rolled_back.visible());
        assert_eq!(place.ids().await[0], lost);
    }
}

#[tokio::test(start_paused = true)]
async fn an_expiry_or_a_trim_uploads_nothing_again() {
    for change in LOSSES {
        let (place, source) = (in_memory(), Cluster::with_chunks(CHUNKS));
        let first = place.create(&source, 1).await.expect("a backup").backup.id;
        remove_histories(&place, &first).await;
        change(&source);
        let created = place.create(&source, 1).await.expect("a backup");
        assert_eq!((created.uploaded_records, created.deleted), (0, vec![first]));
        assert_eq!(place.restored(None).await, source.visible());
    }
}

#[tokio::test(start_paused = true)]
async fn an_interrupted_backup_of_a_lost_history_is_not_continued() {
    for change in LOSSES {
        let (place, lost, rolled_back) = (in_memory(), after(change), Cluster::with_chunks(CHUNKS));
        lost.fail_after(33);
        assert_eq!(message(place.create(&lost, 0).await), "interrupted");
        assert!(place.repository.unfinished().await.expect("readable").is_some());

        place.create(&rolled_back, 0).await.expect("a backup");
        assert_eq!(place.restored(None).await, rolled_back.visible());
    }
}

#[tokio::test(start_paused = true)]
async fn the_previous_backup_is_kept_although_the_new_upload_was_interrupted() {
    let (place, rolled_back) = (in_memory(), Cluster::with_chunks(CHUNKS));
    let lost = place.create(&after(trim), 1).await.expect("a backup").backup.id;
    rolled_back.fail_after(50);
    assert_eq!(message(place.create(&rolled_back, 1).await), "interrupted");

    assert!(place.create(&rolled_back, 1).await.expect("a backup").uploaded_records < CHUNKS);
    assert_eq!(place.ids().await[0], lost);
}

#[tokio::test(start_paused = true)]
async fn what_an_older_version_has_backed_up_after_a_recovery_is_uploaded_again_once() {
    let (place, source) = (in_memory(), Cluster::with_chunks(CHUNKS));
    source.0.borrow_mut().info.generation = 3;
    let old = place.create(&source, 0).await.expect("a backup").backup.id;
    remove_histories(&place, &old).await;

    assert_eq!(place.create(&source, 0).await.expect("a backup").uploaded_records, CHUNKS);
    assert_eq!(place.create(&source, 0).await.expect("a backup").uploaded_records, 0);
}

#[tokio::test(start_paused = true)]
async fn a_running_series_notices_a_rollback_and_merges_none_of_the_lost_records() {
    for change in LOSSES {
        let (place, source) = (in_memory(), after(change));
        run((&place, &source), (4 << 10, 12), async |round, _| {
            let (target, options) = (Cluster::empty(2), RestoreOptions { generation: Some(9), ..Default::default() });
            place.job().restore(&target, &options).await.expect("a whole backup");
            assert_eq!(target.visible(), source.visible(), "round {round}");
            if round == 2 {
                let written = source.0.borrow().written;
                source.0.replace(Cluster::with_chunks(written).0.into_inner());
            }
            source.write(5);
        })
        .await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_series_keeps_the_last_backup_from_before_a_trim() {
    let (place, source, mut before) = (in_memory(), Cluster::with_chunks(CHUNKS), None);
    run((&place, &source), (4 << 10, 8), async |round, created| match round {
        ..3 => source.write(5),
        3 => {
            before = Some((created.backup.id, source.visible()));
            trim(&source);
        }
        _ => {}
    })
    .await;
    let (id, records) = before.expect("the series has run");
    assert_eq!((place.ids().await.len(), place.restored(Some(&id)).await), (3, records));
}
