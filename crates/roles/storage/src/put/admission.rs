//! Checks records before they are proposed: the shard must be here and open, and each record must fit its hash key
//! range and budget. Copies the chunks of several calls into one command, and splits those that are admitted in part.

use crate::error::corrupt;
use crate::hosted_group::HostedGroup;
use crate::limits::budgets::Budgets;
use crate::maintenance::is_misdated;
use anabranch_cluster::{Attempt, NodeError, PutItem, PutRequest, RecordResult};
use anabranch_limiter::Exceeded;
use anabranch_shard::{Bundle, GroupState, PutBuilder, Shard, ShardNo, ShardState};
use anabranch_types::{HashKeyRange, Monotonic};
use bytes::Bytes;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

/// A put after admission. Dropping it refunds its budget, unless it may have been written.
pub(crate) struct AdmittedPut {
    pub request: Arc<PutRequest>,
    attempt: Attempt,
    /// The items with admitted records, in request order.
    pub items: Vec<AdmittedItem>,
    /// The result of each record that is rejected or already stored. `None` marks an admitted record.
    pub results: Vec<Vec<Option<RecordResult>>>,
    budgets: Arc<Budgets>,
    may_be_written: AtomicBool,
}

/// An item with at least one admitted record.
pub(crate) struct AdmittedItem {
    /// Index into the request's items.
    pub item: usize,
    pub shard: ShardNo,
    /// Data and key bytes of the admitted records.
    pub bytes: u64,
    pub records: u64,
    /// The admitted records, unless the request's item is proposed as it is.
    part: Option<PutItem>,
}

impl AdmittedPut {
    /// Data and key bytes of the admitted records.
    pub fn bytes(&self) -> u64 {
        self.items.iter().map(|item| item.bytes).sum()
    }

    pub fn records(&self) -> u64 {
        self.items.iter().map(|item| item.records).sum()
    }

    /// Upper bound of the bytes that this put adds to a command. It must be tight, because the store keeps the
    /// command's whole buffer until a flush, and counts only its length.
    pub fn command_bytes_max(&self) -> usize {
        let bundle = self.bundle();
        let bundle_bytes = bundle.map_or(0, |bundle| Bundle::HEADER_BYTES + bundle.frame().len());
        let items = self.items.iter().map(|item| {
            let PutItem { records, ids, .. } = self.content(item);
            let chunk_bytes = if bundle.is_some() { records.placeholder_bytes() } else { records.bytes().len() };
            PutBuilder::item_header_bytes(ids) + chunk_bytes
        });
        PutBuilder::REQUEST_BYTES_MAX + bundle_bytes + items.sum::<usize>()
    }

    fn bundle(&self) -> Option<&Arc<Bundle>> {
        Bundle::of(self.items.iter().map(|item| &self.content(item).records))
    }

    /// Bundles the admitted records again if the request's bundle also holds others, which must not enter the log.
    fn rebundle(&mut self) {
        if self.request.bundle().is_none() || self.bundle().is_some() {
            return;
        }
        let mut chunks = Vec::with_capacity(self.items.len());
        for item in &mut self.items {
            let whole = &self.request.items[item.item];
            chunks.push(&mut item.part.get_or_insert_with(|| whole.clone()).records);
        }
        Bundle::compress(&mut chunks);
    }

    fn content<'a>(&'a self, item: &'a AdmittedItem) -> &'a PutItem {
        item.part.as_ref().unwrap_or(&self.request.items[item.item])
    }

    pub fn has_closed_shard(&self) -> bool {
        self.results.iter().flatten().any(|result| *result == Some(RecordResult::Closed))
    }

