use super::*;

async fn segments(place: &Place) -> Vec<PathBuf> {
    let manifest = place.repository.manifest(place.ids().await.last().expect("a backup")).await.expect("readable");
    manifest.segments().map(|segment| place.path(&segment.object.name)).collect()
}

async fn verify(place: &Place) -> Verified {
    place.job().verify(None).await.expect("a readable store")
}

#[tokio::test]
async fn the_backup_after_a_failed_verify_uploads_exactly_the_corrupt_records() {
    for seed in 0..12 {
        let (place, source, random) = (Place::new(), Cluster::with_chunks(40), Env::simulated(START, seed).random);
        let first = place.create(&source, 0).await.expect("a backup").backup.id;
        source.write(20);
        let second = place.create(&source, 0).await.expect("a backup").backup.id;
        assert_eq!(verify(&place).await.intact, [first, second.clone()]);

        let mut victims = segments(&place).await;
        let certain = victims.swap_remove(random.u64() as usize % victims.len());
        victims.retain(|_| random.u64() % 3 == 0);
        victims.iter().for_each(|path| flip(path, 100));
        std::fs::remove_file(certain).expect("it exists");
        let found = verify(&place).await;
        assert_eq!(found.corrupt.len(), victims.len() + 1, "seed {seed}");
        assert!(
            found.corrupt.iter().all(|one| one.backups.contains(&second) && one.stream.as_deref() == Some("orders"))
        );

        let repaired = place.create(&source, 1).await.expect("a backup");
        let lost: u64 = found.corrupt.iter().map(|object| object.records).sum();
        assert_eq!((repaired.uploaded_records, repaired.backup.records), (lost, 60), "seed {seed}");
        assert_eq!(place.restored(None).await, source.visible(), "seed {seed}");
        assert_eq!(verify(&place).await.intact, [repaired.backup.id]);
    }
}

#[tokio::test]
async fn a_stream_with_many_corrupt_segments_is_uploaded_whole() {
    let (place, source) = (Place::new(), Cluster::with_chunks(150));
    place.create(&source, 0).await.expect("a backup");
    segments(&place).await[1..].iter().for_each(|path| flip(path, 100));
    assert!(verify(&place).await.corrupt.len() > 16);
    assert_eq!(place.create(&source, 0).await.expect("a backup").uploaded_records, 150);
    assert_eq!(place.restored(None).await, source.visible());
}

#[tokio::test]
async fn a_segment_that_is_repaired_from_a_copy_is_not_uploaded_again() {
    let (place, source) = (Place::new(), Cluster::with_chunks(20));
    place.create(&source, 0).await.expect("a backup");
    for corrupt in [1, 0] {
        flip(&segments(&place).await[0], 100);
        assert_eq!(verify(&place).await.corrupt.len(), corrupt);
    }
    assert_eq!(place.create(&source, 0).await.expect("a backup").uploaded_records, 0);
}

#[tokio::test]
async fn a_corrupt_manifest_or_state_breaks_only_its_own_backup() {
    let (place, source) = (Place::new(), Cluster::with_chunks(5));
    for _ in 0..3 {
        place.create(&source, 0).await.expect("a backup");
    }
    let ids = place.ids().await;
    flip(&place.path(&place.repository.manifest(&ids[1]).await.expect("readable").state.name), 20);
    flip(&place.path(&format!("manifests/{}", ids[2])), 20);
    let found = verify(&place).await;
    assert_eq!((&found.intact[..], found.corrupt.len()), (&ids[..1], 2));
    assert!(message(place.restore(&Cluster::empty(2), None).await).contains("another backup with --id"));
    assert_eq!(place.restored(Some(&ids[0])).await, source.visible());
}

#[tokio::test]
async fn a_restore_that_stopped_at_corruption_finishes_with_its_gap_listed() {
    let (place, source, target) = (Place::new(), Cluster::with_chunks(40), Cluster::empty(2));
    place.create(&source, 0).await.expect("a backup");
    flip(&segments(&place).await[2], 100);
    assert!(message(place.restore(&target, None).await).contains("--allow-gaps"));
    let options = RestoreOptions { allow_gaps: true, ..RestoreOptions::default() };
    let restored = place.job().restore(&target, &options).await.expect("the rest is intact");
    let [gap] = &restored.gaps[..] else { panic!("{restored:?}") };
    assert!(gap.records > 0 && target.visible().len() as u64 == 40 - gap.records, "{gap:?}");

    let counter = |number: &Option<String>| Some(SequenceNumber::parse(number.as_ref()?).expect("a number").counter);
    for (shard, chunks) in &source.0.borrow().shards {
        let hole = gap.shards.iter().flatten().find(|hole| hole.shard_id == shard.to_string());
        for chunk in chunks {
            let is_listed = hole.is_some_and(|hole| {
                Some(chunk.last()) > counter(&hole.after) && counter(&hole.before).is_none_or(|end| chunk.last() < end)
            });
            assert_eq!(is_listed, !target.visible().contains(chunk));
        }
    }
}

#[tokio::test]
async fn a_restore_counts_the_records_that_expire_at_once() {
    let mut place = Place::new();
    place.create(&Cluster::with_chunks(30), 0).await.expect("a backup");
    // The clock of a simulated environment advances unless time is paused.
    tokio::time::pause();
    place.env = Env::simulated(
        START.plus(std::time::Duration::from_secs(86_400)).plus(std::time::Duration::from_millis(21)),
        2,
    );
    let restored = place.restore(&Cluster::empty(2), None).await.expect("an empty cluster");
    assert_eq!((restored.expired_records["orders"], restored.expired_streams.len()), (20, 0));
}

#[tokio::test]
async fn a_continued_restore_reports_the_gaps_of_its_earlier_run() {
    let (place, source, target) = (Place::new(), Cluster::with_chunks(60), Cluster::empty(2));
    place.create(&source, 0).await.expect("a backup");
    let (victim, options) = (&segments(&place).await[0], RestoreOptions { allow_gaps: true, ..Default::default() });
    flip(victim, 100);
    target.fail_after(20);
    assert_eq!(message(place.job().restore(&target, &options).await), "interrupted");
    flip(victim, 100);
    assert!(message(place.restore(&target, None).await).contains("has skipped records"));
    let restored = place.job().restore(&target, &options).await.expect("the rest is intact");
    assert_eq!(restored.gaps.iter().map(|gap| gap.records).sum::<u64>(), 60 - target.visible().len() as u64);
    assert_eq!((restored.gaps.len(), place.repository.top().await.expect("listable").len()), (1, 0));
}

#[tokio::test]
async fn prune_keeps_the_newest_backup_that_is_not_known_to_be_corrupt() {
    let (place, source) = (Place::new(), Cluster::with_chunks(3));
    for _ in 0..4 {
        source.write(3);
        place.create(&source, 0).await.expect("a backup");
    }
    let ids = place.ids().await;
    flip(segments(&place).await.last().expect("a segment"), 100);
    flip(&place.path(&place.repository.manifest(&ids[2]).await.expect("readable").state.name), 20);
    assert_eq!(verify(&place).await.intact, ids[..2]);
    let options = PruneOptions { keep: Keep { count: NonZeroUsize::new(1), duration: None }, ..Default::default() };
    place.job().prune(&options).await.expect("pruned");
    assert_eq!(verify(&place).await.intact, ids[1..2]);
}
