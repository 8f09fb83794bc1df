//! Tracks where the tip of a group's shards begins. Reads at the tip do not queue behind lagging readers.

use anabranch_types::{Counter, Monotonic};
use parking_lot::Mutex;
use std::time::Duration;

/// The tip covers the last one to two spans. Shard limits keep that within two reads, which finish quickly even from
/// disk.
const SPAN: Duration = Duration::from_secs(10);

pub(crate) struct Tip {
    marks: Mutex<Marks>,
}

struct Marks {
    begins: Counter,
    /// The next value of `begins`: above every record that existed at `marked`.
    next: Counter,
    marked: Monotonic,
}

impl Tip {
    pub fn new(published: Counter) -> Self {
        Tip { marks: Mutex::new(Marks { begins: published, next: published, marked: Monotonic::ZERO }) }
    }

    /// Advances the tip. Call it more often than every [`SPAN`], with the published counter at `now`.
    pub fn advance(&self, published: Counter, now: Monotonic) {
        let mut marks = self.marks.lock();
        if now >= marks.marked + SPAN {
            *marks = Marks { begins: marks.next, next: published, marked: now };
        }
    }

    /// Whether a read starting at `from` is at the tip.
    pub fn holds(&self, from: Counter) -> bool {
        from >= self.marks.lock().begins
    }
}
