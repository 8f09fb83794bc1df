//! Continues the catalog from this node's replica (docs/internals/design/recovery.md#the-catalog).

use super::{RecoveryPlanner, RecoveryRejected, newer};
use crate::machine::{CatalogStore, applied_in, load};
use crate::metadata::Metadata;
use anabranch_catalog::{Catalog, Command, LEVEL_MIN, NoteTierFolders, RecoverCatalog, ShardMap, UpdateNode};
use anabranch_cluster::{CatalogPosition, GroupReport, Survivor};
use anabranch_consensus::first_term_of;
use anabranch_store::Store;
use anabranch_types::{GroupId, NodeId, is_majority};
use anabranch_walog::LogId;
use bytes::Bytes;
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::Arc;
use std::time::Duration;

/// How long the survivor may take to elect itself and apply its log.
const TAKEOVER_TIMEOUT: Duration = Duration::from_secs(10);

#[derive(Clone)]
pub struct CatalogRecoverer {
    pub node: NodeId,
    pub metadata: Metadata,
    pub store: CatalogStore,
}

/// An operator's request, with the responses of the nodes. See [`RecoveryPlanner`].
#[derive(Clone)]
pub struct CatalogRequest {
    pub lost_nodes: BTreeSet<NodeId>,
    pub discards_corrupt: bool,
    pub generation: Option<u8>,
    pub reports: BTreeMap<NodeId, Vec<GroupReport>>,
    pub survivors: BTreeMap<NodeId, Survivor>,
}

pub struct CatalogPlan {
    /// With the whole log applied.
    pub map: Arc<ShardMap>,
    pub feature_level: u16,
    pub command: RecoverCatalog,
    /// The groups that need a new node, and then a recovery of their own. No node can join before the catalog runs.
    pub unplaced: Vec<GroupId>,
    /// Precede the command. They raise an old cluster to the floor, and protect the folders in the tier.
    preparations: Vec<Bytes>,
    end: LogId,
}

/// The node with the latest log. Among equals, a voter is the most likely to have a lasting disk.
pub fn latest_catalog(survivors: &BTreeMap<NodeId, Survivor>) -> Option<NodeId> {
    let rank = |node: &NodeId| {
        let own = &survivors[node].catalog;
        (own.end, own.voters.contains(node), Reverse(*node))
    };
    survivors.keys().copied().max_by_key(rank)
}

fn interrupted(cause: impl ToString) -> RecoveryRejected {
    RecoveryRejected::Interrupted(cause.to_string())
}

impl CatalogRecoverer {
    fn store(&self) -> Result<Arc<dyn Store>, RecoveryRejected> {
        self.store.get().ok_or_else(|| interrupted("the node is stopping"))
    }

    /// # Errors
    /// The catalog's store cannot be read.
    pub async fn position(&self) -> Result<CatalogPosition, RecoveryRejected> {
        let store = self.store()?;
        let applied = anabranch_runtime::blocking(move || applied_in(&*store)).await.map_err(interrupted)?;
        let status = self.metadata.group.status();
        Ok(CatalogPosition {
            end: self.metadata.group.log_end().map(|id| (id.term, id.index)),
            applied: applied.map_err(interrupted)?.last.map(|id| (id.term, id.index)),
            voters: status.voters.iter().filter_map(|voter| status.node_of(*voter)).collect(),
        })
    }

    /// Changes nothing.
    ///
    /// # Errors
    /// [`RecoveryRejected`] names the next step.
    pub async fn plan(&self, request: CatalogRequest) -> Result<CatalogPlan, RecoveryRejected> {
        let own = self.clone();
        anabranch_runtime::blocking(move || own.plan_blocking(&request)).await.map_err(interrupted)?
    }

