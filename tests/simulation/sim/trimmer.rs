//! A client that writes, trims and reads a tiered stream with one shard and a cap. It keeps its own records, because
//! the checker allows no trim.

use crate::client::{RESPONSE_TIMEOUT, World};
use crate::ledger::{Ledger, new_context};
use crate::node::Serving;
use crate::phases::{Phase, reach};
use crate::tier::LOCAL_RETENTION;
use anabranch_service::{
    ApiError, CreateStream, ErrorCode, GetRecords, GetShardIterator, IteratorStart, Kinesis, PutEntry, PutRecords,
    StreamSelector, TrimPoint, TrimStream, UpdateLocalRetention, UpdateStreamCap,
};
use anabranch_types::{Counter, PartitionKey, SequenceNumber, ShardId, StreamCap, StreamName};
use bytes::Bytes;
use rand::RngExt;
use rand::rngs::StdRng;
use rand::seq::IndexedRandom;
use std::collections::BTreeSet;
use std::num::{NonZeroU32, NonZeroU64};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::sleep;

const PAUSE: Duration = Duration::from_millis(200);
const RECORD_BYTES: usize = 200;
/// About what the disks hold if no release is late.
const CAP_BYTES: NonZeroU64 = NonZeroU64::new(2 << 10).expect("it is not zero");

struct Trimmer {
    world: World,
    rng: StdRng,
    acknowledged: Ledger,
    /// The data of the puts without a result.
    unknown: BTreeSet<Bytes>,
    /// The records below this counter may be gone.
    attempted_trim: Counter,
    /// The records below this counter must be gone.
    acknowledged_trim: Counter,
}

impl World {
    /// Runs during the faults, and checks the stream once more when the cluster has converged.
    pub async fn use_trims(self, mut phase: watch::Receiver<Phase>) {
        let mut client = Trimmer {
            rng: self.plan.random_for("trimmer"),
            world: self,
            acknowledged: Ledger::new(),
            unknown: BTreeSet::new(),
            attempted_trim: Counter::ZERO,
            acknowledged_trim: Counter::ZERO,
        };
        while !client.set_up().await {
            sleep(PAUSE).await;
        }
        while *phase.borrow() < Phase::Healed {
            client.put().await;
            if client.rng.random_ratio(1, 10) {
                client.trim().await;
            }
            if client.rng.random_ratio(1, 20) {
                client.check().await;
            }
            sleep(PAUSE).await;
        }
        reach(&mut phase, Phase::Converged).await;
        // Releases must take the stream below its cap.
        while !client.put().await {
            sleep(PAUSE).await;
        }
        while !client.check().await {
            sleep(PAUSE).await;
        }
    }
}

impl Trimmer {
    async fn set_up(&mut self) -> bool {
        let result = self.world.any_node(&mut self.rng).call(RESPONSE_TIMEOUT, set_up).await;
        tracing::debug!(?result, "set up the trimmed stream");
        matches!(result, Ok(Ok(())))
    }

    /// Returns whether the record was acknowledged.
    async fn put(&mut self) -> bool {
        let mut bytes = vec![0_u8; RECORD_BYTES];
        self.rng.fill(&mut bytes[..]);
        let data = Bytes::from(bytes);
        let sent = data.clone();
        let result = self.world.any_node(&mut self.rng).call(RESPONSE_TIMEOUT, move |serving| put(serving, sent)).await;
        match result {
            Ok(Ok(number)) => {
                let is_newest = self.acknowledged.keys().all(|earlier| earlier.counter < number.counter);
                assert!(is_newest, "the trimmed stream issued {number} out of order");
                self.acknowledged.insert(number, data);
                return true;
            }
            Ok(Err(error)) if error.code == ErrorCode::ProvisionedThroughputExceeded => {
                tracing::info!(%error, "a put to the trimmed stream was throttled");
            }
            _ => self.unknown.extend([data]),
        }
        false
    }

