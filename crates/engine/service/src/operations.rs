//! The table of operations, and the [`Operation`] enum of those that AWS has.
//!
//! The service trait and its fake, the gateway's delegation, authorization and call rates, and the AWS dispatch are all
//! derived from the table. docs/internals/architecture.md lists the steps for a new operation. Append its row, because
//! the fuzz corpora refer to operations by their position.

use std::num::NonZeroU32;

/// Invokes the macro `$derive` with the operations that AWS has, followed by the rows `$more`.
///
/// A row has this form:
///
/// ```text
/// Name [Read or Write, on Target(request.field), rate calls_per_second]
///     subject::method(request) -> Output;
/// ```
///
/// - `Name` is the name of the operation, of its IAM action and of its request type.
/// - `on` is the resource that policies are evaluated for. It is omitted where only a token identifies the resource.
/// - `rate` is AWS's default quota per account, or per stream if [`Operation::has_rate_per_stream`]. It is omitted where
///   the API reference states none.
/// - `subject` is the module of the request type in this crate, and of the handlers in the gateway and the AWS frontend.
/// - `request` is omitted if the operation has no parameters.
#[macro_export]
macro_rules! kinesis_operations {
    ($derive:ident $($more:tt)*) => {
        $derive! {
            /// Adds tags to a stream.
            AddTagsToStream [Write, on Stream(request.stream), rate 5]
                tags::add_tags_to_stream(request) -> ();
            /// Creates a stream, which is ACTIVE when the call returns.
            CreateStream [Write, on StreamName(request.name), rate 5]
                streams::create_stream(request) -> ();
            /// Shortens a stream's retention period. The change is committed when the call returns.
            DecreaseStreamRetentionPeriod [Write, on Stream(request.stream), rate 5]
                streams::decrease_stream_retention_period(request) -> ();
            /// Deletes the policy of a resource.
            DeleteResourcePolicy [Write, on Resource(request.resource)]
                policies::delete_resource_policy(request) -> ();
            /// Deletes a stream, which is gone when the call returns.
            DeleteStream [Write, on Stream(request.stream), rate 5]
                streams::delete_stream(request) -> ();
            /// Deregisters a consumer and ends its subscriptions.
            DeregisterStreamConsumer [Write, on Consumer(request.consumer), rate 5]
                consumers::deregister_stream_consumer(request) -> ();
            /// Returns the account's settings.
            DescribeAccountSettings [Read, on Account, rate 5]
                account::describe_account_settings() -> AccountSettings;
            /// Returns the account's quotas and their usage.
            DescribeLimits [Read, on Account, rate 1]
                account::describe_limits() -> AccountLimits;
            /// Returns a stream and one page of its shards.
            DescribeStream [Read, on Stream(request.stream), rate 10]
                streams::describe_stream(request) -> StreamDescription;
            /// Returns a consumer.
            DescribeStreamConsumer [Read, on Consumer(request.consumer), rate 20]
                consumers::describe_stream_consumer(request) -> Consumer;
            /// Returns a stream without its shards.
            DescribeStreamSummary [Read, on Stream(request.stream), rate 20]
                streams::describe_stream_summary(request) -> StreamDescriptionSummary;
            /// Disables shard-level metrics of a stream.
            DisableEnhancedMonitoring [Write, on Stream(request.stream), rate 5]
                monitoring::disable_enhanced_monitoring(request) -> EnhancedMonitoringOutput;
            /// Enables shard-level metrics of a stream.
            EnableEnhancedMonitoring [Write, on Stream(request.stream), rate 5]
                monitoring::enable_enhanced_monitoring(request) -> EnhancedMonitoringOutput;
            /// Reads records at a shard iterator. Only a response without records ends a shard.
            GetRecords [Read]
                records::get_records(request) -> GetRecordsOutput;
            /// Returns a resource's policy as JSON, or `{}` if it has none.
            GetResourcePolicy [Read, on Resource(request.resource)]
                policies::get_resource_policy(request) -> String;
            /// Returns an iterator for a position in a shard.
            GetShardIterator [Read, on Stream(request.stream)]
                records::get_shard_iterator(request) -> ShardIterator;
            /// Extends a stream's retention period. The change is committed when the call returns.
            IncreaseStreamRetentionPeriod [Write, on Stream(request.stream), rate 5]
                streams::increase_stream_retention_period(request) -> ();
            /// Returns one page of a stream's shards.
            ListShards [Read]
                streams::list_shards(request) -> ListShardsOutput;
            /// Returns one page of a stream's consumers.
            ListStreamConsumers [Read, on StreamArn(request.stream), rate 5]
                consumers::list_stream_consumers(request) -> ListStreamConsumersOutput;
            /// Returns one page of the account's streams.
            ListStreams [Read, on Account, rate 5]
                streams::list_streams(request) -> ListStreamsOutput;
            /// Returns the tags of a resource.
            ListTagsForResource [Read, on Resource(request.resource)]
                tags::list_tags_for_resource(request) -> Tags;
            /// Returns one page of a stream's tags.
            ListTagsForStream [Read, on Stream(request.stream), rate 5]
                tags::list_tags_for_stream(request) -> ListTagsForStreamOutput;
            /// Starts to merge two adjacent shards.
            MergeShards [Write, on Stream(request.stream), rate 5]
                streams::merge_shards(request) -> ();
            /// Writes one record.
            PutRecord [Write, on Stream(request.stream)]
                records::put_record(request) -> PutRecordOutput;
            /// Writes up to 500 records. Each succeeds or fails independently.
            PutRecords [Write, on Stream(request.stream)]
                records::put_records(request) -> PutRecordsOutput;
            /// Attaches a policy to a resource.
            PutResourcePolicy [Write, on Resource(request.resource)]
                policies::put_resource_policy(request) -> ();
            /// Registers a consumer, which is ACTIVE when the call returns.
            RegisterStreamConsumer [Write, on StreamArn(request.stream), rate 5]
                consumers::register_stream_consumer(request) -> Consumer;
            /// Removes tags from a stream.
            RemoveTagsFromStream [Write, on Stream(request.stream), rate 5]
                tags::remove_tags_from_stream(request) -> ();
            /// Starts to split a shard in two.
            SplitShard [Write, on Stream(request.stream), rate 5]
                streams::split_shard(request) -> ();
            /// Starts to encrypt a stream's new records.
            StartStreamEncryption [Write, on Stream(request.stream)]
                encryption::start_stream_encryption(request) -> ();
            /// Stops encrypting a stream's new records.
            StopStreamEncryption [Write, on Stream(request.stream)]
                encryption::stop_stream_encryption(request) -> ();
            /// Subscribes a consumer to a shard.
            SubscribeToShard [Read, on ConsumerArn(request.consumer)]
                consumers::subscribe_to_shard(request) -> Box<dyn Subscription>;
            /// Adds tags to a resource.
            TagResource [Write, on Resource(request.resource)]
                tags::tag_resource(request) -> ();
            /// Removes tags from a resource.
            UntagResource [Write, on Resource(request.resource)]
                tags::untag_resource(request) -> ();
            /// Changes the account's settings and returns the result.
            UpdateAccountSettings [Write, on Account, rate 5]
                account::update_account_settings(request) -> AccountSettings;
            /// Changes a stream's maximum record size. It applies when the call returns.
            UpdateMaxRecordSize [Write, on Stream(request.stream), rate 5]
                streams::update_max_record_size(request) -> ();
            /// Starts to scale a stream to a number of shards.
            UpdateShardCount [Write, on Stream(request.stream), rate 10]
                streams::update_shard_count(request) -> UpdateShardCountOutput;
            /// Changes a stream's capacity mode.
            UpdateStreamMode [Write, on Stream(request.stream), rate 5]
                streams::update_stream_mode(request) -> ();
            /// Changes the warm throughput of an on-demand stream.
            UpdateStreamWarmThroughput [Write, on Stream(request.stream), rate 5]
                streams::update_stream_warm_throughput(request) -> UpdateStreamWarmThroughputOutput;
            /// Changes how an on-demand stream chooses the shard of a record.
            UpdateStreamRecordDistributionStrategy [Write, on Stream(request.stream)]
                streams::update_stream_record_distribution_strategy(request) -> ();
            /// Creates a queue, which is ACTIVE when the call returns.
            CreateQueue [Write, on Account]
                attachments::create_queue(request) -> Queue;
            /// Deletes a queue. The stream keeps its records.
            DeleteQueue [Write, on Attachment(request.queue)]
                attachments::delete_queue(request) -> ();
            /// Returns a queue.
            DescribeQueue [Read, on Attachment(request.queue)]
                attachments::describe_queue(request) -> Queue;
            /// Returns one page of the account's queues.
            ListQueues [Read, on Account]
                attachments::list_queues(request) -> AttachmentPage;
            /// Changes a queue's attributes.
            UpdateQueue [Write, on Attachment(request.queue)]
                attachments::update_queue(request) -> Queue;
            /// Removes dead letters of a queue.
            AcknowledgeDeadLetterQueueRecords [Write, on Attachment(request.queue)]
                queue_records::acknowledge_dead_letter_queue_records(request) -> HandleResults;
            /// Finishes records of a queue.
            AcknowledgeQueueRecords [Write, on Attachment(request.queue)]
                queue_records::acknowledge_queue_records(request) -> HandleResults;
            /// Waits for visible dead letters of a queue, and hides them.
            ReceiveDeadLetterQueueRecords [Read, on Attachment(request.queue)]
                queue_records::receive_dead_letter_queue_records(request) -> Vec<QueueRecord>;
            /// Waits for visible records of a queue, and hides them. Those of a dropped response return later.
            ReceiveQueueRecords [Read, on Attachment(request.queue)]
                queue_records::receive_queue_records(request) -> Vec<QueueRecord>;
            /// Turns dead letters into ordinary records.
            RestoreDeadLetterQueueRecords [Write, on Attachment(request.queue)]
                queue_records::restore_dead_letter_queue_records(request) -> HandleResults;
            /// Gives dead letters in flight new deadlines.
            UpdateDeadLetterQueueRecordsVisibility [Write, on Attachment(request.queue)]
                queue_records::update_dead_letter_queue_records_visibility(request) -> HandleResults;
            /// Gives records in flight new deadlines.
            UpdateQueueRecordsVisibility [Write, on Attachment(request.queue)]
                queue_records::update_queue_records_visibility(request) -> HandleResults;
            /// Creates a channel, which is ACTIVE when the call returns.
            CreateChannel [Write, on Account, rate 5]
                attachments::create_channel(request) -> Channel;
            /// Deletes a channel. The bucket keeps its objects.
            DeleteChannel [Write, on Attachment(request.channel), rate 5]
                attachments::delete_channel(request) -> ();
            /// Returns a channel and the status of its delivery.
            DescribeChannel [Read, on Attachment(request.channel), rate 5]
                attachments::describe_channel(request) -> ChannelDescription;
            /// Returns one page of the account's channels.
            ListChannels [Read, on Account, rate 5]
                attachments::list_channels(request) -> AttachmentPage;
            /// Changes a channel's freshness or logging.
            UpdateChannel [Write, on Attachment(request.channel), rate 5]
                attachments::update_channel(request) -> Channel;
            $($more)*
        }
    };
}

