//! Implements the service trait for [`AuthorizedGateway`]. The table of operations gives each action and its resource.
//! A call that streams or waits must also end with its right, through `revocation.rs`.
//!
//! Source: AWS service authorization reference, actions defined by Amazon Kinesis Data Streams.

use super::authorized_gateway::AuthorizedGateway;
use super::puts;
use super::revocation::{RevocableSubscription, Right};
use crate::gateway::token_keys;
use crate::records::get_records::{self, Caller};
use crate::target::{Found, Target};
use crate::tokens::page::{self, Cursor};
use anabranch_policy::{Details, resource_warnings};
use anabranch_service::*;
use anabranch_types::{StreamUid, Tags};
use futures::future::BoxFuture;
use std::sync::Arc;

/// The most warnings that one PutResourcePolicy call logs.
const POLICY_WARNINGS_MAX: usize = 10;

/// The parameters of a request that conditions can test.
macro_rules! details {
    (AddTagsToStream $request:ident) => {
        Details::adding(&$request.tags)
    };
    (TagResource $request:ident) => {
        Details::adding(&$request.tags)
    };
    (RemoveTagsFromStream $request:ident) => {
        Details::removing(&$request.keys)
    };
    (UntagResource $request:ident) => {
        Details::removing(&$request.keys)
    };
    ($($other:tt)*) => {
        Details::default()
    };
}

/// Defines one method that authorizes the call and passes it to the gateway.
macro_rules! authorized_method {
    // These need more than one check, must decode a token first, look up users, or count denials.
    (CreateChannel $($row:tt)*) => {};
    (CreateQueue $($row:tt)*) => {};
    (CreateStream $($row:tt)*) => {};
    (GetRecords $($row:tt)*) => {};
    (ListShards $($row:tt)*) => {};
    (PutRecord $($row:tt)*) => {};
    (PutRecords $($row:tt)*) => {};
    (PutResourcePolicy $($row:tt)*) => {};
    (ReceiveDeadLetterQueueRecords $($row:tt)*) => {};
    (ReceiveQueueRecords $($row:tt)*) => {};
    (RegisterStreamConsumer $($row:tt)*) => {};
    (SubscribeToShard $($row:tt)*) => {};
    (VerifyOperator $($row:tt)*) => {};
    // An operation of AWS needs its own action.
    (
        $name:ident [$access:ident, on $target:ident $(($resource:expr))? $(, rate $rate:literal)?]
            $method:ident($($request:ident)?) -> $output:ty
    ) => {
        fn $method<'a>(&'a self, context: &'a RequestContext, $($request: $name)?) -> Call<'a, $output> {
            Box::pin(async move {
                let target = Target::$target$((&$resource))?;
                self.authorize_with(context, Operation::$name.name(), target, details!($name $($request)?)).await?;
                self.gateway.$method(context, $($request)?).await
            })
        }
    };
    (
        $name:ident [
            $access:ident as $($action:ident)and+, on $target:ident($resource:expr)
            $(, operator $(if $condition:expr)?)?
        ] $method:ident($request:ident) -> $output:ty
    ) => {
        fn $method<'a>(&'a self, context: &'a RequestContext, $request: $name) -> Call<'a, $output> {
            // Each action has a request type, so a misspelled one does not compile.
            $(let _: $action;)+
            Box::pin(async move {
                $($(if $condition)? {
                    self.authorize_operator(context, stringify!($name), &$resource)?;
                })?
                $(self.authorize_named(context, stringify!($action), Target::$target(&$resource)).await?;)+
                self.gateway.$method(context, $request).await
            })
        }
    };
}

