use super::*;
use std::time::Duration;

fn keep(count: usize) -> PruneOptions {
    PruneOptions { keep: Keep { count: NonZeroUsize::new(count), duration: None }, ..PruneOptions::default() }
}

#[tokio::test]
async fn a_drill_can_neither_back_up_to_the_location_nor_use_up_its_generations() {
    let (place, production, drill) = (Place::new(), Cluster::with_chunks(5), Cluster::empty(2));
    let id = place.create(&production, 0).await.expect("a backup").backup.id;
    let options = RestoreOptions { generation: Some(127), ..RestoreOptions::default() };
    place.job().restore(&drill, &options).await.expect("an empty cluster");
    assert!(message(place.create(&drill, 1).await).contains("--take-over"));
    assert_eq!(place.repository.top().await.expect("listable"), BTreeMap::new());
    let restored = place.restore(&Cluster::empty(3), None).await.expect("an empty cluster");
    assert_eq!((restored.backup.id, restored.generation), (id, 4));
}

#[tokio::test]
async fn rivals_both_back_up_and_a_restore_needs_a_choice_until_one_takes_over() {
    let (place, production, early, late) =
        (Place::new(), Cluster::with_chunks(5), Cluster::empty(2), Cluster::empty(3));
    place.create(&production, 0).await.expect("a backup");
    place.restore(&early, None).await.expect("an empty cluster");
    place.restore(&late, None).await.expect("an empty cluster");
    place.create(&early, 1).await.expect("it may be the successor");
    let of_production = place.create(&production, 1).await.expect("it is still running").backup.id;
    let of_early = place.create(&early, 1).await.expect("it may still be the successor").backup.id;
    assert_eq!(place.ids().await, [of_production.clone(), of_early.clone()], "each deletes only its own backups");
    let error = message(place.restore(&Cluster::empty(4), None).await);
    assert!(error.contains(&format!("--id {of_production}")) && error.contains(&format!("--id {of_early}")), "{error}");

    let options = CreateOptions { take_over: true, ..CreateOptions::default() };
    place.job().create(&production, options).await.expect("the operator has decided");
    let newest = place.create(&production, 0).await.expect("the location is its own now").backup.id;
    for copy in [&early, &late] {
        assert!(message(place.create(copy, 1).await).contains("stop the backups of one"));
    }
    assert_eq!(place.restore(&Cluster::empty(4), None).await.expect("only one counts").backup.id, newest);
}

#[tokio::test]
async fn a_take_over_does_not_replace_a_cluster_that_is_restored_later() {
    for is_of_last_release in [false, true] {
        let (place, first, second, third) =
            (Place::new(), Cluster::with_chunks(5), Cluster::empty(2), Cluster::empty(3));
        place.create(&first, 0).await.expect("a backup");
        place.restore(&second, None).await.expect("an empty cluster");
        let options = CreateOptions { take_over: true, ..CreateOptions::default() };
        place.job().create(&second, options).await.expect("a backup");
        if is_of_last_release {
            place.repository.write("owner".to_owned(), pack(&2_u128, &[])).await.expect("writable");
        }

        place.restore(&third, None).await.expect("only the owner counts");
        for cluster in [&second, &third, &second, &third] {
            place.create(cluster, 1).await.expect("they are rivals");
        }
        assert!(message(place.create(&first, 1).await).contains("another cluster"));
        assert!(message(place.restore(&Cluster::empty(4), None).await).contains("2 clusters"));
    }
}

#[tokio::test]
async fn a_rejected_backup_pins_nothing() {
    let (place, old, new) = (Place::new(), Cluster::with_chunks(5), Cluster::empty(2));
    place.create(&old, 0).await.expect("a backup");
    let options = CreateOptions { take_over: true, ..CreateOptions::default() };
    place.job().create(&new, options).await.expect("a backup");
    old.0.borrow_mut().info.generation = 1;
    assert!(message(place.create(&old, 0).await).contains("another cluster"));
    assert_eq!(Vec::from_iter(place.repository.top().await.expect("listable").into_keys()), ["owner"]);
}

#[tokio::test]
async fn a_cluster_that_the_first_release_has_restored_continues_the_location() {
    let (place, restored) = (Place::new(), Cluster::empty(2));
    place.create(&Cluster::with_chunks(5), 0).await.expect("a backup");
    place.restore(&restored, None).await.expect("an empty cluster");
    place.repository.write("generations/4".to_owned(), Bytes::new()).await.expect("writable");
    place.create(&restored, 0).await.expect("a backup");
}

#[tokio::test]
async fn an_unreadable_backup_and_what_it_may_use_stay_until_it_is_named() {
    let (place, source) = (Place::new(), Cluster::with_chunks(10));
    let unreadable = place.create(&source, 0).await.expect("a backup").backup.id;
    let objects = place.objects().await;
    flip(&place.path(&format!("manifests/{unreadable}")), 4);
    assert!(message(place.create(&Cluster::empty(2), 1).await).contains("only unreadable backups"));
    let options = CreateOptions { take_over: true, ..CreateOptions::default() };
    place.job().create(&source, options).await.expect("a backup");
    let newest = place.create(&source, 1).await.expect("a backup").backup.id;
    assert_eq!(place.ids().await, [unreadable.clone(), newest]);
    assert!(objects.iter().all(|name| place.path(name).exists()));

    place.job().prune(&PruneOptions { ids: vec![unreadable], ..PruneOptions::default() }).await.expect("it exists");
    assert!(!objects.iter().any(|name| place.path(name).exists()));
    assert_eq!(place.restored(None).await, source.visible());
}

