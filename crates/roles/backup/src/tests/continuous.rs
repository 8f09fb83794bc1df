use super::*;
use futures::StreamExt;
use futures::channel::mpsc;
use futures::future::{Either, select};
use object_store::memory::InMemory;
use object_store::throttle::{ThrottleConfig, ThrottledStore};
use std::pin::pin;
use std::time::Duration;

const INTERVAL: Duration = Duration::from_secs(5);
const ROUNDS_PER_HOUR: u64 = 720;

/// Thousands of synced writes would be slow.
pub(super) fn in_memory() -> Place {
    let mut place = Place::new();
    place.repository.store = anabranch_s3::Clients::of(std::sync::Arc::new(InMemory::new()));
    place
}

/// Runs a continuous backup, and calls `between` after each of `rounds` successful ones.
pub(super) async fn run(
    (place, source): (&Place, &impl crate::Node),
    (segment_bytes, rounds): (u64, u64),
    mut between: impl AsyncFnMut(u64, Created),
) {
    let (mut job, (sender, mut created)) = (place.job(), mpsc::unbounded());
    job.segment_bytes = segment_bytes;
    let done = |one: &Created| sender.unbounded_send(one.clone()).expect("the test is listening");
    let watch = async {
        for round in 0..rounds {
            let created = created.next().await.expect("the backups continue");
            // The round also deletes.
            place.env.sleep(INTERVAL / 2).await;
            between(round, created).await;
        }
    };
    let backups = job.create_every(source, INTERVAL, CreateOptions::default(), &done);
    if let Either::Left((Err(error), _)) = select(pin!(backups), pin!(watch)).await {
        panic!("{error}");
    }
}

/// `ANABRANCH_BACKUP_HOURS=24` simulates a day.
#[tokio::test(start_paused = true)]
async fn backups_every_five_seconds_leave_forty_objects_and_three_more_per_hour() {
    let hours = std::env::var("ANABRANCH_BACKUP_HOURS").map_or(2, |hours| hours.parse().expect("a number"));
    let (place, source, mut most) = (in_memory(), Cluster::with_chunks(1), 0);
    run((&place, &source), (16 << 20, hours * ROUNDS_PER_HOUR + 10), async |round, created| {
        assert_eq!(created.backup.records, round + 1);
        if round % ROUNDS_PER_HOUR >= ROUNDS_PER_HOUR - 40 {
            most = most.max(place.objects().await.len() + place.ids().await.len());
        }
        source.write(1);
    })
    .await;
    assert!((30..40 + 3 * hours as usize).contains(&most), "{most}");
    let verified = place.job().verify(None).await.expect("readable");
    assert_eq!((verified.intact.len() as u64, verified.corrupt), (hours + 2, Vec::new()));
    assert_eq!(verified.objects, place.objects().await.len() as u64, "no object is left over");
    assert_eq!(place.restored(None).await.len() as u64, hours * ROUNDS_PER_HOUR + 10);
}

#[tokio::test(start_paused = true)]
async fn an_hourly_prune_takes_no_longer_with_a_long_history_and_deletes_exactly_the_unused_objects() {
    let mut place = Place::new();
    let slow = ThrottleConfig { wait_get_per_call: Duration::from_millis(50), ..ThrottleConfig::default() };
    place.repository.store = anabranch_s3::Clients::of(std::sync::Arc::new(ThrottledStore::new(InMemory::new(), slow)));
    let source = Cluster::with_chunks(1);
    let job = place.job();
    let options = CreateOptions { keep: Keep { count: NonZeroUsize::new(60), duration: None }, ..Default::default() };

    let (sender, mut durations) = mpsc::unbounded();
    let done = |created: &Created| {
        let began = crate::manifest::time_of(&created.backup.id).expect("an id");
        sender.unbounded_send(place.env.clock.wall().millis_since(began)).expect("the test is listening");
    };
    let watch = async {
        let mut millis: Vec<u64> = Vec::new();
        for round in 0..80 {
            millis.push(durations.next().await.expect("the backups continue"));
            place.env.sleep(INTERVAL).await;
            source.write(3);
            if round == 70 {
                let other_command = PruneOptions { ids: vec![place.ids().await.remove(30)], ..Default::default() };
                place.job().prune(&other_command).await.expect("prunable");
            }
        }
        millis
    };
    let backups = pin!(job.create_every(&source, Duration::from_secs(3_601), options, &done));
    let watch = pin!(watch);
    let Either::Right((millis, _)) = select(backups, watch).await else { panic!("the series has ended") };

    // The last one also reads the manifest that it deletes, and confirms the lock.
    assert!(millis[79] < millis[2] + 3 * 50, "{millis:?}");
    let verified = place.job().verify(None).await.expect("readable");
    assert_eq!((verified.intact.len(), verified.corrupt), (60, Vec::new()));
    assert_eq!(verified.objects, place.objects().await.len() as u64, "no object is left over");
}

