//! What happens to records before they are proposed: is the shard here and open, does each
//! record fit its range and budget. What passes is packed into a command, with that of other calls.

use crate::hosted_group::HostedGroup;
use crate::limits::budgets::Budgets;
use anabranch_cluster::{Attempt, PutItem, PutRecordIn, PutRequest, RecordResult};
use anabranch_shard::{PutBuilder, Shard, ShardNo, ShardState};
use anabranch_types::{ENCRYPTION_OVERHEAD_BYTES, HashKeyRange};
use bytes::Bytes;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

/// A put after admission. What that took of budgets is given back with the last of it, unless it may be written.
pub(crate) struct AdmittedPut {
    /// The put as it came.
    pub request: Arc<PutRequest>,
    /// Whether it may have been applied before.
    attempt: Attempt,
    /// The items of which records passed, in the request's order; none when nothing passed.
    pub items: Vec<AdmittedItem>,
    /// The fate of each record that did not pass; none for those that did.
    pub results: Vec<Vec<Option<RecordResult>>>,
    budgets: Arc<Budgets>,
    may_be_written: AtomicBool,
}

/// An item of which records passed.
pub(crate) struct AdmittedItem {
    /// Which item of the request.
    pub item: usize,
    /// Its shard's number in the group.
    pub shard: ShardNo,
    /// Data and key bytes of its records.
    pub bytes: u64,
    /// How many of the item's records passed.
    pub records: u64,
}

impl AdmittedPut {
    /// Data and key bytes that passed.
    pub fn bytes(&self) -> u64 {
        self.items.iter().map(|item| item.bytes).sum()
    }

    /// Records that passed.
    pub fn records(&self) -> u64 {
        self.items.iter().map(|item| item.records).sum()
    }

    /// Bytes that it takes of a command, at the most.
    pub fn command_bytes_max(&self) -> usize {
        let frames = (self.records() + 8 * self.items.len() as u64 + 8) * RECORD_OVERHEAD;
        usize::try_from(self.bytes() + frames + self.seal_bytes()).expect("an entry has megabytes")
    }

    /// Bytes of the seals of its records, which no limit counts; of all, or of none, where they are sealed
    /// alike, as those of one call are.
    fn seal_bytes(&self) -> u64 {
        let first = self.request.items.first().and_then(|item| item.records.first());
        if first.is_some_and(|record| record.partition_key.is_none()) {
            self.records() * ENCRYPTION_OVERHEAD_BYTES as u64
        } else {
            0
        }
    }

    /// Whether a shard of it takes no more records.
    pub fn has_closed_shard(&self) -> bool {
        self.results.iter().flatten().any(|verdict| *verdict == Some(RecordResult::Closed))
    }

    /// It was packed, and is certainly not written by that.
    pub fn mark_not_written(&self) {
        self.may_be_written.store(false, Ordering::Relaxed);
    }
}

impl Drop for AdmittedPut {
    fn drop(&mut self) {
        if *self.may_be_written.get_mut() {
            return;
        }
        for item in &self.items {
            self.budgets.refund_writes(item.shard, item.bytes, item.records);
        }
    }
}

/// Judges each record of `request`. A repetition is charged but never refused for its budget: an
/// earlier try may be on its way into the log, and "not written" would be a lie (I12).
pub(crate) fn admit(host: &HostedGroup, request: Arc<PutRequest>, attempt: Attempt) -> AdmittedPut {
    let mut results = Vec::with_capacity(request.items.len());
    let (mut items, now) = (Vec::new(), host.env.clock.monotonic());
    for ((index, item), shard) in request.items.iter().enumerate().zip(shards_of(host, &request)) {
        let (shard, item_results) = admit_item(host, item, shard, attempt, now);
        if attempt == Attempt::First {
            host.loads.record(item, &item_results, now);
        }
        let passed = item_results.iter().zip(&item.records).filter(|(verdict, _)| verdict.is_none());
        let (records, bytes) = passed.fold((0, 0), |(n, bytes), (_, r)| (n + 1, bytes + r.counted_bytes()));
        if let Some(shard) = shard
            && records > 0
        {
            items.push(AdmittedItem { item: index, shard, bytes, records });
        }
        results.push(item_results);
    }
    let (budgets, may_be_written) = (Arc::clone(&host.budgets), AtomicBool::new(false));
    AdmittedPut { request, attempt, items, results, budgets, may_be_written }
}

