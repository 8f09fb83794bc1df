//! The reshard controller. Executes the splits and merges that the catalog records (D7).
//!
//! It runs on the catalog's leader and finds its work in the shard map. Every step is idempotent, so a new leader can
//! resume (docs/internals/design/resharding.md). The catalog validates reshards, and the gateways hold a parent's
//! puts from its seal until the commit.
//!
//! Start with [`run_steps`]. Each round goes through [`prepare`] and then [`seal_and_commit`]. For UpdateShardCount
//! and rebalances, [`next_round`] plans the rounds. The data groups' side is in `create_shards.rs` and `seal.rs` of
//! `anabranch-storage`.

use crate::create_stream::create_in_groups;
use crate::metadata::MetadataService;
use crate::metrics;
use crate::propose::propose;
use anabranch_catalog::limits::RESHARD_STALLED_AFTER;
use anabranch_catalog::{
    AbortReshard, AbortReshardError, CommitReshard, CommitReshardError, ContinueScaling, ContinueScalingError, Ending,
    FinishScaling, FinishScalingError, Round, RoundStage, Scaling, SealParents, SealParentsError, StepsError,
    StreamMap, StreamStatus, scaling_steps,
};
use anabranch_cluster::{MetadataNode, NodeError, ReadStart, ShardKey};
use anabranch_types::{GroupId, MapVersion, Monotonic, RequestId, ShardId, StreamMode, StreamName, StreamUid};
use futures::stream::{FuturesUnordered, StreamExt};
use std::collections::{BTreeMap, BTreeSet};
use std::num::NonZeroU32;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Semaphore;

/// How often to check for leadership and work. A catalog change triggers a check at once.
const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// Maximum streams resharded concurrently.
const STREAMS_AT_ONCE: usize = 16;
/// Maximum splits and merges per round of a scaling. Keeps the write pause short.
const ROUND_STEPS_MAX: usize = 64;
/// How long a step looks for a group's leader before it fails and is retried.
const STEP_TIMEOUT: Duration = Duration::from_secs(5);
/// Pause before a failed step is retried. Other streams use the permit meanwhile.
const RETRY_DELAY: Duration = Duration::from_millis(500);
/// The pause if the step failed because a parent shard has moved to another group.
const MOVED_RETRY_DELAY: Duration = Duration::from_millis(50);
/// The pause for a stalled round, which can wait for days.
const STALLED_RETRY_DELAY: Duration = Duration::from_secs(3);
/// How often the failed steps of one stream are logged.
const LOG_INTERVAL: Duration = Duration::from_secs(60);

/// Executes reshards while this replica leads, until the node stops.
pub(crate) async fn run(service: MetadataService) {
    let service = &service;
    let metadata = &service.metadata;
    let mut changes = metadata.view.changes();
    let permits = Semaphore::new(STREAMS_AT_ONCE);
    let mut running = FuturesUnordered::new();
    let mut busy: BTreeSet<StreamUid> = BTreeSet::new();

    loop {
        if metadata.group.is_leader() {
            let view = metadata.view.load();
            for stream in view.map.changing_streams().filter(|map| is_resharding(map)).map(|map| &map.stream) {
                if busy.insert(stream.uid) {
                    let uid = stream.uid;
                    let name = stream.name.clone();
                    let permits = &permits;
                    running.push(async move {
                        reshard_stream(service, uid, &name, permits).await;
                        uid
                    });
                }
            }
        }

        tokio::select! {
            Some(uid) = running.next() => drop(busy.remove(&uid)),
            () = metadata.env.tick(POLL_INTERVAL) => {}
            Ok(()) = changes.changed() => {}
        }
    }
}

fn is_resharding(map: &StreamMap) -> bool {
    let has_work = map.round().is_some() || map.scaling().is_some();
    has_work && map.stream.status == StreamStatus::Updating
}

/// Tracks how long this controller has been at a round's current stage. A new controller starts from zero, because
/// after a full restart the groups must first elect leaders.
#[derive(Default)]
struct StageTimer {
    stage: Option<(MapVersion, RoundStage)>,
    begun: Monotonic,
}

