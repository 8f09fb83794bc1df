//! Stores this node's timeline, and logs when it stops following its clock.

mod file;

pub use file::ClockFile;

use crate::{ViewWatch, WallTimes};
use anabranch_runtime::{Env, JUMP_TOLERATED, blocking};
use anabranch_types::Monotonic;
use std::time::Duration;

const INTERVAL: Duration = Duration::from_secs(1);
/// After a crash, up to this much uptime counts as part of the shutdown.
const SAVE_EVERY: Duration = Duration::from_secs(60);

/// Runs until the node stops. Resume the timeline from `file` before the node serves any call.
pub async fn keep_time(file: ClockFile, view: ViewWatch, env: Env) {
    env.tasks.until_stopped(watch(&file, &view, &env)).await;
    save(&file, &env).await;
}

async fn watch(file: &ClockFile, view: &ViewWatch, env: &Env) {
    let mut followed = true;
    let mut saved_delay = Duration::ZERO;
    let mut save_at = Monotonic::ZERO;
    loop {
        let WallTimes { shown, stamped, delay } = WallTimes::of(env);
        let follows = Duration::from_millis(shown.as_millis().abs_diff(stamped.as_millis())) <= JUMP_TOLERATED;

        if follows != followed || delay.deletion != saved_delay || env.clock.monotonic() >= save_at {
            let retention = view.load().map.streams().map(|map| map.stream.max_retention()).max();
            env.wall.release(&*env.clock, retention.unwrap_or_default());
            save(file, env).await;
            saved_delay = delay.deletion;
            save_at = env.clock.monotonic() + SAVE_EVERY;
        }

        if follows && !followed {
            tracing::info!(clock = shown.to_rfc3339(), "the node follows its clock again");
        } else if followed && !follows {
            tracing::warn!(
                clock = shown.to_rfc3339(),
                used = stamped.to_rfc3339(),
                "the clock has jumped, so the node continues from its earlier time for now: check the clock"
            );
        }
        followed = follows;
        env.tick(INTERVAL).await;
    }
}

async fn save(file: &ClockFile, env: &Env) {
    let file = file.clone();
    let timeline = env.wall.timeline(&*env.clock);
    if let Ok(Err(error)) = blocking(move || file.write(&timeline)).await {
        tracing::warn!(%error, "cannot save the node's time: a restart may not notice a clock that is behind");
    }
}