/// The shard of each item as it is now, or what becomes of its records.
fn shards_of(host: &HostedGroup, request: &PutRequest) -> Vec<Result<(ShardNo, HashKeyRange), RecordResult>> {
    let shared = host.current.now();
    let state = shared.state.read();
    let find = |item: &PutItem| match state.shard(item.shard.stream, item.shard.shard) {
        Some(Shard { state: ShardState::Open, no, range, .. }) => Ok((*no, *range)),
        Some(Shard { state: ShardState::Sealed { .. }, .. }) => Err(RecordResult::Closed),
        None => Err(RecordResult::Misrouted),
    };
    request.items.iter().map(find).collect()
}

fn admit_item(
    host: &HostedGroup,
    item: &PutItem,
    shard: Result<(ShardNo, HashKeyRange), RecordResult>,
    attempt: Attempt,
    now: Duration,
) -> (Option<ShardNo>, Vec<Option<RecordResult>>) {
    let all = |verdict: RecordResult| vec![Some(verdict); item.records.len()];
    let (no, range) = match shard {
        Ok(shard) => shard,
        Err(verdict) => return (None, all(verdict)),
    };
    if item.records.iter().any(|record| !range.contains(record.hash_key)) {
        return (None, all(RecordResult::Misrouted));
    }
    if attempt == Attempt::Retry {
        let bytes = item.records.iter().map(PutRecordIn::counted_bytes).sum();
        host.budgets.charge_writes(no, bytes, item.records.len() as u64, now);
        return (Some(no), vec![None; item.records.len()]);
    }
    let admitted = host.budgets.admit_writes(no, item.records.iter().map(PutRecordIn::counted_bytes), now);
    let verdict = |exceeded: anabranch_limiter::Exceeded| RecordResult::Throttled {
        bucket: exceeded.bucket,
        retry_after: exceeded.retry_after,
    };
    (Some(no), admitted.into_iter().map(|result| result.err().map(verdict)).collect())
}

/// Bytes that a record costs beyond data and key, at the most: both lengths, and a chunk where it is alone in one.
const RECORD_OVERHEAD: u64 = 18;

/// Packs what passed of `puts` into one command. Every record is copied once, and may be written from now on.
///
/// # Panics
/// When together they have more records than an entry takes.
pub(crate) fn pack<'a>(host: &HostedGroup, puts: impl Iterator<Item = &'a AdmittedPut> + Clone) -> Bytes {
    let bytes_max: usize = puts.clone().map(AdmittedPut::command_bytes_max).sum();
    // After a clock was set back, requests would look older than what was forgotten, until it
    // catches up: a first try cannot be, so it moves up, and with it the entry.
    let earliest = host.current.now().state.read().requests_from();
    let mut builder = PutBuilder::new(host.env.now().max(earliest), bytes_max);
    for put in puts {
        put.may_be_written.store(true, Ordering::Relaxed);
        let request = &put.request;
        let issued = match put.attempt {
            Attempt::First => request.issued.max(earliest),
            Attempt::Retry => request.issued,
        };
        let count = u32::try_from(put.records()).expect("callers keep to what an entry takes");
        builder.begin_request(request.request_id, issued, count).expect("callers keep to what an entry takes");
        for item in &put.items {
            builder.begin_item(item.shard);
            for (record, verdict) in request.items[item.item].records.iter().zip(&put.results[item.item]) {
                match &record.partition_key {
                    _ if verdict.is_some() => {}
                    Some(key) => builder.push(record.hash_key, key.as_str().as_bytes(), &record.data),
                    None => builder.push_encrypted(record.hash_key, &record.data),
                }
            }
        }
    }
    let command = builder.finish();
    debug_assert!(command.len() <= bytes_max, "{} bytes of a command, not {bytes_max}", command.len());
    command
}
