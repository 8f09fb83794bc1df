//! Where the tip of a group's shards begins. Who reads on from there keeps up, and does not wait for those who are
//! far behind.

use anabranch_types::Counter;
use parking_lot::Mutex;
use std::time::Duration;

/// The tip is what came within so long, up to twice that. By its limits a shard takes no more meanwhile than two reads
/// answer: they are soon done, also where all of it is on disk already.
const SPAN: Duration = Duration::from_secs(10);

/// The tip of one group.
pub(crate) struct Tip {
    marks: Mutex<Marks>,
}

struct Marks {
    begins: Counter,
    /// Where it begins next: above all that was there at `marked`.
    next: Counter,
    /// In time since node start.
    marked: Duration,
}

impl Tip {
    /// Begins at `published`.
    pub fn new(published: Counter) -> Self {
        Tip { marks: Mutex::new(Marks { begins: published, next: published, marked: Duration::ZERO }) }
    }

    /// Moves it on; to be called more often than every [`SPAN`]. All records are below `published` at `now`, time since
    /// node start.
    pub fn advance(&self, published: Counter, now: Duration) {
        let mut marks = self.marks.lock();
        if now >= marks.marked + SPAN {
            *marks = Marks { begins: marks.next, next: published, marked: now };
        }
    }

    /// Whether a reader keeps up that reads on from here.
    pub fn holds(&self, from: Counter) -> bool {
        from >= self.marks.lock().begins
    }
}
