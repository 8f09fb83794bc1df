//! What the catalog records of a stream that is on demand, or was: who decides how many shards it has,
//! and how many it has at least.
//!
//! The controllers that give it shards and take them propose splits and merges as clients do
//! (docs/internals/adr/0014-on-demand.md).

use crate::codec::{fields, variants};
use crate::limits::MODE_CHANGES_PER_DAY;
use crate::recent::with_recent_call;
use crate::stream::daily_quota;
use anabranch_types::limits::{ON_DEMAND_SHARDS_AT_FIRST, ON_DEMAND_SHARDS_MAX};
use anabranch_types::{RequestId, StreamMode, Timestamp};

variants!(StreamMode { 1 => Provisioned {}, 2 => OnDemand {} });

/// Of a stream whose mode is not, or was not always, the one that streams have by default.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(crate) struct Capacity {
    /// Who decides how many shards it has.
    pub mode: StreamMode,
    /// What it takes without having to grow first, MiB per second; at most [`ON_DEMAND_SHARDS_MAX`], and 0
    /// of a provisioned stream.
    pub warm_mibps: u32,
    /// When its mode was last changed, oldest first; at most [`MODE_CHANGES_PER_DAY`].
    pub changed: Vec<Timestamp>,
    /// The last calls that changed anything of this, oldest first; at most
    /// [`RECENT_SETTING_CALLS_MAX`](crate::limits::RECENT_SETTING_CALLS_MAX). Repeated, they change
    /// nothing (I12).
    pub calls: Vec<RequestId>,
}

fields!(Capacity { mode, warm_mibps, changed, calls });

impl Capacity {
    /// Open shards that it has at least while it is on demand: a shard takes a MiB per second.
    pub fn min_shards(&self) -> u32 {
        self.warm_mibps.clamp(ON_DEMAND_SHARDS_AT_FIRST, ON_DEMAND_SHARDS_MAX)
    }

    /// Remembers when the mode was changed, in a cluster of `level`.
    pub fn remember_change(&mut self, now: Timestamp, level: u16) {
        daily_quota::remember(&mut self.changed, MODE_CHANGES_PER_DAY, now, level);
    }

    /// Remembers a call, in place of the oldest when there are many.
    pub fn remember_call(&mut self, call: RequestId) {
        self.calls = with_recent_call(&self.calls, call);
    }
}
