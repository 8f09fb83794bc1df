//! Counts the uptime of an upgrade, and finishes the upgrade when it is due.

use super::{CALL_TIMEOUT, Upgrade, WaitFile};
use anabranch_cluster::{UpgradeCall, UpgradeNode, UpgradeReport};
use anabranch_runtime::OnFailure;
use parking_lot::Mutex;
use std::sync::Arc;
use std::time::Duration;
use tokio::task::spawn_blocking;

/// The pause between two queries of all nodes.
pub(super) const INTERVAL: Duration = Duration::from_secs(1);
/// A longer round means that this process was paused, which is not uptime.
const ROUND_MAX: Duration = Duration::from_secs(5);
/// The most uptime that a crash loses.
const SAVE_EVERY: Duration = Duration::from_secs(60);

/// This node's configured wait, and its count.
pub struct Wait {
    pub(super) length: Duration,
    waited: Mutex<Option<Duration>>,
    file: WaitFile,
}

impl Wait {
    /// `saved` is the count that `file` had. A new node has none, and adopts that of its cluster.
    pub async fn open(length: Duration, file: WaitFile, saved: Option<Duration>, is_new_node: bool) -> Self {
        let waited = (!is_new_node).then(|| saved.unwrap_or_default());
        let wait = Wait { length, waited: Mutex::new(waited), file };
        // The count must name this start, or a crash would look like a rollback.
        if saved.is_some() {
            wait.save().await;
        }
        wait
    }

    pub(super) fn report(&self, feature_level: u16, obstacles: Vec<String>) -> UpgradeReport {
        UpgradeReport { feature_level, wait: self.length, waited: self.waited(), obstacles }
    }

    fn waited(&self) -> Option<Duration> {
        *self.waited.lock()
    }

    async fn save(&self) {
        let Some(waited) = self.waited() else { return };
        let file = self.file.clone();
        if let Ok(Err(error)) = spawn_blocking(move || file.save(waited)).await {
            tracing::warn!(%error, "cannot save the uptime of the upgrade: a restart will lengthen its wait");
        }
    }
}

impl Upgrade {
    pub(super) fn start_waiting(self: Arc<Self>) {
        let tasks = self.env.tasks.clone();
        tasks.spawn("upgrade", OnFailure::ShutDown, async move {
            self.env.tasks.until_stopped(self.count_until_finished()).await;
            if self.is_pending() {
                self.wait.save().await;
            } else {
                self.wait.file.remove();
            }
        });
    }

    async fn count_until_finished(&self) {
        self.view.wait(|view| !view.is_below_floor()).await;
        if self.is_pending() {
            let wait_seconds = self.wait.length.as_secs();
            tracing::info!(wait_seconds, "the cluster keeps its feature level until the upgrade is finished");
        }
        let mut counted_at = self.env.clock.monotonic();
        let mut saved = Duration::ZERO;
        let mut announced_at = None;
        while self.is_pending() {
            self.check_settings().await;
            let is_held = self.check_obstacles(self.upgraded_peers()).await;
            let builds = self.call_all(UpgradeCall::Report).await;
            let now = self.env.clock.monotonic();
            let waited = builds.count(self.wait.waited(), now.saturating_sub(counted_at).min(ROUND_MAX));
            counted_at = now;
            *self.wait.waited.lock() = waited;
            let is_due = builds.is_due();
            *self.builds.lock() = builds;
            if let Some(waited) = waited.filter(|waited| waited.abs_diff(saved) >= SAVE_EVERY) {
                self.wait.save().await;
                saved = waited;
            }
            if is_due && let Err(error) = self.upgrade(UpgradeCall::Finish).await {
                tracing::info!(%error, "cannot finish the upgrade yet; will retry");
            }
            let is_early = !is_due && (is_held || !self.wait.length.is_zero()) && self.has_announced_build();
            announced_at = is_early.then(|| announced_at.unwrap_or(now));
            if announced_at.is_some_and(|since| now >= since + CALL_TIMEOUT) {
                self.withdraw().await;
            }
            self.env.sleep(INTERVAL).await;
        }
    }

    /// Publishes the settings that prevent a rollback, and logs the new ones.
    async fn check_settings(&self) {
        let read = Arc::clone(&self.rollback_warnings);
        let Ok(warnings) = spawn_blocking(move || read()).await else { return };
        let mut known = self.warnings.lock();
        for warning in warnings.iter().filter(|warning| !known.contains(warning)) {
            tracing::warn!("{warning}");
        }
        *known = warnings;
    }
}
