//! Puts replica counts, stored bytes and traffic on one scale.

use super::usage::Usage;
use anabranch_types::GroupId;
use std::ops::{Add, Sub};

/// A node's even share of the bytes, and of the traffic.
const EVEN_SHARE: i64 = 1 << 16;
/// A node's even share of the replicas. It is small, so that counts decide only where the measurements do not.
const EVEN_COUNT: i64 = EVEN_SHARE / 5;
/// Traffic counts in full if it equals the stored bytes within this time. Less does not justify copying them.
const TURNOVER_SECONDS_MAX: u64 = 7 * 24 * 3600;

/// The load of a replica, or of all replicas of a node.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default)]
pub(super) struct Weight {
    count: i64,
    bytes: i64,
    traffic: i64,
}

impl Weight {
    /// The scalar product. It is high if both are heavy in the same respect.
    pub fn dot(self, other: Weight) -> i64 {
        self.count * other.count + self.bytes * other.bytes + self.traffic * other.traffic
    }

    /// The least gain that justifies copying this replica. It equals the gain from closing a gap of `margin_percent` of
    /// an even share.
    pub fn copy_cost(self, margin_percent: i64) -> i64 {
        (self.bytes + self.traffic) * EVEN_SHARE * margin_percent / 100
    }

    /// Whether the bytes or the traffic exceed `percent` of an even share.
    pub fn exceeds(self, percent: i64) -> bool {
        self.bytes.max(self.traffic) * 100 > EVEN_SHARE * percent
    }
}

impl Add for Weight {
    type Output = Weight;

    fn add(self, other: Weight) -> Weight {
        Weight {
            count: self.count + other.count,
            bytes: self.bytes + other.bytes,
            traffic: self.traffic + other.traffic,
        }
    }
}

impl Sub for Weight {
    type Output = Weight;

    fn sub(self, other: Weight) -> Weight {
        Weight {
            count: self.count - other.count,
            bytes: self.bytes - other.bytes,
            traffic: self.traffic - other.traffic,
        }
    }
}

/// Converts measurements to weights. Each total covers all replicas.
pub(super) struct Scale {
    nodes: u64,
    replicas: u64,
    bytes: u64,
    traffic: u64,
}

impl Scale {
    pub fn new(usage: &Usage, nodes: usize, groups: usize, replicas_per_group: usize) -> Self {
        let total = usage.total_weight();
        let copies = replicas_per_group as u64;
        Scale {
            nodes: nodes as u64,
            replicas: groups as u64 * copies,
            bytes: total.bytes * copies,
            traffic: total.traffic.max(total.bytes / TURNOVER_SECONDS_MAX) * copies,
        }
    }

    /// The weight of one replica of `group`.
    pub fn weigh(&self, usage: &Usage, group: GroupId) -> Weight {
        let own = usage.weight_of(group);
        let part = |even: i64, value: u64, total: u64| {
            let part = i128::from(even) * i128::from(self.nodes) * i128::from(value) / i128::from(total.max(1));
            i64::try_from(part).expect("a value is at most its total")
        };
        Weight {
            count: part(EVEN_COUNT, 1, self.replicas).max(1),
            bytes: part(EVEN_SHARE, own.bytes, self.bytes),
            traffic: part(EVEN_SHARE, own.traffic, self.traffic),
        }
    }
}
