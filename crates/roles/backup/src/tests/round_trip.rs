use super::*;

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
    assert_eq!((restored.backup, restored.generation), (second.backup, 5), "the first restore used generation 4");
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
    assert_eq!(place.restore(&target, None).await.expect("less than 50 calls are left").generation, 4);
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
    assert_eq!(place.restore(&Cluster::empty(2), Some(&older)).await.expect("an empty cluster").generation, 9);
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

#[tokio::test(start_paused = true)]
async fn a_restore_that_fails_while_it_replaces_streams_warns_that_one_may_be_closed() {
    let place = super::continuous::in_memory();
    place.create(&Cluster::with_chunks(3), 0).await.expect("a backup");
    let mut warnings = 0;
    for calls in 1..8 {
        let target = Cluster::empty(2);
        target.0.borrow_mut().info.streams = vec![UID];
        target.fail_after(calls);
        warnings += u32::from(message(place.restore(&target, None).await).contains("may reject all puts"));
    }
    assert_eq!(warnings, 1, "only the call that seals them");
}
