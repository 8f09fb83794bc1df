//! A fake Kinesis service for the tests of the API frontends and for the fuzzers. It needs the feature `testing`.

use crate::*;
use anabranch_types::{
    AttachmentArn, AttachmentId, AttachmentKind, ConsumerName, Holder, QueuePosition, QueueSettings, S3Bucket,
    StreamArn, StreamUid, Tags, Timestamp,
};
use futures::future::{pending, ready};
use parking_lot::Mutex;
use std::any::Any;
use std::collections::VecDeque;
use std::fmt::Debug;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

/// The results of [`Subscription::next_event`], in order.
pub type Events = VecDeque<Result<Option<SubscribeToShardEvent>, ApiError>>;

type Respond<Request, Output> = dyn Fn(Request) -> Call<'static, Output> + Send + Sync;

/// How [`FakeKinesis`] responds to one operation. A test can replace it at any time.
///
/// By default, an operation without output succeeds, and any other fails with `InternalFailure`.
pub struct Handler<Request, Output>(Mutex<Arc<Respond<Request, Output>>>);

impl<Request: Send + 'static, Output: Send + 'static> Handler<Request, Output> {
    /// Responds with a future, which may wait.
    pub fn handle(&self, respond: impl Fn(Request) -> Call<'static, Output> + Send + Sync + 'static) {
        *self.0.lock() = Arc::new(respond);
    }

    /// Responds at once.
    pub fn respond(&self, respond: impl Fn(Request) -> Result<Output, ApiError> + Send + Sync + 'static) {
        self.handle(move |request| Box::pin(ready(respond(request))));
    }

    /// Responds to every request with `output`.
    pub fn returns(&self, output: Output)
    where
        Output: Clone + Sync,
    {
        self.respond(move |_| Ok(output.clone()));
    }

    /// Never responds.
    pub fn hang(&self) {
        self.handle(|_| Box::pin(pending()));
    }
}

impl<Request: 'static, Output: Send + 'static> Default for Handler<Request, Output> {
    fn default() -> Self {
        Handler(Mutex::new(Arc::new(|_| {
            let unit: Box<dyn Any> = Box::new(());
            let missing = |_| ApiError::new(ErrorCode::InternalFailure, "the test set no handler for this operation");
            Box::pin(ready(unit.downcast().map(|output| *output).map_err(missing)))
        })))
    }
}

/// The request is kept as text, because a clone would hold the memory that the frontend has charged for it.
struct Received {
    operation: &'static str,
    context: RequestContext,
    request: String,
}

macro_rules! fake_kinesis {
    (@request $name:ident) => { () };
    (@request $name:ident $request:ident) => { $name };
    ($(
        $(#[$doc:meta])*
        $name:ident $attributes:tt $subject:ident::$method:ident($($request:ident)?) -> $output:ty;
    )*) => {
        /// Records each call, and passes it to the [`Handler`] in the field of the operation's name.
        #[derive(Default)]
        pub struct FakeKinesis {
            $(pub $method: Handler<fake_kinesis!(@request $name $($request)?), $output>,)*
            pub dry_run: Handler<DryRun, ()>,
            /// The record size limit of every stream. Zero means that it is unknown.
            pub record_bytes_max: Arc<AtomicU64>,
            received: Mutex<Vec<Received>>,
        }

        impl Kinesis for FakeKinesis {
            $(
                fn $method<'a>(&'a self, context: &'a RequestContext, $($request: $name)?) -> Call<'a, $output> {
                    Box::pin(self.call(stringify!($name), &self.$method, context, ($($request)?)))
                }
            )*

            fn record_bytes_max(&self, _: &RequestContext, _: &StreamSelector) -> Option<u64> {
                Some(self.record_bytes_max.load(Ordering::Relaxed)).filter(|bytes| *bytes > 0)
            }

            fn dry_run<'a>(&'a self, context: &'a RequestContext, request: DryRun) -> Call<'a, ()> {
                Box::pin(self.call("DryRun", &self.dry_run, context, request))
            }

            fn open_puts<'a>(&'a self, context: &'a RequestContext, stream: StreamSelector) -> Call<'a, StreamUid> {
                let request = DescribeStreamSummary { stream };
                Box::pin(async move { Ok(self.describe_stream_summary(context, request).await?.uid) })
            }

            fn get_chunks<'a>(
                &'a self,
                context: &'a RequestContext,
                request: GetRecords,
            ) -> Call<'a, GetRecordsOutput<ReadRecords>> {
                Box::pin(async move { Ok(self.get_records(context, request).await?.map_records(pack)) })
            }

            fn follow<'a>(&'a self, _: &'a RequestContext, iterator: ShardIterator) -> Call<'a, FollowPages> {
                Box::pin(async move { Ok(pages_from(Arc::clone(&self.get_records.0.lock()), iterator)) })
            }
        }
    };
}

all_operations!(fake_kinesis);

