//! Wakes the long polls of the shards that an applied batch changed.

use anabranch_shard::{Effects, ShardNo};
use anabranch_types::Counter;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;
use tokio::sync::SetOnce;

/// Set by the next batch that changes a shard. All readers of the shard share it.
pub(crate) type Signal = Arc<SetOnce<Wake>>;

/// What a woken reader learns.
pub(crate) struct Wake {
    /// The shard got no record below this counter while the reader waited.
    pub from: Counter,
}

/// The changes of one applied batch that readers wait for.
pub(crate) struct Changes {
    /// The shards that got records or were sealed.
    shards: Vec<ShardNo>,
    concerns_all: bool,
}

impl Changes {
    /// `wakes_all` is whether the batch starts a term, changes the membership or moves shards. Each can send a reader
    /// elsewhere.
    pub fn of(effects: &Effects, wakes_all: bool) -> Self {
        let appended = effects.appended.iter().map(|appended| appended.shard);
        Changes {
            shards: appended.chain(effects.sealed.iter().copied()).collect(),
            concerns_all: wakes_all || !effects.dropped.is_empty(),
        }
    }
}

/// At most one signal per shard. A signal stays until it is set, so a cancelled reader has nothing to remove.
#[derive(Default)]
pub(crate) struct Waiters(Mutex<BTreeMap<ShardNo, Signal>>);

impl Waiters {
    /// Call it before checking the shard for records. A batch is then either visible to that check or sets the signal.
    pub fn register(&self, shard: ShardNo) -> Signal {
        Arc::clone(self.0.lock().entry(shard).or_default())
    }

    /// Call it after a batch is published. `from` is the published counter before that batch.
    pub fn wake(&self, changes: Changes, from: Counter) {
        let woken = {
            let mut signals = self.0.lock();
            if changes.concerns_all {
                std::mem::take(&mut *signals)
            } else {
                changes.shards.iter().filter_map(|shard| signals.remove_entry(shard)).collect()
            }
        };
        for signal in woken.into_values() {
            // Only the call that removes a signal sets it.
            let _ = signal.set(Wake { from });
        }
    }
}
