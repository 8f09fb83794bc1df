//! Serves the calls of other nodes about expiry.

use super::{HURRIED_COUNT_TIME, QUERY_TIMEOUT, lap, log, next_tick};
use crate::local_replica::LocalReplica;
use anabranch_cluster::{AgreedTime, ExpiryCall, ExpiryReply, NodeError, Overdue, WallTimes};
use anabranch_runtime::{Env, JUMP_TOLERATED};
use anabranch_shard::{GroupState, Stream};
use anabranch_types::{StreamUid, Timestamp};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

/// `replica` is this node's replica of the call's group, or the error for its absence.
pub(crate) async fn serve(
    env: &Env,
    replica: Result<Arc<LocalReplica>, NodeError>,
    call: ExpiryCall,
) -> Result<ExpiryReply, NodeError> {
    match call {
        ExpiryCall::Elapsed { ticks, applied } => elapsed(&*replica?, ticks, applied).await,
        ExpiryCall::Horizon { stream, retention, ahead } => {
            horizon(&*replica?, stream, retention, ahead).await.map(ExpiryReply::Horizon)
        }
        ExpiryCall::AcceptClock { now, confirms_shutdowns } => {
            accept_clock(env, now, confirms_shutdowns);
            Ok(ExpiryReply::Accepted)
        }
        ExpiryCall::Confirm { until, streams, is_dry_run } => {
            confirm(&*replica?, until, streams, is_dry_run).await.map(ExpiryReply::Confirmed)
        }
        ExpiryCall::TimeLeft { stream, arrival } => {
            time_left(&*replica?, stream, arrival).await.map(ExpiryReply::TimeLeft)
        }
    }
}

/// The arrival before which records with this `retention` are expired, at the running time `ahead` after the last tick.
async fn horizon(
    replica: &LocalReplica,
    stream: StreamUid,
    retention: Duration,
    ahead: Duration,
) -> Result<Timestamp, NodeError> {
    replica.read_barrier().await?;
    let shared = replica.shared();
    let state = shared.state.read();
    Ok(state.time_for(retention, ahead, state.stream(stream)).minus(retention))
}

/// Accepts this node's wall clock only if it agrees with the caller's time `now`.
fn accept_clock(env: &Env, now: Timestamp, confirms_shutdowns: bool) {
    if (now.minus(JUMP_TOLERATED)..=now.plus(JUMP_TOLERATED)).contains(&env.clock.wall()) {
        env.wall.accept(&*env.clock);
        if confirms_shutdowns {
            env.wall.confirm_shutdowns(&*env.clock);
        }
    }
}

/// Zero if the group does not count its running time.
async fn time_left(replica: &LocalReplica, stream: StreamUid, arrival: Timestamp) -> Result<Duration, NodeError> {
    replica.read_barrier().await?;
    let shared = replica.shared();
    let state = shared.state.read();
    let Some(stream) = state.stream(stream).filter(|_| state.ticks() > 0) else { return Ok(Duration::ZERO) };
    let elapsed = lap(replica, &state).elapsed(replica.monotonic());
    Ok(state.time_left(stream, arrival).saturating_sub(elapsed))
}

async fn elapsed(replica: &LocalReplica, ticks: u64, applied: u64) -> Result<ExpiryReply, NodeError> {
    let caught_up = replica.group().wait_status(|status| status.applied_index >= Some(applied));
    let has_caught_up = matches!(tokio::time::timeout(QUERY_TIMEOUT, caught_up).await, Ok(Ok(_)));
    let shared = replica.shared();
    let state = shared.state.read();
    let lap = lap(replica, &state);
    if !has_caught_up || lap.ticks != ticks {
        return Err(NodeError::unavailable("the replica is at another entry"));
    }

    let at = replica.monotonic();
    Ok(ExpiryReply::Elapsed { elapsed: lap.elapsed(at), reached: lap.reached(state.trim_clock(), at) })
}

async fn confirm(
    replica: &LocalReplica,
    until: Timestamp,
    streams: BTreeSet<StreamUid>,
    is_dry_run: bool,
) -> Result<Vec<Overdue>, NodeError> {
    replica.read_barrier().await?;
    let router = replica.router().filter(|router| !router.pauses_expiry());
    let router = router.ok_or_else(|| NodeError::unavailable("expiry is paused"))?;
    // Without a majority, the operator's clock checks the leader's.
    let own = WallTimes::of(replica.env());
    let alone = AgreedTime { now: own.stamped, stepped: own.delay.stepped, proven: None };
    let agreed = router.agreed_time(replica.id()).await.unwrap_or(alone);
    let shared = replica.shared();
    let all = BTreeSet::from_iter(shared.state.read().streams().map(|stream| stream.uid));

    let _turn = replica.stopwatch().turn.lock().await;
    let (mut tick, measured) = next_tick(replica, &router).await?;
    let streams = &all & &streams;
    tick.now = tick.now.max(agreed.now).min(until);
    tick.stepped = tick.stepped.max(agreed.stepped);
    tick.confirmed = Some(all);
    let horizons = tick.horizons(&shared.state.read());
    let found = overdue(&shared.state.read(), horizons, &streams);
    if !is_dry_run {
        tick.confirmed = Some(streams);
        log(replica, &tick, measured, HURRIED_COUNT_TIME).await?;
    }
    Ok(found)
}

fn overdue(
    state: &GroupState,
    horizons: impl Fn(&Stream) -> Timestamp,
    confirmed: &BTreeSet<StreamUid>,
) -> Vec<Overdue> {
    let shards = state.shards().filter_map(|shard| {
        let before = horizons(state.stream(shard.stream)?);
        let bytes = state.bytes_before(shard, before)?;
        Some(Overdue { stream: shard.stream, before, bytes, is_spared: !confirmed.contains(&shard.stream) })
    });
    shards.collect()
}