#[tokio::test]
async fn prune_needs_to_know_whose_backups_to_delete() {
    let (place, old, new) = (Place::new(), Cluster::with_chunks(5), Cluster::empty(2));
    let first = place.create(&old, 0).await.expect("a backup").backup;
    place.create(&old, 0).await.expect("a backup");
    place.restore(&new, None).await.expect("an empty cluster");
    place.create(&new, 0).await.expect("a backup");
    place.create(&new, 0).await.expect("a backup");
    assert!(message(place.job().prune(&keep(1)).await).contains("--cluster"));
    let pruned = place.job().prune(&PruneOptions { cluster: Some(first.cluster), ..keep(1) }).await.expect("known");
    assert_eq!((pruned.deleted, pruned.deleted_objects), (vec![first.id], 1));
    assert_eq!(place.job().verify(None).await.expect("readable").intact.len(), 3);
}

#[tokio::test(start_paused = true)]
async fn keep_for_counts_back_from_the_newest_backup() {
    let (place, source, hour) = (Place::new(), Cluster::with_chunks(5), Duration::from_secs(3_600));
    for _ in 0..5 {
        place.create(&source, 0).await.expect("a backup");
        place.env.sleep(hour).await;
    }
    place.env.sleep(100 * hour).await;
    let (ids, mut options) = (place.ids().await, keep(4));
    options.keep.duration = Some(2 * hour);
    assert_eq!(place.job().prune(&options).await.expect("pruned").deleted, ids[..1]);
    options.keep.count = None;
    assert_eq!(place.job().prune(&options).await.expect("pruned").deleted, ids[1..2]);
}

#[tokio::test]
async fn an_interrupted_restore_keeps_its_backup_from_being_pruned() {
    let (place, source, target) = (Place::new(), Cluster::with_chunks(60), Cluster::empty(2));
    let (id, records) = (place.create(&source, 0).await.expect("a backup").backup.id, source.visible());
    target.fail_after(15);
    assert_eq!(message(place.restore(&target, None).await), "interrupted");
    source.0.borrow_mut().visible_from = Timestamp::from_millis(START.as_millis() + 50);
    assert_eq!(place.create(&source, 1).await.expect("a backup").deleted, Vec::<String>::new());
    place.restore(&target, None).await.expect("its backup is whole");
    assert_eq!(target.visible(), records);
    assert_eq!(place.job().prune(&keep(1)).await.expect("pruned").deleted, [id]);
}

#[tokio::test]
async fn the_backup_with_records_that_the_cluster_has_lost_is_kept() {
    let (place, whole, rolled_back) = (Place::new(), Cluster::with_chunks(20), Cluster::with_chunks(10));
    let id = place.create(&whole, 1).await.expect("a backup").backup.id;
    for _ in 0..3 {
        place.create(&rolled_back, 1).await.expect("a backup");
    }
    assert_eq!((place.ids().await.len(), place.restored(Some(&id)).await), (2, whole.visible()));
}

#[tokio::test]
async fn a_backup_from_the_future_expires_no_other_and_copies_of_objects_stay() {
    let (place, source) = (Place::new(), Cluster::with_chunks(3));
    place.create(&source, 0).await.expect("a backup");
    let copy = place.path(&format!("{}.bak", place.objects().await[0]));
    for junk in [&copy, &place.path("manifests/20991231T000000.000Z")] {
        std::fs::write(junk, "junk").expect("writable");
    }
    let keep = Keep { count: None, duration: Some(Duration::from_secs(3_600)) };
    let created =
        place.job().create(&source, CreateOptions { keep, ..CreateOptions::default() }).await.expect("a backup");
    assert_eq!(created.deleted, Vec::<String>::new());
    let options = PruneOptions { ids: vec!["20991231T000000.000Z".to_owned()], ..PruneOptions::default() };
    place.job().prune(&options).await.expect("it exists");
    assert!(copy.exists());
}

#[tokio::test]
async fn the_last_backup_from_before_a_recovery_outlasts_its_count() {
    let (place, source) = (Place::new(), Cluster::with_chunks(3));
    let before = place.create(&source, 1).await.expect("a backup").backup.id;
    source.0.borrow_mut().info.generation = 1;
    place.create(&source, 1).await.expect("a backup");
    let newest = place.create(&source, 1).await.expect("a backup").backup.id;
    assert_eq!(place.ids().await, [before, newest]);
}

#[tokio::test]
async fn an_earlier_generation_must_take_over_and_then_keeps_the_backup_of_the_later_one() {
    for earlier in [0, 3] {
        let (place, source) = (Place::new(), Cluster::with_chunks(3));
        source.0.borrow_mut().info.generation = 6;
        let later = place.create(&source, 1).await.expect("a backup").backup.id;
        source.0.borrow_mut().info.generation = earlier;
        assert!(message(place.create(&source, 1).await).contains("--generation above 6"));
        assert_eq!(place.ids().await, [later.as_str()]);
        assert_eq!(place.repository.top().await.expect("listable"), BTreeMap::new());

        let options = CreateOptions { take_over: true, keep: keep(1).keep, ..CreateOptions::default() };
        place.job().create(&source, options).await.expect("the operator has decided");
        let newest = place.create(&source, 1).await.expect("once is enough").backup.id;
        assert_eq!(place.ids().await, [later, newest]);
        assert!(place.restore(&Cluster::empty(2), None).await.expect("an empty cluster").generation > 6);
    }
}
