//! The newest state of the catalog that this node has seen.

mod moves;

use anabranch_catalog::{LEVEL_MIN, ShardMap, TokenKeys};
use anabranch_types::{StreamLimits, StreamUid};
use arc_swap::ArcSwap;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;

/// One version of the catalog, as gateways need it.
#[derive(Debug, Clone)]
pub struct ClusterView {
    /// Streams, shards, groups and nodes.
    pub map: Arc<ShardMap>,
    /// The keys that encrypt tokens. `None` before the cluster is bootstrapped.
    pub keys: Option<TokenKeys>,
    /// The feature level that every node supports (D15). 0 before the cluster is bootstrapped.
    pub feature_level: u16,
}

impl ClusterView {
    /// Whether the cluster must still rise to [`LEVEL_MIN`]. Until then it may have nodes that a new format would stop.
    pub fn is_below_floor(&self) -> bool {
        (1..LEVEL_MIN).contains(&self.feature_level)
    }
}

/// A cell that the metadata role writes and gateways read without locks. Clones share it.
#[derive(Debug, Clone)]
pub struct ViewWatch(Arc<Cell>);

#[derive(Debug)]
struct Cell {
    view: ArcSwap<ClusterView>,
    changes: watch::Sender<()>,
}

impl ViewWatch {
    pub fn new(view: ClusterView) -> Self {
        ViewWatch(Arc::new(Cell { view: ArcSwap::from_pointee(view), changes: watch::Sender::new(()) }))
    }

    /// The newest view; one load, no lock.
    pub fn load(&self) -> Arc<ClusterView> {
        self.0.view.load_full()
    }

    /// The limits of a stream in the newest view. Unlike [`ViewWatch::load`], it changes no shared reference count.
    pub fn stream_limits(&self, stream: StreamUid) -> Option<StreamLimits> {
        self.0.view.load().map.stream(stream).map(|map| map.stream.limits)
    }

    /// Replaces the view and notifies watchers.
    pub fn publish(&self, view: ClusterView) {
        self.0.view.store(Arc::new(view));
        self.0.changes.send_replace(());
    }

    /// Notifies of later publications. Several may be coalesced into one notification.
    pub fn changes(&self) -> watch::Receiver<()> {
        self.0.changes.subscribe()
    }

    /// As [`ViewWatch::wait`], but returns `None` after `span`. A zero span still checks the current view.
    pub async fn wait_within(&self, span: Duration, wanted: impl Fn(&ClusterView) -> bool) -> Option<Arc<ClusterView>> {
        tokio::time::timeout(span, self.wait(wanted)).await.ok()
    }

    /// Waits for a view that satisfies `wanted`, starting with the current one. Cancel-safe.
    pub async fn wait(&self, wanted: impl Fn(&ClusterView) -> bool) -> Arc<ClusterView> {
        let mut changes = self.changes();
        loop {
            let view = self.load();
            if wanted(&view) {
                return view;
            }
            changes.changed().await.expect("this cell holds the sender");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use anabranch_types::MapVersion;

    #[tokio::test]
    async fn wait_returns_the_first_matching_view() {
        let empty = ClusterView { map: Arc::default(), keys: None, feature_level: 0 };
        let views = ViewWatch::new(empty.clone());
        assert_eq!(views.wait(|view| view.map.version() == MapVersion(0)).await.map.version(), MapVersion(0));
        let checks = std::sync::atomic::AtomicU32::new(0);
        let waiting = views.wait(|_| checks.fetch_add(1, std::sync::atomic::Ordering::Relaxed) == 2);
        let publishing = async {
            for _ in 0..2 {
                tokio::task::yield_now().await;
                views.publish(empty.clone());
            }
        };
        futures::future::join(waiting, publishing).await;
    }
}
