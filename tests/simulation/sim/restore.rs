//! Restores a node from an old image of its disk, at the moment when that would lose acknowledged records
//! (docs/internals/design/recovery.md#restored-disks).
//!
//! The images are taken before the outage of one node. That node then lacks the records that were acknowledged during
//! the outage, and so does the restored one. Together they would be a majority while a third node is down.

use crate::cluster::Cluster;
use crate::plan::Plan;
use crate::run::{pass, until};
use rand::seq::SliceRandom;
use std::time::Duration;

/// How long the cluster runs after the images are taken. Connections that a fault has broken recover in this time, and
/// every node syncs the later epochs of the others.
const IMAGE_AGE: Duration = Duration::from_secs(12);
/// How long the operator takes to restore the image.
const RESTORED_AFTER: Duration = Duration::from_millis(500);
/// How long the third node is down. The other two could elect a leader in this time.
const DOWN_FOR: Duration = Duration::from_secs(5);
const DETECTION_TIMEOUT: Duration = Duration::from_secs(20);

/// Takes an image of every running node, and lets it age.
///
/// # Errors
/// [`Cluster::step`] failed.
pub fn take_images(cluster: &mut Cluster) -> anyhow::Result<()> {
    cluster.staying().for_each(|node| node.faults.lock().takes_image = true);
    pass(cluster, IMAGE_AGE)
}

/// Restores a node other than `behind`, whose outage has just ended, and crashes a third one. Returns once the restored
/// node has stopped and has been given an empty directory.
///
/// # Errors
/// The restored node kept running, or [`Cluster::step`] failed.
pub fn restore_a_node(cluster: &mut Cluster, plan: &Plan, behind: usize) -> anyhow::Result<()> {
    let mut others: Vec<usize> = cluster.staying().map(|node| node.number).filter(|node| *node != behind).collect();
    others.shuffle(&mut plan.random_for("restore"));
    let (restored, third) = (others[0], others[1]);
    tracing::info!(node = restored, "is restored from an image");
    cluster.crash(third, DOWN_FOR);
    cluster.crash(restored, RESTORED_AFTER);
    let directory = cluster.nodes[restored - 1].directory.clone();
    directory.restore();
    until(cluster, "the restored node is detected", DETECTION_TIMEOUT, |_| !directory.is_restored())
}
