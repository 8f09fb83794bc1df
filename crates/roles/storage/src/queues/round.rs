//! Turns the waiting calls of a queue into one batch, and its outcome into their replies.

use super::reader::Reader;
use super::{QueueReplica, Reply, with_queue};
use crate::metrics;
use anabranch_cluster::{NodeError, ShardKey};
use anabranch_memory::{MemoryBudget, response_cost};
use anabranch_queue::limits::ENTRY_RECORDS_MAX;
use anabranch_queue::{Batch, Claim, Delivered, Kind, Outcome, Receive, RecordKey, Settlement, encode};
use anabranch_types::{Holder, RecordOut, ShardId, StreamUid, Timestamp};
use std::collections::BTreeSet;

/// The scans for the new records of one receive, and those for its redeliveries.
const SCANS_MAX: usize = 16;
/// After so many bytes, the remaining receives of a round get no records. Their gateways retry.
const ROUND_BYTES: u64 = 16 << 20;

#[derive(Default)]
pub(super) struct Round {
    pub batch: Batch,
    /// How many more new records the limits allow.
    new_max: usize,
    bytes: u64,
    /// The pending records that the batch claims or forgets.
    taken: BTreeSet<RecordKey>,
    /// Each with its number of settlements.
    settles: Vec<(usize, Reply)>,
    receives: Vec<(Response, Reply)>,
}

struct Response {
    request: Receive,
    records: Vec<(ShardId, RecordOut)>,
    bytes: u64,
}

impl Response {
    fn wanted(&self) -> usize {
        self.request.records_max.saturating_sub(self.records.len())
    }

    fn fits(&self, record: &RecordOut) -> bool {
        self.wanted() > 0 && (self.records.is_empty() || self.bytes + record.counted_bytes() <= self.request.bytes_max)
    }
}

impl Round {
    pub fn new(new_max: usize, expired: Vec<RecordKey>) -> Self {
        let taken = expired.iter().copied().collect();
        Round { new_max, taken, batch: Batch { forgotten: expired, ..Batch::default() }, ..Round::default() }
    }

    pub fn is_empty(&self) -> bool {
        self.batch.forgotten.is_empty() && self.settles.is_empty() && self.receives.is_empty()
    }

    pub fn settle(&mut self, settlements: Vec<Settlement>, reply: Reply) {
        self.settles.push((settlements.len(), reply));
        self.batch.settlements.extend(settlements);
    }

    pub async fn receive(&mut self, reader: &mut Reader<'_>, request: Receive, prefers_new: bool, reply: Reply) {
        let left = if self.bytes < ROUND_BYTES { ENTRY_RECORDS_MAX - self.batch.claims.len() } else { 0 };
        let request = Receive { records_max: request.records_max.min(left), ..request };
        let mut response = Response { request, records: Vec::new(), bytes: 0 };
        for is_new in [prefers_new, !prefers_new] {
            if !is_new {
                self.add_pending(reader, &mut response).await;
            } else if request.kind == Kind::Ordinary {
                self.add_new(reader, &mut response).await;
            }
        }
        self.bytes += response.bytes;
        if response.records.is_empty() {
            drop(reply.send(Ok(Delivered::encode_list(&[]))));
        } else {
            self.receives.push((response, reply));
        }
    }

    async fn add_new(&mut self, reader: &mut Reader<'_>, response: &mut Response) {
        for _ in 0..SCANS_MAX {
            if self.new_max.min(response.wanted()) == 0 || !reader.fill(response.wanted()).await {
                return;
            }
            while let Some(record) = reader.take_if(|record| self.new_max > 0 && response.fits(record)) {
                self.new_max -= 1;
                self.claim(response, reader.shard, record);
            }
            if !reader.ahead.is_empty() {
                return;
            }
        }
    }

