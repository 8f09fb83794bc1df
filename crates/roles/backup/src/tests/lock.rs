use super::*;
use futures::future::{Either, join, select};
use std::pin::pin;
use std::time::UNIX_EPOCH;
use tokio::sync::Notify;

/// Stops at its first export until it is told to continue.
struct Stalling<'a> {
    cluster: &'a Cluster,
    has_stalled: std::cell::Cell<bool>,
    reached: Notify,
    released: Notify,
}

impl crate::Node for Stalling<'_> {
    fn call(&self, message: Bytes) -> LocalBoxFuture<'_, Result<Bytes, BackupError>> {
        Box::pin(async move {
            if matches!(inner_call(&message).0, Call::ExportReadable(..)) && !self.has_stalled.replace(true) {
                self.reached.notify_one();
                self.released.notified().await;
            }
            self.cluster.call(message).await
        })
    }
}

fn stalling(cluster: &Cluster) -> Stalling<'_> {
    Stalling { cluster, has_stalled: false.into(), reached: Notify::new(), released: Notify::new() }
}

const KEEP_ONE: CreateOptions = CreateOptions {
    keep: Keep { count: Some(NonZeroUsize::MIN), duration: None },
    take_over: false,
    refers_to_tier: false,
};

#[tokio::test(start_paused = true)]
async fn runs_that_start_together_take_turns() {
    let (place, source) = (Place::new(), Cluster::with_chunks(30));
    let (one, other) = join(place.create(&source, 1), place.create(&source, 1)).await;
    assert_eq!(one.expect("a backup").uploaded_records + other.expect("a backup").uploaded_records, 30);
    assert_eq!((place.ids().await.len(), place.restored(None).await), (1, source.visible()));
}

#[tokio::test(start_paused = true)]
async fn a_run_gives_up_if_the_holder_stays_alive() {
    let (place, source) = (Place::new(), Cluster::with_chunks(30));
    let (job, node) = (place.job(), stalling(&source));
    let other = async {
        node.reached.notified().await;
        assert!(message(place.create(&source, 1).await).contains("another command is still changing"));
        node.released.notify_one();
    };
    join(job.create(&node, KEEP_ONE), other).await.0.expect("it has kept the lock");
}

#[tokio::test(start_paused = true)]
async fn a_run_that_has_lost_the_lock_neither_commits_nor_deletes() {
    let (place, source) = (Place::new(), Cluster::with_chunks(30));
    place.create(&source, 0).await.expect("a backup");
    let (job, node) = (place.job(), stalling(&source));
    let mut paused = pin!(job.create(&node, KEEP_ONE));
    assert!(matches!(select(paused.as_mut(), pin!(node.reached.notified())).await, Either::Right(_)));
    for name in place.repository.top().await.expect("listable").keys() {
        std::fs::File::open(place.path(name)).and_then(|lock| lock.set_modified(UNIX_EPOCH)).expect("a lock");
    }
    place.create(&source, 0).await.expect("the lease has expired");
    let ids = place.ids().await;
    node.released.notify_one();
    assert!(message(paused.await).contains("took the lock"));
    assert_eq!(place.job().verify(None).await.expect("readable").intact, ids);
    assert_eq!(place.repository.top().await.expect("listable"), BTreeMap::new());
}

#[tokio::test(start_paused = true)]
async fn a_pin_ends_only_if_it_looks_old_for_a_whole_day() {
    let place = Place::new();
    let source = Cluster::with_chunks(3);
    place.create(&source, 0).await.expect("a backup");
    let id = place.ids().await.remove(0);
    let pin = crate::prune::pin_name(&id, 1);
    let mark = format!("pin-{id}-ending");
    let age = |name: &str| std::fs::File::open(place.path(name)).and_then(|file| file.set_modified(UNIX_EPOCH));
    let is_kept = async || {
        place.create(&source, 1).await.expect("a backup");
        place.ids().await.contains(&id)
    };
    // The second round begins as a corrected clock does.
    for _ in 0..2 {
        place.repository.touch(&pin).await.expect("writable");
        assert!(is_kept().await);
        age(&pin).expect("a pin");
        assert!(is_kept().await);
        assert!(is_kept().await);
        age(&mark).expect("a mark");
    }
    assert!(!is_kept().await);
    assert_eq!(place.repository.top().await.expect("listable"), BTreeMap::new());
}
