//! Stores this node's timeline, and compares it with those of its peers while it is in doubt (D5).

mod correction;
mod file;

pub use file::ClockFile;

use crate::collect::clocks::reached_by_majority;
use crate::{Router, ViewWatch, WallTimes, metrics};
use anabranch_runtime::{Env, JUMP_TOLERATED, blocking};
use anabranch_types::Monotonic;
use std::time::Duration;

/// The remedy for a delay of deletion.
pub const CONFIRM_CLOCK_ADVICE: &str = "if the clock is right, `anabranch node confirm-clock` ends the wait";
const INTERVAL: Duration = Duration::from_secs(1);
/// After a crash, up to this much uptime counts as part of the shutdown.
const SAVE_EVERY: Duration = Duration::from_secs(60);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Doubt {
    None,
    Shutdown,
    Correction,
    /// The node does not follow its clock.
    Clock,
}

impl Doubt {
    fn of(times: WallTimes) -> Self {
        let difference = Duration::from_millis(times.shown.as_millis().abs_diff(times.stamped.as_millis()));
        if difference > JUMP_TOLERATED {
            Doubt::Clock
        } else if !times.delay.hiding.is_zero() {
            Doubt::Correction
        } else if !times.delay.deletion.is_zero() {
            Doubt::Shutdown
        } else {
            Doubt::None
        }
    }
}

/// Runs until the node stops. Resume the timeline from `file` before the node serves any call.
pub async fn keep_time(file: ClockFile, router: Router, view: ViewWatch, env: Env) {
    env.tasks.until_stopped(watch(&file, &router, &view, &env)).await;
    save(&file, &env).await;
}

async fn watch(file: &ClockFile, router: &Router, view: &ViewWatch, env: &Env) {
    let mut known = Doubt::None;
    let mut save_at = Monotonic::ZERO;
    loop {
        if Doubt::of(WallTimes::of(env)) == Doubt::None {
            env.wall.set_hiding_time(None);
        } else {
            let retention = view.load().map.streams().map(|map| map.stream.max_retention()).max();
            env.wall.release(&*env.clock, retention.unwrap_or_default());
            compare_with_peers(router, env).await;
        }
        let times = WallTimes::of(env);
        let doubt = Doubt::of(times);
        if doubt != known || env.clock.monotonic() >= save_at {
            save(file, env).await;
            save_at = env.clock.monotonic() + SAVE_EVERY;
        }
        if doubt != known {
            log(doubt, times);
            known = doubt;
        }
        metrics::deletion_delay().set(times.delay.deletion);
        env.tick(INTERVAL).await;
    }
}

async fn compare_with_peers(router: &Router, env: &Env) {
    let nodes = router.present();
    let count = nodes.len();
    let times = router.wall_times(nodes).await;
    // First, because a peer's proof or confirmation ends the delay that the correction replaces.
    if let Some(shared) = correction::shared_by(times.values(), env.clock.wall()) {
        env.wall.inherit_correction(&*env.clock, shared.length, shared.age);
    }
    for peer in times.values() {
        env.wall.learn(&*env.clock, peer.stamped, peer.delay);
    }
    let readings = times.values().map(|one| one.shown.min(one.stamped.minus(one.delay.hiding)));
    env.wall.set_hiding_time(reached_by_majority(readings.collect(), count));
}

async fn save(file: &ClockFile, env: &Env) {
    let file = file.clone();
    let timeline = env.wall.timeline(&*env.clock);
    if let Ok(Err(error)) = blocking(move || file.write(&timeline)).await {
        tracing::warn!(%error, "cannot save the node's time: a restart may delay the deletion of expired records");
    }
}

fn log(doubt: Doubt, times: WallTimes) {
    let clock = times.shown.to_rfc3339();
    let delay_seconds = times.delay.deletion.as_secs();
    match doubt {
        Doubt::None => tracing::info!(clock, "the clock is trusted, and deletion follows it"),
        Doubt::Shutdown => {
            tracing::info!(clock, delay_seconds, "downtime counts for deletion after a day: {CONFIRM_CLOCK_ADVICE}");
        }
        Doubt::Correction => tracing::warn!(
            clock,
            delay_seconds,
            "the clock was set forward, which counts for expiry after the longest retention"
        ),
        Doubt::Clock => tracing::warn!(
            clock,
            used = times.stamped.to_rfc3339(),
            "the clock has jumped, so the node continues from its earlier time for now: {CONFIRM_CLOCK_ADVICE}"
        ),
    }
}
