//! Turns the start of a reset into a checkpoint.
//!
//! LATEST would skip the records that arrive until a worker starts, and AT_TIMESTAMP would use the time in the worker's
//! configuration. So a checkpoint is derived from a stored record, which also lets it identify the stream later.

use super::Caller;
use crate::records::get_shard_iterator::first_counter;
use anabranch_catalog::{Shard, StreamMap};
use anabranch_service::{ApiError, Browse, BrowseStart, Checkpoint, GroupStart, IteratorStart, Record, messages};
use anabranch_types::limits::GET_RECORDS_COUNT_MAX;
use anabranch_types::{Counter, SequenceNumber, Timestamp};
use std::time::Duration;

/// The number of records at which the search for a shard's last record stops.
const LAST_RECORDS: usize = 16;
const READS_MAX: usize = 100;
/// The pause after a read that returned nothing, because the disk was busy.
const READ_PAUSE: Duration = Duration::from_millis(200);

pub(super) struct ShardSearch<'a> {
    pub caller: &'a Caller<'a>,
    pub map: &'a StreamMap,
    pub shard: Shard,
}

impl ShardSearch<'_> {
    /// `None` stands for the shard's oldest record.
    pub async fn checkpoint(self, start: GroupStart) -> Result<Option<Checkpoint>, ApiError> {
        let time = match start {
            GroupStart::Oldest => return Ok(None),
            GroupStart::Latest => return Ok(self.last().await?.as_ref().map(after)),
            GroupStart::Timestamp(time) => time,
        };
        if let Some(first) = self.first_since(time).await? {
            return Ok(Some(before(&first)));
        }
        Ok(match self.last().await? {
            // It arrived between the two reads, and must not be skipped.
            Some(last) if last.arrival >= time => self.first_since(time).await?.as_ref().map(before),
            last => last.as_ref().map(after),
        })
    }

    async fn first_since(&self, time: Timestamp) -> Result<Option<Record>, ApiError> {
        self.read_past(Counter::ZERO, BrowseStart::Iterator(IteratorStart::AtTimestamp(time)), 1).await
    }

    async fn last(&self) -> Result<Option<Record>, ApiError> {
        let caller = self.caller;
        let tip = first_counter(caller.gateway, caller.context, self.map, &self.shard, IteratorStart::Latest).await?;
        self.read_past(tip, BrowseStart::Newest(LAST_RECORDS), GET_RECORDS_COUNT_MAX).await
    }

    /// Reads until it has a record and has passed `end`, or until no record is left. Returns the last one.
    async fn read_past(
        &self,
        end: Counter,
        mut start: BrowseStart,
        records_max: usize,
    ) -> Result<Option<Record>, ApiError> {
        let mut last = None;
        for _ in 0..READS_MAX {
            let read = Browse { stream: self.map.stream.name.clone(), shard: self.shard.id, start, records_max };
            let mut browsed = self.caller.records.browse(self.caller.context, read).await?;
            let was_empty = browsed.records.is_empty();
            last = browsed.records.pop().or(last);
            if browsed.is_at_tip || !browsed.children.is_empty() || (last.is_some() && browsed.next >= end) {
                return Ok(last);
            }

            if was_empty {
                self.caller.gateway.env.sleep(READ_PAUSE).await;
            }
            // Unlike a read at a counter, this one is not paced.
            let next = SequenceNumber::of_record(self.shard.epoch(), browsed.next, Timestamp::EPOCH);
            start = BrowseStart::Iterator(IteratorStart::AtSequenceNumber(next));
        }
        Err(messages::not_yet(format!("{} cannot be read now, so nothing was reset", self.shard.id)))
    }
}

/// KCL reads from its checkpoint, and drops the records up to it.
fn before(record: &Record) -> Checkpoint {
    let number = record.sequence_number;
    Checkpoint {
        sequence_number: SequenceNumber { counter: number.counter.previous(), ..number },
        sub_sequence_number: None,
    }
}

fn after(record: &Record) -> Checkpoint {
    let mut sub_sequence_number = None;
    anabranch_client::visit_aggregate(&record.data, |part, _| sub_sequence_number = Some(part));
    Checkpoint { sequence_number: record.sequence_number, sub_sequence_number }
}
