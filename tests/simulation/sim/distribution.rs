//! The clients of a second stream, whose record distribution and shards change while producers resend their calls.
//!
//! `AUTO` keeps no order, so the checker cannot follow this stream. `channel.rs` checks its records instead.

use crate::client::{PutOutcome, RESPONSE_TIMEOUT, World, context, outcomes};
use crate::client_port::NoResponse;
use crate::node::Serving;
use anabranch_catalog::{BeginReshard, ReshardStep, Shard};
use anabranch_cluster::propose;
use anabranch_service::{
    Kinesis, Numbering, PutEntry, PutRecords, RequestContext, StreamSelector, UpdateStreamRecordDistributionStrategy,
};
use anabranch_types::limits::ON_DEMAND_SHARDS_INITIAL;
use anabranch_types::{AccountId, HashKey, PartitionKey, RecordDistribution, RequestId, ShardId, StreamName, WriterId};
use bytes::Bytes;
use rand::RngExt;
use rand::rngs::StdRng;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tokio::time::sleep;

const STRATEGIES: [RecordDistribution; 2] = [RecordDistribution::Auto, RecordDistribution::UserPartitionKey];
/// `AUTO` does not put this many records into one shard by chance.
const SPREAD_RECORDS: usize = 100;

/// The data of each record that may be stored, with its shard if it was acknowledged.
pub type Sent = BTreeMap<String, Option<ShardId>>;

pub fn events_name() -> StreamName {
    StreamName::new("events").expect("a valid name")
}

pub fn events() -> StreamSelector {
    StreamSelector::by_name(events_name())
}

impl World {
    pub async fn produce_events(&self, producer: usize, stop: &AtomicBool) -> Sent {
        let mut rng = self.plan.random_for(&format!("event producer {producer}"));
        let mut sent = Sent::new();
        while !stop.load(Ordering::Relaxed) {
            let count = rng.random_range(1..=self.plan.records_max);
            // A node that starts with a wrong clock shortens the window, so a resend may rightly be stored again.
            let attempts: usize = if self.plan.has_clock_jumps() { 1 } else { rng.random_range(1..=3) };
            sent.extend(self.put_events(&mut rng, count, attempts).await);
        }
        sent
    }

    /// Alternates between the strategies and reshards the stream, until `stop` is set.
    pub async fn change_distribution(&self, stop: &AtomicBool) {
        let mut rng = self.plan.random_for("distribution");
        for distribution in STRATEGIES.into_iter().cycle().take_while(|_| !stop.load(Ordering::Relaxed)) {
            sleep(Duration::from_millis(rng.random_range(200..=3_000))).await;
            if rng.random_ratio(1, 3) {
                let request = RequestId(rng.random());
                let outcome =
                    self.any_node(&mut rng).call(RESPONSE_TIMEOUT, move |serving| reshard(serving, request)).await;
                tracing::debug!(?outcome, "requested a reshard of the events");
            }
            if self.set_distribution(&mut rng, distribution).await {
                tracing::info!(?distribution, "changed the distribution during the faults");
            }
        }
    }

    /// Returns once each strategy has taken effect: only `AUTO` spreads the records of one key.
    pub async fn use_each_distribution(&self) -> Sent {
        let mut rng = self.plan.random_for("last distributions");
        let mut sent = Sent::new();
        for distribution in STRATEGIES {
            loop {
                if !self.set_distribution(&mut rng, distribution).await {
                    continue;
                }
                let more = self.put_events(&mut rng, SPREAD_RECORDS, 1).await;
                let shards: Vec<ShardId> = more.values().flatten().copied().collect();
                let is_spread = shards.iter().collect::<BTreeSet<_>>().len() > 1;
                sent.extend(more);
                if shards.len() == SPREAD_RECORDS && is_spread == (distribution == RecordDistribution::Auto) {
                    break;
                }
            }
        }
        sent
    }

