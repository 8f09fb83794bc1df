//! The replicas that corruption has stopped. The node continues without them, and reports them until the catalog
//! retires them (docs/internals/design/recovery.md#repair).

use anabranch_cluster::GroupReport;
use anabranch_consensus::AppliedState;
use anabranch_store::{Family, Store};
use anabranch_types::{GroupId, ReplicaId};
use anabranch_walog::GroupLog;
use parking_lot::Mutex;
use std::collections::BTreeMap;

/// The report of each stopped replica of a node.
#[derive(Default)]
pub(crate) struct StoppedReplicas(Mutex<BTreeMap<ReplicaId, GroupReport>>);

impl StoppedReplicas {
    /// Records and logs that `replica` has stopped.
    pub fn insert(&self, group: GroupId, replica: ReplicaId, reason: &str) {
        // Some errors end with a remedy for a node that cannot start, which does not apply.
        let reason = reason.split_once(" To recover,").map_or(reason, |(cause, _)| cause);
        tracing::error!(%group, %replica, reason, "a corrupt replica has stopped; the cluster replaces it. Check the disk");
        self.0.lock().insert(replica, GroupReport::stopped(group, replica, format!("corrupt: {reason}")));
    }

    pub fn contains(&self, replica: ReplicaId) -> bool {
        self.0.lock().contains_key(&replica)
    }

    /// Forgets the replicas for which `is_placed` is false.
    pub fn retain(&self, is_placed: impl Fn(GroupId, ReplicaId) -> bool) {
        self.0.lock().retain(|replica, report| is_placed(report.group, *replica));
    }

    pub fn reports(&self) -> Vec<GroupReport> {
        self.0.lock().values().cloned().collect()
    }
}

/// Whether corruption explains the failure of a replica. A new replica would not help against other causes, such as a
/// full disk or data of a newer build.
pub(crate) fn is_corrupt(log: &GroupLog, store: &dyn Store) -> bool {
    let has_lost_state = || log.state().purged.is_some() && store.get(Family::Meta, AppliedState::ROW_KEY) == Ok(None);
    log.is_corrupt() || store.stats().corrupt || has_lost_state()
}
