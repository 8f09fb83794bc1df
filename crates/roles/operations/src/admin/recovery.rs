//! Serves `anabranch group recover`.

use super::NodeOperations;
use crate::monitor::Survey;
use crate::operations::OperationError;
use anabranch_admin_api::{
    AffectedStream, DeadGroup, LastRecord, LostFolder, PlannedCatalog, RecoverGroups, RecoveredGroup, RecoveryPlan,
    RecoveryStatus,
};
use anabranch_catalog::{BeginRecovery, Group, LEVEL_MIN, LogEnd, NodeRole, ReplicaState, ShardMap, Tiering};
use anabranch_cluster::{Survivor, UnknownFolder};
use anabranch_metadata::{CatalogPlan, CatalogRequest, RecoveryPlanner, RecoveryRejected, latest_catalog};
use anabranch_types::{GroupId, NodeId, Timestamp};
use std::collections::{BTreeMap, BTreeSet};

/// The first attempt deposes a leader that still appends entries.
const TAKEOVER_ATTEMPTS: u32 = 3;
/// The streams that a warning names.
const NAMED_STREAMS_MAX: usize = 20;

impl From<RecoveryRejected> for OperationError {
    fn from(rejection: RecoveryRejected) -> Self {
        match rejection {
            RecoveryRejected::CatalogMayReturn | RecoveryRejected::Interrupted(_) => {
                OperationError::Unavailable(rejection.to_string())
            }
            _ => OperationError::Rejected(rejection.to_string()),
        }
    }
}

impl NodeOperations {
    pub(super) async fn recover(
        &self,
        request: RecoverGroups,
        may_forward: bool,
    ) -> Result<RecoveryStatus, OperationError> {
        let is_held = self.awaited_mark().is_some();
        let survey = self.survey().await;
        if !is_held && survey.catalog_version.is_some_and(|version| version <= survey.map.version()) {
            if self.view.load().is_below_floor() {
                let reason = format!("the cluster is rising to feature level {LEVEL_MIN}: run the command again");
                return Err(OperationError::Unavailable(reason));
            }
            return self.recover_with_catalog(request, &survey).await;
        }

        let (survivors, inspected) = self.inspect(survey.reports.keys().copied().collect(), true).await;
        inspected?;
        match latest_catalog(&survivors).filter(|latest| may_forward && *latest != self.this) {
            Some(latest) => self.forward(latest, request).await,
            // The inspection may have started replicas that the first survey lacks.
            None => self.recover_catalog(request, self.survey().await, survivors).await,
        }
    }

    async fn recover_catalog(
        &self,
        request: RecoverGroups,
        survey: Survey,
        mut survivors: BTreeMap<NodeId, Survivor>,
    ) -> Result<RecoveryStatus, OperationError> {
        let _turn = self.recovery.turn.lock().await;
        let map = self.view.load().map.clone();
        // A node learns of its recovery later than this one.
        survivors.values_mut().for_each(|own| _ = own.mark.take_if(|mark| map.has_recovered(*mark)));
        // Nodes that joined after this catalog can call it, but it cannot call them.
        let lost_nodes: BTreeSet<NodeId> = request.lost_nodes.iter().copied().map(NodeId).collect();
        if let Some(node) = self.recovery.peers.callers().range(map.next_node()..).find(|id| !lost_nodes.contains(id)) {
            return Err(RecoveryRejected::LaterCatalog(*node).into());
        }
        let asked = CatalogRequest {
            lost_nodes,
            discards_corrupt: request.discard_corrupt,
            generation: request.generation,
            reports: survey.reports,
            survivors,
        };

        for _ in 0..TAKEOVER_ATTEMPTS {
            let plan = self.recovery.catalog.plan(asked.clone()).await?;
            self.check_lost(&plan.map, &plan.command.others)?;
            let status = describe_with_catalog(&plan, &asked.survivors, self.env.now());
            let Some(confirmed) = &request.confirmed else { return Ok(status) };
            check_unchanged(&status.plan, confirmed)?;
            if self.recovery.catalog.begin(&plan).await? {
                return Ok(status);
            }
        }
        Err(RecoveryRejected::Interrupted("the catalog keeps changing".to_owned()).into())
    }

