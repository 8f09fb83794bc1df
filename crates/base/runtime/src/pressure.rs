//! Records that a pool was short, and who held it then. The node reads these records for its log, health and metrics.

use anabranch_types::Holder;
use parking_lot::Mutex;
use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

/// How many holders a report names.
const NAMED_HOLDERS: usize = 3;

/// What one holder has of a pool.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Holding {
    pub holder: Holder,
    pub amount: u64,
    /// A recent address of its clients, if one is known.
    pub address: Option<IpAddr>,
}

/// What a shortage did to a client.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum PressureKind {
    /// It got less than it wanted, or got it later.
    Shortened,
    Rejected,
    /// It lost what it held.
    Evicted,
}

impl PressureKind {
    pub const ALL: [PressureKind; 3] = [PressureKind::Shortened, PressureKind::Rejected, PressureKind::Evicted];

    pub fn as_str(self) -> &'static str {
        match self {
            PressureKind::Shortened => "shortened",
            PressureKind::Rejected => "rejected",
            PressureKind::Evicted => "evicted",
        }
    }
}

/// What a pool's amounts count.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum PoolUnit {
    Bytes,
    Slots,
    /// Recent calls under a rate limit. Its rejections are part of the API, so they never make a node unhealthy.
    Calls,
}

/// Where a pool notes its shortages. Clones share it. The default one is in no report.
#[derive(Debug, Clone, Default)]
pub struct Pressure {
    notes: Arc<Notes>,
}

#[derive(Debug, Default)]
struct Notes {
    counts: [AtomicU64; PressureKind::ALL.len()],
    /// Whether `largest` was set after the last report.
    is_current: AtomicBool,
    /// With the slow reader of the first.
    largest: Mutex<(Vec<Holding>, Option<Holding>)>,
    /// An account, and the user for whom most of it waits now.
    slow_reader: Mutex<Option<(Holder, Holding)>>,
}

impl Pressure {
    /// Counts one event. `holdings` lists the pool's holders in any order. It is called at most once per report, which
    /// is once a second, so it may be slow.
    pub fn note<I: IntoIterator<Item = Holding>>(&self, kind: PressureKind, holdings: impl FnOnce() -> I) {
        if !self.notes.is_current.swap(true, Ordering::Relaxed) {
            let mut largest = Vec::from_iter(holdings());
            largest.sort_unstable_by(|a, b| (Reverse(a.amount), &a.holder).cmp(&(Reverse(b.amount), &b.holder)));
            largest.truncate(NAMED_HOLDERS);
            largest.shrink_to_fit();
            let is_largest = |account: &Holder| largest.first().is_some_and(|first| first.holder == *account);
            let slow_reader = self.notes.slow_reader.lock().clone().filter(|(account, _)| is_largest(account));
            *self.notes.largest.lock() = (largest, slow_reader.map(|(_, reader)| reader));
        }
        self.notes.counts[kind as usize].fetch_add(1, Ordering::Relaxed);
    }

    pub fn set_slow_reader(&self, slow_reader: Option<(Holder, Holding)>) {
        *self.notes.slow_reader.lock() = slow_reader;
    }

    /// The events of `kind` so far.
    pub fn count(&self, kind: PressureKind) -> u64 {
        self.notes.counts[kind as usize].load(Ordering::Relaxed)
    }
}

/// The pools of a node, by name. Clones share them.
#[derive(Debug, Clone, Default)]
pub struct Pools {
    by_name: Arc<Mutex<BTreeMap<&'static str, (PoolUnit, Pressure)>>>,
}

/// The shortages of one pool.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PoolReport {
    pub name: &'static str,
    pub unit: PoolUnit,
    /// The events so far, in the order of [`PressureKind::ALL`].
    pub counts: [u64; PressureKind::ALL.len()],
    /// The largest holders at a recent event, in descending order.
    pub largest: Vec<Holding>,
    /// The user who had left most of the largest holder's responses unread. Its amount is an estimate.
    pub slow_reader: Option<Holding>,
}

impl Pools {
    /// The notes of the pool `name`, which is a metric label in snake case. Pools of the same name share them.
    pub fn pressure(&self, name: &'static str, unit: PoolUnit) -> Pressure {
        self.by_name.lock().entry(name).or_insert_with(|| (unit, Pressure::default())).1.clone()
    }

    /// Reports on every pool. The next event of each lists its holders again.
    pub fn report(&self) -> Vec<PoolReport> {
        let report = |(&name, (unit, pressure)): (&&'static str, &(PoolUnit, Pressure))| {
            let counts = PressureKind::ALL.map(|kind| pressure.count(kind));
            let (largest, slow_reader) = pressure.notes.largest.lock().clone();
            pressure.notes.is_current.store(false, Ordering::Relaxed);
            PoolReport { name, unit: *unit, counts, largest, slow_reader }
        };
        self.by_name.lock().iter().map(report).collect()
    }
}
