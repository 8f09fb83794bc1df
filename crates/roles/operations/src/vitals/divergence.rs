//! Compares this node's replicas with the other members of their groups (I9).
//!
//! It only reports a difference. Both sides can hold acknowledged records, so an operator must choose.

use anabranch_catalog::{Group, Replica};
use anabranch_cluster::{Router, StateHash, StorageNode, ViewWatch, call_within};
use anabranch_runtime::Env;
use anabranch_storage::Storage;
use anabranch_types::{GroupId, NodeId, ReplicaId};
use futures::future::join_all;
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

const INTERVAL: Duration = Duration::from_secs(10);
/// A restart forgets the findings, so the first round comes early.
const FIRST_PAUSE: Duration = Duration::from_secs(2);
const CALL_TIMEOUT: Duration = Duration::from_secs(2);

pub(super) struct Comparer {
    pub this: NodeId,
    pub view: ViewWatch,
    pub storage: Arc<Storage>,
    pub router: Router,
    /// The result of the last round.
    pub diverged: Arc<Mutex<BTreeSet<(GroupId, NodeId)>>>,
    pub env: Env,
}

/// A replica of this node and one of `node`. A finding ends when either is replaced.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Pair {
    group: GroupId,
    node: NodeId,
    replicas: [ReplicaId; 2],
}

impl Comparer {
    pub async fn run(self) {
        let mut found = BTreeMap::new();
        self.env.sleep(FIRST_PAUSE).await;
        loop {
            let map = Arc::clone(&self.view.load().map);
            let groups = map.groups().filter(|group| group.id != GroupId::METADATA && !map.is_halted(group.id));
            let pairs: Vec<Pair> = groups.flat_map(|group| self.pairs_in(group)).collect();
            let results = join_all(pairs.into_iter().map(|pair| self.compare(pair, found.get(&pair).copied()))).await;
            found = results.into_iter().flatten().collect();
            *self.diverged.lock() = found.keys().map(|pair| (pair.group, pair.node)).collect();
            self.env.sleep(INTERVAL).await;
        }
    }

    /// The node with the lower id compares a pair.
    fn pairs_in(&self, group: &Group) -> Vec<Pair> {
        let Some(own) = group.members().find(|member| member.node == self.this) else { return Vec::new() };
        let pair = |other: &Replica| Pair { group: group.id, node: other.node, replicas: [own.id, other.id] };
        group.members().filter(|other| other.node > self.this).map(pair).collect()
    }

    /// Returns the pair with a log index at which it differs. `known` is that of the last round.
    async fn compare(&self, pair: Pair, known: Option<u64>) -> Option<(Pair, u64)> {
        let Pair { group, node, .. } = pair;
        let peer = self.router.node(node)?;
        let theirs = call_within(&self.env, CALL_TIMEOUT, peer.digests(group)).await.and_then(Result::ok);
        let own = self.storage.digests(group).await.unwrap_or_default();
        let index = differing_index(&own, &theirs.unwrap_or_default(), known)?;
        if known.is_none() {
            tracing::error!(%group, %node, index, "another node's replica differs from this one: see `anabranch health`");
        }
        Some((pair, index))
    }
}

/// A log index at which two replicas differ. Only an agreement at a `known` difference or after it ends that one.
fn differing_index(own: &[StateHash], theirs: &[StateHash], known: Option<u64>) -> Option<u64> {
    let common = own.iter().filter(|digest| theirs.iter().any(|other| other.applied == digest.applied));
    match common.max_by_key(|digest| digest.applied) {
        Some(newest) if Some(newest.applied) >= known => (!theirs.contains(newest)).then_some(newest.applied),
        _ => known,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn against(theirs: &[(u64, u64)], known: Option<u64>) -> Option<u64> {
        let digests =
            |all: &[(u64, u64)]| Vec::from_iter(all.iter().map(|&(applied, hash)| StateHash { applied, hash }));
        differing_index(&digests(&[(16, 1), (32, 2), (35, 3)]), &digests(theirs), known)
    }

    #[test]
    fn replicas_differ_only_at_the_same_index() {
        assert_eq!(against(&[], None), None);
        assert_eq!(against(&[(32, 2), (36, 9)], None), None);
        assert_eq!(against(&[(16, 1), (32, 8), (36, 9)], None), Some(32));
    }

    #[test]
    fn neither_silence_nor_an_older_agreement_ends_a_difference() {
        assert_eq!(against(&[], Some(32)), Some(32));
        assert_eq!(against(&[(16, 1)], Some(32)), Some(32));
        assert_eq!(against(&[(35, 3)], Some(32)), None);
    }
}