    /// Records that the put was packed but certainly not written, so that its budget is refunded.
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

/// An item's shard with its range if it is open, or else the result of the item's records.
pub(crate) type OpenShard = Result<(ShardNo, HashKeyRange), RecordResult>;

/// Admits or rejects each record of `request` that has no result in `results` yet.
///
/// An [`Attempt::Retry`] is charged but never throttled. An earlier attempt may be in flight, so "not written" could be
/// false (I12).
pub(crate) fn admit(
    host: &HostedGroup,
    request: Arc<PutRequest>,
    attempt: Attempt,
    shards: Vec<OpenShard>,
    mut results: Vec<Vec<Option<RecordResult>>>,
) -> Result<AdmittedPut, NodeError> {
    let mut items = Vec::new();
    let now = host.monotonic();
    for (index, shard) in shards.into_iter().enumerate() {
        let item = &request.items[index];
        let results = &mut results[index];
        let shard = admit_item(host, item, shard, results, attempt, now);
        if attempt == Attempt::First {
            crate::limits::loads::record_load(host, item, results, now);
        }

        let (records, bytes) = undecided(item.records.infos(), results)
            .fold((0, 0), |(records, bytes), info| (records + 1, bytes + info.counted_bytes));
        if let Some(shard) = shard
            && records > 0
        {
            items.push(AdmittedItem { item: index, shard, bytes, records, part: None });
        }
    }

    let budgets = Arc::clone(host.budgets());
    let mut put = AdmittedPut { request, attempt, items, results, budgets, may_be_written: AtomicBool::new(false) };
    // This step can fail, so it follows the creation of `put`, whose drop refunds the budgets.
    for item in &mut put.items {
        item.part = admitted_part(&put.request.items[item.item], &put.results[item.item])?;
    }
    put.rebundle();
    Ok(put)
}

pub(crate) fn shards_of(state: &GroupState, request: &PutRequest) -> Vec<OpenShard> {
    let find = |item: &PutItem| match state.shard(item.shard.stream, item.shard.shard) {
        Some(Shard { state: ShardState::Open, no, range, .. }) => Ok((*no, *range)),
        Some(Shard { state: ShardState::Sealed { .. }, .. }) => Err(RecordResult::Closed),
        None if state.has_moved(item.shard.stream, item.shard.shard) => Err(RecordResult::Closed),
        None => Err(RecordResult::Misrouted),
    };
    request.items.iter().map(find).collect()
}

/// The elements of `all` that have no result.
fn undecided<T>(all: impl IntoIterator<Item = T>, results: &[Option<RecordResult>]) -> impl Iterator<Item = T> {
    all.into_iter().zip(results).filter(|(_, result)| result.is_none()).map(|(element, _)| element)
}

/// Sets the results of the rejected records. Returns the shard, unless it rejects all.
fn admit_item(
    host: &HostedGroup,
    item: &PutItem,
    shard: OpenShard,
    results: &mut [Option<RecordResult>],
    attempt: Attempt,
    now: Monotonic,
) -> Option<ShardNo> {
    let rejection = match shard {
        Ok((no, range)) if item.records.infos().iter().all(|record| range.contains(record.hash_key)) => {
            charge_or_throttle(host, no, item, results, attempt, now);
            return Some(no);
        }
        Ok(_) => RecordResult::Misrouted,
        Err(result) => result,
    };
    results.iter_mut().for_each(|result| *result = result.or(Some(rejection)));
    None
}

/// Charges the undecided records to the shard's budget. A first attempt is throttled from the first record that does
/// not fit.
fn charge_or_throttle(
    host: &HostedGroup,
    no: ShardNo,
    item: &PutItem,
    results: &mut [Option<RecordResult>],
    attempt: Attempt,
    now: Monotonic,
) {
    let sizes = undecided(item.records.infos(), results).map(|record| record.counted_bytes);
    if attempt == Attempt::Retry {
        let (records, bytes) = sizes.fold((0, 0), |(records, sum), bytes| (records + 1, sum + bytes));
        host.budgets().charge_writes(no, bytes, records, now);
        return;
    }

    if let Some((admitted, Exceeded { bucket, retry_after })) = host.budgets().admit_writes(no, sizes, now) {
        let throttled = results.iter_mut().filter(|result| result.is_none()).skip(admitted);
        throttled.for_each(|result| *result = Some(RecordResult::Throttled { bucket, retry_after }));
    }
}

/// The records of `item` that have no result, unless that is all of them.
fn admitted_part(item: &PutItem, results: &[Option<RecordResult>]) -> Result<Option<PutItem>, NodeError> {
    if results.iter().all(Option::is_none) {
        return Ok(None);
    }
    let records = item.records.keep(|position| results[position].is_none());
    let records = records.map_err(corrupt)?;
    Ok(Some(PutItem { shard: item.shard, records, ids: undecided(&item.ids, results).copied().collect() }))
}

/// Packs the admitted records of `puts` into one command, copying each once. Marks the puts as possibly written.
///
/// # Panics
/// If the puts together have more records than an entry can hold.
pub(crate) fn pack<'a>(host: &HostedGroup, puts: impl Iterator<Item = &'a AdmittedPut> + Clone) -> Bytes {
    let bytes_max: usize = puts.clone().map(AdmittedPut::command_bytes_max).sum();
    // After the clock is set back, new requests look older than the deduplication window. A first attempt cannot be a
    // duplicate, so its time moves forward, and the entry's time with it.
    let earliest = host.shared().state.read().requests_from();
    let now = host.env().now();
    let arrival = now.max(earliest);

    let mut limits = host.options().receipts;
    limits.bytes_max = host.puts().receipt_bytes_max.load(Ordering::Relaxed);
    let mut builder = if is_misdated(host, earliest, now) {
        PutBuilder::with_future_floor(now, bytes_max, limits)
    } else if puts.clone().any(|put| put.request.has_ids()) {
        // Gateways send identities only once every node knows them.
        PutBuilder::with_ids(arrival, bytes_max, limits)
    } else {
        PutBuilder::new(arrival, bytes_max)
    };

    for put in puts {
        debug_assert!(!put.may_be_written.load(Ordering::Relaxed), "an admission pays for one proposal (I8)");
        put.may_be_written.store(true, Ordering::Relaxed);
        let request = &put.request;
        let issued = match put.attempt {
            Attempt::First => request.issued.max(earliest),
            Attempt::Retry => request.issued,
        };
        let count = u32::try_from(put.records()).expect("callers respect the record limit of an entry");
        builder.begin_request(request.request_id, issued, count).expect("callers respect the record limit of an entry");
        builder.push_items(put.items.iter().map(|item| {
            let PutItem { records, ids, .. } = put.content(item);
            (item.shard, ids.as_slice(), records)
        }));
    }

    let command = builder.finish();
    debug_assert!(command.len() <= bytes_max, "command of {} bytes exceeds {bytes_max}", command.len());
    command
}
