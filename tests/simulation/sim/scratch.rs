//! A client that repeatedly creates a second stream, writes to it, raises its retention and deletes it.
//!
//! Its records first share buckets with those of the checked stream, so each deletion makes replicas rewrite buckets.
//! The later ones get buckets of another retention class. No request needs to succeed, and nothing reads the stream.

use crate::client::{RESPONSE_TIMEOUT, World, context};
use crate::node::Serving;
use crate::resharder::known;
use anabranch_service::{
    CreateStream, DeleteStream, ErrorCode, IncreaseStreamRetentionPeriod, Kinesis, PutEntry, PutRecords, StreamSelector,
};
use anabranch_types::{AccountId, GroupId, PartitionKey, RequestId, StreamName};
use bytes::Bytes;
use rand::RngExt;
use std::collections::BTreeSet;
use std::num::NonZeroU32;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

/// With this many shards per group, a stream is placed in every group, unless the nodes report limits.
const SHARDS_PER_GROUP: u32 = 4;
const RETENTION_HOURS: i64 = 7 * 24;
const RECORD: &[u8] = &[b'x'; 2_000];
const PAUSE: Duration = Duration::from_millis(200);
/// The life of one stream, with the number of requests of each step.
const STEPS: [(Step, usize); 5] =
    [(Step::Create, 1), (Step::Put, 12), (Step::RaiseRetention, 1), (Step::Put, 4), (Step::Delete, 2)];

#[derive(Debug, Clone, Copy)]
enum Step {
    Create,
    Put,
    RaiseRetention,
    Delete,
}

impl World {
    /// Runs until `stop` is set.
    pub async fn use_scratch_streams(self, stop: Arc<AtomicBool>) {
        let mut rng = self.plan.random_for("scratch");
        let steps = STEPS.into_iter().flat_map(|(step, times)| std::iter::repeat_n(step, times));
        for step in steps.cycle().take_while(|_| !stop.load(Ordering::Relaxed)) {
            let request = RequestId(rng.random());
            let call = self.any_node(&mut rng).call(RESPONSE_TIMEOUT, move |serving| execute(serving, request, step));
            let outcome = call.await;
            tracing::debug!(?step, ?outcome, "used the scratch stream");
            tokio::time::sleep(PAUSE).await;
        }
    }
}

fn name() -> StreamName {
    StreamName::new("scratch").expect("a valid name")
}

async fn execute(serving: Arc<Serving>, request: RequestId, step: Step) -> Result<(), ErrorCode> {
    let (call, gateway, stream) = (context(&serving, request), &serving.gateway, StreamSelector::by_name(name()));
    let done = match step {
        Step::Create => {
            let groups = serving.metadata.view().load().map.data_groups().count() as u32;
            let shards = NonZeroU32::new(groups * SHARDS_PER_GROUP).unwrap_or(NonZeroU32::MIN);
            gateway.create_stream(&call, CreateStream::provisioned(name(), shards)).await
        }
        Step::Put => {
            let entries = entries(&serving).ok_or(ErrorCode::ResourceNotFound)?;
            gateway.put_records(&call, PutRecords { stream, entries }).await.map(drop)
        }
        Step::RaiseRetention => {
            let longer = IncreaseStreamRetentionPeriod { stream, hours: RETENTION_HOURS };
            gateway.increase_stream_retention_period(&call, longer).await
        }
        Step::Delete => gateway.delete_stream(&call, DeleteStream { stream, enforce_consumer_deletion: true }).await,
    };
    done.map_err(|error| error.code)
}

/// One record for each group that the two streams share.
fn entries(serving: &Serving) -> Option<Vec<PutEntry>> {
    let mut groups: BTreeSet<GroupId> = known(serving)?.open_shards().map(|shard| shard.group).collect();
    let scratch = serving.metadata.view().load().map.stream_named(AccountId::DEFAULT, &name()).cloned()?;
    let entries = scratch.open_shards().filter(|shard| groups.remove(&shard.group)).map(|shard| PutEntry {
        data: Bytes::from_static(RECORD),
        partition_key: PartitionKey::new("scratch".to_owned()).expect("a short key"),
        explicit_hash_key: Some(shard.range.start()),
    });
    Some(entries.collect())
}
