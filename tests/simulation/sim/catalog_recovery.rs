//! Loses most of the catalog's voters for ever, and recovers the cluster in place.
//!
//! The survivors may miss the creation of a stream. If only their catalog misses it, the recovery must be rejected.

use crate::cluster::Cluster;
use crate::faults::Kind;
use crate::ledger::{Caller, Ledger, first_missing, put};
use crate::node::Serving;
use crate::plan::Plan;
use crate::recovery::{REPORT_TIMEOUT, check, crash_survivors, return_together};
use crate::run::{pass, until};
use anabranch_catalog::{FEATURE_LEVEL, Shard, ShardMap};
use anabranch_cluster::{MetadataNode, Survivor, collect_reports};
use anabranch_metadata::{CatalogRecoverer, CatalogRequest, RecoveryRejected, latest_catalog};
use anabranch_types::{AccountId, GroupId, NodeId, RequestId, StreamName, StreamUid};
use anyhow::{Context, ensure};
use rand::RngExt;
use rand::rngs::StdRng;
use rand::seq::SliceRandom;
use std::collections::{BTreeMap, BTreeSet};
use std::num::NonZeroU32;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::timeout;

/// A call may need a group that has no majority without the survivors.
const CALL_TIME: Duration = Duration::from_secs(1);
const UNTIL_HEALED: Duration = Duration::from_secs(3600);
/// Enough for several groups.
const LATE_SHARDS: NonZeroU32 = NonZeroU32::new(16).expect("it is not zero");

/// What the survivors miss before the loss.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Missed {
    Nothing,
    Everything,
    /// They reach every node but the catalog's leader.
    Catalog,
}

/// The numbers of the nodes, by their ids.
#[derive(Debug)]
struct Loss {
    lost: BTreeMap<NodeId, usize>,
    survivors: BTreeMap<NodeId, usize>,
    leader: usize,
    missed: Missed,
}

/// # Errors
/// A survivor's data is deleted, a number is reused, the cluster did not recover in time, or [`Cluster::step`] failed.
pub fn recover_the_catalog(cluster: &mut Cluster, plan: &Plan) -> anyhow::Result<()> {
    let mut rng = plan.random_for("catalog recovery");
    if rng.random() {
        return Ok(());
    }
    until(cluster, "the cluster is healthy", plan.liveness, Cluster::is_healthy)?;
    let map = cluster.newest_map().context("no node serves")?;
    // An earlier recovery leaves its lost nodes running.
    while let Some(number) = cluster.number_of(|serving| map.node(serving.node).is_none()) {
        cluster.lose(number);
    }
    let loss = choose(cluster, &map, &mut rng).context("a node does not serve")?;
    tracing::info!(?loss, "the catalog's majority will be lost");
    let caller = caller_of(cluster, plan, *loss.survivors.values().next().context("no node survives")?);
    let mut replicated = caller.read_every_shard(cluster)?;
    let mut acknowledged = caller.put_to_every_shard(cluster)?;
    acknowledged.extend(leave_survivors_behind(cluster, plan, &loss)?);

    let lost_map = cluster.newest_map().context("no node serves")?;
    let stream = cluster.stream().context("no node serves")?;
    loss.lost.values().for_each(|number| cluster.crash(*number, UNTIL_HEALED));
    if loss.missed == Missed::Everything {
        loss.survivors.values().for_each(|number| cluster.bring_back(*number));
    }
    let survivors = inspect_all(cluster, plan, &loss)?;
    let is_stale = cluster.newest_map().is_some_and(|own| own.version() < lost_map.version());
    let mut held = held_streams(cluster, &loss);
    held.retain(|uid| lost_map.stream(*uid).is_some() && map.stream(*uid).is_none());

    let latest = loss.survivors[&latest_catalog(&survivors).context("no node survives")?];
    let request = vec![(loss.lost.keys().copied().collect(), survivors)];
    if caller_of(cluster, plan, latest).call_each(cluster, "the recovery is decided", request, begin)? == [false] {
        ensure!(is_stale, "a current catalog was rejected");
        cluster.heal();
        until(cluster, "the majority has returned", plan.liveness, Cluster::is_healthy)?;
        replicated.extend(acknowledged);
        let missing = first_missing(&replicated, &caller.read_every_shard(cluster)?);
        ensure!(missing.is_none(), "a rejected recovery has lost the record {missing:?}");
        tracing::info!("a stale catalog is rejected");
        return Ok(());
    }

    let later = finish(cluster, &caller, &loss, &mut rng)?;
    let recovered = cluster.newest_map().context("no node serves")?;
    ensure!(held.iter().all(|uid| recovered.stream(*uid).is_some()), "a stale catalog has deleted one of {held:?}");
    replicated.retain(|number, _| {
        let group = stream.shard(number.epoch.shard).and_then(|shard| lost_map.group(shard.group));
        group.is_some_and(|group| group.members().any(|member| loss.survivors.contains_key(&member.node)))
    });
    check(&replicated, &acknowledged, &later, &caller.read_every_shard(cluster)?)?;
    tracing::info!(is_stale, "the catalog is recovered");
    Ok(())
}

fn caller_of<'a>(cluster: &Cluster, plan: &'a Plan, number: usize) -> Caller<'a> {
    Caller { plan, port: cluster.nodes[number - 1].port.clone() }
}

