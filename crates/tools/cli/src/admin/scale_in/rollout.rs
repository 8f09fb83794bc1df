//! Holds back a rolling update that would cost a group its majority.
//!
//! Kubernetes replaces a StatefulSet's pods from the highest ordinal down. It waits for each, but ignores lower ones.

use super::ScaleInArgs;
use crate::admin::client::{AdminClient, CallError};
use crate::admin::pods::ordinal;
use crate::admin::waiting::{Progress, wait_at_most};
use anabranch_admin_api::{Empty, GROUP_LIST, GroupList, GroupStatus, NODE_LIST, NodeEntry, NodeList, ReplicaState};
use anabranch_https::{HttpsClient, HttpsOptions, RootCertStore};
use anabranch_runtime::Env;
use anabranch_types::{is_majority, majority};
use std::collections::BTreeSet;
use std::time::Duration;

/// As in the chart's readiness probe.
const PROBE_TIMEOUT: Duration = Duration::from_secs(5);

/// Waits until the changed pods can be replaced. A cluster that `may_be_down` need not respond.
pub(super) async fn wait_until_safe(
    args: &ScaleInArgs,
    client: &AdminClient,
    may_be_down: bool,
) -> Result<(), CallError> {
    let mut rollout = Rollout { sets: args.pods.changed_sets(), serving: BTreeSet::new() };
    if rollout.sets.is_empty() {
        return Ok(());
    }
    let poll = async || {
        let (nodes, groups) = match layout(client).await {
            Err(_) if may_be_down && rollout.serving.is_empty() => return Ok(Progress::Finished),
            layout => layout?,
        };
        let ready = futures::future::join_all(nodes.iter().map(id_if_ready)).await.into_iter().flatten().collect();
        let missing = Vec::from_iter(rollout.missing_pods(&nodes, &groups, &ready));
        let text = format!(
            "waiting for {} to be ready, because stopping the next pod would cost a group its majority. To accept that \
             outage, upgrade with configCheck=false, or roll back with --no-hooks",
            missing.join(", ")
        );
        Ok(if missing.is_empty() { Progress::Finished } else { Progress::At(text) })
    };
    wait_at_most(args.timeout, &Env::system(), poll).await
}

async fn layout(client: &AdminClient) -> Result<(Vec<NodeEntry>, Vec<GroupStatus>), CallError> {
    match tokio::try_join!(client.call(NODE_LIST, &Empty {}), client.call(GROUP_LIST, &Empty {})) {
        Ok((NodeList { nodes, .. }, GroupList { groups })) => Ok((nodes, groups)),
        Err(error) if error.is_retryable() => Err(error),
        // The release may change the keys. The redacted `/status` needs none, but has only the groups of one node.
        Err(_) => {
            let status = client.without_credentials()?.status().await?;
            Ok((status.nodes, status.groups))
        }
    }
}

/// Only the node itself knows whether its peers reach it and its replicas have caught up.
async fn id_if_ready(node: &NodeEntry) -> Option<u64> {
    let url = format!("{}/health/ready", node.addresses.first()?);
    let request = http::Request::get(url).body(bytes::Bytes::new()).ok()?;
    let client = HttpsClient::new(RootCertStore::empty(), HttpsOptions::default());
    let response = tokio::time::timeout(PROBE_TIMEOUT, client.send(request)).await.ok()?.ok()?;
    response.status().is_success().then_some(node.id)
}

struct Rollout<'a> {
    sets: Vec<&'a str>,
    /// The groups that have served during this wait. The others have nothing to lose, and may need the update.
    serving: BTreeSet<u32>,
}

impl Rollout<'_> {
    /// The pods that must return first.
    fn missing_pods<'a>(
        &mut self,
        nodes: &'a [NodeEntry],
        groups: &[GroupStatus],
        ready: &BTreeSet<u64>,
    ) -> BTreeSet<&'a str> {
        let mut missing = BTreeSet::new();
        for group in groups {
            let voters = group.replicas.iter().filter(|replica| replica.state != ReplicaState::Learner);
            let voters = voters.filter_map(|replica| {
                // An endpoint that sees no leader may be cut off, and then reports working replicas as down.
                let is_up = ready.contains(&replica.node) && !(replica.down && group.leader.is_some());
                nodes.iter().find(|node| node.id == replica.node).map(|node| (node.name.as_str(), is_up))
            });
            let voters: Vec<_> = voters.collect();
            if is_majority(&voters, |(_, is_up)| *is_up) || group.leader.is_some() && !ready.is_empty() {
                self.serving.insert(group.id);
            }
            if self.serving.contains(&group.id) {
                missing.extend(self.sets.iter().flat_map(|set| needed(set, &voters)));
            }
        }
        missing
    }
}

