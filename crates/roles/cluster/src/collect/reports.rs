//! Collects the replica reports of all nodes.

use crate::roles::reports::GroupReport;
use crate::router::Router;
use anabranch_catalog::{Group, ShardMap};
use anabranch_types::{GroupId, NodeId, is_majority};
use futures::future::{BoxFuture, FutureExt, Shared, join_all};
use std::collections::BTreeMap;
use std::time::Duration;

/// One query to each node for its replica reports. Clones share the queries, and each waits as long as it needs.
#[derive(Clone)]
pub struct ReportPoll(BTreeMap<NodeId, Shared<Query>>);

type Query = BoxFuture<'static, Option<Vec<GroupReport>>>;

impl ReportPoll {
    /// The queries start when the first clone waits for them.
    pub fn new(router: &Router, map: &ShardMap) -> Self {
        let query = |id| {
            let node = router.node(id);
            async move { node?.report().await.ok() }.boxed().shared()
        };
        ReportPoll(map.nodes().map(|node| (node.id, query(node.id))).collect())
    }

    pub fn includes(&self, node: NodeId) -> bool {
        self.0.contains_key(&node)
    }

    /// The reports of the nodes that respond within `timeout`.
    pub fn within(self, timeout: Duration) -> BoxFuture<'static, BTreeMap<NodeId, Vec<GroupReport>>> {
        let reply = |(id, query)| async move { Some((id, tokio::time::timeout(timeout, query).await.ok().flatten()?)) };
        join_all(self.0.into_iter().map(reply)).map(|replies| replies.into_iter().flatten().collect()).boxed()
    }
}

/// The replica reports of every node in `map` that responds within `timeout`.
pub fn collect_reports<'a>(
    router: &'a Router,
    map: &'a ShardMap,
    timeout: Duration,
) -> BoxFuture<'a, BTreeMap<NodeId, Vec<GroupReport>>> {
    ReportPoll::new(router, map).within(timeout)
}

/// The report of the leader of `group`. A claim counts only if a majority of the voters responded in its term, because
/// a leader that is cut off keeps its claim.
pub fn confirmed_leader<'a>(reports: &'a BTreeMap<NodeId, Vec<GroupReport>>, group: &Group) -> Option<&'a GroupReport> {
    let report = |node: NodeId| reports.get(&node)?.iter().find(|report| report.group == group.id);
    let claims = group.voters().filter_map(|voter| report(voter.node)).filter(|report| report.leads());
    let leader = claims.max_by_key(|report| report.term)?;
    let voters = leader.members.iter().filter(|member| member.votes);
    let follows = |node| report(node).is_some_and(|report| report.term == leader.term);
    is_majority(voters, |voter| follows(voter.node)).then_some(leader)
}

/// The leader of each group and its report. The claim with the highest term wins.
pub fn leaders_of(reports: &BTreeMap<NodeId, Vec<GroupReport>>) -> BTreeMap<GroupId, (NodeId, &GroupReport)> {
    let mut leaders: BTreeMap<GroupId, (NodeId, &GroupReport)> = BTreeMap::new();
    for (node, reports) in reports {
        for report in reports.iter().filter(|report| report.leads()) {
            let known = leaders.entry(report.group).or_insert((*node, report));
            if report.term > known.1.term {
                *known = (*node, report);
            }
        }
    }
    leaders
}
