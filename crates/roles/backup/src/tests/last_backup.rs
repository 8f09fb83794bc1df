use super::*;
use std::cell::Cell;

/// Counts the backups that are reported to a cluster.
struct Counting(Cluster, Cell<u32>);

impl crate::Node for Counting {
    fn call(&self, message: Bytes) -> LocalBoxFuture<'_, Result<Bytes, BackupError>> {
        self.1.update(|count| count + u32::from(matches!(unpack(&message), Ok((Call::RecordBackup(_), _)))));
        self.0.call(message)
    }
}

#[tokio::test]
async fn only_a_backup_without_gaps_is_reported_to_its_cluster() {
    let (place, node) = (Place::new(), Counting(Cluster::with_chunks(20), Cell::new(0)));
    node.0.fail_after(8);
    assert_eq!(message(place.job().create(&node, CreateOptions::default()).await), "interrupted");
    for (unreadable, reports) in [(5..8, 0), (0..0, 1)] {
        node.0.0.borrow_mut().unreadable = unreadable;
        place.job().create(&node, CreateOptions::default()).await.expect("a backup");
        assert_eq!(node.1.get(), reports);
    }
}