macro_rules! authorized_methods {
    ($(
        $(#[$doc:meta])*
        $name:ident $attributes:tt $subject:ident::$method:ident $parameters:tt -> $output:ty;
    )*) => {
        $(authorized_method!($name $attributes $method $parameters -> $output);)*
    };
}

impl AuthorizedGateway {
    pub(super) fn check_operator(&self, context: &RequestContext, operation: &str) -> Result<(), ApiError> {
        let identity = self.identify(context)?;
        let is_limited_session = context.principal.session.as_ref().is_some_and(|session| !session.is_operator);
        if identity.policies.is_some() || is_limited_session {
            return Err(messages::not_an_operator(&identity.user, operation));
        }
        Ok(())
    }

    /// Like [`Self::check_operator`], and writes a denial to the audit log.
    fn authorize_operator(
        &self,
        context: &RequestContext,
        operation: &str,
        stream: &StreamSelector,
    ) -> Result<(), ApiError> {
        self.check_operator(context, operation).or_else(|error| {
            self.gateway.audit(context, &format!("kinesis:{operation}"), Target::Stream(stream)).finish_with(Err(error))
        })
    }

    /// Only the iterator identifies the stream.
    fn read_chunks<'a>(
        &'a self,
        context: &'a RequestContext,
        request: GetRecords,
        caller: Caller,
    ) -> Call<'a, GetRecordsOutput<ReadRecords>> {
        Box::pin(async move {
            let position = get_records::decrypt_iterator(&self.gateway, &request.iterator)?;
            self.authorize(context, Operation::GetRecords, Target::StreamName(&position.name)).await?;
            get_records::read(&self.gateway, context, &request, position, caller).await
        })
    }

    /// A new queue or channel has no id yet, so `path` ends in a literal `*`.
    fn authorize_new(&self, context: &RequestContext, action: &str, path: &str, tags: &Tags) -> Result<(), ApiError> {
        let identity = self.identify(context)?;
        let authorize = |action| self.evaluate(context, action, &identity, &Found::Other(path), Details::adding(tags));
        authorize(action)?;
        if tags.is_empty() { Ok(()) } else { authorize("kinesis:TagResource") }
    }
}

impl Kinesis for AuthorizedGateway {
    all_operations!(authorized_methods);

    fn verify_operator<'a>(&'a self, context: &'a RequestContext) -> Call<'a, ()> {
        Box::pin(std::future::ready(self.check_operator(context, "VerifyOperator")))
    }

    fn put_record<'a>(&'a self, context: &'a RequestContext, request: PutRecord) -> Call<'a, PutRecordOutput> {
        let span = puts::span(&request.stream, None);
        let put = async move {
            self.authorize_put(context, Operation::PutRecord, &request.stream).await?;
            self.gateway.put_record(context, request).await
        };
        puts::traced(span, put, |_| None)
    }

    fn put_records<'a>(&'a self, context: &'a RequestContext, request: PutRecords) -> Call<'a, PutRecordsOutput> {
        let span = puts::span(&request.stream, Some(request.entries.len()));
        let put = async move {
            self.authorize_put(context, Operation::PutRecords, &request.stream).await?;
            self.gateway.put_records(context, request).await
        };
        puts::traced(span, put, |output| output.results.iter().find_map(|result| result.as_ref().err()))
    }

    /// Creating a stream with tags also requires permission to add tags.
    fn create_stream<'a>(&'a self, context: &'a RequestContext, request: CreateStream) -> Call<'a, ()> {
        Box::pin(async move {
            let details = Details::adding(&request.tags);
            self.authorize_with(context, "CreateStream", Target::StreamName(&request.name), details).await?;
            if !request.tags.is_empty() {
                self.authorize_with(context, "AddTagsToStream", Target::StreamName(&request.name), details).await?;
            }
            self.gateway.create_stream(context, request).await
        })
    }

    fn create_queue<'a>(&'a self, context: &'a RequestContext, request: CreateQueue) -> Call<'a, Queue> {
        Box::pin(async move {
            self.authorize_new(context, "kinesis:CreateQueue", "queue/*", &request.tags)?;
            self.authorize_named(context, "AssociateStreamsWithQueue", Target::Stream(&request.stream)).await?;
            self.check_read_not_denied(context, Target::Stream(&request.stream))?;
            self.gateway.create_queue(context, request).await
        })
    }

