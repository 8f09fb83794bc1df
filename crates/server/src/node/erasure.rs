//! Removes trimmed records from all of this node's files, and reports that to the catalog
//! (docs/internals/design/retention.md#trims).

use crate::data_dir::set_aside::{self, SetAside};
use anabranch_catalog::{ReplicaState, ReportErasure, ShardMap};
use anabranch_cluster::propose;
use anabranch_runtime::blocking;
use anabranch_storage::{ErasureProgress, HostedGroup, Hosting};
use anabranch_types::GroupId;
use anabranch_walog::Walog;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

const CHECK_INTERVAL: Duration = Duration::from_millis(250);
const RETRY_PAUSE: Duration = Duration::from_secs(2);
/// A wait that normally ends by itself is reported as an obstacle after this time.
const STALL_TIME: Duration = Duration::from_secs(60);
const OBSTACLE_CHARS_MAX: usize = 1_000;

/// Why a step has not finished. The texts include the remedy.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
enum Delay {
    Working,
    Waiting(String),
    Blocked(String),
}

impl Delay {
    fn sending(group: GroupId) -> Self {
        Delay::Waiting(format!("another node is catching up on group {group}; wait until that node is ready"))
    }
}

#[derive(Clone)]
pub(super) struct Eraser {
    pub hosting: Hosting,
    pub log: Walog,
    pub data_dir: PathBuf,
}

impl Eraser {
    /// Makes a pass whenever the catalog requires one. It stores no progress, so a restart repeats the pass.
    pub async fn run(self) {
        let Hosting { node, view, env, .. } = &self.hosting;
        loop {
            let (began, trim) = {
                let view = view.wait(|view| view.map.erasure().nodes.contains_key(node)).await;
                (view.map.version(), view.map.erasure().last_trim)
            };
            // The stores come first: a replica that has applied the trim gets no more entries with its records.
            self.finish(move |this| this.erase_replicas(trim)).await;
            self.finish(Eraser::begin_log).await;
            self.finish(Eraser::check_log).await;
            // A replica may have installed a snapshot meanwhile.
            self.finish(move |this| this.erase_replicas(trim)).await;
            self.finish(Eraser::erase_set_aside).await;
            while !self.report(ReportErasure { node: *node, finished: Some(began), obstacle: None }).await {
                env.sleep(RETRY_PAUSE).await;
            }
            tracing::info!(trim, "erased the trimmed records from this node");
        }
    }

    /// Repeats the blocking `step` until it succeeds, and keeps the catalog's obstacle current.
    async fn finish(&self, step: impl Fn(&Eraser) -> Result<(), Delay> + Copy + Send + 'static) {
        let Hosting { node, view, env, .. } = &self.hosting;
        let mut previous = Delay::Working;
        let mut since = env.clock.monotonic();
        loop {
            // A repeated trim clears the obstacle, and must not get the result of an earlier attempt.
            let is_cleared =
                view.load().map.erasure().nodes.get(node).is_some_and(|pending| pending.obstacle.is_none());
            if is_cleared && matches!(previous, Delay::Blocked(_)) {
                for host in self.replicas() {
                    host.forget_erasure_failure();
                }
            }
            let this = self.clone();
            let result = blocking(move || step(&this)).await;
            let Err(delay) = result.unwrap_or_else(|error| Err(Delay::Waiting(error.to_string()))) else { return };
            if std::mem::replace(&mut previous, delay.clone()) != delay {
                since = env.clock.monotonic();
            }
            let obstacle = match delay {
                Delay::Working => None,
                Delay::Waiting(text) => (env.clock.monotonic() >= since + STALL_TIME).then_some(text),
                Delay::Blocked(text) => Some(text),
            };
            let obstacle = obstacle.map(|text| text.chars().take(OBSTACLE_CHARS_MAX).collect::<String>());
            let pause = if obstacle.is_some() { RETRY_PAUSE } else { CHECK_INTERVAL };
            if view.load().map.erasure().nodes.get(node).is_some_and(|pending| pending.obstacle != obstacle) {
                if let Some(reason) = &obstacle {
                    tracing::warn!(reason, "cannot erase trimmed records; will retry");
                }
                self.report(ReportErasure { node: *node, finished: None, obstacle }).await;
            }
            env.sleep(pause).await;
        }
    }

