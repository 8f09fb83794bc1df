//! Simulated producers, and the state that all clients share. Clients run on their own host and send each request to a
//! random node.

use crate::client_port::{ClientPort, NoResponse};
use crate::history::{History, digest};
use crate::node::Serving;
use crate::plan::Plan;
use anabranch_checker::{Event, Sequence};
use anabranch_service::{
    ApiError, CreateStream, ErrorCode, Kinesis, Principal, PutEntry, PutRecords, PutRecordsOutput, RequestContext,
    StreamSelector,
};
use anabranch_types::{AccountId, HashKey, PartitionKey, Region, RequestId, SequenceNumber, ShardId, StreamName};
use bytes::Bytes;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use std::num::NonZeroU32;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

/// How long a client waits for a response.
pub const RESPONSE_TIMEOUT: Duration = Duration::from_secs(12);
pub const REQUEST_DEADLINE: Duration = Duration::from_secs(10);

/// The state that all clients share.
#[derive(Clone)]
pub struct World {
    pub plan: Arc<Plan>,
    pub ports: Vec<ClientPort>,
    pub history: History,
}

/// A record to write. Its text starts with its operation number.
pub struct Record {
    pub op: u64,
    key: String,
    text: Vec<u8>,
}

pub enum PutOutcome {
    /// Acknowledged.
    Stored { shard: ShardId, sequence: Sequence },
    /// It may be stored.
    Unknown,
    /// It is certainly not stored.
    NotStored,
}

/// The data bytes of records, by outcome.
#[derive(Debug, Clone, Copy, Default)]
pub struct PutBytes {
    pub stored: u64,
    pub unknown: u64,
    pub rejected: u64,
}

impl PutBytes {
    pub fn is_all_stored(&self) -> bool {
        self.unknown == 0 && self.rejected == 0
    }
}

/// The stream whose records are checked.
pub fn stream() -> StreamSelector {
    StreamSelector::by_name(stream_name())
}

pub fn stream_name() -> StreamName {
    StreamName::new("orders").expect("a valid name")
}

/// Builds the context of a client request on `serving`.
pub fn context(serving: &Serving, request: RequestId) -> RequestContext {
    RequestContext {
        request_id: request,
        principal: Principal::of_access_key("simulated"),
        account: AccountId::DEFAULT,
        region: Region::parse("eu-west-1").expect("a region"),
        deadline: serving.env.clock.monotonic() + REQUEST_DEADLINE,
        numbering: anabranch_service::Numbering::None,
        spans: std::collections::BTreeMap::new(),
        stream_uid: None,
        outflow: None,
    }
}

impl World {
    /// Picks a random node.
    pub fn any_node(&self, rng: &mut StdRng) -> &ClientPort {
        &self.ports[rng.random_range(0..self.ports.len())]
    }

    /// Creates the stream, retrying until it exists.
    pub async fn create_stream(&self) {
        let mut rng = self.plan.random_for("create stream");
        let shard_count = NonZeroU32::new(self.plan.shards).expect("one at least");
        loop {
            let request = RequestId(rng.random());
            let created = self.any_node(&mut rng).call(RESPONSE_TIMEOUT, move |serving| async move {
                let request_context = context(&serving, request);
                let create = CreateStream::provisioned(stream_name(), shard_count);
                serving.gateway.create_stream(&request_context, create).await.map_err(|error| error.code)
            });
            match created.await {
                Ok(Ok(()) | Err(ErrorCode::ResourceInUse)) => return,
                other => tracing::info!(?other, "the stream does not exist yet"),
            }
            tokio::time::sleep(Duration::from_millis(500)).await;
        }
    }

    /// Writes records until `stop` is set.
    pub async fn produce(self, producer: usize, stop: Arc<AtomicBool>) {
        let mut rng = self.plan.random_for(&format!("producer {producer}"));
        while !stop.load(Ordering::Relaxed) {
            let pause_ms = rng.random_range(1..=self.plan.pause_max.as_millis() as u64);
            tokio::time::sleep(Duration::from_millis(pause_ms)).await;
            let count = rng.random_range(1..=self.plan.records_max);
            let keys = (0..count).map(|_| format!("p{producer}-k{}", rng.random_range(0..self.plan.keys))).collect();
            self.put(&mut rng, producer, keys, None).await;
        }
    }

    /// Puts one record per key in a single request. Returns whether all were acknowledged. `hash_key` overrides
    /// routing.
    pub async fn put(&self, rng: &mut StdRng, producer: usize, keys: Vec<String>, hash_key: Option<HashKey>) -> bool {
        self.put_and_count(rng, producer, keys, hash_key).await.is_all_stored()
    }

