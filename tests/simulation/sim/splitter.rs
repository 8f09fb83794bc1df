//! A client that splits and retires replication groups. It proposes the commands of the placement controller, but
//! with any shards and shortly before faults.

use crate::client::World;
use crate::node::Serving;
use anabranch_catalog::{BeginSplit, GroupSplit, RetireGroup, ShardMap};
use anabranch_cluster::{MetadataNode, propose};
use anabranch_types::{GroupId, ShardId, StreamUid};
use anyhow::Context;
use rand::rngs::StdRng;
use rand::seq::{IteratorRandom, SliceRandom};
use rand::{RngExt, SeedableRng};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tokio::time::{Instant, sleep_until};

/// Splits at random times, in addition to one before each fault.
const RANDOM_SPLITS: usize = 4;
/// A split begins at most this long before a fault, which is about the time that it takes.
const LEAD_MAX: Duration = Duration::from_millis(700);
/// Short, so that a faulty node does not delay the next split.
const CALL_TIMEOUT: Duration = Duration::from_secs(1);
/// The cluster replaces a retired group if it has fewer. A new group starts with one replica, and so would not survive a
/// lost disk.
const GROUPS_PER_NODE_MIN: usize = 2;

impl World {
    /// Runs during the planned faults, until `stop` is set. No request needs to succeed.
    pub async fn split_and_retire_groups(self, stop: Arc<AtomicBool>) {
        let mut rng = self.plan.random_for("splitter");
        let begun = Instant::now();
        let mut times: Vec<Duration> = (0..RANDOM_SPLITS).map(|_| self.plan.safety.mul_f64(rng.random())).collect();
        times.extend(self.plan.faults.iter().map(|fault| fault.from.saturating_sub(LEAD_MAX.mul_f64(rng.random()))));
        times.sort();
        for time in times {
            sleep_until(begun + time).await;
            if stop.load(Ordering::Relaxed) {
                return;
            }
            let split = self.any_node(&mut rng).call(CALL_TIMEOUT, |serving| begin_split(serving, None)).await;
            let retirement = self.any_node(&mut rng).call(CALL_TIMEOUT, retire).await;
            tracing::debug!(?split, ?retirement, "requested a group split and a retirement");
        }
    }
}

/// Begins to move random shards out of `parent`, or out of any group. Returns `None` if it has fewer than two.
pub async fn begin_split(serving: Arc<Serving>, parent: Option<GroupId>) -> anyhow::Result<Option<GroupSplit>> {
    let mut rng = StdRng::seed_from_u64(serving.env.random.u64());
    let mut groups = shards_by_group(&*latest_map(&serving).await?);
    groups.retain(|group, shards| shards.len() > 1 && parent.is_none_or(|parent| parent == *group));
    let Some((parent, mut shards)) = groups.into_iter().choose(&mut rng) else { return Ok(None) };
    shards.shuffle(&mut rng);
    shards.truncate(rng.random_range(1..shards.len()));
    propose(&serving.catalog, &BeginSplit { parent, shards: shards.into_iter().collect() }).await??;
    latest_map(&serving).await?.split_of(parent).cloned().context("the split has already ended").map(Some)
}

/// Requests the retirement of a group that has no shards. The catalog must reject it if the group awaits some.
async fn retire(serving: Arc<Serving>) -> anyhow::Result<()> {
    let mut rng = StdRng::seed_from_u64(serving.env.random.u64());
    let map = latest_map(&serving).await?;
    let used = shards_by_group(&map);
    let empty = map.data_groups().map(|group| group.id).filter(|group| !used.contains_key(group)).choose(&mut rng);
    if let Some(group) = empty.filter(|_| map.data_groups().count() > GROUPS_PER_NODE_MIN * map.nodes().count()) {
        propose(&serving.catalog, &RetireGroup { group }).await??;
        tracing::info!(%group, "the client retired a group");
    }
    Ok(())
}

async fn latest_map(serving: &Serving) -> anyhow::Result<Arc<ShardMap>> {
    let version = serving.catalog.version().await?;
    Ok(Arc::clone(&serving.metadata.view().wait(|view| view.map.version() >= version).await.map))
}

/// The open and closed shards of all streams.
fn shards_by_group(map: &ShardMap) -> BTreeMap<GroupId, Vec<(StreamUid, ShardId)>> {
    let mut groups: BTreeMap<_, Vec<_>> = BTreeMap::new();
    for stream in map.streams() {
        for shard in stream.shards() {
            groups.entry(shard.group).or_default().push((stream.stream.uid, shard.id));
        }
    }
    groups
}
