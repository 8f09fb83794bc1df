//! Opens records on their way out.

use super::data_keys::OpenKey;
use super::failures::kms_failed;
use super::seal::IN_PLACE_BYTES_MAX;
use super::sealed_record::{NotSealed, RecordKey, SealedBy, opened_bytes};
use crate::gateway::Gateway;
use crate::resolve::node_failed;
use anabranch_api::{ApiError, Record, messages};
use anabranch_catalog::{Shard, StreamKey};
use anabranch_cluster::{NodeError, ReadReply, RecordOut};
use anabranch_runtime::{BudgetSpent, MemoryBudget, answer_cost, blocking};
use anabranch_types::{Counter, DataKeyId, SequenceNumber, StreamUid};
use bytes::Bytes;
use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

/// Opened records share memory by so many bytes, so that few are charged and little is held twice.
const STRETCH_BYTES: usize = 64 << 10;

/// The records of `reply`, which was read of `shard`, as readers get them: each as its client sent it (I2). Where one
/// cannot be given the reply ends before it, and the next read begins with it.
///
/// # Errors
/// When that is the first one: those of the key service, when the key that has sealed it is out of reach;
/// `InternalFailure` when it is not what was sealed; `ServiceUnavailable` when there is no memory for it.
pub(crate) async fn readable(
    gateway: &Gateway,
    stream: StreamUid,
    shard: &Shard,
    reply: &mut ReadReply,
) -> Result<Vec<Record>, ApiError> {
    let mut records = std::mem::take(&mut reply.records);
    let (mut keys, mut locked) = (BTreeMap::new(), None);
    for (place, record) in records.iter().enumerate() {
        if let Err(error) = find_key(gateway, stream, shard, record, &mut keys).await {
            locked = Some((place, error));
            break;
        }
    }
    let locked = locked.map(|(place, error)| {
        records.truncate(place);
        error
    });
    let (opened, unopened) = if keys.is_empty() {
        (records.into_iter().map(|record| numbered(shard, record, None)).collect(), None)
    } else {
        open_all(gateway, shard, keys, records).await?
    };
    let unopened = unopened.map(|unopened| match unopened {
        Unopened::NoMemory(spent) => messages::not_yet(spent),
        Unopened::Damaged { counter, reason } => damaged(stream, shard, counter, reason),
    });
    let Some(error) = unopened.or(locked) else { return Ok(opened) };
    let Some(last) = opened.last() else { return Err(error) };
    reply.next = last.sequence_number.counter.next();
    (reply.ended, reply.millis_behind_latest) = (false, reply.millis_behind_latest.max(1));
    Ok(opened)
}

/// Sees to it that `keys` has the one that `record` was sealed with, if it was.
async fn find_key(
    gateway: &Gateway,
    stream: StreamUid,
    shard: &Shard,
    record: &RecordOut,
    keys: &mut BTreeMap<DataKeyId, Arc<OpenKey>>,
) -> Result<(), ApiError> {
    if record.partition_key.is_some() {
        return Ok(());
    }
    let by = SealedBy::of(&record.data).map_err(|reason| damaged(stream, shard, record.counter, reason))?;
    if keys.contains_key(&by.data_key) {
        return Ok(());
    }
    let stored = stored_key(gateway, stream, by.data_key).await?;
    let stored = stored.ok_or_else(|| damaged(stream, shard, record.counter, NotSealed::Damaged))?;
    let key = gateway.data_keys.open(&*gateway.options.kms, stream, &stored, &gateway.env).await;
    keys.insert(by.data_key, key.map_err(|error| kms_failed(gateway, stream, &error))?);
    Ok(())
}

/// Opens records up to the first that does not open, and tells why that one does not.
async fn open_all(
    gateway: &Gateway,
    shard: &Shard,
    keys: BTreeMap<DataKeyId, Arc<OpenKey>>,
    records: Vec<RecordOut>,
) -> Result<(Vec<Record>, Option<Unopened>), ApiError> {
    let opening = Opening { shard: *shard, keys, record_keys: HashMap::new(), memory: gateway.options.memory.clone() };
    let sealed = records.iter().filter(|record| record.partition_key.is_none());
    if sealed.map(|record| record.data.len()).sum::<usize>() <= IN_PLACE_BYTES_MAX {
        return Ok(opening.all(records));
    }
    let work = blocking(move || opening.all(records)).await;
    work.map_err(|error| node_failed(&NodeError::Corrupt { reason: error.to_string() }))
}