    /// Like [`World::put`], but returns the bytes of each outcome.
    pub async fn put_and_count(
        &self,
        rng: &mut StdRng,
        producer: usize,
        keys: Vec<String>,
        hash_key: Option<HashKey>,
    ) -> PutBytes {
        let request = RequestId(rng.random());
        let records: Vec<Record> = keys.into_iter().map(|key| self.begin_put(rng, producer, key)).collect();
        let entries: Vec<PutEntry> = records.iter().map(|record| entry(record, hash_key)).collect();
        let put = self.any_node(rng).call(RESPONSE_TIMEOUT, move |serving| async move {
            let request_context = context(&serving, request);
            serving.gateway.put_records(&request_context, PutRecords { stream: stream(), entries }).await
        });
        let outcomes = outcomes(put.await, records.len());
        tracing::debug!(producer, count = records.len(), outcomes = %summary(&outcomes), "put");
        let mut bytes = PutBytes::default();
        for (Record { op, text, .. }, outcome) in records.into_iter().zip(outcomes) {
            let (count, event) = match outcome {
                PutOutcome::Stored { shard, sequence } => {
                    (&mut bytes.stored, Event::Stored { op, shard: shard.0, sequence })
                }
                PutOutcome::Unknown => (&mut bytes.unknown, Event::Unknown { op }),
                PutOutcome::NotStored => (&mut bytes.rejected, Event::Refused { op }),
            };
            *count += text.len() as u64;
            self.history.record(event);
        }
        bytes
    }

    /// Creates a record, and adds the start of its put to the history.
    pub fn begin_put(&self, rng: &mut StdRng, producer: usize, key: String) -> Record {
        let op = self.history.next_op();
        let begin = format!("{op}-");
        let bytes = rng.random_range(begin.len()..=begin.len().max(self.plan.record_bytes_max));
        let mut text = vec![0_u8; bytes];
        StdRng::seed_from_u64(op).fill(&mut text[..]);
        // Records that must fill a link stay random. The others shrink to about half.
        if self.plan.record_bytes_max < crate::load::RECORD_BYTES_MAX {
            text.iter_mut().for_each(|byte| *byte = b'a' + *byte % 16);
        }
        text[..begin.len()].copy_from_slice(begin.as_bytes());
        let (client, digest, bytes) = (producer as u64, digest(&text), (key.len() + text.len()) as u64);
        self.history.record(Event::Put { op, client, key: key.clone(), digest, bytes });
        Record { op, key, text }
    }
}

pub fn entry(record: &Record, explicit_hash_key: Option<HashKey>) -> PutEntry {
    let partition_key = PartitionKey::new(record.key.clone()).expect("a short key");
    PutEntry { data: Bytes::from(record.text.clone()), partition_key, explicit_hash_key }
}

/// The operation number at the start of a record's data. A record without one matches no put.
pub fn op_of(data: &[u8]) -> u64 {
    String::from_utf8_lossy(data).split('-').next().and_then(|op| op.parse().ok()).unwrap_or(u64::MAX)
}

/// Converts a sequence number to the checker's decimal form.
pub fn sequence(number: SequenceNumber) -> Sequence {
    number.to_string().parse().expect("a decimal number")
}

pub fn outcomes(response: Result<Result<PutRecordsOutput, ApiError>, NoResponse>, count: usize) -> Vec<PutOutcome> {
    match response {
        Err(NoResponse::NotSent) => (0..count).map(|_| PutOutcome::NotStored).collect(),
        Err(NoResponse::Unknown) | Ok(Err(_)) => (0..count).map(|_| PutOutcome::Unknown).collect(),
        Ok(Ok(output)) => output
            .results
            .into_iter()
            .map(|result| match result {
                Ok(stored) => PutOutcome::Stored { shard: stored.shard, sequence: sequence(stored.sequence_number) },
                // Definitely not written: the record was throttled, or no leader was available.
                Err(error)
                    if [ErrorCode::ProvisionedThroughputExceeded, ErrorCode::ServiceUnavailable]
                        .contains(&error.code) =>
                {
                    PutOutcome::NotStored
                }
                Err(_) => PutOutcome::Unknown,
            })
            .collect(),
    }
}

/// Formats one character per record.
fn summary(outcomes: &[PutOutcome]) -> String {
    let letter = |outcome: &PutOutcome| match outcome {
        PutOutcome::Stored { .. } => 's',
        PutOutcome::Unknown => '?',
        PutOutcome::NotStored => '-',
    };
    outcomes.iter().map(letter).collect()
}
