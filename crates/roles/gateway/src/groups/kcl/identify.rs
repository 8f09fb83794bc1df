//! Finds the stream of an application that has only one, and so does not store its name.

use super::{Caller, LeaseTable, existing_stream, read_table, stream_of};
use anabranch_catalog::StreamMap;
use anabranch_service::{ApiError, Browse, BrowseStart, ErrorCode, IteratorStart};
use anabranch_table::kcl::Lease;
use anabranch_types::{SequenceNumber, StreamName};
use std::cmp::Reverse;
use std::sync::Arc;

/// Each probed checkpoint costs a read of each candidate.
const CANDIDATES_MAX: usize = 100;
const PROBES_MAX: usize = 8;

/// Whether no lease contradicts the stream's shards.
pub(super) fn fits(leases: &[Lease], map: &StreamMap) -> bool {
    leases.iter().all(|lease| {
        lease.shard().is_some_and(|id| match map.shard(id) {
            Some(shard) => lease.fits(shard.epoch(), shard.range),
            // An earlier shard may have expired.
            None => map.shards().last().is_some_and(|last| id < last.id),
        })
    })
}

/// The newest checkpoints, whose records are the least likely to have expired.
pub(super) fn probed_checkpoints(leases: &[Lease]) -> Vec<SequenceNumber> {
    let mut checkpoints: Vec<SequenceNumber> = leases.iter().filter_map(Lease::sequence_number).collect();
    checkpoints.sort_by_key(|number| Reverse(number.arrival_s));
    checkpoints.truncate(PROBES_MAX);
    checkpoints
}

impl Caller<'_> {
    /// `None` until the table's tag or a checkpoint identifies one stream.
    pub async fn kcl_stream(&self, table: &str) -> Result<Option<StreamName>, ApiError> {
        let LeaseTable { stream, leases, .. } = read_table(self.gateway, self.context, table).await?;
        if let Some(name) = stream {
            return Ok(existing_stream(&name, &self.gateway.view.load().map, self.context.account));
        }
        if leases.iter().all(|lease| lease.sequence_number().is_none()) {
            return Ok(None);
        }
        self.only_stream(&leases).await
    }

    /// The only stream that the leases can belong to.
    pub(super) async fn only_stream(&self, leases: &[Lease]) -> Result<Option<StreamName>, ApiError> {
        let view = self.gateway.view.load();
        let account = self.context.account;
        if let Some(name) = leases.iter().find_map(|lease| stream_of(lease, &view.map, account)) {
            return Ok(Some(name));
        }
        let candidates: Vec<Arc<StreamMap>> =
            view.map.streams().filter(|map| map.stream.account == account && fits(leases, map)).cloned().collect();
        Ok(self.choose(&candidates, leases).await?.map(|map| map.stream.name.clone()))
    }

    /// The only candidate that the leases can belong to.
    async fn choose(
        &self,
        candidates: &[Arc<StreamMap>],
        leases: &[Lease],
    ) -> Result<Option<Arc<StreamMap>>, ApiError> {
        if let [only] = candidates {
            return Ok(Some(Arc::clone(only)));
        }
        if candidates.len() > CANDIDATES_MAX {
            return Ok(None);
        }
        for checkpoint in probed_checkpoints(leases) {
            if let Some(holder) = self.only_holder(candidates, checkpoint).await? {
                return Ok(Some(holder));
            }
        }
        Ok(None)
    }

    /// The stream that has the checkpoint's record, if all other candidates are known to lack it.
    async fn only_holder(
        &self,
        candidates: &[Arc<StreamMap>],
        checkpoint: SequenceNumber,
    ) -> Result<Option<Arc<StreamMap>>, ApiError> {
        let mut holder = None;
        for map in candidates {
            match self.has_record(map, checkpoint).await? {
                Some(false) => {}
                Some(true) if holder.is_none() => holder = Some(Arc::clone(map)),
                Some(true) | None => return Ok(None),
            }
        }
        Ok(holder)
    }

    /// `None` if the record may have expired, or the shard cannot be read now.
    async fn has_record(&self, map: &StreamMap, checkpoint: SequenceNumber) -> Result<Option<bool>, ApiError> {
        let start = BrowseStart::Iterator(IteratorStart::AtSequenceNumber(checkpoint));
        let read = Browse { stream: map.stream.name.clone(), shard: checkpoint.epoch.shard, start, records_max: 1 };
        let browsed = match self.records.browse(self.context, read).await {
            Ok(browsed) => browsed,
            Err(error) if error.code == ErrorCode::InvalidArgument => return Ok(Some(false)),
            Err(error) if error.code == ErrorCode::AccessDenied => return Err(error),
            Err(_) => return Ok(None),
        };

        let first = browsed.records.first().map(|record| record.sequence_number);
        // A reset to a time leaves a checkpoint one step before a record.
        let next = SequenceNumber { counter: checkpoint.counter.next(), ..checkpoint };
        if first == Some(checkpoint) || first == Some(next) {
            return Ok(Some(true));
        }

        let is_retained = checkpoint.arrival_s > self.gateway.now().minus(map.stream.retention).as_secs();
        Ok((is_retained && (first.is_some() || browsed.is_at_tip)).then_some(false))
    }
}
