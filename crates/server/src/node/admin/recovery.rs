//! Serves `anabranch group recover`.

use super::NodeOperations;
use crate::operations::OperationError;
use anabranch_admin_api::{AffectedStream, DeadGroup, RecoverGroups, RecoveredGroup, RecoveryPlan, RecoveryStatus};
use anabranch_catalog::{
    BeginRecovery, CHECKED_TIER_LEVEL, CommandKind, Group, LogEnd, NodeRole, ReplicaState, ShardMap, Tiering,
};
use anabranch_metadata::{RecoveryPlanner, RecoveryRejected};
use anabranch_types::{GroupId, NodeId};
use std::collections::{BTreeMap, BTreeSet};

impl NodeOperations {
    pub(super) async fn recover(&self, request: RecoverGroups) -> Result<RecoveryStatus, OperationError> {
        let survey = self.survey().await;
        let map = &*survey.map;
        if survey.catalog_version.is_none_or(|version| version > map.version()) {
            let reason = "the catalog does not respond: see `anabranch health`. If it has lost its majority for ever, \
                          use `anabranch backup salvage`";
            return Err(OperationError::Unavailable(reason.to_owned()));
        }
        let rejected = |rejection: RecoveryRejected| OperationError::Rejected(rejection.to_string());
        let lost_nodes = &request.lost_nodes.iter().copied().map(NodeId).collect();
        let discards_corrupt = request.discard_corrupt;
        let planner = RecoveryPlanner { map, reports: &survey.reports, lost_nodes, discards_corrupt };
        let command = planner.plan().map_err(rejected)?;
        if let Some(node) = command.lost_nodes.iter().find(|node| !map.is_fenced(**node) && self.is_probed(**node)) {
            return Err(rejected(RecoveryRejected::Responds(*node)));
        }
        let plan = RecoveryPlan {
            lost_nodes: command.lost_nodes.iter().filter(|node| !map.is_fenced(**node)).map(|node| node.0).collect(),
            groups: map.groups().filter_map(|group| dead_group(map, group, &command)).collect(),
            finishes_upgrade: self.view.load().feature_level < CommandKind::BeginRecovery.level(),
            storage_nodes: map.active_nodes(NodeRole::Storage).filter(|node| !lost_nodes.contains(&node.id)).count(),
        };
        if let Some(confirmed) = request.confirmed.filter(|_| !plan.groups.is_empty()) {
            self.begin_recovery(&command, &plan, &confirmed).await?;
        }
        let leaving = map.nodes().filter(|node| map.is_fenced(node.id));
        let leaving =
            leaving.map(|node| format!("node {} leaves the cluster once its other replicas are replaced", node.id));
        let resumed =
            map.unavailable_groups().iter().filter(|id| map.recovery(**id).is_some() && !map.is_recovering(**id));
        let avoided = resumed.map(|group| format!("new shards still avoid group {group}"));
        let splits = map.splits().filter(|split| split.recovered_in > 0);
        let splits = splits.map(|split| format!("the split of group {} has not ended", split.parent));
        let waiting = survey.recoveries().chain(splits).chain(avoided).chain(leaving).collect();
        let silent_nodes = survey.down.difference(lost_nodes).map(|node| node.0).collect();
        Ok(RecoveryStatus {
            plan,
            silent_nodes,
            streams: affected_streams(map, &command, self.view.load().feature_level),
            waiting,
            recovered: recovered(map),
        })
    }

    /// Whether any node's probes reach `node`. One that is starting or stopping responds to those, but reports nothing.
    fn is_probed(&self, node: NodeId) -> bool {
        let vitals = self.own_metadata.vitals().all(self.this, self.env.clock.monotonic());
        vitals.values().any(|vitals| vitals.paths.get(&node).is_some_and(|path| path.round_trip.is_some()))
    }

    async fn begin_recovery(
        &self,
        command: &BeginRecovery,
        plan: &RecoveryPlan,
        confirmed: &RecoveryPlan,
    ) -> Result<(), OperationError> {
        // An earlier attempt of this request may have finished the upgrade.
        let finishes_upgrade = plan.finishes_upgrade && confirmed.finishes_upgrade;
        if *plan != (RecoveryPlan { finishes_upgrade, ..confirmed.clone() }) {
            return Err(OperationError::Rejected("the plan has changed meanwhile: run the command again".to_owned()));
        }
        if finishes_upgrade {
            self.upgrade.finish_without(&command.lost_nodes).await?;
        }
        self.change(command).await?;
        let groups: Vec<u32> = plan.groups.iter().map(|dead| dead.group).collect();
        tracing::warn!(lost_nodes = ?plan.lost_nodes, ?groups, generation = command.generation, "a recovery has begun");
        Ok(())
    }
}

fn dead_group(map: &ShardMap, group: &Group, command: &BeginRecovery) -> Option<DeadGroup> {
    let sources: &BTreeSet<NodeId> = command.groups.get(&group.id)?;
    let mut dead = DeadGroup {
        group: group.id.0,
        is_coordination: map.coordination_group() == Some(group.id),
        survivors: Vec::new(),
        learners: Vec::new(),
        discarded: Vec::new(),
    };
    for replica in group.voters().filter(|replica| !command.lost_nodes.contains(&replica.node)) {
        let list = match replica.state {
            _ if !sources.contains(&replica.node) => &mut dead.discarded,
            ReplicaState::Joining => &mut dead.learners,
            _ => &mut dead.survivors,
        };
        list.push(replica.node.0);
    }
    Some(dead)
}

fn affected_streams(map: &ShardMap, command: &BeginRecovery, level: u16) -> Vec<AffectedStream> {
    let is_affected =
        |group| command.groups.contains_key(&group) || (command.groups.is_empty() && map.recovery(group).is_some());
    let mut shards: BTreeMap<(&str, GroupId, bool), Vec<String>> = BTreeMap::new();
    for stream in map.streams() {
        let keeps_tier =
            level >= CHECKED_TIER_LEVEL && map.active_tier().is_some() && stream.stream.tiering != Tiering::Never;
        for shard in stream.shards().iter().filter(|shard| is_affected(shard.group)) {
            shards
                .entry((stream.stream.name.as_str(), shard.group, keeps_tier))
                .or_default()
                .push(shard.id.to_string());
        }
    }
    let streams = shards.into_iter();
    streams
        .map(|((stream, group, keeps_tier), shards)| AffectedStream {
            stream: stream.to_owned(),
            group: group.0,
            shards,
            keeps_tier,
        })
        .collect()
}

fn recovered(map: &ShardMap) -> Vec<RecoveredGroup> {
    let resumed = map.groups().filter(|group| !map.is_halted(group.id)).filter_map(|group| {
        let recovery = map.recovery(group.id)?;
        Some(RecoveredGroup {
            group: group.id.0,
            is_coordination: map.coordination_group() == Some(group.id),
            generation: recovery.generation,
            had_survivor: recovery.survivors.values().flatten().any(|end| *end != LogEnd::default()),
            newest_arrival: recovery.newest_arrival.map(|time| time.to_rfc3339()),
        })
    });
    resumed.collect()
}
