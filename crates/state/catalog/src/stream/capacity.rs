//! A stream's capacity mode, warm throughput and record distribution.
//!
//! The controllers scale an on-demand stream with the same splits and merges as clients use
//! (docs/internals/design/resharding.md#on-demand-streams).

use crate::codec::{DecodeError, Field, Reader, RowValue, fields, variants};
use crate::limits::MODE_CHANGES_PER_DAY;
use crate::recent::with_recent_call;
use crate::stream::daily_quota;
use anabranch_types::limits::{ON_DEMAND_SHARDS_INITIAL, ON_DEMAND_SHARDS_MAX};
use anabranch_types::{RecordDistribution, RequestId, ShardLimits, StreamMode, Timestamp};

variants!(StreamMode { 1 => Provisioned {}, 2 => OnDemand {} });
variants!(RecordDistribution { 1 => UserPartitionKey {}, 2 => Auto {} });

/// The row of a stream whose mode was ever set.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(crate) struct Capacity {
    pub mode: StreamMode,
    /// The warm throughput in MiB/s, at most [`ON_DEMAND_SHARDS_MAX`]. 0 for a provisioned stream.
    pub warm_mibps: u32,
    /// The times of the latest mode changes, oldest first. At most [`MODE_CHANGES_PER_DAY`].
    pub changed: Vec<Timestamp>,
    /// The latest calls that changed this row, oldest first, for deduplication (I12). At most
    /// [`RECENT_SETTING_CALLS_MAX`](crate::limits::RECENT_SETTING_CALLS_MAX).
    pub calls: Vec<RequestId>,
    pub distribution: Distribution,
}

fields!(Capacity { mode, warm_mibps, changed, calls, distribution });

/// How a stream chooses the shard of a record.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Distribution {
    /// `Auto` only for an on-demand stream.
    pub strategy: RecordDistribution,
    /// When the strategy last changed. A resent record may be in the shard that the previous strategy chose (I13).
    pub changed: Option<Timestamp>,
}

fields!(Distribution { strategy, changed });

impl RowValue for Capacity {
    const WHAT: &'static str = "capacity row";
    const VERSION: u8 = 2;

    fn version(&self) -> u8 {
        if self.distribution == Distribution::default() { 1 } else { 2 }
    }

    fn write_row(&self, out: &mut Vec<u8>) {
        self.mode.write(out);
        self.warm_mibps.write(out);
        self.changed.write(out);
        self.calls.write(out);
        if self.version() > 1 {
            self.distribution.write(out);
        }
    }

    fn read_row(version: u8, input: &mut Reader<'_>) -> Result<Self, DecodeError> {
        Ok(Capacity {
            mode: Field::read(input)?,
            warm_mibps: Field::read(input)?,
            changed: Field::read(input)?,
            calls: Field::read(input)?,
            distribution: if version > 1 { Field::read(input)? } else { Distribution::default() },
        })
    }
}

impl Capacity {
    /// The minimum number of open shards in on-demand mode. Each provides its write limit of the warm throughput.
    pub fn min_shards(&self, limits: &ShardLimits) -> u32 {
        let shards = (u64::from(self.warm_mibps) << 20).div_ceil(limits.write_bytes_per_second.get());
        u32::try_from(shards).unwrap_or(u32::MAX).clamp(ON_DEMAND_SHARDS_INITIAL, ON_DEMAND_SHARDS_MAX)
    }

    /// Records a mode change. `level` is the cluster's feature level.
    pub fn remember_change(&mut self, now: Timestamp, level: u16) {
        daily_quota::record(&mut self.changed, MODE_CHANGES_PER_DAY, now, level);
    }

    /// Records a call for deduplication.
    pub fn remember_call(&mut self, call: RequestId) {
        self.calls = with_recent_call(&self.calls, call);
    }
}