    async fn add_pending(&mut self, reader: &mut Reader<'_>, response: &mut Response) {
        let oldest_first: Vec<RecordKey> = with_queue(reader.replica, reader.key, |queue| {
            let is_free = |key: &RecordKey| !self.taken.contains(key);
            reader.pending(queue, response.request.kind).filter(is_free).take(response.wanted()).collect()
        });
        let mut wanted = BTreeSet::from_iter(oldest_first.iter().copied());

        for _ in 0..SCANS_MAX {
            let Some(&(shard, from)) = oldest_first.iter().find(|key| wanted.contains(*key)) else { return };
            let Some(reply) = reader.read((shard, from), Timestamp::EPOCH, wanted.len()).await else { return };
            for record in reply.records.to_vec() {
                if wanted.remove(&(shard, record.counter)) {
                    if !response.fits(&record) {
                        return;
                    }
                    self.taken.insert((shard, record.counter));
                    let is_small = record.counted_bytes() < reply.records.counted_bytes() / 2;
                    let record = if is_small { detach(record, &reader.replica.options().memory) } else { record };
                    self.claim(response, shard, record);
                }
            }

            for missing in wanted.extract_if((shard, from)..(shard, reply.next), |_| true) {
                self.taken.insert(missing);
                self.batch.forgotten.push(missing);
            }
        }
    }

    fn claim(&mut self, response: &mut Response, shard: ShardId, record: RecordOut) {
        let Receive { kind, timeout_ms, .. } = response.request;
        self.batch.claims.push(Claim { record: (shard, record.counter), arrival: record.arrival, kind, timeout_ms });
        response.bytes += record.counted_bytes();
        response.records.push((shard, record));
    }

    /// Returns the settlements that undo the deliveries whose callers have gone. Otherwise a slow disk would turn records
    /// into dead letters.
    pub fn reply(self, replica: QueueReplica<'_>, stream: StreamUid, outcome: Outcome) -> Vec<Settlement> {
        let mut undone = Vec::new();
        let mut settled = outcome.settled.into_iter();
        let mut deliveries = outcome.deliveries.into_iter();
        for (count, reply) in self.settles {
            drop(reply.send(Ok(encode(&Vec::from_iter(settled.by_ref().take(count))).into())));
        }

        for (Response { request, records, bytes }, reply) in self.receives {
            let list = records.into_iter().filter_map(|(shard, record)| {
                deliveries.next().flatten().map(|delivery| Delivered { shard, record, delivery })
            });
            let list: Vec<_> = list.collect();
            if reply.is_closed() {
                undone.extend(list.iter().map(|one| one.undo(request.kind)));
                continue;
            }

            for one in &list {
                replica.count_read(ShardKey { stream, shard: one.shard }, one.record.counted_bytes());
            }
            metrics::read_served(list.len(), bytes);

            let message = Delivered::encode_list(&list);
            let mut charge = replica.options().memory.of(Holder::Stream(stream)).open();
            // The copy replaces records that were charged, and a rejection would now waste their delivery.
            drop(list);
            let _is_charged = charge.grow_to(response_cost(message.len()));
            drop(reply.send(Ok(charge.hold(message))));
        }
        undone
    }

    pub fn fail(self, error: &NodeError) {
        let replies = self.settles.into_iter().map(|call| call.1).chain(self.receives.into_iter().map(|call| call.1));
        replies.for_each(|reply| drop(reply.send(Err(error.clone()))));
    }
}

/// Copies a record, unless memory is short. The original holds the memory of its whole scan, and a redelivery may need
/// nothing else of that.
fn detach(record: RecordOut, memory: &MemoryBudget) -> RecordOut {
    let key = record.partition_key.as_deref();
    let Ok(charge) = memory.charge(key.map_or(0, <[u8]>::len) + record.data.len()) else { return record };
    let mut data = charge.hold([key.unwrap_or_default(), &record.data].concat().into());
    RecordOut { partition_key: key.map(|key| data.split_to(key.len())), data, ..record }
}

#[cfg(test)]
mod tests {
    use super::*;
    use anabranch_types::Counter;

    #[test]
    fn a_detached_record_is_equal_and_holds_only_its_own_memory() {
        let memory = MemoryBudget::new(1 << 20);
        for key_bytes in [Some(3), None] {
            let scan = memory.charge(1 << 16).unwrap().hold(Vec::from_iter((0..=255).cycle().take(1 << 16)).into());
            let partition_key = key_bytes.map(|bytes| scan.slice(..bytes));
            let record =
                RecordOut { counter: Counter::ZERO, arrival: Timestamp::EPOCH, partition_key, data: scan.slice(5..9) };
            let detached = detach(record.clone(), &memory);
            assert_eq!(detached, record);
            drop((scan, record));
            assert_eq!(memory.usage().taken_bytes, key_bytes.unwrap_or(0) as u64 + 4);
        }
    }
}
