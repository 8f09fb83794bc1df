//! Continues the node's time from its data directory, and reports a delay of expiry.

use crate::data_dir::DataDir;
use crate::metrics;
use anabranch_cluster::{ClockFile, ViewWatch, keep_time};
use anabranch_runtime::{Env, OnFailure, Timeline};
use anabranch_storage::Storage;
use anabranch_types::Timestamp;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, UNIX_EPOCH};

const REPORT_EVERY: Duration = Duration::from_secs(2);

pub(super) struct StoredClock {
    file: ClockFile,
    /// `None` in a new cluster, which has only the clock.
    timeline: Option<Timeline>,
}

impl StoredClock {
    /// Call it before the log is opened, which changes the dates of its files.
    pub fn read(directory: &DataDir, env: &Env) -> Self {
        let file = ClockFile::new(Arc::clone(&env.fs), directory.path().join("groups"));
        let timeline = file.read().or_else(|| {
            if directory.is_bootstrapped() {
                Some(Timeline::at(last_write(directory).unwrap_or_default()))
            } else {
                // A new member has seen no time pass, so it must not vouch for the clocks of the others.
                (!directory.identity().is_founder()).then(Timeline::default)
            }
        });
        StoredClock { file, timeline }
    }

    /// Call it just before the node reports its time to others. Until then, the clock can be corrected at no cost.
    pub fn resume(&self, env: &Env) {
        env.wall.resume(&*env.clock, self.timeline.clone().unwrap_or_else(|| Timeline::at(env.clock.wall())));
    }

    pub fn keep(self, view: &ViewWatch, env: &Env) {
        env.tasks.spawn("clock", OnFailure::ShutDown, keep_time(self.file, view.clone(), env.clone()));
    }
}

/// Keeps the gauge and `is_delayed` up to date until the node stops.
pub(super) fn report_delay(storage: Arc<Storage>, is_delayed: Arc<AtomicBool>, env: &Env) {
    let timer = env.clone();
    env.tasks.spawn("expiry-delay", OnFailure::ShutDown, async move {
        metrics::deletion_delay().set(Duration::ZERO);
        while timer.every(REPORT_EVERY).await {
            let delay = storage.expiry_delay();
            metrics::deletion_delay().set(delay);
            if !is_delayed.swap(!delay.is_zero(), Ordering::Relaxed) && !delay.is_zero() {
                let delay_seconds = delay.as_secs();
                tracing::info!(delay_seconds, "records from before a shutdown or a clock step expire that much later");
            }
        }
    });
}

/// When the log was last written. It dates a directory of an older build, or one whose file is corrupt.
fn last_write(directory: &DataDir) -> Option<Timestamp> {
    let entries = std::fs::read_dir(directory.path().join("log")).ok()?;
    let newest = entries.filter_map(|entry| entry.ok()?.metadata().ok()?.modified().ok()).max()?;
    Some(Timestamp::EPOCH.plus(newest.duration_since(UNIX_EPOCH).ok()?))
}