    async fn recover_with_catalog(
        &self,
        request: RecoverGroups,
        survey: &Survey,
    ) -> Result<RecoveryStatus, OperationError> {
        let map = &*survey.map;
        let lost_nodes = &request.lost_nodes.iter().copied().map(NodeId).collect();
        let discards_corrupt = request.discard_corrupt;
        let command = RecoveryPlanner { map, reports: &survey.reports, lost_nodes, discards_corrupt }.plan()?;
        self.check_lost(map, &command)?;
        if request.generation.is_some() && !command.groups.is_empty() {
            let reason = "the catalog is intact and knows every generation: leave out --generation";
            return Err(OperationError::Rejected(reason.to_owned()));
        }

        let sources: BTreeSet<NodeId> = command.groups.values().flatten().copied().collect();
        // The times are only advice.
        let (survivors, _) = self.inspect(sources.into_iter().collect(), false).await;
        let status = describe(map, &command, &survivors, latest_backup(map));
        if let Some(confirmed) = request.confirmed.filter(|_| !command.groups.is_empty()) {
            self.begin_recovery(&command, &status.plan, &confirmed).await?;
        }

        let leaving = map.nodes().filter(|node| map.is_fenced(node.id));
        let leaving =
            leaving.map(|node| format!("node {} leaves the cluster once its other replicas are replaced", node.id));
        let resumed =
            map.unavailable_groups().iter().filter(|id| map.recovery(**id).is_some() && !map.is_recovering(**id));
        let avoided = resumed.map(|group| format!("new shards still avoid group {group}"));
        let splits = map.splits().filter(|split| split.recovered_in > 0);
        let splits = splits.map(|split| format!("the split of group {} has not ended", split.parent));
        let waiting =
            survey.recoveries().map(|finding| finding.text).chain(splits).chain(avoided).chain(leaving).collect();
        let silent_nodes = survey.down.difference(lost_nodes).map(|node| node.0).collect();
        Ok(RecoveryStatus { silent_nodes, waiting, recovered: recovered(map), ..status })
    }

    fn check_lost(&self, map: &ShardMap, command: &BeginRecovery) -> Result<(), RecoveryRejected> {
        let running = command.lost_nodes.iter().find(|node| !map.is_fenced(**node) && self.is_probed(**node));
        running.map_or(Ok(()), |node| Err(RecoveryRejected::Responds(*node)))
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
        check_unchanged(plan, confirmed)?;
        self.change(command).await?;
        let groups: Vec<u32> = plan.groups.iter().map(|dead| dead.group).collect();
        tracing::warn!(lost_nodes = ?plan.lost_nodes, ?groups, generation = command.generation, "a recovery has begun");
        Ok(())
    }
}

fn check_unchanged(plan: &RecoveryPlan, confirmed: &RecoveryPlan) -> Result<(), OperationError> {
    if plan != confirmed {
        return Err(OperationError::Rejected("the plan has changed meanwhile: run the command again".to_owned()));
    }
    Ok(())
}

/// The latest time at which the last backup that `map` has recorded can have begun.
fn latest_backup(map: &ShardMap) -> Option<Timestamp> {
    map.last_backup().map(|time| time.plus(map.backup_resolution()))
}

/// Like [`latest_backup`], for a survivor's catalog. That may have stopped before the next continuous backup, so this
/// assumes that one has run if it is due by `now`. A survivor with a later record would have recorded it.
fn latest_backup_of_survivor(map: &ShardMap, now: Timestamp) -> Option<Timestamp> {
    let interval = map.backup_interval();
    let is_due = map.last_backup()?.plus(interval) <= now;
    latest_backup(map).map(|time| if is_due { time.plus(interval) } else { time })
}

fn describe(
    map: &ShardMap,
    command: &BeginRecovery,
    survivors: &BTreeMap<NodeId, Survivor>,
    latest_backup: Option<Timestamp>,
) -> RecoveryStatus {
    let lost_nodes = &command.lost_nodes;
    let plan = RecoveryPlan {
        lost_nodes: lost_nodes.iter().filter(|node| !map.is_fenced(**node)).map(|node| node.0).collect(),
        groups: map.groups().filter_map(|group| dead_group(map, group, command)).collect(),
        finishes_upgrade: false,
        storage_nodes: map.active_nodes(NodeRole::Storage).filter(|node| !lost_nodes.contains(&node.id)).count(),
    };
    let streams = affected_streams(map, command);
    let last_backup = map.last_backup().map(|time| time.to_rfc3339());
    let mut status = RecoveryStatus { plan, streams, last_backup, ..RecoveryStatus::default() };

    for (group, nodes) in command.groups.iter().filter(|(group, _)| map.holds_shards(**group)) {
        let mut newest = None;
        for node in nodes {
            let Some(replica) = survivors.get(node).and_then(|own| own.replicas.get(group)) else { continue };
            newest = newest.max(replica.newest_arrival);
            let arrival = replica.newest_arrival.map(|time| time.to_rfc3339());
            status.last_records.push(LastRecord { group: group.0, node: node.0, arrival });
        }
        status.behind_backup.extend((newest < latest_backup).then_some(group.0));
    }
    status
}