fn choose(cluster: &Cluster, map: &ShardMap, rng: &mut StdRng) -> Option<Loss> {
    let missed = [Missed::Nothing, Missed::Everything, Missed::Catalog][rng.random_range(0..3)];
    let leader = *cluster.leaders()?.get(&GroupId::METADATA)?;
    let mut voters: Vec<NodeId> = map.group(GroupId::METADATA)?.members().map(|member| member.node).collect();
    voters.shuffle(rng);
    if missed != Missed::Nothing {
        voters.sort_by_key(|voter| *voter != leader);
    }
    // With all voters lost, an observer continues.
    if map.nodes().count() == voters.len() || rng.random() {
        voters.truncate(voters.len() / 2 + 1);
    }

    let number = |id| cluster.number_of(|serving| serving.node == id);
    let all: Option<Vec<_>> = map.nodes().map(|node| Some((node.id, number(node.id)?))).collect();
    let (lost, survivors) = all?.into_iter().partition(|(id, _)| voters.contains(id));
    Some(Loss { lost, survivors, leader: number(leader)?, missed })
}

fn leave_survivors_behind(cluster: &mut Cluster, plan: &Plan, loss: &Loss) -> anyhow::Result<Ledger> {
    let survivors: Vec<usize> = loss.survivors.values().copied().collect();
    match loss.missed {
        Missed::Nothing => return Ok(Ledger::new()),
        Missed::Everything => survivors.into_iter().for_each(|number| cluster.crash(number, UNTIL_HEALED)),
        Missed::Catalog => cluster.begin_until_healed(Kind::Bridge { sides: [vec![loss.leader], survivors] }),
    }
    let caller = caller_of(cluster, plan, loss.leader);
    caller.call_each(cluster, "a stream is requested", vec![StreamName::new("late")?], create)?;

    let attempt = |serving, shard| async move { Ok(timeout(CALL_TIME, put(serving, shard)).await.ok()) };
    let shards = open_shards(cluster)?;
    Ok(caller.call_each(cluster, "puts are attempted", shards, attempt)?.into_iter().flatten().flatten().collect())
}

fn open_shards(cluster: &Cluster) -> anyhow::Result<Vec<Shard>> {
    Ok(cluster.stream().context("no node serves")?.open_shards().copied().collect())
}

async fn create(serving: Arc<Serving>, name: StreamName) -> anyhow::Result<()> {
    let request = RequestId(serving.env.random.u128());
    let created = serving.catalog.create_stream(request, AccountId::DEFAULT, name, LATE_SHARDS);
    let outcome = timeout(CALL_TIME, created).await;
    tracing::info!(?outcome, "requested a stream that the survivors may miss");
    Ok(())
}

fn held_streams(cluster: &Cluster, loss: &Loss) -> BTreeSet<StreamUid> {
    let mut streams = BTreeSet::new();
    for directory in loss.survivors.values().map(|number| &cluster.nodes[number - 1].directory) {
        for group in directory.groups().into_iter().filter(|group| *group != GroupId::METADATA) {
            streams.extend(directory.shards(group).iter().map(|shard| shard.stream));
        }
    }
    streams
}

fn recoverer(serving: &Serving) -> CatalogRecoverer {
    CatalogRecoverer { node: serving.node, metadata: serving.metadata.clone(), store: serving.catalog_store.clone() }
}

fn inspect_all(cluster: &mut Cluster, plan: &Plan, loss: &Loss) -> anyhow::Result<BTreeMap<NodeId, Survivor>> {
    // The last messages of the lost nodes arrive meanwhile.
    pass(cluster, CALL_TIME)?;
    let mut survivors = BTreeMap::new();
    for number in loss.survivors.values() {
        survivors.extend(caller_of(cluster, plan, *number).call_each(
            cluster,
            "a survivor reports",
            vec![()],
            inspect,
        )?);
    }
    Ok(survivors)
}

async fn inspect(serving: Arc<Serving>, (): ()) -> anyhow::Result<(NodeId, Survivor)> {
    let catalog = recoverer(&serving).position().await?;
    let replicas = serving.storage.replica_facts(true).await?;
    Ok((serving.node, Survivor { feature_level: FEATURE_LEVEL, catalog, replicas, ..Survivor::default() }))
}

/// Returns false if the catalog is rejected as stale.
async fn begin(
    serving: Arc<Serving>,
    (lost_nodes, survivors): (BTreeSet<NodeId>, BTreeMap<NodeId, Survivor>),
) -> anyhow::Result<bool> {
    let map = Arc::clone(&serving.metadata.view().load().map);
    if map.catalog_recovery().is_some() {
        return Ok(true);
    }
    let reports = collect_reports(&serving.router, &map, REPORT_TIMEOUT).await;
    let request = CatalogRequest { lost_nodes, discards_corrupt: false, generation: None, reports, survivors };
    let plan = match recoverer(&serving).plan(request).await {
        Err(RecoveryRejected::StaleCatalog { .. }) => return Ok(false),
        plan => plan?,
    };
    ensure!(recoverer(&serving).begin(&plan).await?, "the log has grown");
    Ok(true)
}

/// The lost nodes return with their disks, and then with empty ones. Returns records that the survivors acknowledged.
fn finish(cluster: &mut Cluster, caller: &Caller, loss: &Loss, rng: &mut StdRng) -> anyhow::Result<Ledger> {
    let lost: Vec<usize> = loss.lost.values().copied().collect();
    lost.iter().for_each(|number| cluster.lose(*number));
    cluster.heal();
    crash_survivors(cluster, rng)?;
    until(cluster, "the lost nodes have left", caller.plan.liveness, |cluster| {
        lost.iter().all(|number| cluster.has_removed(*number)) && cluster.has_converged()
    })?;
    let later = caller.put_to_every_shard(cluster)?;

    let shard = open_shards(cluster)?[0];
    return_together(cluster, caller.plan, &lost, shard)?;
    lost.iter().for_each(|number| cluster.replace(*number));
    until(cluster, "the recovered cluster is healthy", caller.plan.liveness, Cluster::is_healthy)?;
    Ok(later)
}