    /// Returns whether the report is in this node's view.
    async fn report(&self, report: ReportErasure) -> bool {
        let Ok(Ok(recorded)) = propose(&*self.hosting.metadata, &report).await else { return false };
        self.hosting.view.wait(|view| view.map.version() >= recorded.version).await;
        true
    }

    fn erase_replicas(&self, trim: u64) -> Result<(), Delay> {
        let Hosting { node, view, storage, .. } = &self.hosting;
        let view = view.load();
        let delays = view.map.data_groups().chain(view.map.retired_groups()).filter_map(|row| {
            let group = row.id;
            let waiting =
                |cause| Some(Delay::Waiting(format!("its replica of group {group} {cause}; see `anabranch health`")));
            if row.replicas.iter().find(|replica| replica.node == *node)?.state == ReplicaState::Retired {
                return waiting("is not deleted yet");
            }
            match storage.hosted(group).map(|host| host.erase(trim)) {
                None => waiting("is not running"),
                Some(ErasureProgress::Behind) => waiting("has not received the trim"),
                Some(ErasureProgress::Working) => Some(Delay::Working),
                Some(ErasureProgress::Sending) => Some(Delay::sending(group)),
                Some(ErasureProgress::Failed(reason)) => Some(Delay::Blocked(format!("group {group}: {reason}"))),
                // The seed links to the files that its parent had.
                Some(ErasureProgress::Done) => view.map.split_of(group).and_then(|_| waiting("is being split")),
            }
        });
        delays.max().map_or(Ok(()), Err)
    }

    fn replicas(&self) -> Vec<Arc<HostedGroup>> {
        self.hosting.view.load().map.groups().filter_map(|row| self.hosting.storage.hosted(row.id)).collect()
    }

    fn begin_log(&self) -> Result<(), Delay> {
        // The receiver of a snapshot needs the entries after it.
        if let Some(host) = self.replicas().iter().find(|host| host.group().is_sending_snapshot()) {
            return Err(Delay::sending(host.group().status().group));
        }
        let blocked = |error| Delay::Blocked(format!("its log cannot start a new segment: {error}; free disk space"));
        self.log.begin_erasure().map_err(blocked)
    }

    fn check_log(&self) -> Result<(), Delay> {
        if self.log.is_erased() {
            return Ok(());
        }
        let groups: Vec<String> = self.log.stats().pinning.iter().map(ToString::to_string).collect();
        Err(Delay::Waiting(format!("group {} still needs the old log; see `anabranch health`", groups.join(", "))))
    }

    fn erase_set_aside(&self) -> Result<(), Delay> {
        let failed = |error| Delay::Blocked(format!("{error}; check its permissions, or delete it"));
        let is_repaired = self.is_repaired(&self.hosting.view.load().map);
        let mut kept = Vec::new();
        for (path, kind) in set_aside::list(&self.data_dir).map_err(failed)? {
            match kind {
                SetAside::WithoutReplicas => set_aside::delete(&path).map_err(failed)?,
                SetAside::Segment if is_repaired => set_aside::delete(&path).map_err(failed)?,
                SetAside::Segment | SetAside::WithReplicas => kept.push(path.display().to_string()),
            }
        }
        if kept.is_empty() {
            return Ok(());
        }
        Err(Delay::Blocked(format!(
            "files that were set aside may hold the only copy of other records. Once `anabranch health` passes and you \
             need nothing from them, delete {}",
            kept.join(", ")
        )))
    }

    /// Whether every acknowledged record of a quarantined segment is in a working group. A recovery can lose some.
    fn is_repaired(&self, map: &ShardMap) -> bool {
        self.log.quarantined().iter().all(|quarantine| quarantine.group.is_none())
            && self.hosting.storage.reports().iter().all(|report| !report.condition.is_corrupt())
            && map.groups().all(|group| map.is_available(group.id) && map.recovery(group.id).is_none())
    }
}
