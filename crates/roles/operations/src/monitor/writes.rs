//! Derives from a survey whether each replication group accepts writes, and whether it would survive a failure.

use super::survey::Survey;
use anabranch_admin_api::{Finding, Writes};
use anabranch_catalog::{Group, Replica, StreamStatus};
use anabranch_types::{GroupId, NodeId, is_majority, majority};
use std::collections::BTreeSet;

impl Survey {
    pub(super) fn writes_of_group(&self, group: &Group) -> Writes {
        let accepts = |member: &&Replica| {
            let is_full = self.report(member.node, group.id).is_some_and(|report| report.refuses_writes);
            !is_full && !self.is_absent(group, member)
        };
        if self.has_leader(group) && is_majority(group.members(), accepts) && !self.map.is_recovering(group.id) {
            let sound = group.members().filter(accepts).filter(|member| self.is_healthy(group, member));
            return if sound.count() > majority(group.members().count()) { Writes::Continue } else { Writes::AtRisk };
        }
        // Puts do not pass through the catalog, but they wait for it after a reshard.
        match group.id {
            GroupId::METADATA => Writes::MayFail,
            _ if self.map.is_expendable(group) => Writes::Continue,
            _ => Writes::Fail,
        }
    }

    /// The worst effect among the groups of `node`.
    pub(super) fn writes_of_node(&self, node: NodeId) -> Writes {
        let groups = self.map.groups().filter(|group| group.members().any(|member| member.node == node));
        groups.map(|group| self.writes_of_group(group)).max().unwrap_or(Writes::Continue)
    }

    /// The sorted names of the streams with an open shard in a group whose writes fail according to `findings`.
    pub fn unwritable_streams(&self, findings: &[Finding]) -> Vec<String> {
        let failing = findings.iter().filter(|finding| finding.writes == Writes::Fail);
        let groups: BTreeSet<GroupId> = failing.filter_map(|finding| finding.group.map(GroupId)).collect();
        let streams = self.map.streams().filter(|map| map.stream.status != StreamStatus::Deleting);
        let stopped = streams.filter(|map| map.open_shards().any(|shard| groups.contains(&shard.group)));
        stopped.map(|map| map.stream.name.to_string()).collect::<BTreeSet<_>>().into_iter().collect()
    }
}