#[tokio::test(start_paused = true)]
async fn every_backup_of_a_busy_stream_is_whole_and_has_one_object_per_segment_size() {
    let (place, source, segment_bytes) = (in_memory(), Cluster::with_chunks(1), 4 << 10);
    run((&place, &source), (segment_bytes, 40), async |round, created| {
        let (target, options) = (Cluster::empty(2), RestoreOptions { generation: Some(9), ..Default::default() });
        place.job().restore(&target, &options).await.expect("a whole backup");
        assert_eq!(target.visible(), source.visible(), "round {round}");
        assert!(place.objects().await.len() as u64 <= created.backup.bytes / segment_bytes + 8, "round {round}");
        source.write([5, 5, 5, 90, 0, 25][round as usize % 6]);
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn the_last_backup_of_a_deleted_stream_is_kept() {
    let (place, source, mut last) = (in_memory(), Cluster::with_chunks(1), None);
    run((&place, &source), (4 << 10, 10), async |round, created| match round {
        ..5 => source.write(7),
        5 => (last, source.0.borrow_mut().info.streams) = (Some(created.backup.id), Vec::new()),
        _ => assert_eq!(created.backup.streams, 0),
    })
    .await;
    assert_eq!((place.ids().await.len(), place.restored(last.as_deref()).await), (3, source.visible()));
}

#[tokio::test(start_paused = true)]
async fn merges_delete_nothing_that_an_unfinished_restore_needs_and_a_failure_ends_no_series() {
    let (place, source, target, mut records) = (in_memory(), Cluster::with_chunks(1), Cluster::empty(2), Vec::new());
    let options = RestoreOptions { generation: Some(9), ..RestoreOptions::default() };
    run((&place, &source), (4 << 10, 20), async |round, _| {
        if round == 2 {
            target.fail_after(7);
            assert_eq!(message(place.job().restore(&target, &options).await), "interrupted");
            records = source.visible();
        } else if round == 10 {
            source.fail_after(6);
        }
        source.write(5);
    })
    .await;
    assert!(target.0.borrow().info.is_restoring);
    place.job().restore(&target, &options).await.expect("its backup is whole");
    assert_eq!(target.visible(), records);
    assert_eq!(place.job().verify(None).await.expect("readable").corrupt, []);
}

#[tokio::test(start_paused = true)]
async fn the_older_of_two_series_ends_and_neither_pushes_out_the_history() {
    let (place, source) = (in_memory(), Cluster::with_chunks(3));
    let keep = Keep { count: NonZeroUsize::new(3), duration: None };
    let first = place.create(&source, 0).await.expect("a backup").backup.id;
    let series = async |delay| {
        place.env.sleep(delay).await;
        place.job().create_every(&source, INTERVAL, CreateOptions { keep, ..CreateOptions::default() }, &|_| ()).await
    };
    let (older, newer) = (pin!(series(Duration::ZERO)), pin!(series(INTERVAL / 2)));
    let Either::Left((ended, newer)) = select(older, newer).await else { panic!("the newer series has ended") };
    assert!(message(ended).contains("run only one"));
    assert!(matches!(select(newer, pin!(place.env.sleep(20 * INTERVAL))).await, Either::Right(_)));
    assert_eq!(place.ids().await[0], first);
}

#[tokio::test(start_paused = true)]
async fn a_merge_keeps_records_that_became_unreadable_and_a_gap_ends_no_series() {
    let (place, source, mut whole) = (in_memory(), Cluster::with_chunks(1), String::new());
    run((&place, &source), (4 << 10, 20), async |round, created| {
        let lacks = if round > 10 { 2 } else { 0 };
        assert_eq!((created.backup.records, created.backup.missing.len()), (1 + 5 * round - lacks, lacks as usize));
        source.write(5);
        match round {
            2 => source.0.borrow_mut().unreadable = 4..7,
            10 => (source.0.borrow_mut().unreadable, whole) = (53..55, created.backup.id),
            _ => {}
        }
    })
    .await;
    assert_eq!(place.restored(Some(&whole)).await.len(), 51);
}

#[tokio::test(start_paused = true)]
async fn a_series_adds_nothing_while_it_reaches_given_up_nodes_and_then_continues() {
    let (place, source) = (in_memory(), Cluster::with_chunks(3));
    source.0.borrow_mut().info.generation = 3;
    run((&place, &source), (16 << 20, 2), async |_, created| {
        source.0.borrow_mut().info.generation = 0;
        place.env.sleep(INTERVAL * 3).await;
        assert_eq!(place.ids().await.last(), Some(&created.backup.id));
        source.0.borrow_mut().info.generation = 3;
    })
    .await;
}