/// Invokes the macro `$derive` with the whole table: the rows of [`kinesis_operations`], and the operations that only
/// the gRPC API and the web console offer.
///
/// These have no [`Operation`] or call rate of their own. Each row states what the caller needs:
///
/// - `as` lists the IAM actions, in the order in which they are checked.
/// - `operator` also requires an operator's credentials, always or `if` a condition holds. It is checked first.
#[macro_export]
macro_rules! all_operations {
    ($derive:ident) => {
        $crate::kinesis_operations! {
            $derive
            /// Returns the write load of a stream's open shards, as far as it is known.
            MeasureShardLoad [Read as ListShards, on Stream(request.stream)]
                streams::measure_shard_load(request) -> Vec<ShardWriteLoad>;
            /// Starts to spread a stream's open shards over the replication groups.
            RebalanceStream [Write as UpdateShardCount, on Stream(request.stream)]
                streams::rebalance_stream(request) -> Rebalance;
            /// Sets the limits of each of a stream's shards. They protect other streams, so `kinesis:*` is not enough.
            UpdateStreamLimits [Write as UpdateShardCount, on Stream(request.stream), operator]
                streams::update_stream_limits(request) -> ();
            /// Counts a queue's unacknowledged records. It fails unless all of the queue's data groups respond.
            CountQueueRecords [Read as DescribeQueue, on Attachment(request.queue)]
                queue_records::count_queue_records(request) -> QueueCounts;
            /// Returns a stream's stored bytes, cap and protection.
            DescribeStreamStorage [Read as DescribeStreamSummary, on Stream(request.stream)]
                streams::describe_stream_storage(request) -> StreamStorage;
            /// Sets the cap on a stream's stored bytes.
            UpdateStreamCap [Write as UpdateStreamCap, on Stream(request.stream), operator]
                streams::update_stream_cap(request) -> ();
            /// Turns a stream's protection on or off.
            UpdateStreamProtection [Write as UpdateStreamProtection, on Stream(request.stream),
                operator if !request.is_protected]
                streams::update_stream_protection(request) -> ();
            /// Sets a retention period below 24 hours. In AWS, only DeleteStream destroys the last day's records.
            SetShortRetention [Write as SetShortRetention and DeleteStream, on Stream(request.stream)]
                streams::set_short_retention(request) -> ();
            /// Removes a stream's oldest records, which are unreadable when the call returns.
            TrimStream [Write as TrimStream and DeleteStream, on Stream(request.stream)]
                trim::trim_stream(request) -> Trimmed;
            /// Returns the nodes that may still hold the records of a trim.
            DescribeTrim [Read as TrimStream, on Stream(request.stream)]
                trim::describe_trim(request) -> Vec<ErasingNode>;
            /// Sets how long a stream's records stay on the shared disks before only the tier has them.
            UpdateLocalRetention [Write as UpdateShardCount, on Stream(request.stream), operator]
                tier::update_local_retention(request) -> ();
            /// Reads some of a shard's objects in the tier.
            VerifyTier [Read as DescribeStreamSummary, on Stream(request.stream), operator]
                tier::verify_tier(request) -> TierVerified;
            /// Lets readers skip the records of a missing or corrupt object.
            GiveUpTierRange [Write as DeleteStream, on Stream(request.stream), operator]
                tier::give_up_tier_range(request) -> TierRange;
            /// Finds the partition keys with the most traffic. Keys are data, so it needs the right to read.
            ListTopKeys [Read as GetRecords, on Stream(request.stream)]
                top_keys::list_top_keys(request) -> TopKeys;
            /// Succeeds for an operator. A client can so find out before the first of several changes.
            VerifyOperator [Read as DescribeLimits, on Account, operator]
                account::verify_operator() -> ();
        }
    };
}

