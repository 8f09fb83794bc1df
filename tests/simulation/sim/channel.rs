//! Archives the stream of `distribution.rs` through the faults, and checks the bucket against the producers' results.

use crate::bucket::{BUCKET, DEAD_LETTER_PREFIX, HAS_FAULTS, contents};
use crate::client::{RESPONSE_TIMEOUT, World, context};
use crate::distribution::{Sent, events, events_name};
use crate::node::Serving;
use crate::phases::Phase;
use anabranch_service::{
    ApiError, ChannelDelivery, CreateChannel, CreateStream, DescribeChannel, ErrorCode, Kinesis, ListChannels,
};
use anabranch_types::{
    AccountId, AttachmentArn, ChannelCompression, ChannelLogging, ChannelSettings, ConsumerName, RecordFormat,
    RequestId, S3Bucket, StorageClass, StreamMode,
};
use futures::future::{join, join_all};
use rand::RngExt;
use rand::rngs::StdRng;
use std::collections::BTreeSet;
use std::num::NonZeroU32;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

const PRODUCERS: usize = 3;
const PAUSE: Duration = Duration::from_millis(500);
/// How long a healed cluster may take to deliver the last records.
const DELIVERY_MAX: Duration = Duration::from_secs(60);

impl World {
    /// The set is empty in a run without a channel.
    pub fn spawn_channel(&self, stop: &Arc<AtomicBool>, phase: &watch::Receiver<Phase>) -> JoinSet<()> {
        let mut clients = JoinSet::new();
        if self.plan.has_channel() {
            clients.spawn_local(self.clone().use_channel(Arc::clone(stop), phase.clone()));
        }
        clients
    }

    /// Creates the stream and its channel, retrying until both exist.
    async fn create_channel(&self) -> AttachmentArn {
        let mut rng = self.plan.random_for("create channel");
        loop {
            let requests = [RequestId(rng.random()), RequestId(rng.random())];
            let found =
                self.any_node(&mut rng).call(RESPONSE_TIMEOUT, move |serving| find_or_create(serving, requests));
            match found.await {
                Ok(Ok(channel)) => return channel,
                other => tracing::info!(?other, "the channel is not available yet"),
            }
            sleep(PAUSE).await;
        }
    }

    /// Writes until `stop` is set. Returns once the converged cluster has delivered everything.
    async fn use_channel(self, stop: Arc<AtomicBool>, mut phase: watch::Receiver<Phase>) {
        let channel = self.create_channel().await;
        let producers = join_all((0..PRODUCERS).map(|producer| self.produce_events(producer, &stop)));
        let (sent, ()) = join(producers, self.change_distribution(&stop)).await;
        let mut sent: Sent = sent.into_iter().flatten().collect();
        HAS_FAULTS.store(false, Ordering::Relaxed);
        drop(phase.wait_for(|phase| *phase >= Phase::Converged).await);
        sent.extend(self.use_each_distribution().await);

        let mut rng = self.plan.random_for("channel status");
        let deadline = Instant::now() + DELIVERY_MAX;
        loop {
            let status = self.delivery_status(&mut rng, channel.clone()).await;
            let Err(unfinished) = self.check_bucket(&sent, status) else { return };
            assert!(Instant::now() < deadline, "the channel did not finish: {unfinished}");
            sleep(PAUSE).await;
        }
    }

    async fn delivery_status(&self, rng: &mut StdRng, channel: AttachmentArn) -> Option<ChannelDelivery> {
        let request = RequestId(rng.random());
        let described = self.any_node(rng).call(RESPONSE_TIMEOUT, move |serving| async move {
            serving.gateway.describe_channel(&context(&serving, request), DescribeChannel { channel }).await
        });
        described.await.ok()?.ok()?.delivery
    }

    /// Panics on a violation that more time cannot fix, and returns any other.
    fn check_bucket(&self, sent: &Sent, status: Option<ChannelDelivery>) -> Result<(), String> {
        let (records, dead_letters) = contents();
        assert!(records.iter().all(|text| text.parse::<u64>().is_ok()), "an invalid event is among the records");
        assert!(dead_letters.iter().all(|text| text.parse::<u64>().is_err()), "a valid event is a dead letter");
        let mut stored: BTreeSet<&str> = BTreeSet::new();
        for text in records.iter().chain(&dead_letters) {
            assert!(stored.insert(text.as_str()), "event {text} is in the bucket twice");
            assert!(sent.contains_key(text), "event {text} is in the bucket, but was rejected or never sent");
        }
        if let Some((text, shard)) =
            sent.iter().find(|(text, shard)| shard.is_some() && !stored.contains(text.as_str()))
        {
            return Err(format!("event {text} of {shard:?} is not in the bucket; {status:?}"));
        }
        let Some(status) = status else { return Err("its status is unavailable".to_owned()) };
        // A wrong clock can make a cursor look older than the retention.
        let reports_loss = status.expired_records > 0 || (status.expired.is_some() && !self.plan.has_clock_jumps());
        assert!(!reports_loss, "the channel reports a loss: {status:?}");
        let counts = [records.len() as u64, dead_letters.len() as u64];
        let is_idle = status.lag.is_zero() && status.failure.is_none();
        if is_idle && counts == [status.delivered_records, status.dead_letter_records] {
            return Ok(());
        }
        Err(format!("the bucket has {counts:?} records and dead letters; {status:?}"))
    }
}

async fn find_or_create(serving: Arc<Serving>, requests: [RequestId; 2]) -> Result<AttachmentArn, ApiError> {
    let call = context(&serving, requests[0]);
    if let Some(channel) = serving.gateway.list_channels(&call, ListChannels::default()).await?.attachments.pop() {
        return Ok(channel.arn);
    }
    let stream =
        CreateStream { mode: StreamMode::OnDemand, ..CreateStream::provisioned(events_name(), NonZeroU32::MIN) };
    if let Err(error) = serving.gateway.create_stream(&call, stream).await
        && error.code != ErrorCode::ResourceInUse
    {
        return Err(error);
    }
    let name = ConsumerName::new("archive").expect("a valid name");
    let create = CreateChannel { name, stream: events(), settings: settings(), tags: Default::default() };
    serving.gateway.create_channel(&context(&serving, requests[1]), create).await.map(|channel| channel.arn)
}

fn settings() -> ChannelSettings {
    let bucket = S3Bucket { name: BUCKET.to_owned(), owner: AccountId::DEFAULT };
    ChannelSettings {
        role_arn: "arn:aws:iam::000000000000:role/delivery".to_owned(),
        format: RecordFormat::Json,
        freshness: Duration::from_secs(10),
        bucket: bucket.clone(),
        key_template: "records/!{HH}".to_owned(),
        storage_class: StorageClass::Standard,
        compression: ChannelCompression::None,
        dead_letter_bucket: bucket,
        dead_letter_prefix: DEAD_LETTER_PREFIX.to_owned(),
        kms_key: None,
        logging: ChannelLogging::default(),
    }
}