/// A data key as the catalog has it. One that this node does not know yet is asked for.
async fn stored_key(gateway: &Gateway, stream: StreamUid, id: DataKeyId) -> Result<Option<StreamKey>, ApiError> {
    let look = || gateway.view.load().map.stream(stream).and_then(|map| map.data_key(id).cloned());
    match look() {
        Some(key) => Ok(Some(key)),
        None => gateway.refresh().await.map(|()| look()),
    }
}

fn damaged(stream: StreamUid, shard: &Shard, counter: Counter, reason: NotSealed) -> ApiError {
    let reason = format!("stream {stream}, {}, record {}: {reason}", shard.id, counter.bits());
    node_failed(&NodeError::Corrupt { reason })
}

/// Why a record is not given.
enum Unopened {
    NoMemory(BudgetSpent),
    Damaged { counter: Counter, reason: NotSealed },
}

struct Opening {
    shard: Shard,
    keys: BTreeMap<DataKeyId, Arc<OpenKey>>,
    /// Derived once for all records of a sealer.
    record_keys: HashMap<SealedBy, RecordKey>,
    memory: MemoryBudget,
}

impl Opening {
    /// Opens stretch by stretch, up to the first record that does not open; what is opened is let go of.
    fn all(mut self, records: Vec<RecordOut>) -> (Vec<Record>, Option<Unopened>) {
        let mut readable = Vec::with_capacity(records.len());
        let mut records = records.into_iter();
        while !records.as_slice().is_empty() {
            let mut bytes = 0;
            let stretch: Vec<RecordOut> = std::iter::from_fn(|| {
                let record = if bytes < STRETCH_BYTES { records.next() } else { None };
                bytes += record.as_ref().filter(|record| record.partition_key.is_none()).map_or(0, room);
                record
            })
            .collect();
            if let Err(unopened) = self.stretch(stretch, bytes, &mut readable) {
                return (readable, Some(unopened));
            }
        }
        (readable, None)
    }

    fn stretch(
        &mut self,
        mut stretch: Vec<RecordOut>,
        bytes: usize,
        readable: &mut Vec<Record>,
    ) -> Result<(), Unopened> {
        let charge = self.memory.charge(answer_cost(bytes)).map_err(Unopened::NoMemory)?;
        let (mut opened, mut places, mut start, mut damage) = (vec![0; bytes], Vec::new(), 0, None);
        for (place, record) in stretch.iter().enumerate().filter(|(_, record)| record.partition_key.is_none()) {
            let end = start + room(record);
            match self.open(&record.data, &mut opened[start..end]) {
                Ok((data, key)) => places.push((start..start + data, start + data..start + data + key)),
                Err(reason) => {
                    damage = Some((place, Unopened::Damaged { counter: record.counter, reason }));
                    break;
                }
            }
            start = end;
        }
        let damage = damage.map(|(place, unopened)| {
            stretch.truncate(place);
            unopened
        });
        let (opened, mut places) = (charge.hold(Bytes::from(opened)), places.into_iter());
        readable.extend(stretch.into_iter().map(|record| {
            let place = if record.partition_key.is_none() { places.next() } else { None };
            let opened = place.map(|(data, key)| (opened.slice(data), opened.slice(key)));
            numbered(&self.shard, record, opened)
        }));
        damage.map_or(Ok(()), Err)
    }

    fn open(&mut self, record: &[u8], out: &mut [u8]) -> Result<(usize, usize), NotSealed> {
        let by = SealedBy::of(record)?;
        let keys = &self.keys;
        let record_key = self.record_keys.entry(by).or_insert_with(|| {
            let key = keys.get(&by.data_key).expect("the key of every sealed record was asked for");
            RecordKey::derive(&key.data_key, by, key.stream)
        });
        record_key.open(record, out)
    }
}

/// A record of `shard` as readers get it; of a sealed one, with the data and the partition key that were
/// inside.
fn numbered(shard: &Shard, record: RecordOut, opened: Option<(Bytes, Bytes)>) -> Record {
    let is_encrypted = opened.is_some();
    let plain = record.partition_key.map(|key| (record.data, key));
    let (data, partition_key) = opened.or(plain).expect("what is sealed was opened");
    let sequence_number = SequenceNumber::of_record(shard.epoch(), record.counter, record.arrival);
    Record { sequence_number, arrival: record.arrival, data, partition_key, is_encrypted }
}

fn room(record: &RecordOut) -> usize {
    opened_bytes(&record.data)
}