enum Access {
    Read,
    Write,
}

macro_rules! operation_enum {
    (@rate) => { None };
    (@rate $rate:literal) => { NonZeroU32::new($rate) };
    ($(
        $(#[$doc:meta])*
        $name:ident [$access:ident $(, on $target:ident $(($resource:expr))? $(, rate $rate:literal)?)?]
            $subject:ident::$method:ident($($request:ident)?) -> $output:ty;
    )*) => {
        /// An operation of the AWS API.
        #[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
        pub enum Operation {
            $($(#[$doc])* $name,)*
        }

        impl Operation {
            /// Every operation, indexed by its discriminant.
            pub const ALL: &'static [Operation] = &[$(Operation::$name,)*];

            /// Looks up an operation by its case-sensitive protocol name.
            pub fn from_name(name: &str) -> Option<Operation> {
                match name {
                    $(stringify!($name) => Some(Operation::$name),)*
                    _ => None,
                }
            }

            /// The protocol name, as in `X-Amz-Target` and in IAM actions.
            pub const fn name(self) -> &'static str {
                match self {
                    $(Operation::$name => stringify!($name),)*
                }
            }

            /// Whether the operation's response can be dropped and the request retried, without losing anything.
            pub const fn is_read(self) -> bool {
                match self {
                    $(Operation::$name => matches!(Access::$access, Access::Read),)*
                }
            }

            /// AWS's default quota of calls per second, if the operation has one.
            pub const fn default_calls_per_second(self) -> Option<NonZeroU32> {
                match self {
                    $(Operation::$name => operation_enum!(@rate $($($rate)?)?),)*
                }
            }
        }
    };
}

kinesis_operations!(operation_enum);

impl Operation {
    /// Whether it changes a resource, and so appears in the audit log. A write does unless it only handles records.
    pub const fn is_change(self) -> bool {
        let handles_records = matches!(
            self,
            Operation::PutRecord
                | Operation::PutRecords
                | Operation::AcknowledgeQueueRecords
                | Operation::AcknowledgeDeadLetterQueueRecords
                | Operation::RestoreDeadLetterQueueRecords
                | Operation::UpdateQueueRecordsVisibility
                | Operation::UpdateDeadLetterQueueRecordsVisibility
        );
        !self.is_read() && !handles_records
    }

    /// Whether each stream has its own call rate. Other rates apply to the account. Source: AWS API reference.
    pub const fn has_rate_per_stream(self) -> bool {
        matches!(
            self,
            Operation::DeregisterStreamConsumer | Operation::DescribeStreamConsumer | Operation::ListStreamConsumers
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_operation_is_found_by_its_exact_name() {
        for operation in Operation::ALL {
            assert_eq!(Operation::from_name(operation.name()), Some(*operation));
        }
        assert_eq!(Operation::from_name("putRecord"), None);
    }
}