/// The voters that a group would need, but that would still be down, when a pod of `set` stops.
fn needed<'a>(set: &str, voters: &[(&'a str, bool)]) -> Vec<&'a str> {
    let stops = voters.iter().filter_map(|(name, _)| ordinal(name, set));
    let still_down = stops.map(|stopped| {
        let down = voters.iter().filter(|(name, is_up)| !is_up && ordinal(name, set) < Some(stopped));
        down.map(|(name, _)| *name).collect::<Vec<_>>()
    });
    still_down.filter(|down| voters.len() - down.len() - 1 < majority(voters.len())).flatten().collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use anabranch_admin_api::ReplicaEntry;

    fn rollout(set: &str) -> Rollout<'_> {
        Rollout { sets: vec![set], serving: BTreeSet::new() }
    }

    /// One group on `a-0` to `a-2`, whose `down` replicas do not respond to the endpoint.
    fn missing(rollout: &mut Rollout<'_>, down: &[u64], ready: &[u64]) -> String {
        let nodes = [0, 1, 2].map(|id| NodeEntry { id, name: format!("a-{id}"), ..NodeEntry::default() });
        let replica =
            |id| ReplicaEntry { id, node: id, state: ReplicaState::Voter, lag_entries: None, down: down.contains(&id) };
        let replicas = (0..3).map(replica).collect();
        let leader = (down.len() < 2).then_some(1);
        let group = GroupStatus { id: 1, replicas, leader, term: 1, applied: None, flushed: None, failure: None };
        Vec::from_iter(rollout.missing_pods(&nodes, &[group], &ready.iter().copied().collect())).join(" ")
    }

    #[test]
    fn an_update_waits_for_a_lower_pod_that_is_down_catching_up_failed_or_cut_off() {
        assert_eq!(missing(&mut rollout("a"), &[0], &[1, 2]), "a-0");
        assert_eq!(missing(&mut rollout("a"), &[], &[1, 2]), "a-0");
        assert_eq!(missing(&mut rollout("a"), &[0], &[0, 1, 2]), "a-0");
        assert_eq!(missing(&mut rollout("a"), &[1, 2], &[1, 2]), "a-0");
    }

    #[test]
    fn an_update_passes_if_it_replaces_the_missing_pod_first_or_stops_no_voter_or_nothing_serves() {
        assert_eq!(missing(&mut rollout("a"), &[2], &[0, 1]), "");
        assert_eq!(missing(&mut rollout("b"), &[0], &[1, 2]), "");
        assert_eq!(missing(&mut rollout("a"), &[0, 1], &[2]), "");
        assert_eq!(missing(&mut rollout("a"), &[], &[]), "");
    }

    #[test]
    fn a_second_fault_does_not_end_the_wait() {
        let mut rollout = rollout("a");
        assert_eq!(missing(&mut rollout, &[0], &[1, 2]), "a-0");
        assert_eq!(missing(&mut rollout, &[0, 1], &[2]), "a-0 a-1");
        assert_eq!(missing(&mut rollout, &[], &[0, 1, 2]), "");
    }

    #[test]
    fn a_pod_is_needed_exactly_if_the_update_would_lose_the_majority() {
        let names = ["a-0", "a-1", "a-2", "a-9", "a-10"];
        for size in 1..=names.len() {
            for mask in 0..1_u32 << size {
                let voters: Vec<_> = (0..size).map(|n| (names[n], mask & (1 << n) != 0)).collect();
                let mut up = mask;
                let mut loses = false;
                for n in (0..size).rev() {
                    let others = (up & !(1 << n)).count_ones() as usize;
                    // Waiting cannot help a group that is too small to lose any voter.
                    loses |= 2 * others <= size && others < size - 1;
                    up |= 1 << n;
                }
                assert_eq!(!needed("a", &voters).is_empty(), loses, "{voters:?}");
            }
        }
    }
}