fn describe_with_catalog(plan: &CatalogPlan, survivors: &BTreeMap<NodeId, Survivor>, now: Timestamp) -> RecoveryStatus {
    let latest_backup = latest_backup_of_survivor(&plan.map, now);
    let mut status = describe(&plan.map, &plan.command.others, survivors, latest_backup);
    let catalog = DeadGroup { survivors: vec![plan.command.survivor.0], ..DeadGroup::default() };
    status.plan.groups.insert(0, catalog);
    status.plan.finishes_upgrade = plan.feature_level < LEVEL_MIN;
    status.waiting = plan.unplaced.iter().map(|group| describe_unplaced(&plan.map, *group)).collect();

    let recovery = &plan.command.recovery;
    status.catalog = Some(PlannedCatalog { generation: recovery.generation, is_restored: !recovery.marks.is_empty() });

    let listings: Vec<_> = survivors.values().filter_map(|survivor| survivor.unknown_folders.as_ref()).collect();
    status.is_tier_unlisted = listings.is_empty() && plan.map.active_tier().is_some();
    let folders: BTreeSet<&UnknownFolder> = listings.into_iter().flatten().collect();
    // A survivor's catalog may be behind the planned one.
    let lost = folders.into_iter().filter(|folder| !plan.map.knows_tier_folder(folder.stream, folder.shard));
    let describe = |folder: &UnknownFolder| LostFolder {
        folder: folder.path.clone(),
        stream: plan.map.stream(folder.stream).map(|own| own.stream.name.to_string()),
        shard: folder.shard.map(|shard| shard.to_string()),
    };
    status.lost_folders = lost.map(describe).collect();
    status
}

/// The later plan for this group comes too late for an operator who could still bring the lost nodes back.
fn describe_unplaced(map: &ShardMap, group: GroupId) -> String {
    let mut streams = map.streams().filter(|stream| stream.shards().iter().any(|shard| shard.group == group));
    let names: Vec<_> = streams.by_ref().take(NAMED_STREAMS_MAX).map(|own| own.stream.name.as_str()).collect();
    let others = if streams.next().is_some() { " and others" } else { "" };

    let loss = if map.coordination_group() == Some(group) {
        "ALL tables, consumer groups and progress of channels are then lost".to_owned()
    } else if names.is_empty() {
        "It has no shards".to_owned()
    } else {
        format!(
            "ALL records on its disks are then lost, in these streams: {}{others}. If such a disk is still readable, \
             first save them with `anabranch backup salvage`",
            names.join(", ")
        )
    };
    format!("{}. {loss}", RecoveryRejected::NoFreeNode(group))
}

fn dead_group(map: &ShardMap, group: &Group, command: &BeginRecovery) -> Option<DeadGroup> {
    let sources: &BTreeSet<NodeId> = command.groups.get(&group.id)?;
    let mut dead = DeadGroup {
        group: group.id.0,
        is_coordination: map.coordination_group() == Some(group.id),
        ..DeadGroup::default()
    };
    for replica in
        group.voters().chain(map.fallback(group.id)).filter(|replica| !command.lost_nodes.contains(&replica.node))
    {
        let list = match replica.state {
            _ if !sources.contains(&replica.node) => &mut dead.discarded,
            ReplicaState::Joining => &mut dead.learners,
            _ => &mut dead.survivors,
        };
        list.push(replica.node.0);
    }
    Some(dead)
}

fn affected_streams(map: &ShardMap, command: &BeginRecovery) -> Vec<AffectedStream> {
    let is_affected =
        |group| command.groups.contains_key(&group) || (command.groups.is_empty() && map.recovery(group).is_some());
    let mut shards: BTreeMap<(&str, GroupId, bool), Vec<String>> = BTreeMap::new();
    for stream in map.streams() {
        let keeps_tier = map.active_tier().is_some() && stream.stream.tiering != Tiering::Never;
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