impl StageTimer {
    /// The time at which this controller first saw the stream's current stage.
    fn entered_at(&mut self, map: &StreamMap, now: Monotonic) -> Monotonic {
        let stage = map.round().map(|round| (round.id, round.stage));
        if self.stage != stage {
            *self = StageTimer { stage, begun: now };
        }
        self.begun
    }
}

/// Reshards the stream until it is active or deleted, or another replica leads. A failed step releases the permit, so
/// that a group without a majority delays only its own streams. A round that is known to wait takes no permit.
async fn reshard_stream(service: &MetadataService, uid: StreamUid, name: &StreamName, permits: &Semaphore) {
    let env = &service.metadata.env;
    let mut timer = StageTimer::default();
    let mut is_stalled = false;
    let mut next_log = Monotonic::ZERO;
    loop {
        let permit = if is_stalled || waits_for_majority(service, uid) { None } else { permits.acquire().await.ok() };
        let Err(error) = run_steps(service, uid, &mut timer).await else { return };
        drop(permit);

        if !service.metadata.group.is_leader() {
            return;
        }
        if matches!(error, NodeError::Moved { .. }) {
            // A split of a parent's group is about to be recorded, and puts may be waiting.
            env.sleep(MOVED_RETRY_DELAY).await;
            continue;
        }

        let now = env.clock.monotonic();
        if now >= next_log {
            tracing::warn!(stream = %name, %error, "reshard step failed; will retry");
            next_log = now + LOG_INTERVAL;
        }
        // Puts wait for a round that is sealing, so its attempts never slow down.
        is_stalled =
            matches!(timer.stage, Some((_, RoundStage::Preparing))) && now > timer.begun + RESHARD_STALLED_AFTER;
        env.sleep(if is_stalled { STALLED_RETRY_DELAY } else { RETRY_DELAY }).await;
    }
}

fn waits_for_majority(service: &MetadataService, uid: StreamUid) -> bool {
    let view = service.metadata.view.load();
    let Some(map) = view.map.stream(uid) else { return false };
    map.round().is_some_and(|round| by_group(map, round).keys().any(|group| !view.map.is_available(*group)))
}

/// Runs steps until one fails or none is left.
async fn run_steps(service: &MetadataService, uid: StreamUid, timer: &mut StageTimer) -> Result<(), NodeError> {
    let metadata = &service.metadata;
    // A new leader may not have applied its predecessor's steps yet. With a stale map it could abort a round that has
    // advanced.
    service.version().await?;
    loop {
        let map = metadata.view.load().map.stream(uid).filter(|map| is_resharding(map)).cloned();
        let Some(map) = map.filter(|_| metadata.group.is_leader()) else { return Ok(()) };
        let begun = timer.entered_at(&map, metadata.env.clock.monotonic());
        match (map.round(), map.scaling()) {
            (Some(round), _) => match round.stage {
                RoundStage::Preparing => prepare(service, &map, round, begun).await?,
                RoundStage::Sealing => seal_and_commit(service, &map, round, begun).await?,
            },
            (None, Some(scaling)) => next_round(service, &map, scaling).await?,
            (None, None) => return Ok(()),
        }
    }
}

/// Creates the children in their groups, then records that the parents may be sealed. `begun` is the time of this
/// controller's first attempt.
async fn prepare(service: &MetadataService, map: &StreamMap, round: &Round, begun: Monotonic) -> Result<(), NodeError> {
    let clock = &service.metadata.env.clock;
    let deadline = clock.monotonic() + STEP_TIMEOUT;
    let created = create_in_groups(service, &map.stream, &round.children, deadline);
    if let Err(error) = futures::future::try_join(created, check_parent_groups(service, map, round, deadline)).await {
        if is_promised(map) || clock.monotonic() <= begun + RESHARD_STALLED_AFTER {
            return Err(error);
        }
        return abort(service, map, round.request, &error.to_string()).await;
    }
    match propose(&service.metadata.group, &SealParents { uid: map.stream.uid, round: round.id }).await? {
        Ok(_) | Err(SealParentsError::NoStream { .. } | SealParentsError::NotInProgress { .. }) => Ok(()),
        Err(rejection @ (SealParentsError::NotBootstrapped | SealParentsError::FeatureLevel { .. })) => {
            Err(unexpected(&rejection))
        }
    }
}

