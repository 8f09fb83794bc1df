//! The service behind the web console: views that the Kinesis API lacks, and reads that cost consumers nothing.

use crate::{
    ApiError, AttachmentPage, Call, ChannelDescription, DescribeChannel, IteratorStart, ListChannels, Record,
    RequestContext, StreamStatus,
};
use anabranch_types::{
    AttachmentArn, ConsumerName, Counter, GroupId, HashKey, HashKeyRange, ShardId, StreamLimits, StreamMode,
    StreamName, Timestamp,
};
use std::time::Duration;

#[derive(Debug, Clone)]
pub struct StreamOverview {
    pub name: StreamName,
    pub status: StreamStatus,
    pub mode: StreamMode,
    /// Absent if the caller may not describe the stream.
    pub details: Option<StreamDetails>,
}

#[derive(Debug, Clone)]
pub struct StreamDetails {
    /// Whether the tier may have some of its records.
    pub is_tiered: bool,
    pub open_shards: u32,
    pub retention: Duration,
    pub limits: StreamLimits,
    /// The registered consumers of enhanced fan-out.
    pub consumers: Vec<ConsumerName>,
}

/// A shard's extent in hash keys and in time.
#[derive(Debug, Clone)]
pub struct ShardSpan {
    pub id: ShardId,
    pub parents: Vec<ShardId>,
    pub range: HashKeyRange,
    pub group: GroupId,
    pub opened: Timestamp,
    pub closed: Option<Timestamp>,
}

/// A consumer group, or a KCL application with the name of its lease table.
#[derive(Debug, Clone)]
pub struct Application {
    pub name: String,
    pub is_kcl: bool,
    /// Absent if the leases of a KCL application do not identify one stream.
    pub stream: Option<StreamName>,
}

#[derive(Debug, Clone, Copy)]
pub enum BrowseStart {
    Iterator(IteratorStart),
    /// Where about this many records remain.
    Newest(usize),
    /// Where an earlier read ended.
    Counter(Counter),
}

/// One read of one shard.
#[derive(Debug, Clone)]
pub struct Browse {
    pub stream: StreamName,
    pub shard: ShardId,
    pub start: BrowseStart,
    pub records_max: usize,
}

#[derive(Debug, Clone)]
pub struct Browsed {
    /// Empty if the read was throttled.
    pub records: Vec<Record>,
    /// Where the read started. [`Counter::ZERO`] precedes every record.
    pub from: Counter,
    pub next: Counter,
    pub is_at_tip: bool,
    /// Not empty once a closed shard is read to its end.
    pub children: Vec<ShardId>,
}

/// The resource of an action that the console offers.
#[derive(Debug, Clone)]
pub enum ActionTarget {
    /// The user has yet to name it.
    Unnamed,
    Stream(StreamName),
    Group(StreamName, String),
    Attachment(AttachmentArn),
    Table(String),
}

/// Every method authorizes the caller first. None counts against a call rate or appears in a stream's metrics.
pub trait BrowseService: Send + Sync + 'static {
    /// The reason why policies deny `action`, such as `kinesis:DeleteStream`, if they do.
    fn denial_of<'a>(
        &'a self,
        context: &'a RequestContext,
        action: String,
        target: ActionTarget,
    ) -> Call<'a, Option<String>>;

    /// Whether the caller may use the admin commands.
    ///
    /// # Errors
    /// If its credentials are no longer valid.
    fn is_operator(&self, context: &RequestContext) -> Result<bool, ApiError>;

    /// The streams that the caller may list or use, by name, or `only` that one.
    fn streams<'a>(&'a self, context: &'a RequestContext, only: Option<StreamName>) -> Call<'a, Vec<StreamOverview>>;

    /// The open and closed shards of a stream.
    fn shards<'a>(&'a self, context: &'a RequestContext, stream: StreamName) -> Call<'a, Vec<ShardSpan>>;

    /// The consumer groups and KCL applications that the caller may see.
    fn applications<'a>(&'a self, context: &'a RequestContext) -> Call<'a, Vec<Application>>;

    /// Searches for the stream of a KCL application that is listed without one. It may read a record of many streams.
    fn kcl_stream<'a>(&'a self, context: &'a RequestContext, table: String) -> Call<'a, Option<StreamName>>;

    /// ListChannels without its call rate.
    fn channels<'a>(&'a self, context: &'a RequestContext, request: ListChannels) -> Call<'a, AttachmentPage>;

    /// DescribeChannel without its call rate.
    fn channel<'a>(&'a self, context: &'a RequestContext, request: DescribeChannel) -> Call<'a, ChannelDescription>;

    /// Reads records with a byte budget that only browsing uses.
    fn browse<'a>(&'a self, context: &'a RequestContext, request: Browse) -> Call<'a, Browsed>;

    /// Searches a shard's newest records for the partition key of `hash`.
    fn partition_key<'a>(
        &'a self,
        context: &'a RequestContext,
        stream: StreamName,
        shard: ShardId,
        hash: HashKey,
    ) -> Call<'a, Option<String>>;
}