    fn receive_queue_records<'a>(
        &'a self,
        context: &'a RequestContext,
        request: ReceiveQueueRecords,
    ) -> Call<'a, Vec<QueueRecord>> {
        Box::pin(async move {
            let queue = request.queue.clone();
            let right = Right::Receive(Operation::ReceiveQueueRecords, &queue);
            self.authorize_right(context, right).await?;
            self.until_revoked(context, right, self.gateway.receive_queue_records(context, request)).await
        })
    }

    fn receive_dead_letter_queue_records<'a>(
        &'a self,
        context: &'a RequestContext,
        request: ReceiveDeadLetterQueueRecords,
    ) -> Call<'a, Vec<QueueRecord>> {
        Box::pin(async move {
            let queue = request.queue.clone();
            let right = Right::Receive(Operation::ReceiveDeadLetterQueueRecords, &queue);
            self.authorize_right(context, right).await?;
            self.until_revoked(context, right, self.gateway.receive_dead_letter_queue_records(context, request)).await
        })
    }

    /// A channel exports the stream's records, decrypted, so its creator must be allowed to read them.
    fn create_channel<'a>(&'a self, context: &'a RequestContext, request: CreateChannel) -> Call<'a, Channel> {
        Box::pin(async move {
            self.authorize_new(context, "kinesis:CreateChannel", "channel/*", &request.tags)?;
            self.authorize(context, Operation::GetRecords, Target::Stream(&request.stream)).await?;
            self.authorize_action(context, "iam:PassRole", request.settings.role_arn.splitn(6, ':').nth(5))?;
            self.gateway.create_channel(context, request).await
        })
    }

    fn get_records<'a>(&'a self, context: &'a RequestContext, request: GetRecords) -> Call<'a, GetRecordsOutput> {
        Box::pin(async move { self.read_chunks(context, request, Caller::Aws).await?.unpack() })
    }

    fn get_chunks<'a>(
        &'a self,
        context: &'a RequestContext,
        request: GetRecords,
    ) -> Call<'a, GetRecordsOutput<ReadRecords>> {
        self.read_chunks(context, request, Caller::Grpc)
    }

    fn follow<'a>(&'a self, context: &'a RequestContext, iterator: ShardIterator) -> Call<'a, FollowPages> {
        Box::pin(async move {
            let position = get_records::decrypt_iterator(&self.gateway, &iterator)?;
            let stream = position.name.clone();
            self.authorize_right(context, Right::Read(&stream)).await?;
            let pages = crate::consumers::follow(&self.gateway, context, position).await?;
            Ok(self.revocable(context, stream, |stream| Right::Read(stream), pages))
        })
    }

    fn subscribe_to_shard<'a>(
        &'a self,
        context: &'a RequestContext,
        request: SubscribeToShard,
    ) -> Call<'a, Box<dyn Subscription>> {
        Box::pin(async move {
            let consumer = request.consumer.clone();
            self.authorize_right(context, Right::Subscribe(&consumer)).await?;
            let events = self.gateway.subscribe_to_shard(context, request).await?;
            Ok(Box::new(RevocableSubscription::new(self.clone(), context.clone(), consumer, events)) as _)
        })
    }

    fn puts_revoked<'a>(&'a self, context: &'a RequestContext, stream: &'a StreamSelector) -> BoxFuture<'a, ApiError> {
        self.revoked(context, Right::Put(stream))
    }

    /// Logs the principals that no caller can match. AWS rejects most of them, but a user may be added later.
    fn put_resource_policy<'a>(&'a self, context: &'a RequestContext, request: PutResourcePolicy) -> Call<'a, ()> {
        Box::pin(async move {
            let target = Target::Resource(&request.resource);
            self.authorize(context, Operation::PutResourcePolicy, target).await?;
            self.gateway.put_resource_policy(context, request.clone()).await?;
            let stream = target.stream_arn().map(|arn| arn.name.as_str());
            let warnings = resource_warnings(
                &request.policy,
                context.account,
                |name| self.identities.has_user(name),
                |name| self.identities.has_role(name),
            );
            for warning in warnings.iter().take(POLICY_WARNINGS_MAX) {
                tracing::warn!(stream, warnings = warnings.len(), "resource policy: {warning}");
            }
            Ok(())
        })
    }

    /// Registering a consumer with tags also requires permission to tag it. Source: AWS API reference.
    fn register_stream_consumer<'a>(
        &'a self,
        context: &'a RequestContext,
        request: RegisterStreamConsumer,
    ) -> Call<'a, Consumer> {
        Box::pin(async move {
            let details = Details::adding(&request.tags);
            self.authorize_with(context, "RegisterStreamConsumer", Target::StreamArn(&request.stream), details).await?;
            if !request.tags.is_empty() {
                let stream = Some(request.stream.clone());
                let name = Some(request.name.clone());
                let consumer = ConsumerSelector { arn: None, stream, name };
                self.authorize_with(context, "TagResource", Target::Consumer(&consumer), details).await?;
            }
            self.gateway.register_stream_consumer(context, request).await
        })
    }

    /// After the first page, only the token identifies the stream.
    fn list_shards<'a>(&'a self, context: &'a RequestContext, request: ListShards) -> Call<'a, ListShardsOutput> {
        Box::pin(async move {
            match &request.page {
                ShardPage::First { stream, .. } => {
                    self.authorize(context, Operation::ListShards, Target::Stream(stream)).await?
                }
                ShardPage::Next { token, .. } => {
                    let view = self.gateway.view.load();
                    let cursor = page::decrypt_cursor(token, token_keys(&view)?, self.gateway.now())?;
                    let Cursor::Shards { stream, .. } = cursor else { return Err(messages::invalid_next_token()) };
                    self.authorize(context, Operation::ListShards, Target::StreamUid(stream)).await?;
                }
            }
            self.gateway.list_shards(context, request).await
        })
    }

    fn dry_run<'a>(&'a self, context: &'a RequestContext, request: DryRun) -> Call<'a, ()> {
        Box::pin(async move {
            let position;
            let (operation, target) = match &request {
                DryRun::GetRecords(read) => {
                    position = get_records::decrypt_iterator(&self.gateway, &read.iterator)?;
                    (Operation::GetRecords, Target::StreamName(&position.name))
                }
                DryRun::GetShardIterator(get) => (Operation::GetShardIterator, Target::Stream(&get.stream)),
                DryRun::PutRecord(put) => (Operation::PutRecord, Target::Stream(&put.stream)),
                DryRun::PutRecords(put) => (Operation::PutRecords, Target::Stream(&put.stream)),
                DryRun::SubscribeToShard(read) => (Operation::SubscribeToShard, Target::ConsumerArn(&read.consumer)),
            };

            self.authorize(context, operation, target).await?;
            self.gateway.dry_run(context, request).await
        })
    }

    fn open_puts<'a>(&'a self, context: &'a RequestContext, stream: StreamSelector) -> Call<'a, StreamUid> {
        Box::pin(async move {
            self.authorize_put(context, Operation::PutRecords, &stream).await?;
            self.gateway.open_puts(context, stream).await
        })
    }

    /// Not authorized here: the frontends reveal the limit only to clients that write.
    fn record_bytes_max(&self, context: &RequestContext, stream: &StreamSelector) -> Option<u64> {
        self.gateway.record_bytes_max(context, stream)
    }

    /// Not authorized here: a denied put counts too.
    fn count_rejected_put(&self, context: &RequestContext, stream: &StreamSelector) {
        self.count_rejected(context, stream);
    }

    /// Not authorized here: no frontend reveals the routes.
    fn routes(&self, context: &RequestContext, stream: &StreamSelector) -> Option<Arc<dyn Routes>> {
        self.gateway.routes(context, stream)
    }

    fn consumer_groups(&self) -> Option<&dyn ConsumerGroups> {
        Some(self)
    }
}