    /// The cut can be among released, uploaded or only local records.
    async fn trim(&mut self) {
        let kept = Vec::from_iter(self.acknowledged.keys().copied().filter(|own| own.counter > self.attempted_trim));
        let Some(&number) = kept.choose(&mut self.rng) else { return };
        self.attempted_trim = number.counter;
        let trimmed = self.world.any_node(&mut self.rng).call(RESPONSE_TIMEOUT, move |serving| async move {
            let trim = TrimStream { stream: stream(), before: TrimPoint::SequenceNumber(number) };
            serving.gateway.trim_stream(&new_context(&serving), trim).await
        });
        let result = trimmed.await;
        if matches!(result, Ok(Ok(_))) {
            self.acknowledged_trim = number.counter;
            tracing::info!(%number, "the client trimmed a tiered stream");
        }
    }

    /// Reads the whole stream. Returns false if a request failed.
    async fn check(&mut self) -> bool {
        let result = self.world.any_node(&mut self.rng).call(RESPONSE_TIMEOUT, read).await;
        let Ok(Ok(found)) = result else { return false };
        let is_ordered = found.windows(2).all(|pair| pair[0].0.counter < pair[1].0.counter);
        assert!(is_ordered, "the trimmed stream repeats or reorders records");
        let found = Ledger::from_iter(found);
        for (number, data) in &found {
            assert!(number.counter >= self.acknowledged_trim, "{number} was read after its trim");
            let was_put = self.acknowledged.get(number).map_or(self.unknown.contains(data), |own| own == data);
            assert!(was_put, "{number} of the trimmed stream was throttled, changed or stored twice");
        }
        for number in self.acknowledged.keys().filter(|own| own.counter >= self.attempted_trim) {
            assert!(found.contains_key(number), "the trimmed stream has lost {number}, which no trim covers");
        }
        true
    }
}

fn name() -> StreamName {
    StreamName::new("trimmed").expect("a valid name")
}

fn stream() -> StreamSelector {
    StreamSelector::by_name(name())
}

async fn set_up(serving: Arc<Serving>) -> Result<(), ApiError> {
    let gateway = &serving.gateway;
    let create = CreateStream::provisioned(name(), NonZeroU32::MIN);
    let created = gateway.create_stream(&new_context(&serving), create).await;
    if created.as_ref().is_err_and(|error| error.code != ErrorCode::ResourceInUse) {
        return created;
    }
    let tiering = UpdateLocalRetention { stream: stream(), local_retention: Some(LOCAL_RETENTION) };
    gateway.update_local_retention(&new_context(&serving), tiering).await?;
    let cap = UpdateStreamCap { stream: stream(), cap: StreamCap::Custom { bytes: CAP_BYTES } };
    gateway.update_stream_cap(&new_context(&serving), cap).await
}

/// Puts a single record. Each replica rewrites a chunk that spans a cut at its own time, so their bytes would differ.
async fn put(serving: Arc<Serving>, data: Bytes) -> Result<SequenceNumber, ApiError> {
    let partition_key = PartitionKey::new("trimmed".to_owned()).expect("a short key");
    let put = PutRecords { stream: stream(), entries: vec![PutEntry { data, partition_key, explicit_hash_key: None }] };
    let mut output = serving.gateway.put_records(&new_context(&serving), put).await?;
    Ok(output.results.remove(0)?.sequence_number)
}

async fn read(serving: Arc<Serving>) -> Result<Vec<(SequenceNumber, Bytes)>, ApiError> {
    let get = GetShardIterator { stream: stream(), shard: ShardId(0).to_string(), start: IteratorStart::TrimHorizon };
    let mut next = Some(serving.gateway.get_shard_iterator(&new_context(&serving), get).await?);
    let mut found = Vec::new();
    while let Some(iterator) = next {
        let get = GetRecords { iterator, limit: None, stream_arn: None, bytes_max: None };
        let output = serving.gateway.get_records(&new_context(&serving), get).await?;
        found.extend(output.records.iter().map(|record| (record.sequence_number, record.data.clone())));
        let is_at_tip = output.records.is_empty() && output.millis_behind_latest == 0;
        next = if is_at_tip { None } else { output.next };
    }
    Ok(found)
}
