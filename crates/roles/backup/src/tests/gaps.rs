//! Backups of a cluster that cannot read some of its records.

use super::*;

/// Restores with `--allow-gaps`, and returns the numbers of the writes that the cluster then lacks.
async fn lost(place: &Place, cluster: &Cluster) -> Vec<u64> {
    let (target, options) =
        (Cluster::empty(2), RestoreOptions { allow_gaps: true, generation: Some(127), ..Default::default() });
    let restored = place.job().restore(&target, &options).await.expect("restored");
    let found = target.visible();
    let lost = cluster.visible().into_iter().filter(|chunk| !found.contains(chunk));
    let mut lost: Vec<u64> = lost.map(|chunk| chunk.last().log_index()).collect();
    assert_eq!(lost.is_empty(), restored.backup.missing.is_empty());
    lost.sort_unstable();
    lost
}

#[tokio::test(start_paused = true)]
async fn a_backup_has_all_readable_records_and_later_ones_fill_its_gaps() {
    for unreadable in [1..8, 10..25, 33..41] {
        let (place, cluster) = (Place::new(), Cluster::with_chunks(40));
        cluster.0.borrow_mut().unreadable = unreadable.clone();
        assert_eq!(place.create(&cluster, 0).await.expect("created").backup.missing.len(), 3);
        assert_eq!(lost(&place, &cluster).await, Vec::from_iter(unreadable.clone()));
        assert!(message(place.restore(&Cluster::empty(2), None).await).contains("--allow-gaps"));
        assert_eq!(place.job().verify(None).await.expect("verified").missing.len(), 1);

        cluster.write(10);
        let fewer = unreadable.start + 3..unreadable.end - 1;
        cluster.0.borrow_mut().unreadable = fewer.clone();
        place.create(&cluster, 0).await.expect("created");
        assert_eq!(lost(&place, &cluster).await, Vec::from_iter(fewer));

        cluster.0.borrow_mut().unreadable = 0..0;
        assert_eq!(place.create(&cluster, 1).await.expect("created").backup.records, 50);
        assert_eq!(place.restored(None).await, cluster.visible());
    }
}

#[tokio::test(start_paused = true)]
async fn records_that_an_earlier_backup_holds_are_no_gap() {
    let (place, cluster) = (Place::new(), Cluster::with_chunks(30));
    place.create(&cluster, 0).await.expect("created");
    cluster.write(10);
    cluster.0.borrow_mut().unreadable = 20..31;
    assert_eq!(place.create(&cluster, 1).await.expect("created").backup.missing, []);
    assert_eq!(place.restored(None).await, cluster.visible());
}

#[tokio::test(start_paused = true)]
async fn the_newest_backup_without_gaps_is_never_pruned_and_only_it_has_the_old_format() {
    let (place, cluster) = (Place::new(), Cluster::with_chunks(10));
    place.create(&cluster, 0).await.expect("created");
    let whole = place.create(&cluster, 0).await.expect("created").backup.id;
    cluster.write(20);
    cluster.0.borrow_mut().unreadable = 15..18;
    place.create(&cluster, 1).await.expect("created");
    let newest = place.create(&cluster, 1).await.expect("created").backup.id;
    let version = |id: &String| std::fs::read(place.path(&format!("manifests/{id}"))).expect("readable")[4];
    assert_eq!([version(&whole), version(&newest)], [1, 2]);
    assert_eq!(place.ids().await, [whole, newest]);
}

#[tokio::test(start_paused = true)]
async fn a_corrupt_segment_whose_records_are_unreadable_too_becomes_a_gap() {
    let (place, cluster) = (Place::new(), Cluster::with_chunks(30));
    let id = place.create(&cluster, 0).await.expect("created").backup.id;
    flip(&place.first_segment(&id).await, 40);
    place.job().verify(None).await.expect("verified");
    cluster.0.borrow_mut().unreadable = 2..4;
    place.create(&cluster, 0).await.expect("created");
    assert_eq!(lost(&place, &cluster).await, [2, 3]);
}

#[tokio::test(start_paused = true)]
async fn a_backup_remembers_its_problems_and_does_not_replace_the_one_before_it() {
    let (place, cluster) = (Place::new(), Cluster::with_chunks(10));
    for _ in 0..3 {
        place.create(&cluster, 0).await.expect("created");
    }
    let (ids, problems) = (place.ids().await, vec!["2 shards have no survivor".to_owned()]);
    let mut manifest = place.repository.manifest(&ids[2]).await.expect("a manifest");
    manifest.problems.clone_from(&problems);
    place.repository.write_manifest(&manifest).await.expect("written");

    let options = PruneOptions { keep: Keep { count: NonZeroUsize::new(1), duration: None }, ..Default::default() };
    assert_eq!(place.job().prune(&options).await.expect("pruned").deleted, ids[..1]);
    assert_eq!(place.job().verify(None).await.expect("verified").problems[&ids[2]], problems);
    assert_eq!(place.restore(&Cluster::empty(2), None).await.expect("restored").backup.problems, problems);
}