/// Whether a client has chosen the resulting shards, so that the reshard must wait for its groups however long it takes.
/// The cluster plans rebalances and on-demand scaling itself, and a new plan can avoid a failed group.
fn is_promised(map: &StreamMap) -> bool {
    map.mode() == StreamMode::Provisioned && !map.is_rebalancing()
}

/// Waits until every parent's group responds. The slowest one determines the write pause, and a round cannot be aborted
/// after the first seal.
async fn check_parent_groups(
    service: &MetadataService,
    map: &StreamMap,
    round: &Round,
    deadline: Monotonic,
) -> Result<(), NodeError> {
    let reached = by_group(map, round).into_iter().filter_map(|(group, shards)| {
        let shard = ShardKey { stream: map.stream.uid, shard: *shards.first()? };
        // Locating LATEST includes a read barrier, so it confirms that the group has a leader.
        let locate = move |node: Arc<dyn anabranch_cluster::StorageNode>| async move {
            node.locate(group, shard, ReadStart::Latest).await
        };
        Some(service.router.call(group, deadline, locate))
    });
    futures::future::try_join_all(reached).await.map(drop)
}

/// The round's parents by the group that holds them.
fn by_group(map: &StreamMap, round: &Round) -> BTreeMap<GroupId, Vec<ShardId>> {
    let mut groups: BTreeMap<GroupId, Vec<ShardId>> = BTreeMap::new();
    for shard in round.parents().into_iter().filter_map(|parent| map.shard(parent)) {
        groups.entry(shard.group).or_default().push(shard.id);
    }
    groups
}

/// Seals the parents, then commits the round, which opens the children. The reported write pause is measured from
/// `begun`, the time of this controller's first attempt to seal.
async fn seal_and_commit(
    service: &MetadataService,
    map: &StreamMap,
    round: &Round,
    begun: Monotonic,
) -> Result<(), NodeError> {
    let env = &service.metadata.env;
    let uid = map.stream.uid;
    let endings = seal(service, map, round, env.clock.monotonic() + STEP_TIMEOUT).await?;

    let commit = CommitReshard { uid, round: round.id, endings, now: env.now() };
    match propose(&service.metadata.group, &commit).await? {
        Ok(_) => {
            let pause = env.clock.monotonic().saturating_sub(begun);
            metrics::reshard_pause().record(pause);
            let closed = round.parents().len();
            let opened = round.children.len();
            tracing::info!(stream = %map.stream.name, closed, opened, ?pause, "reshard round committed");
            Ok(())
        }
        Err(CommitReshardError::NoStream { .. } | CommitReshardError::NotInProgress { .. }) => Ok(()),
        Err(
            rejection @ (CommitReshardError::NotBootstrapped
            | CommitReshardError::FeatureLevel { .. }
            | CommitReshardError::Preparing { .. }
            | CommitReshardError::Missing { .. }
            | CommitReshardError::NotAParent { .. }
            | CommitReshardError::Time { .. }),
        ) => Err(unexpected(&rejection)),
    }
}

/// Seals the parents in all their groups concurrently, and returns one ending per parent.
async fn seal(
    service: &MetadataService,
    map: &StreamMap,
    round: &Round,
    deadline: Monotonic,
) -> Result<Vec<Ending>, NodeError> {
    let uid = map.stream.uid;
    #[cfg(feature = "planted-bugs")]
    if let Some(endings) = planted::unsealed(map, round, service.metadata.env.now()) {
        return Ok(endings);
    }
    let seals = by_group(map, round).into_iter().map(|(group, shards)| {
        let shards: Arc<[ShardId]> = shards.into();
        service.router.call(group, deadline, move |node| {
            let shards = Arc::clone(&shards);
            async move { node.seal(group, uid, shards).await }
        })
    });
    Ok(futures::future::try_join_all(seals).await?.concat())
}