    fn plan_blocking(&self, request: &CatalogRequest) -> Result<CatalogPlan, RecoveryRejected> {
        let CatalogRequest { lost_nodes, reports, survivors, .. } = request;
        let (catalog, end) = self.with_whole_log()?;
        let map = catalog.published_map();
        // The operator may know of nodes that joined after this catalog.
        let lost_nodes = &lost_nodes.range(..map.next_node()).copied().collect();
        let planner = RecoveryPlanner { map: &map, reports, lost_nodes, discards_corrupt: request.discards_corrupt };
        let marks: BTreeSet<u128> = survivors.values().filter_map(|survivor| survivor.mark).collect();
        let is_restored = !marks.is_empty();
        self.check_survivors(&planner, survivors, is_restored)?;
        newer::check(&catalog, survivors)?;

        let mut recovery = catalog.next_recovery(marks, self.metadata.env.clock.wall());
        recovery.generation = request.generation.unwrap_or(recovery.generation);
        let (others, unplaced) = planner.command(recovery.generation, is_restored)?;
        let command = RecoverCatalog { survivor: self.node, recovery, others };
        command.check(&map)?;

        let older = map.nodes().filter(|node| node.feature_level < LEVEL_MIN);
        let upgrades = older.map(|node| UpdateNode::on_behalf_of(node, LEVEL_MIN).encode());
        let streams = survivors.values().flat_map(|survivor| &survivor.tier_folders).copied().collect();
        let preparations = upgrades.chain([NoteTierFolders { streams }.encode()]).collect();
        let feature_level = catalog.cluster().map_or(0, |cluster| cluster.feature_level);
        Ok(CatalogPlan { map, feature_level, command, unplaced, preparations, end })
    }

    /// The recovery commits the whole log, and the commit mark lags.
    fn with_whole_log(&self) -> Result<(Catalog, LogId), RecoveryRejected> {
        let store = self.store()?;
        let (mut catalog, applied) = load(&*store).map_err(interrupted)?;
        if applied_in(&*store).map_err(interrupted)?.last != applied.last {
            return Err(interrupted("the catalog has changed meanwhile"));
        }
        let end = self.metadata.group.visit_unapplied(applied.last.map(|id| id.index), &mut |index, command| {
            catalog.apply(index, command, &mut Vec::new()).map(drop).map_err(io::Error::other)
        });
        Ok((catalog, end.map_err(interrupted)?.ok_or_else(|| interrupted("the catalog is empty"))?))
    }

    fn check_survivors(
        &self,
        planner: &RecoveryPlanner<'_>,
        survivors: &BTreeMap<NodeId, Survivor>,
        is_restored: bool,
    ) -> Result<(), RecoveryRejected> {
        let group = GroupId::METADATA;
        let voters = survivors.get(&self.node).into_iter().flat_map(|own| &own.catalog.voters);
        let members = planner.map.group(group).into_iter().flat_map(|row| row.members());
        // During a change, the membership in the log differs from the row.
        let has_majority = is_majority(voters, |voter| !planner.is_lost(**voter))
            && is_majority(members, |member| !planner.is_lost(member.node));
        if has_majority && !is_restored {
            return Err(RecoveryRejected::CatalogMayReturn);
        }
        if let Some(latest) = latest_catalog(survivors).filter(|latest| *latest != self.node) {
            return Err(RecoveryRejected::LaterCatalog(latest));
        }

        for node in planner.map.nodes().map(|node| node.id).filter(|node| !planner.is_lost(*node)) {
            let survivor = survivors.get(&node).ok_or(RecoveryRejected::Silent { group, node })?;
            if survivor.feature_level < LEVEL_MIN {
                return Err(RecoveryRejected::OlderBuild(node));
            }
            if is_restored && survivor.mark.is_none() {
                return Err(RecoveryRejected::Unmarked(node));
            }
            // Older images have elected a leader before they were marked.
            let applied = survivor.catalog.applied.map(|(term, index)| LogId { term, index });
            if applied.is_some_and(|applied| !self.metadata.group.may_have_entry(applied)) {
                return Err(RecoveryRejected::StaleCatalog { node, group, what: "a committed entry".to_owned() });
            }
        }
        Ok(())
    }

    /// Returns false if the log has grown since the plan, which must then be repeated.
    ///
    /// # Errors
    /// [`RecoveryRejected::Interrupted`]. The recovery may have begun.
    pub async fn begin(&self, plan: &CatalogPlan) -> Result<bool, RecoveryRejected> {
        let Metadata { group, view, .. } = &self.metadata;
        let recovery = &plan.command.recovery;
        let commands = plan.preparations.iter().cloned().chain([plan.command.encode()]).collect();
        let term = first_term_of(recovery.generation);
        if !group.take_over(self.node, term, plan.end, commands).await.map_err(interrupted)? {
            return Ok(false);
        }

        let applied = view.wait_within(TAKEOVER_TIMEOUT, |view| view.map.catalog_recovery() == Some(recovery)).await;
        applied.ok_or_else(|| interrupted("the catalog has not continued yet"))?;
        let lost_nodes = &plan.command.others.lost_nodes;
        tracing::warn!(?lost_nodes, generation = recovery.generation, "the catalog continues from this replica");
        Ok(true)
    }
}