    async fn set_distribution(&self, rng: &mut StdRng, distribution: RecordDistribution) -> bool {
        let request = RequestId(rng.random());
        let changed = self.any_node(rng).call(RESPONSE_TIMEOUT, move |serving| async move {
            let change = UpdateStreamRecordDistributionStrategy { stream: events(), distribution };
            serving.gateway.update_stream_record_distribution_strategy(&context(&serving, request), change).await
        });
        let is_changed = matches!(changed.await, Ok(Ok(())));
        // A call to a node that is cut off can fail without any time passing.
        sleep(Duration::from_millis(100)).await;
        is_changed
    }

    /// Sends one call with new records of one key, and repeats it as an SDK does after a lost response.
    async fn put_events(&self, rng: &mut StdRng, count: usize, attempts: usize) -> Sent {
        let writer = WriterId(rng.random());
        let key = format!("k{}", rng.random::<u8>());
        let texts: Vec<String> = (0..count).map(|_| text_of(self.history.next_op())).collect();
        let mut sent = Sent::new();
        for attempt in 1..=attempts {
            let request = RequestId(rng.random());
            // An abandoned attempt races with the next one.
            let abandons = attempt < attempts && rng.random_ratio(1, 3);
            let within = if abandons { Duration::from_millis(rng.random_range(1..=40)) } else { RESPONSE_TIMEOUT };
            let entries: Vec<PutEntry> = texts.iter().map(|text| entry(&key, text)).collect();
            let put = self.any_node(rng).call(within, move |serving| async move {
                let call = RequestContext { numbering: Numbering::ByPosition(writer), ..context(&serving, request) };
                Some(serving.gateway.put_records(&call, PutRecords { stream: events(), entries }).await)
            });
            let response = put.await.and_then(|response| response.ok_or(NoResponse::NotSent));
            for (text, outcome) in texts.iter().zip(outcomes(response, count)) {
                match outcome {
                    PutOutcome::Stored { shard, .. } => {
                        let earlier = sent.insert(text.clone(), Some(shard)).flatten();
                        assert!(
                            earlier.is_none_or(|other| other == shard),
                            "I13: event {text} is in {earlier:?} and {shard}"
                        );
                    }
                    PutOutcome::Unknown => {
                        sent.entry(text.clone()).or_insert(None);
                    }
                    PutOutcome::NotStored => {}
                }
            }
            if !abandons {
                sleep(Duration::from_millis(rng.random_range(1..=500))).await;
            }
        }
        sent
    }
}

/// One record in seven is not JSON.
fn text_of(op: u64) -> String {
    if op.is_multiple_of(7) { format!("invalid-{op}") } else { op.to_string() }
}

fn entry(key: &str, text: &str) -> PutEntry {
    let partition_key = PartitionKey::new(key.to_owned()).expect("a short key");
    PutEntry { data: Bytes::from(text.to_owned()), partition_key, explicit_hash_key: None }
}

/// Splits the first shard, or merges its halves again. Clients cannot reshard an on-demand stream.
async fn reshard(serving: Arc<Serving>, request: RequestId) -> anyhow::Result<()> {
    let map = serving.metadata.view().load().map.stream_named(AccountId::DEFAULT, &events_name()).cloned();
    let Some(map) = map else { anyhow::bail!("the node does not know the stream") };
    let shards: Vec<Shard> = map.open_shards().copied().collect();
    let step = if shards.len() > ON_DEMAND_SHARDS_INITIAL as usize {
        ReshardStep::Merge { parent: shards[0].id, adjacent: shards[1].id }
    } else {
        ReshardStep::Split { parent: shards[0].id, at: HashKey(shards[0].range.end().0 / 2) }
    };
    let begin =
        BeginReshard { uid: map.stream.uid, steps: vec![step], now: serving.env.now(), shard_limit: u32::MAX, request };
    propose(&serving.catalog, &begin).await??;
    Ok(())
}