/// Begins the next round towards the target shard count or groups, or ends the scaling when none is left.
async fn next_round(service: &MetadataService, map: &StreamMap, scaling: Scaling) -> Result<(), NodeError> {
    let request = scaling.request;
    let target = NonZeroU32::new(scaling.target).expect("the catalog rejects a target of 0");
    let mut steps = if map.is_rebalancing() { map.rebalance_steps() } else { scaling_steps(map.open_shards(), target) };
    if steps.is_empty() {
        return finish_scaling(service, map, scaling).await;
    }

    steps.truncate(ROUND_STEPS_MAX);
    let next = ContinueScaling { uid: map.stream.uid, request, steps, now: service.metadata.env.now() };
    match propose(&service.metadata.group, &next).await? {
        Ok(_) | Err(ContinueScalingError::NoStream { .. } | ContinueScalingError::NotInProgress { .. }) => Ok(()),
        Err(ContinueScalingError::Round { .. }) => Ok(()),
        Err(ContinueScalingError::Steps { reason }) => match reason {
            // The plan used a stale map. The retry plans again.
            StepsError::NoShard { .. }
            | StepsError::Closed { .. }
            | StepsError::Repeated { .. }
            | StepsError::NotAdjacent { .. } => Err(unexpected(&reason)),
            // The clock can be corrected.
            StepsError::Time { .. } => Err(unexpected(&reason)),
            StepsError::NoSteps
            | StepsError::HashKey { .. }
            | StepsError::StreamShardLimit { .. }
            | StepsError::KeptShardLimit { .. }
            | StepsError::ShardIds { .. } => abort(service, map, request, &reason.to_string()).await,
        },
        Err(rejection @ (ContinueScalingError::NotBootstrapped | ContinueScalingError::FeatureLevel { .. })) => {
            Err(unexpected(&rejection))
        }
    }
}

async fn finish_scaling(service: &MetadataService, map: &StreamMap, scaling: Scaling) -> Result<(), NodeError> {
    let finish = FinishScaling { uid: map.stream.uid, request: scaling.request };
    match propose(&service.metadata.group, &finish).await? {
        Ok(_) => {
            let outcome = if map.is_rebalancing() { "rebalanced" } else { "scaled" };
            tracing::info!(stream = %map.stream.name, shards = scaling.target, "stream is {outcome}");
            Ok(())
        }
        Err(FinishScalingError::NoStream { .. } | FinishScalingError::NotInProgress { .. }) => Ok(()),
        // Another step was recorded since the map was read.
        Err(FinishScalingError::Round { .. } | FinishScalingError::TargetNotReached { .. }) => Ok(()),
        Err(rejection @ (FinishScalingError::NotBootstrapped | FinishScalingError::FeatureLevel { .. })) => {
            Err(unexpected(&rejection))
        }
    }
}

/// Aborts the reshard, leaving the stream with its current shards.
async fn abort(service: &MetadataService, map: &StreamMap, request: RequestId, reason: &str) -> Result<(), NodeError> {
    match propose(&service.metadata.group, &AbortReshard { uid: map.stream.uid, request }).await? {
        Ok(_) => {
            metrics::reshards_aborted().increment(1);
            tracing::warn!(stream = %map.stream.name, request_id = %request, reason, "reshard aborted");
            Ok(())
        }
        // The reshard has finished or passed the point of no return since the map was read.
        Err(
            AbortReshardError::NoStream { .. }
            | AbortReshardError::NotInProgress { .. }
            | AbortReshardError::Sealing { .. },
        ) => Ok(()),
        Err(rejection @ (AbortReshardError::NotBootstrapped | AbortReshardError::FeatureLevel { .. })) => {
            Err(unexpected(&rejection))
        }
    }
}

/// The error for a rejection that a running reshard should not get. The step is retried.
fn unexpected(rejection: &impl ToString) -> NodeError {
    NodeError::Unknown { reason: rejection.to_string() }
}

#[cfg(feature = "planted-bugs")]
mod planted {
    use anabranch_catalog::{Ending, Round, StreamMap};
    use anabranch_runtime::planted::{Bug, is_planted};
    use anabranch_types::Timestamp;

    /// Fakes endings without sealing the parents.
    pub fn unsealed(map: &StreamMap, round: &Round, closed: Timestamp) -> Option<Vec<Ending>> {
        let ending = |parent| Some(Ending { epoch: map.shard(parent)?.epoch(), closed });
        is_planted(Bug::OpensUnsealed).then(|| round.parents().into_iter().filter_map(ending).collect())
    }
}
