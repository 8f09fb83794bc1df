//! Loses the disk of a new group's first voter while the cluster grows.

use crate::cluster::Cluster;
use crate::faults::Kind;
use crate::plan::Plan;
use crate::run::{GROWTH_MAX, pass, until};
use anabranch_catalog::FEATURE_LEVEL;
use anabranch_types::GroupId;
use anyhow::Context;
use rand::RngExt;
use std::time::Duration;

/// The loss hits groups with one voter and with two.
const DELAY_MS_MAX: u64 = 600;
const CRASH_TIME: Duration = Duration::from_secs(1);

/// Does nothing unless the plan also loses a disk later.
///
/// # Errors
/// The cluster did not heal by itself in time, or [`Cluster::step`] failed.
pub fn lose_a_new_group(cluster: &mut Cluster, plan: &Plan) -> anyhow::Result<()> {
    let loses_disks = plan.faults.iter().any(|fault| matches!(fault.kind, Kind::LostDisk { .. }));
    if !loses_disks || plan.first_level < FEATURE_LEVEL {
        return Ok(());
    }
    let mut rng = plan.random_for("new group");
    // The coordination group, or the first added data group.
    let group = GroupId(rng.random_range(2..=3));
    until(cluster, "a replicated cluster has a new group", GROWTH_MAX, |cluster| {
        let Some(map) = cluster.newest_map() else { return false };
        map.copies() == 3 && map.is_replicated(GroupId::METADATA) && map.group(group).is_some()
    })?;
    let map = cluster.newest_map().context("no node serves")?;
    let voter = map.group(group).and_then(|group| group.members().next()).context("the group is gone")?.node;
    let Some(number) = cluster.number_of(|serving| serving.node == voter) else { return Ok(()) };

    pass(cluster, Duration::from_millis(rng.random_range(0..DELAY_MS_MAX)))?;
    cluster.replace_disk(number);
    pass(cluster, CRASH_TIME)?;
    until(cluster, "the cluster has healed after the loss of a new group", GROWTH_MAX, Cluster::is_healthy)?;

    if cluster.newest_map().is_some_and(|healed| healed.group(group).is_none()) {
        tracing::info!(is_coordination = map.coordination_group() == Some(group), "a new group was discarded");
    }
    Ok(())
}
