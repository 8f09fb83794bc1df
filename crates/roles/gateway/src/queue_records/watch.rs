//! Finds a group with visible records for each receive.
//!
//! A gateway has at most one wait per queue, kind and group, however many receives it holds. Its reply estimates the
//! visible records, and only as many receives proceed as those can serve.

use super::{Queue, malformed};
use crate::gateway::Gateway;
use anabranch_catalog::StreamMap;
use anabranch_cluster::{NodeError, StorageNode};
use anabranch_queue::{Call, Kind, QueueKey, decode};
use anabranch_runtime::OnFailure;
use anabranch_types::{AttachmentId, GroupId, Monotonic};
use parking_lot::Mutex;
use std::collections::{BTreeMap, VecDeque};
use std::sync::{Arc, Weak};
use std::time::Duration;
use tokio::sync::{Notify, SetOnce};

/// How long a leader holds a wait, if it has just reported that it has no records.
const HOLD: Duration = Duration::from_secs(10);
/// Other waits are short, so that they soon show a failure or a recovery.
const FIRST_HOLD: Duration = Duration::from_millis(200);
/// The pause after a failed wait.
const RETRY_PAUSE: Duration = Duration::from_millis(200);
/// An older estimate may name a node that has failed since.
const ESTIMATE_VALID: Duration = Duration::from_secs(1);

type Leader = Arc<dyn StorageNode>;

#[derive(Default)]
pub(crate) struct QueueWatches {
    watches: Mutex<BTreeMap<(QueueKey, Kind), Arc<Watch>>>,
    /// Set when the node drains.
    pub ended: SetOnce<()>,
}

pub(super) struct Watch {
    key: QueueKey,
    kind: Kind,
    /// Receives queue up here, and only the first is woken. It holds the map that `slots` was built from.
    turn: tokio::sync::Mutex<Weak<StreamMap>>,
    /// The group that was used last is at the end.
    slots: Mutex<VecDeque<Slot>>,
    changed: Notify,
}

struct Slot {
    group: GroupId,
    estimate: Option<Estimate>,
    is_waiting: bool,
    /// The error of the latest wait.
    failure: Option<NodeError>,
    /// When the latest wait ended, if it found no records.
    empty_at: Option<Monotonic>,
}

struct Estimate {
    leader: Leader,
    records: usize,
    renew_at: Monotonic,
}

impl Watch {
    pub fn of(gateway: &Gateway, key: QueueKey, kind: Kind) -> Arc<Watch> {
        let mut watches = gateway.queue_watches.watches.lock();
        if let Some(watch) = watches.get(&(key, kind)) {
            return Arc::clone(watch);
        }
        let view = gateway.view.load();
        watches.retain(|(key, _), _| view.map.attachment(AttachmentId(key.id)).is_some());
        let new = Watch { key, kind, turn: Default::default(), slots: Mutex::default(), changed: Notify::new() };
        Arc::clone(watches.entry((key, kind)).or_insert(Arc::new(new)))
    }

    /// Waits for a group with visible records, and deducts `records` from its estimate. Cancel-safe.
    pub async fn next(self: &Arc<Self>, gateway: &Gateway, queue: &Queue, records: usize) -> (GroupId, Leader) {
        let mut turn = self.turn.lock().await;
        let map = Arc::downgrade(&queue.map);
        if !turn.ptr_eq(&map) {
            *turn = map;
            self.set_groups(queue);
        }
        loop {
            if let Some(found) = self.take(gateway, records) {
                return found;
            }
            self.changed.notified().await;
        }
    }

    fn set_groups(&self, queue: &Queue) {
        let mut groups = queue.groups();
        let mut slots = self.slots.lock();
        slots.retain(|slot| groups.remove(&slot.group));
        slots.extend(groups.into_iter().map(|group| Slot {
            group,
            estimate: None,
            is_waiting: false,
            failure: None,
            empty_at: None,
        }));
    }

    fn take(self: &Arc<Self>, gateway: &Gateway, records: usize) -> Option<(GroupId, Leader)> {
        let mut slots = self.slots.lock();
        for slot in slots.iter_mut().filter(|slot| slot.estimate.is_none() && !slot.is_waiting) {
            slot.is_waiting = true;
            let is_empty = slot.empty_at.is_some_and(|at| gateway.env.clock.monotonic() < at + ESTIMATE_VALID);
            let hold = if is_empty { HOLD } else { FIRST_HOLD };
            let wait = Arc::clone(self).wait(gateway.clone(), slot.group, hold);
            gateway.env.tasks.spawn_until_stopped("queue_wait", OnFailure::ShutDown, wait);
        }

        let place = slots.iter().position(|slot| slot.estimate.is_some())?;
        slots.rotate_left(place + 1);
        let slot = slots.back_mut()?;
        let estimate = slot.estimate.take()?;
        let leader = Arc::clone(&estimate.leader);

        // An old estimate still serves one receive. Otherwise a slow worker would only ever see the nearest group.
        if estimate.records > records && gateway.env.clock.monotonic() < estimate.renew_at {
            slot.estimate = Some(Estimate { records: estimate.records - records, ..estimate });
        }
        Some((slot.group, leader))
    }

    async fn wait(self: Arc<Self>, gateway: Gateway, group: GroupId, hold: Duration) {
        let message = Call::Wait(self.kind, hold).encode(self.key);
        let clock = &gateway.env.clock;
        let env = &gateway.env;
        // Leaves a full hold to an attempt that starts after an election.
        let deadline = clock.monotonic() + 2 * hold + gateway.options.read_timeout;
        let reply = gateway.router.call_long_poll(group, deadline, hold, move |node, _| {
            let message = message.clone();
            async move {
                let reply = node.queue(group, message, true).await?;
                Ok((node, decode::<usize>(&reply).map_err(malformed)?))
            }
        });

        let (estimate, failure) = match reply.await {
            Ok((_, 0)) => (None, None),
            Ok((leader, records)) => {
                (Some(Estimate { leader, records, renew_at: clock.monotonic() + ESTIMATE_VALID }), None)
            }
            Err(error) => (None, Some(error)),
        };
        if failure.is_some() {
            env.sleep(RETRY_PAUSE).await;
        }

        let empty_at = (estimate.is_none() && failure.is_none()).then(|| clock.monotonic());
        self.update(group, |slot| *slot = Slot { group, estimate, is_waiting: false, failure, empty_at });
    }

    /// Discards an estimate that a receive has found to be wrong.
    pub fn reset(&self, group: GroupId) {
        self.update(group, |slot| slot.estimate = None);
    }

    fn update(&self, group: GroupId, change: impl FnOnce(&mut Slot)) {
        if let Some(slot) = self.slots.lock().iter_mut().find(|slot| slot.group == group) {
            change(slot);
        }
        self.changed.notify_one();
    }

    /// The error of one group, if all of them fail.
    pub fn failure(&self) -> Option<NodeError> {
        self.slots.lock().iter().map(|slot| slot.failure.clone()).reduce(Option::and).flatten()
    }
}