impl FakeKinesis {
    /// The `Debug` output of every request, in order. It is `()` for an operation without parameters.
    pub fn seen(&self) -> Vec<String> {
        self.received.lock().iter().map(|call| call.request.clone()).collect()
    }

    /// The context of every call, in order.
    pub fn contexts(&self) -> Vec<RequestContext> {
        self.received.lock().iter().map(|call| call.context.clone()).collect()
    }

    /// The number of calls of the operation with this name.
    pub fn count(&self, operation: &str) -> usize {
        self.received.lock().iter().filter(|call| call.operation == operation).count()
    }

    pub fn forget_calls(&self) {
        self.received.lock().clear();
    }

    /// Responds to the operations that manage queues and channels. A new channel has the requested settings.
    pub fn serve_attachments(&self) {
        let settings = QueueSettings {
            position: QueuePosition::TrimHorizon,
            start: Timestamp::from_millis(1_742_000_000_045),
            visibility_timeout: Duration::from_secs(30),
            max_receive_count: None,
        };
        let queue = attached(AttachmentKind::Queue, settings);
        let bucket = S3Bucket { name: "archive".to_owned(), owner: queue.arn.account };
        let role = "arn:aws:iam::000000000042:role/delivery".to_owned();
        let channel = attached(AttachmentKind::Channel, default_channel_settings(role, bucket));
        let page = |kind| AttachmentPage { attachments: vec![attached(kind, ())], next_token: Some("more".to_owned()) };
        self.create_queue.returns(queue.clone());
        self.describe_queue.returns(queue.clone());
        self.update_queue.returns(queue);
        self.list_queues.returns(page(AttachmentKind::Queue));
        self.create_channel.respond(|request| Ok(attached(AttachmentKind::Channel, request.settings)));
        self.describe_channel.returns(ChannelDescription {
            channel: channel.clone(),
            delivery: None,
            status_reason: None,
        });
        self.update_channel.returns(channel);
        self.list_channels.returns(page(AttachmentKind::Channel));
    }

    /// Accepts subscriptions. The next one delivers `events`.
    pub fn publish(&self, events: Events) {
        let events = Mutex::new(events);
        self.subscribe_to_shard.respond(move |_| Ok(subscription(std::mem::take(&mut *events.lock()))));
    }

    async fn call<Request: Debug, Output>(
        &self,
        operation: &'static str,
        handler: &Handler<Request, Output>,
        context: &RequestContext,
        request: Request,
    ) -> Result<Output, ApiError> {
        self.received.lock().push(Received { operation, context: context.clone(), request: format!("{request:?}") });
        let respond = Arc::clone(&handler.0.lock());
        respond(request).await
    }
}

fn attached<S>(kind: AttachmentKind, settings: S) -> Attached<S> {
    let stream = StreamArn::parse("arn:aws:kinesis:eu-west-1:000000000042:stream/orders").expect("an ARN");
    let arn = AttachmentArn { region: stream.region.clone(), account: stream.account, kind, id: AttachmentId(7) };
    let name = ConsumerName::new("jobs").expect("a name");
    let created = Timestamp::from_millis(1_742_000_000_045);
    Attached { name, arn, created, stream, stream_created: created, settings }
}

/// The pages that `read` returns from `iterator` on. It must wait at the tip.
fn pages_from(read: Arc<Respond<GetRecords, GetRecordsOutput>>, iterator: ShardIterator) -> FollowPages {
    Box::pin(futures::stream::try_unfold((read, Some(iterator)), |(read, iterator)| async move {
        let Some(iterator) = iterator else { return Ok(None) };
        let GetRecordsOutput { records, next, millis_behind_latest, child_shards, trimmed, grant } =
            read(GetRecords { iterator, limit: None, stream_arn: None, bytes_max: None }).await?;
        let page = FollowPage { records: pack(records), millis_behind_latest, child_shards, trimmed, grant };
        Ok(Some((page, (read, next))))
    }))
}

fn pack(records: Vec<Record>) -> ReadRecords {
    let unused = anabranch_types::ShardEpoch { created_s: 0, shard: anabranch_types::ShardId(0) };
    let epoch = records.first().map_or(unused, |first| first.sequence_number.epoch);
    let stored = records.into_iter().map(|Record { sequence_number, arrival, data, partition_key, .. }| {
        anabranch_types::RecordOut {
            counter: sequence_number.counter,
            arrival,
            partition_key: Some(partition_key),
            data,
        }
    });
    ReadRecords { epoch, chunks: stored.collect() }
}

/// A subscription that delivers `events` and then waits forever. `Ok(None)` ends it.
pub fn subscription(events: Events) -> Box<dyn Subscription> {
    Box::new(Playback(events))
}

struct Playback(Events);

impl Subscription for Playback {
    fn holder(&self) -> Holder {
        Holder::Stream(StreamUid(1))
    }

    fn next_event(&mut self) -> Call<'_, Option<SubscribeToShardEvent>> {
        Box::pin(async move {
            match self.0.pop_front() {
                Some(event) => event,
                None => pending().await,
            }
        })
    }
}
