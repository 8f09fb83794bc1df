//! The public items of release 0.2.0, listed from its rustdoc output. The test is that this file compiles.
//!
//! If it stops compiling, so do released programs. Edit it only for a break that the changelog's required actions list.
//! Items with `#[doc(hidden)]` are not part of the stable API.

#![allow(dead_code, deprecated, reason = "the items are only compiled, and deprecated ones must stay")]

use anabranch_client::*;
use bytes::Bytes;
use futures::stream::Empty;
use std::convert::Infallible;
use std::fmt::{Debug, Display};
use std::hash::Hash;
use std::panic::{RefUnwindSafe, UnwindSafe};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, SystemTime};
use tonic::Streaming;

/// The struct has exactly these fields.
macro_rules! closed_struct {
    ($name:path { $($field:ident: $type:ty),* $(,)? }) => {
        const _: fn($name) = |$name { $($field),* }| { $(let _: $type = $field;)* };
    };
}

/// The struct has at least these fields.
macro_rules! open_struct {
    ($name:path { $($field:ident: $type:ty),* $(,)? }) => {
        $(const _: fn($name) -> $type = |it| it.$field;)*
    };
}

/// The enum has at least these variants.
macro_rules! open_enum {
    ($name:path { $($variant:ident $(($type:ty))?),* $(,)? }) => {
        $(const _: $(fn($type) ->)? $name = <$name>::$variant;)*
    };
}

/// The enum has exactly these variants.
macro_rules! closed_enum {
    ($name:path { $($variant:ident $(($type:ty))?),* $(,)? }) => {
        open_enum! { $name { $($variant $(($type))?),* } }
        const _: fn($name) = |it| {
            type Enum = $name;
            match it { $(Enum::$variant { .. } => {})* }
        };
    };
}

/// The protobuf enum has exactly these values.
macro_rules! numbered_enum {
    ($name:path { $($variant:ident = $number:literal),* $(,)? }) => {
        closed_enum! { $name { $($variant),* } }
        $(const _: [(); $number] = [(); <$name>::$variant as usize];)*
        const _: fn($name) -> i32 = i32::from;
        const _: fn(&$name) -> &'static str = <$name>::as_str_name;
        const _: fn(&str) -> Option<$name> = <$name>::from_str_name;
    };
}

macro_rules! getters {
    ($name:path { $($getter:ident: $type:ty),* $(,)? }) => {
        $(const _: fn(&$name) -> $type = <$name>::$getter;)*
    };
}

macro_rules! implements {
    ($name:path { $($bound:path),* $(,)? }) => {
        const _: fn() = {
            fn check<T: $($bound +)*>() {}
            check::<$name>
        };
    };
}

macro_rules! constructors {
    ($stubs:ident::$stub:ident, $servers:ident::$server:ident) => {
        const _: fn(Connection) -> proto::$stubs::$stub<Connection> = proto::$stubs::$stub::new;
        const _: fn(Server) -> proto::$servers::$server<Server> = proto::$servers::$server::new;
        const _: &str = proto::$servers::SERVICE_NAME;
    };
}

/// The stub has at least these methods.
macro_rules! stub {
    ($module:ident::$name:ident { $($method:ident($request:ty) -> $response:ty),* $(,)? }) => {
        const _: () = {
            $(async fn $method(mut stub: proto::$module::$name<Connection>, request: $request) -> Reply<$response> {
                sendable(stub.$method(request)).await
            })*
        };
    };
}

/// These methods are enough to implement the trait.
macro_rules! server {
    ($module:ident::$name:ident for $type:ident {
        $($method:ident($request:ty) -> $response:ty $(as $stream:ident)?),* $(,)?
    }) => {
        #[tonic::async_trait]
        impl proto::$module::$name for $type {
            $(
                $(type $stream = $response;)?
                async fn $method(&self, _: tonic::Request<$request>) -> Reply<$response> {
                    std::future::pending().await
                }
            )*
        }
    };
}

type Reply<T> = Result<tonic::Response<T>, tonic::Status>;
type Responses<T> = Empty<Result<T, tonic::Status>>;

struct Server;
/// Has only the methods of 0.1.0.
struct FirstServer;

trait Auto: Send + Sync + Unpin + UnwindSafe + RefUnwindSafe {}
impl<T: Send + Sync + Unpin + UnwindSafe + RefUnwindSafe> Auto for T {}
trait Value {}
impl<T: Auto + Clone + Debug + PartialEq> Value for T {}
trait Message {}
impl<T: Value + Default + prost::Message> Message for T {}
trait Enumeration {}
impl<T: Value + Copy + Default + Hash + Ord> Enumeration for T {}

fn sendable<T: Send>(future: T) -> T {
    future
}

fn calls_can_be_spawned(client: &Client, send: fn(Connection, ()) -> std::future::Ready<Reply<()>>) -> impl Send {
    (client.call((), send), client.call_once((), send))
}

// Programs may use either path for one type.
const _: fn(anabranch_proto::v1::Record) -> proto::Record = |it| it;
const _: fn(tonic::body::Body) -> Body = |it| it;

implements! { Client { Clone, Debug, Send, Sync, Unpin } }

fn client_new(config: ClientConfig) -> Result<Client, Error> {
    Client::new(config)
}

async fn client_connect(it: &Client) -> Result<Connection, Error> {
    sendable(Client::connect(it)).await
}

async fn client_verify(it: &Client) -> Result<(), Error> {
    sendable(Client::verify(it)).await
}

fn client_fail_over(it: &Client, connection: &Connection) {
    Client::fail_over(it, connection)
}

async fn client_call<R: Clone, T, F>(it: &Client, request: R, send: impl Fn(Connection, R) -> F) -> Result<T, Error>
where
    F: Future<Output = Result<tonic::Response<T>, tonic::Status>>,
{
    Client::call(it, request, send).await
}

async fn client_call_once<R: Clone, T, F>(
    it: &Client,
    request: R,
    send: impl Fn(Connection, R) -> F,
) -> Result<T, Error>
where
    F: Future<Output = Result<tonic::Response<T>, tonic::Status>>,
{
    Client::call_once(it, request, send).await
}

async fn client_create_stream(it: &Client, name: &str, shard_count: u32) -> Result<(), Error> {
    sendable(Client::create_stream(it, name, shard_count)).await
}

async fn client_delete_stream(it: &Client, stream: &str) -> Result<(), Error> {
    sendable(Client::delete_stream(it, stream)).await
}

async fn client_describe_stream(it: &Client, stream: &str) -> Result<proto::DescribeStreamSummaryResponse, Error> {
    sendable(Client::describe_stream(it, stream)).await
}

async fn client_list_streams(it: &Client) -> Result<Vec<proto::StreamSummary>, Error> {
    sendable(Client::list_streams(it)).await
}

async fn client_list_shards(it: &Client, stream: &str) -> Result<Vec<proto::Shard>, Error> {
    sendable(Client::list_shards(it, stream)).await
}

async fn client_server_time(it: &Client, stream: &str) -> Result<SystemTime, Error> {
    sendable(Client::server_time(it, stream)).await
}

open_struct! { ClientConfig {
    endpoints: Vec<String>, credentials: Option<Credentials>, region: String, ca_file: Option<PathBuf>,
    connect_timeout: Duration, retry_timeout: Duration, window_bytes: u32,
} }
implements! { ClientConfig { Auto, Clone, Debug } }

fn client_config_new(endpoints: impl IntoIterator<Item = impl Into<String>>) -> ClientConfig {
    ClientConfig::new(endpoints)
}

fn client_config_from_env(endpoints: impl IntoIterator<Item = impl Into<String>>) -> Result<ClientConfig, Error> {
    ClientConfig::from_env(endpoints)
}

fn client_config_sign<B>(it: &ClientConfig, host: &str, request: &mut http::Request<B>) {
    ClientConfig::sign(it, host, request)
}

fn free_node_url(setting: &str, text: &str) -> Result<String, String> {
    anabranch_client::node_url(setting, text)
}

implements! { Connection {
    Clone, Debug, Send, Sync, Unpin,
    tower_service::Service<http::Request<Body>, Response = http::Response<Body>, Error = tonic::transport::Error, Future = tonic::transport::channel::ResponseFuture>,
} }

fn connection_endpoint(it: &Connection) -> &str {
    Connection::endpoint(it)
}

fn connection_streams(it: &Connection) -> proto::streams_client::StreamsClient<Connection> {
    Connection::streams(it)
}

fn connection_records(it: &Connection) -> proto::records_client::RecordsClient<Connection> {
    Connection::records(it)
}

fn connection_groups(it: &Connection) -> proto::consumer_groups_client::ConsumerGroupsClient<Connection> {
    Connection::groups(it)
}

fn connection_consumers(it: &Connection) -> proto::consumers_client::ConsumersClient<Connection> {
    Connection::consumers(it)
}

fn connection_queues(it: &Connection) -> proto::queues_client::QueuesClient<Connection> {
    Connection::queues(it)
}

fn connection_queue_records(it: &Connection) -> proto::queue_records_client::QueueRecordsClient<Connection> {
    Connection::queue_records(it)
}

fn connection_channels(it: &Connection) -> proto::channels_client::ChannelsClient<Connection> {
    Connection::channels(it)
}

fn connection_resources(it: &Connection) -> proto::resources_client::ResourcesClient<Connection> {
    Connection::resources(it)
}

fn connection_account(it: &Connection) -> proto::account_client::AccountClient<Connection> {
    Connection::account(it)
}

async fn connection_send<B>(it: &Connection, request: http::Request<B>) -> Result<http::Response<Body>, Error>
where
    B: tonic::codegen::Body<Data = Bytes, Error = Infallible> + Send + 'static,
{
    sendable(Connection::send(it, request)).await
}

implements! { Consumer { Debug, Send, Sync, Unpin } }

async fn consumer_join(client: &Client, config: ConsumerConfig) -> Result<Consumer, Error> {
    sendable(Consumer::join(client, config)).await
}

async fn consumer_next_lease(it: &mut Consumer) -> Result<Lease, Error> {
    sendable(Consumer::next_lease(it)).await
}

async fn consumer_shutdown(it: Consumer, grace: Duration) -> Result<(), Error> {
    sendable(Consumer::shutdown(it, grace)).await
}

open_struct! { ConsumerConfig {
    stream: String, group: String, worker_name: String, start: Start, lease_time: Option<Duration>,
    checkpoint_interval: Option<Duration>, shard_buffer_bytes: usize, deaggregate: bool,
} }
implements! { ConsumerConfig { Auto, Clone, Debug } }

fn consumer_config_new(stream: impl Into<String>, group: impl Into<String>) -> ConsumerConfig {
    ConsumerConfig::new(stream, group)
}

closed_enum! { Event { Records(Batch), ShardEnded, HandoverRequested, ShutdownRequested, LeaseLost } }
implements! { Event { Value, Eq } }

implements! { Lease { Debug, Send, Sync, Unpin } }

fn lease_shard_id(it: &Lease) -> &str {
    Lease::shard_id(it)
}

fn lease_epoch(it: &Lease) -> u64 {
    Lease::epoch(it)
}

fn lease_initial_checkpoint(it: &Lease) -> Option<&Position> {
    Lease::initial_checkpoint(it)
}

fn lease_start(it: &Lease) -> Option<Start> {
    Lease::start(it)
}

fn lease_is_ending(it: &Lease) -> bool {
    Lease::is_ending(it)
}

fn lease_ending(it: &Lease) -> impl Future<Output = ()> + use<> {
    sendable(Lease::ending(it))
}

fn lease_lost(it: &Lease) -> impl Future<Output = ()> + use<> {
    sendable(Lease::lost(it))
}

async fn lease_next(it: &mut Lease) -> Result<Event, Error> {
    sendable(Lease::next(it)).await
}

fn lease_mark_processed(it: &Lease, position: Position) {
    Lease::mark_processed(it, position)
}

async fn lease_checkpoint(it: &Lease, position: Position) -> Result<(), Error> {
    sendable(Lease::checkpoint(it, position)).await
}

async fn lease_release(it: Lease) -> Result<(), Error> {
    sendable(Lease::release(it)).await
}

async fn lease_finish(it: &Lease) -> Result<(), Error> {
    sendable(Lease::finish(it)).await
}

implements! { Credentials { Value, Eq } }

fn credentials_new(access_key: impl Into<String>, secret_key: impl Into<String>) -> Credentials {
    Credentials::new(access_key, secret_key)
}

fn credentials_with_token(
    access_key: impl Into<String>,
    secret_key: impl Into<String>,
    token: Option<String>,
) -> Credentials {
    Credentials::with_token(access_key, secret_key, token)
}

fn credentials_assume_role(role: Role, caller: Option<Credentials>) -> Credentials {
    Credentials::assume_role(role, caller)
}

fn credentials_web_identity(role: Role, token_file: impl Into<PathBuf>) -> Credentials {
    Credentials::web_identity(role, token_file)
}

fn credentials_from_env() -> Result<Option<Credentials>, Error> {
    Credentials::from_env()
}

implements! { Error { Value, Display, Eq, From<proto::Error>, From<tonic::Status>, std::error::Error } }

fn error_kind(it: &Error) -> ErrorKind {
    Error::kind(it)
}

fn error_code(it: &Error) -> Option<&str> {
    Error::code(it)
}

fn error_is_retryable(it: &Error) -> bool {
    Error::is_retryable(it)
}

open_enum! { ErrorKind {
    Config, InvalidArgument, NotFound, InUse, Denied, Throttled, LeaseLost, Unavailable, UnknownOutcome, TimedOut,
    Corrupt, Other,
} }
implements! { ErrorKind { Value, Copy, Eq } }

implements! { Producer { Auto, Clone, Debug } }

fn producer_new(client: &Client, config: ProducerConfig) -> Producer {
    Producer::new(client, config)
}

async fn producer_put(it: &Producer, record: UserRecord) -> Result<Receipt, Error> {
    sendable(Producer::put(it, record)).await
}

async fn producer_put_as(it: &Producer, writer: &Writer, number: u64, record: UserRecord) -> Result<Receipt, Error> {
    sendable(Producer::put_as(it, writer, number, record)).await
}

fn producer_metrics(it: &Producer) -> ProducerMetrics {
    Producer::metrics(it)
}

open_struct! { ProducerConfig {
    stream: String, max_buffer_time: Duration, max_buffer_bytes: usize, aggregate: bool, max_aggregate_bytes: usize,
    optional_keys: bool, retry: Retry,
} }
implements! { ProducerConfig { Auto, Clone, Debug } }

fn producer_config_new(stream: impl Into<String>) -> ProducerConfig {
    ProducerConfig::new(stream)
}

open_struct! { ProducerMetrics {
    records_pending: u64, records_stored: u64, bytes_stored: u64, records_failed: u64, records_retried: u64,
    kinesis_records_stored: u64, aggregates_misrouted: u64, last_error: Option<Error>,
} }
implements! { ProducerMetrics { Value, Default, Eq } }

implements! { Receipt { Debug, Future<Output = Result<Stored, Error>>, Send, Sync, Unpin } }

closed_enum! { Retry { For(Duration), Forever } }
implements! { Retry { Value, Copy, Eq } }

closed_struct! { Stored { shard_id: Arc<str>, sequence_number: Arc<str>, sub_sequence_number: u64 } }
implements! { Stored { Value, Eq } }

closed_struct! { UserRecord { partition_key: String, explicit_hash_key: Option<u128>, data: Bytes } }
implements! { UserRecord { Value, Eq } }

fn user_record_new(partition_key: impl Into<String>, data: impl Into<Bytes>) -> UserRecord {
    UserRecord::new(partition_key, data)
}

implements! { Writer { Auto, Clone, Debug } }

fn writer_new(id: u128) -> Writer {
    Writer::new(id)
}

fn writer_id(it: &Writer) -> u128 {
    Writer::id(it)
}

fn writer_settle_below(it: &Writer, number: u64) {
    Writer::settle_below(it, number)
}

implements! { Reader { Send, Unpin } }

async fn reader_open(client: &Client, stream: &str, start: Start) -> Result<Reader, Error> {
    sendable(Reader::open(client, stream, start)).await
}

async fn reader_with_config(client: &Client, config: ReaderConfig) -> Result<Reader, Error> {
    sendable(Reader::with_config(client, config)).await
}

async fn reader_next(it: &mut Reader) -> Result<Batch, Error> {
    sendable(Reader::next(it)).await
}

async fn reader_try_next(it: &mut Reader) -> Result<Option<Batch>, Error> {
    sendable(Reader::try_next(it)).await
}

open_struct! { ReaderConfig {
    stream: String, start: Start, shards: Vec<String>, after: Option<String>, until: Option<SystemTime>,
    stop_at_newest: bool,
} }
implements! { ReaderConfig { Auto, Clone, Debug } }

fn reader_config_new(stream: impl Into<String>, start: Start) -> ReaderConfig {
    ReaderConfig::new(stream, start)
}

closed_struct! { Batch { shard_id: Arc<str>, records: Vec<Record>, lag: Duration } }
implements! { Batch { Value, Eq } }

closed_struct! { Position { sequence_number: Arc<str>, sub_sequence_number: Option<u64> } }
implements! { Position { Value, Eq, Ord, PartialOrd } }

fn position_new(sequence_number: impl Into<Arc<str>>, sub_sequence_number: Option<u64>) -> Position {
    Position::new(sequence_number, sub_sequence_number)
}

open_struct! { Record {
    sequence_number: Arc<str>, sub_sequence_number: u64, partition_key: Arc<str>, data: Bytes, arrival: SystemTime,
} }
implements! { Record { Value, Eq } }

fn record_position(it: &Record) -> Position {
    Record::position(it)
}

closed_enum! { Start { Oldest, Latest, At(SystemTime) } }
implements! { Start { Value, Copy, Eq } }
implements! { proto::GroupStart { From<Start> } }

open_struct! { Role {
    arn: String, session_name: String, external_id: Option<String>, policy: Option<String>, duration: Option<Duration>,
    is_optional: bool,
} }
implements! { Role { Value, Eq } }

fn role_new(arn: impl Into<String>) -> Role {
    Role::new(arn)
}

fn free_group_ref(stream: &str, group: &str) -> Option<proto::GroupRef> {
    anabranch_client::group_ref(stream, group)
}

fn free_stream_ref(stream: &str) -> Option<proto::StreamRef> {
    anabranch_client::stream_ref(stream)
}

closed_enum! { proto::stream_ref::By { Name(String), Arn(String) } }
implements! { proto::stream_ref::By { Value, Eq, Hash } }
closed_struct! { proto::shard_filter::Everything {} }
implements! { proto::shard_filter::Everything { Message, Copy, Eq, Hash } }
closed_enum! { proto::shard_filter::Filter {
    AfterShardId(String), AtTrimHorizon(proto::shard_filter::Everything),
    FromTrimHorizon(proto::shard_filter::Everything), AtLatest(proto::shard_filter::Everything),
    AtTimestamp(prost_types::Timestamp), FromTimestamp(prost_types::Timestamp),
} }
implements! { proto::shard_filter::Filter { Value, Eq, Hash } }
closed_struct! { proto::measure_shard_load_response::ShardLoad {
    shard_id: String, bytes_per_second: u64, records_per_second: u64, throttled_per_second: u64,
} }
implements! { proto::measure_shard_load_response::ShardLoad { Message, Eq, Hash } }
closed_struct! { proto::rebalance_stream_response::Move { shard_id: String, from_group: u32, to_group: u32 } }
implements! { proto::rebalance_stream_response::Move { Message, Eq, Hash } }
closed_enum! { proto::put_result::Result { Stored(proto::PutRecordResponse), Error(proto::Error) } }
implements! { proto::put_result::Result { Value, Eq, Hash } }
closed_struct! { proto::starting_position::Here {} }
implements! { proto::starting_position::Here { Message, Copy, Eq, Hash } }
closed_enum! { proto::starting_position::Start {
    Latest(proto::starting_position::Here), TrimHorizon(proto::starting_position::Here), AtSequenceNumber(String),
    AfterSequenceNumber(String), AtTimestamp(prost_types::Timestamp),
} }
implements! { proto::starting_position::Start { Value, Eq, Hash } }
closed_enum! { proto::produce_request::Step {
    Open(proto::ProduceOpen), Batch(proto::ProduceBatch), AcknowledgeFailure(proto::AcknowledgeFailure),
} }
implements! { proto::produce_request::Step { Value } }
closed_struct! { proto::consumer_ref::InStream { stream: Option<proto::StreamRef>, name: String } }
implements! { proto::consumer_ref::InStream { Message, Eq, Hash } }
closed_enum! { proto::consumer_ref::By { Arn(String), InStream(proto::consumer_ref::InStream) } }
implements! { proto::consumer_ref::By { Value, Eq, Hash } }
closed_enum! { proto::group_start::At { Oldest(bool), Latest(bool), Timestamp(prost_types::Timestamp) } }
implements! { proto::group_start::At { Value, Copy, Eq, Hash } }
closed_struct! { proto::consume_response::Heartbeat {
    worker: Option<proto::Worker>, lease_time: Option<prost_types::Duration>,
} }
implements! { proto::consume_response::Heartbeat { Message, Eq, Hash } }
closed_struct! { proto::consume_response::Granted {
    lease: Option<proto::Lease>, generation: u64, checkpoint: Option<proto::RecordPosition>,
} }
implements! { proto::consume_response::Granted { Message, Eq, Hash } }
closed_struct! { proto::consume_response::Records {
    lease: Option<proto::Lease>, records: Vec<proto::Record>, millis_behind_latest: u64,
} }
implements! { proto::consume_response::Records { Message } }
closed_struct! { proto::consume_response::Unreadable { lease: Option<proto::Lease>, error: Option<proto::Error> } }
implements! { proto::consume_response::Unreadable { Message, Eq, Hash } }
closed_enum! { proto::consume_response::Event {
    Heartbeat(proto::consume_response::Heartbeat), Granted(proto::consume_response::Granted),
    Records(proto::consume_response::Records), Revoked(proto::Lease), ShardEnded(proto::Lease), Released(proto::Lease),
    Unreadable(proto::consume_response::Unreadable),
} }
implements! { proto::consume_response::Event { Value } }
closed_struct! { proto::list_consumer_groups_response::Group { name: String, generation: u64, worker_count: u32 } }
implements! { proto::list_consumer_groups_response::Group { Message, Eq, Hash } }
closed_struct! { proto::describe_consumer_group_response::ShardProgress {
    shard_id: String, owner: Option<String>, epoch: u64, checkpoint: Option<proto::RecordPosition>,
    lag: Option<prost_types::Duration>,
} }
implements! { proto::describe_consumer_group_response::ShardProgress { Message, Eq, Hash } }
getters! { proto::describe_consumer_group_response::ShardProgress { owner: &str } }
closed_enum! { proto::resource_ref::By { StreamName(String), Arn(String) } }
implements! { proto::resource_ref::By { Value, Eq, Hash } }
closed_struct! { proto::StreamRef { by: Option<proto::stream_ref::By> } }
implements! { proto::StreamRef { Message, Eq, Hash } }
closed_struct! { proto::Tag { key: String, value: String } }
implements! { proto::Tag { Message, Eq, Hash } }
closed_struct! { proto::HashKeyRange { start: String, end: String } }
implements! { proto::HashKeyRange { Message, Eq, Hash } }
closed_struct! { proto::Shard {
    shard_id: String, parent_shard_id: Option<String>, adjacent_parent_shard_id: Option<String>,
    hash_key_range: Option<proto::HashKeyRange>, starting_sequence_number: String,
    ending_sequence_number: Option<String>,
} }
implements! { proto::Shard { Message, Eq, Hash } }
getters! { proto::Shard { parent_shard_id: &str, adjacent_parent_shard_id: &str, ending_sequence_number: &str } }
closed_struct! { proto::Error {
    code: String, message: String, field: String, retry_after: Option<prost_types::Duration>,
} }
implements! { proto::Error { Message, Eq, Hash } }
closed_struct! { proto::WarmThroughput { target_mibps: u32, current_mibps: u32 } }
implements! { proto::WarmThroughput { Message, Copy, Eq, Hash } }
closed_struct! { proto::CreateStreamRequest {
    name: String, shard_count: u32, mode: i32, warm_throughput_mibps: Option<u32>, max_record_bytes: Option<u64>,
    tags: Vec<proto::Tag>, record_distribution_strategy: i32,
} }
implements! { proto::CreateStreamRequest { Message } }
getters! { proto::CreateStreamRequest {
    mode: proto::StreamMode, warm_throughput_mibps: u32, max_record_bytes: u64,
    record_distribution_strategy: proto::RecordDistributionStrategy,
} }
closed_struct! { proto::CreateStreamResponse {} }
implements! { proto::CreateStreamResponse { Message, Copy, Eq, Hash } }
closed_struct! { proto::DeleteStreamRequest { stream: Option<proto::StreamRef>, enforce_consumer_deletion: bool } }
implements! { proto::DeleteStreamRequest { Message, Eq, Hash } }
closed_struct! { proto::DeleteStreamResponse {} }
implements! { proto::DeleteStreamResponse { Message, Copy, Eq, Hash } }
closed_struct! { proto::DescribeStreamRequest {
    stream: Option<proto::StreamRef>, limit: Option<u32>, exclusive_start_shard_id: Option<String>,
} }
implements! { proto::DescribeStreamRequest { Message, Eq, Hash } }
getters! { proto::DescribeStreamRequest { limit: u32, exclusive_start_shard_id: &str } }
closed_struct! { proto::DescribeStreamResponse {
    name: String, arn: String, status: i32, shards: Vec<proto::Shard>, has_more_shards: bool,
    retention: Option<prost_types::Duration>, created: Option<prost_types::Timestamp>, mode: i32,
    encryption_key_id: Option<String>, shard_metrics: Vec<i32>,
} }
implements! { proto::DescribeStreamResponse { Message } }
getters! { proto::DescribeStreamResponse {
    status: proto::StreamStatus, mode: proto::StreamMode, encryption_key_id: &str,
} }
closed_struct! { proto::DescribeStreamSummaryRequest { stream: Option<proto::StreamRef> } }
implements! { proto::DescribeStreamSummaryRequest { Message, Eq, Hash } }
closed_struct! { proto::DescribeStreamSummaryResponse {
    name: String, arn: String, status: i32, retention: Option<prost_types::Duration>,
    created: Option<prost_types::Timestamp>, open_shard_count: u32, max_record_bytes: u64, mode: i32,
    encryption_key_id: Option<String>, shard_metrics: Vec<i32>, consumer_count: u32,
    warm_throughput: Option<proto::WarmThroughput>, limits: Option<proto::StreamLimits>,
    record_distribution_strategy: i32, queue_count: u32, channel_count: u32,
} }
implements! { proto::DescribeStreamSummaryResponse { Message, Eq, Hash } }
getters! { proto::DescribeStreamSummaryResponse {
    status: proto::StreamStatus, mode: proto::StreamMode, encryption_key_id: &str,
    record_distribution_strategy: proto::RecordDistributionStrategy,
} }
closed_struct! { proto::ListStreamsRequest {
    limit: Option<u32>, exclusive_start_name: Option<String>, next_token: Option<String>,
} }
implements! { proto::ListStreamsRequest { Message, Eq, Hash } }
getters! { proto::ListStreamsRequest { limit: u32, exclusive_start_name: &str, next_token: &str } }
closed_struct! { proto::StreamSummary {
    name: String, arn: String, status: i32, created: Option<prost_types::Timestamp>, mode: i32,
} }
implements! { proto::StreamSummary { Message, Eq, Hash } }
getters! { proto::StreamSummary { status: proto::StreamStatus, mode: proto::StreamMode } }
closed_struct! { proto::ListStreamsResponse { streams: Vec<proto::StreamSummary>, next_token: Option<String> } }
implements! { proto::ListStreamsResponse { Message } }
getters! { proto::ListStreamsResponse { next_token: &str } }
closed_struct! { proto::ShardFilter { filter: Option<proto::shard_filter::Filter> } }
implements! { proto::ShardFilter { Message, Eq, Hash } }
closed_struct! { proto::ListShardsRequest {
    stream: Option<proto::StreamRef>, next_token: Option<String>, filter: Option<proto::ShardFilter>,
    max_results: Option<u32>,
} }
implements! { proto::ListShardsRequest { Message, Eq, Hash } }
getters! { proto::ListShardsRequest { next_token: &str, max_results: u32 } }
closed_struct! { proto::ListShardsResponse { shards: Vec<proto::Shard>, next_token: Option<String> } }
implements! { proto::ListShardsResponse { Message } }
getters! { proto::ListShardsResponse { next_token: &str } }
closed_struct! { proto::MeasureShardLoadRequest { stream: Option<proto::StreamRef> } }
implements! { proto::MeasureShardLoadRequest { Message, Eq, Hash } }
closed_struct! { proto::MeasureShardLoadResponse { shards: Vec<proto::measure_shard_load_response::ShardLoad> } }
implements! { proto::MeasureShardLoadResponse { Message } }
closed_struct! { proto::RebalanceStreamRequest { stream: Option<proto::StreamRef> } }
implements! { proto::RebalanceStreamRequest { Message, Eq, Hash } }
closed_struct! { proto::RebalanceStreamResponse {
    moves: Vec<proto::rebalance_stream_response::Move>, pending_group_count: u32,
} }
implements! { proto::RebalanceStreamResponse { Message } }
closed_struct! { proto::SplitShardRequest {
    stream: Option<proto::StreamRef>, shard_id: String, new_starting_hash_key: String,
} }
implements! { proto::SplitShardRequest { Message, Eq, Hash } }
closed_struct! { proto::SplitShardResponse {} }
implements! { proto::SplitShardResponse { Message, Copy, Eq, Hash } }
closed_struct! { proto::MergeShardsRequest {
    stream: Option<proto::StreamRef>, shard_id: String, adjacent_shard_id: String,
} }
implements! { proto::MergeShardsRequest { Message, Eq, Hash } }
closed_struct! { proto::MergeShardsResponse {} }
implements! { proto::MergeShardsResponse { Message, Copy, Eq, Hash } }
closed_struct! { proto::UpdateShardCountRequest { stream: Option<proto::StreamRef>, target_shard_count: u32 } }
implements! { proto::UpdateShardCountRequest { Message, Eq, Hash } }
closed_struct! { proto::UpdateShardCountResponse { current_shard_count: u32, target_shard_count: u32 } }
implements! { proto::UpdateShardCountResponse { Message, Copy, Eq, Hash } }
closed_struct! { proto::IncreaseStreamRetentionPeriodRequest {
    stream: Option<proto::StreamRef>, retention: Option<prost_types::Duration>,
} }
implements! { proto::IncreaseStreamRetentionPeriodRequest { Message, Eq, Hash } }
closed_struct! { proto::IncreaseStreamRetentionPeriodResponse {} }
implements! { proto::IncreaseStreamRetentionPeriodResponse { Message, Copy, Eq, Hash } }
closed_struct! { proto::DecreaseStreamRetentionPeriodRequest {
    stream: Option<proto::StreamRef>, retention: Option<prost_types::Duration>,
} }
implements! { proto::DecreaseStreamRetentionPeriodRequest { Message, Eq, Hash } }
closed_struct! { proto::DecreaseStreamRetentionPeriodResponse {} }
implements! { proto::DecreaseStreamRetentionPeriodResponse { Message, Copy, Eq, Hash } }
closed_struct! { proto::UpdateMaxRecordSizeRequest { stream: Option<proto::StreamRef>, max_record_bytes: u64 } }
implements! { proto::UpdateMaxRecordSizeRequest { Message, Eq, Hash } }
closed_struct! { proto::UpdateMaxRecordSizeResponse {} }
implements! { proto::UpdateMaxRecordSizeResponse { Message, Copy, Eq, Hash } }
closed_struct! { proto::StreamLimits {
    mode: i32, write_bytes_per_second: u64, write_records_per_second: u64, read_bytes_per_second: u64,
    read_calls_per_second: u64, consumer_read_bytes_per_second: u64,
} }
implements! { proto::StreamLimits { Message, Copy, Eq, Hash } }
getters! { proto::StreamLimits { mode: proto::LimitsMode } }
closed_struct! { proto::UpdateStreamLimitsRequest {
    stream: Option<proto::StreamRef>, limits: Option<proto::StreamLimits>,
} }
implements! { proto::UpdateStreamLimitsRequest { Message, Eq, Hash } }
closed_struct! { proto::UpdateStreamLimitsResponse {} }
implements! { proto::UpdateStreamLimitsResponse { Message, Copy, Eq, Hash } }
closed_struct! { proto::UpdateStreamModeRequest {
    stream: Option<proto::StreamRef>, mode: i32, warm_throughput_mibps: Option<u32>,
} }
implements! { proto::UpdateStreamModeRequest { Message, Eq, Hash } }
getters! { proto::UpdateStreamModeRequest { mode: proto::StreamMode, warm_throughput_mibps: u32 } }
closed_struct! { proto::UpdateStreamModeResponse {} }
implements! { proto::UpdateStreamModeResponse { Message, Copy, Eq, Hash } }
closed_struct! { proto::UpdateStreamRecordDistributionStrategyRequest {
    stream: Option<proto::StreamRef>, record_distribution_strategy: i32,
} }
implements! { proto::UpdateStreamRecordDistributionStrategyRequest { Message, Eq, Hash } }
getters! { proto::UpdateStreamRecordDistributionStrategyRequest {
    record_distribution_strategy: proto::RecordDistributionStrategy,
} }
closed_struct! { proto::UpdateStreamRecordDistributionStrategyResponse {} }
implements! { proto::UpdateStreamRecordDistributionStrategyResponse { Message, Copy, Eq, Hash } }
closed_struct! { proto::UpdateStreamWarmThroughputRequest {
    stream: Option<proto::StreamRef>, warm_throughput_mibps: u32,
} }
implements! { proto::UpdateStreamWarmThroughputRequest { Message, Eq, Hash } }
closed_struct! { proto::UpdateStreamWarmThroughputResponse { warm_throughput: Option<proto::WarmThroughput> } }
implements! { proto::UpdateStreamWarmThroughputResponse { Message, Copy, Eq, Hash } }
closed_struct! { proto::StartStreamEncryptionRequest { stream: Option<proto::StreamRef>, key_id: String } }
implements! { proto::StartStreamEncryptionRequest { Message, Eq, Hash } }
closed_struct! { proto::StartStreamEncryptionResponse {} }
implements! { proto::StartStreamEncryptionResponse { Message, Copy, Eq, Hash } }
closed_struct! { proto::StopStreamEncryptionRequest { stream: Option<proto::StreamRef>, key_id: String } }
implements! { proto::StopStreamEncryptionRequest { Message, Eq, Hash } }
closed_struct! { proto::StopStreamEncryptionResponse {} }
implements! { proto::StopStreamEncryptionResponse { Message, Copy, Eq, Hash } }
closed_struct! { proto::EnableEnhancedMonitoringRequest { stream: Option<proto::StreamRef>, metrics: Vec<i32> } }
implements! { proto::EnableEnhancedMonitoringRequest { Message, Eq, Hash } }
closed_struct! { proto::EnableEnhancedMonitoringResponse { before: Vec<i32>, after: Vec<i32> } }
implements! { proto::EnableEnhancedMonitoringResponse { Message, Eq, Hash } }
closed_struct! { proto::DisableEnhancedMonitoringRequest { stream: Option<proto::StreamRef>, metrics: Vec<i32> } }
implements! { proto::DisableEnhancedMonitoringRequest { Message, Eq, Hash } }
closed_struct! { proto::DisableEnhancedMonitoringResponse { before: Vec<i32>, after: Vec<i32> } }
implements! { proto::DisableEnhancedMonitoringResponse { Message, Eq, Hash } }
numbered_enum! { proto::StreamStatus { Unspecified = 0, Creating = 1, Active = 2, Deleting = 3, Updating = 4 } }
implements! { proto::StreamStatus { Enumeration, TryFrom<i32> } }
numbered_enum! { proto::StreamMode { Unspecified = 0, Provisioned = 1, OnDemand = 2 } }
implements! { proto::StreamMode { Enumeration, TryFrom<i32> } }
numbered_enum! { proto::ShardMetric {
    Unspecified = 0, IncomingBytes = 1, IncomingRecords = 2, OutgoingBytes = 3, OutgoingRecords = 4,
    WriteProvisionedThroughputExceeded = 5, ReadProvisionedThroughputExceeded = 6, IteratorAgeMilliseconds = 7,
    All = 8,
} }
implements! { proto::ShardMetric { Enumeration, TryFrom<i32> } }
numbered_enum! { proto::RecordDistributionStrategy { Unspecified = 0, UserPartitionKey = 1, Auto = 2 } }
implements! { proto::RecordDistributionStrategy { Enumeration, TryFrom<i32> } }
numbered_enum! { proto::LimitsMode { Unspecified = 0, Default = 1, Custom = 2, Off = 3 } }
implements! { proto::LimitsMode { Enumeration, TryFrom<i32> } }
closed_struct! { proto::PutEntry { partition_key: String, explicit_hash_key: Option<String>, data: Bytes } }
implements! { proto::PutEntry { Message, Eq, Hash } }
getters! { proto::PutEntry { explicit_hash_key: &str } }
closed_struct! { proto::PutRecordRequest {
    stream: Option<proto::StreamRef>, entry: Option<proto::PutEntry>, sequence_number_for_ordering: Option<String>,
} }
implements! { proto::PutRecordRequest { Message, Eq, Hash } }
getters! { proto::PutRecordRequest { sequence_number_for_ordering: &str } }
closed_struct! { proto::PutRecordResponse { shard_id: String, sequence_number: String } }
implements! { proto::PutRecordResponse { Message, Eq, Hash } }
closed_struct! { proto::PutRecordsRequest { stream: Option<proto::StreamRef>, entries: Vec<proto::PutEntry> } }
implements! { proto::PutRecordsRequest { Message } }
closed_struct! { proto::PutResult { result: Option<proto::put_result::Result> } }
implements! { proto::PutResult { Message, Eq, Hash } }
closed_struct! { proto::PutRecordsResponse { results: Vec<proto::PutResult>, failed_count: u32 } }
implements! { proto::PutRecordsResponse { Message } }
closed_struct! { proto::StartingPosition { start: Option<proto::starting_position::Start> } }
implements! { proto::StartingPosition { Message, Eq, Hash } }
closed_struct! { proto::GetShardIteratorRequest {
    stream: Option<proto::StreamRef>, shard_id: String, position: Option<proto::StartingPosition>,
} }
implements! { proto::GetShardIteratorRequest { Message, Eq, Hash } }
closed_struct! { proto::GetShardIteratorResponse { shard_iterator: String } }
implements! { proto::GetShardIteratorResponse { Message, Eq, Hash } }
closed_struct! { proto::GetRecordsRequest { shard_iterator: String, limit: Option<u32>, max_bytes: Option<u32> } }
implements! { proto::GetRecordsRequest { Message, Eq, Hash } }
getters! { proto::GetRecordsRequest { limit: u32, max_bytes: u32 } }
closed_struct! { proto::Record {
    sequence_number: String, arrival: Option<prost_types::Timestamp>, partition_key: String, data: Bytes,
} }
implements! { proto::Record { Message, Eq, Hash } }
closed_struct! { proto::ChildShard {
    shard_id: String, parent_shard_ids: Vec<String>, hash_key_range: Option<proto::HashKeyRange>,
} }
implements! { proto::ChildShard { Message, Eq, Hash } }
closed_struct! { proto::GetRecordsResponse {
    records: Vec<proto::Record>, next_shard_iterator: Option<String>, millis_behind_latest: u64,
    child_shards: Vec<proto::ChildShard>,
} }
implements! { proto::GetRecordsResponse { Message } }
getters! { proto::GetRecordsResponse { next_shard_iterator: &str } }
closed_struct! { proto::ProduceRequest { step: Option<proto::produce_request::Step> } }
implements! { proto::ProduceRequest { Message } }
closed_struct! { proto::ProduceOpen {
    stream: Option<proto::StreamRef>, record_timeout: Option<prost_types::Duration>, writer_id: Bytes, packed: bool,
    unique_numbers: bool,
} }
implements! { proto::ProduceOpen { Message, Eq, Hash } }
closed_struct! { proto::ProduceBatch {
    batch: u64, records: Vec<proto::ProduceRecord>, settled_below: u64, writers: Vec<proto::ProduceWriter>,
    packed_records: Bytes, first_number: u64,
} }
implements! { proto::ProduceBatch { Message } }
closed_struct! { proto::ProduceWriter { writer_id: Bytes, settled_below: u64 } }
implements! { proto::ProduceWriter { Message, Eq, Hash } }
closed_struct! { proto::ProduceRecord {
    number: u64, entry: Option<proto::PutEntry>, writer_number: Option<u64>, writer_index: Option<u32>,
} }
implements! { proto::ProduceRecord { Message, Eq, Hash } }
getters! { proto::ProduceRecord { writer_number: u64, writer_index: u32 } }
closed_struct! { proto::AcknowledgeFailure { number: u64 } }
implements! { proto::AcknowledgeFailure { Message, Copy, Eq, Hash } }
closed_struct! { proto::ProduceResponse {
    stored: Vec<proto::ProduceStored>, failed: Vec<proto::ProduceFailed>, finished_batches: Vec<u64>,
    credits: Option<proto::ProduceCredits>, packed: bool, stored_ranges: Vec<proto::ProduceStoredRange>,
} }
implements! { proto::ProduceResponse { Message } }
closed_struct! { proto::ProduceStoredRange { shard_id: String, first_sequence_number: String, numbers: Vec<u64> } }
implements! { proto::ProduceStoredRange { Message, Eq, Hash } }
closed_struct! { proto::ProduceStored { number: u64, shard_id: String, sequence_number: String } }
implements! { proto::ProduceStored { Message, Eq, Hash } }
closed_struct! { proto::ProduceFailed { number: u64, error: Option<proto::Error>, blocked_by: Option<u64> } }
implements! { proto::ProduceFailed { Message, Eq, Hash } }
getters! { proto::ProduceFailed { blocked_by: u64 } }
closed_struct! { proto::ProduceCredits { records: u64, bytes: u64 } }
implements! { proto::ProduceCredits { Message, Copy, Eq, Hash } }
closed_struct! { proto::FollowRequest {
    stream: Option<proto::StreamRef>, shard_id: String, position: Option<proto::StartingPosition>,
} }
implements! { proto::FollowRequest { Message, Eq, Hash } }
closed_struct! { proto::FollowResponse {
    records: Vec<proto::Record>, millis_behind_latest: u64, child_shards: Vec<proto::ChildShard>, chunks: Bytes,
    sequence_number_base: String,
} }
implements! { proto::FollowResponse { Message } }
closed_struct! { proto::ConsumerRef { by: Option<proto::consumer_ref::By> } }
implements! { proto::ConsumerRef { Message, Eq, Hash } }
closed_struct! { proto::Consumer { name: String, arn: String, created: Option<prost_types::Timestamp> } }
implements! { proto::Consumer { Message, Eq, Hash } }
closed_struct! { proto::RegisterStreamConsumerRequest {
    stream: Option<proto::StreamRef>, name: String, tags: Vec<proto::Tag>,
} }
implements! { proto::RegisterStreamConsumerRequest { Message } }
closed_struct! { proto::RegisterStreamConsumerResponse { consumer: Option<proto::Consumer> } }
implements! { proto::RegisterStreamConsumerResponse { Message, Eq, Hash } }
closed_struct! { proto::DeregisterStreamConsumerRequest { consumer: Option<proto::ConsumerRef> } }
implements! { proto::DeregisterStreamConsumerRequest { Message, Eq, Hash } }
closed_struct! { proto::DeregisterStreamConsumerResponse {} }
implements! { proto::DeregisterStreamConsumerResponse { Message, Copy, Eq, Hash } }
closed_struct! { proto::DescribeStreamConsumerRequest { consumer: Option<proto::ConsumerRef> } }
implements! { proto::DescribeStreamConsumerRequest { Message, Eq, Hash } }
closed_struct! { proto::DescribeStreamConsumerResponse { consumer: Option<proto::Consumer> } }
implements! { proto::DescribeStreamConsumerResponse { Message, Eq, Hash } }
closed_struct! { proto::ListStreamConsumersRequest {
    stream: Option<proto::StreamRef>, next_token: Option<String>, max_results: Option<u32>,
} }
implements! { proto::ListStreamConsumersRequest { Message, Eq, Hash } }
getters! { proto::ListStreamConsumersRequest { next_token: &str, max_results: u32 } }
closed_struct! { proto::ListStreamConsumersResponse { consumers: Vec<proto::Consumer>, next_token: Option<String> } }
implements! { proto::ListStreamConsumersResponse { Message } }
getters! { proto::ListStreamConsumersResponse { next_token: &str } }
closed_struct! { proto::SubscribeToShardRequest {
    consumer_arn: String, shard_id: String, position: Option<proto::StartingPosition>,
} }
implements! { proto::SubscribeToShardRequest { Message, Eq, Hash } }
closed_struct! { proto::SubscribeToShardResponse {
    records: Vec<proto::Record>, continuation_sequence_number: Option<String>, millis_behind_latest: u64,
    child_shards: Vec<proto::ChildShard>,
} }
implements! { proto::SubscribeToShardResponse { Message } }
getters! { proto::SubscribeToShardResponse { continuation_sequence_number: &str } }
closed_struct! { proto::GroupRef { stream: Option<proto::StreamRef>, name: String } }
implements! { proto::GroupRef { Message, Eq, Hash } }
closed_struct! { proto::GroupStart { at: Option<proto::group_start::At> } }
implements! { proto::GroupStart { Message, Copy, Eq, Hash } }
closed_struct! { proto::Worker { group: Option<proto::GroupRef>, id: u64 } }
implements! { proto::Worker { Message, Eq, Hash } }
closed_struct! { proto::Lease { group: Option<proto::GroupRef>, shard_id: String, epoch: u64 } }
implements! { proto::Lease { Message, Eq, Hash } }
closed_struct! { proto::RecordPosition { sequence_number: String, sub_sequence_number: Option<u64> } }
implements! { proto::RecordPosition { Message, Eq, Hash } }
getters! { proto::RecordPosition { sub_sequence_number: u64 } }
closed_struct! { proto::ConsumeRequest {
    group: Option<proto::GroupRef>, worker_name: String, start: Option<proto::GroupStart>,
    lease_time: Option<prost_types::Duration>,
} }
implements! { proto::ConsumeRequest { Message, Eq, Hash } }
closed_struct! { proto::ConsumeResponse { event: Option<proto::consume_response::Event> } }
implements! { proto::ConsumeResponse { Message } }
closed_struct! { proto::CheckpointRequest {
    lease: Option<proto::Lease>, position: Option<proto::RecordPosition>, release: i32,
} }
implements! { proto::CheckpointRequest { Message, Eq, Hash } }
getters! { proto::CheckpointRequest { release: proto::Release } }
closed_struct! { proto::CheckpointResponse { revoked: bool } }
implements! { proto::CheckpointResponse { Message, Copy, Eq, Hash } }
closed_struct! { proto::RenewRequest { worker: Option<proto::Worker> } }
implements! { proto::RenewRequest { Message, Eq, Hash } }
closed_struct! { proto::RenewResponse {} }
implements! { proto::RenewResponse { Message, Copy, Eq, Hash } }
closed_struct! { proto::LeaveRequest { worker: Option<proto::Worker> } }
implements! { proto::LeaveRequest { Message, Eq, Hash } }
closed_struct! { proto::LeaveResponse {} }
implements! { proto::LeaveResponse { Message, Copy, Eq, Hash } }
closed_struct! { proto::ListConsumerGroupsRequest { stream: Option<proto::StreamRef> } }
implements! { proto::ListConsumerGroupsRequest { Message, Eq, Hash } }
closed_struct! { proto::ListConsumerGroupsResponse { groups: Vec<proto::list_consumer_groups_response::Group> } }
implements! { proto::ListConsumerGroupsResponse { Message } }
closed_struct! { proto::DescribeConsumerGroupRequest { group: Option<proto::GroupRef>, kcl: bool } }
implements! { proto::DescribeConsumerGroupRequest { Message, Eq, Hash } }
closed_struct! { proto::DescribeConsumerGroupResponse {
    generation: u64, lease_time: Option<prost_types::Duration>, workers: Vec<String>,
    shards: Vec<proto::describe_consumer_group_response::ShardProgress>,
} }
implements! { proto::DescribeConsumerGroupResponse { Message } }
closed_struct! { proto::ResetConsumerGroupRequest { group: Option<proto::GroupRef>, start: Option<proto::GroupStart> } }
implements! { proto::ResetConsumerGroupRequest { Message, Eq, Hash } }
closed_struct! { proto::ResetConsumerGroupResponse {} }
implements! { proto::ResetConsumerGroupResponse { Message, Copy, Eq, Hash } }
closed_struct! { proto::DeleteConsumerGroupRequest { group: Option<proto::GroupRef> } }
implements! { proto::DeleteConsumerGroupRequest { Message, Eq, Hash } }
closed_struct! { proto::DeleteConsumerGroupResponse {} }
implements! { proto::DeleteConsumerGroupResponse { Message, Copy, Eq, Hash } }
numbered_enum! { proto::Release { Unspecified = 0, HandOver = 1, Finish = 2 } }
implements! { proto::Release { Enumeration, TryFrom<i32> } }
closed_struct! { proto::QueueAttributes { visibility_timeout_seconds: Option<u32>, max_receive_count: Option<u32> } }
implements! { proto::QueueAttributes { Message, Copy, Eq, Hash } }
getters! { proto::QueueAttributes { visibility_timeout_seconds: u32, max_receive_count: u32 } }
closed_struct! { proto::Queue {
    name: String, arn: String, created: Option<prost_types::Timestamp>, stream_arn: String, position: i32,
    start: Option<prost_types::Timestamp>, attributes: Option<proto::QueueAttributes>,
} }
implements! { proto::Queue { Message, Eq, Hash } }
getters! { proto::Queue { position: proto::QueuePosition } }
closed_struct! { proto::CreateQueueRequest {
    name: String, stream: Option<proto::StreamRef>, position: i32, start: Option<prost_types::Timestamp>,
    attributes: Option<proto::QueueAttributes>, tags: Vec<proto::Tag>,
} }
implements! { proto::CreateQueueRequest { Message } }
getters! { proto::CreateQueueRequest { position: proto::QueuePosition } }
closed_struct! { proto::CreateQueueResponse { queue: Option<proto::Queue> } }
implements! { proto::CreateQueueResponse { Message, Eq, Hash } }
closed_struct! { proto::DescribeQueueRequest { queue_arn: String } }
implements! { proto::DescribeQueueRequest { Message, Eq, Hash } }
closed_struct! { proto::DescribeQueueResponse { queue: Option<proto::Queue> } }
implements! { proto::DescribeQueueResponse { Message, Eq, Hash } }
closed_struct! { proto::UpdateQueueRequest { queue_arn: String, attributes: Option<proto::QueueAttributes> } }
implements! { proto::UpdateQueueRequest { Message, Eq, Hash } }
closed_struct! { proto::UpdateQueueResponse { queue: Option<proto::Queue> } }
implements! { proto::UpdateQueueResponse { Message, Eq, Hash } }
closed_struct! { proto::DeleteQueueRequest { queue_arn: String } }
implements! { proto::DeleteQueueRequest { Message, Eq, Hash } }
closed_struct! { proto::DeleteQueueResponse {} }
implements! { proto::DeleteQueueResponse { Message, Copy, Eq, Hash } }
closed_struct! { proto::ListQueuesRequest {
    stream: Option<proto::StreamRef>, next_token: Option<String>, max_results: Option<u32>,
} }
implements! { proto::ListQueuesRequest { Message, Eq, Hash } }
getters! { proto::ListQueuesRequest { next_token: &str, max_results: u32 } }
closed_struct! { proto::ListQueuesResponse { queues: Vec<proto::Queue>, next_token: Option<String> } }
implements! { proto::ListQueuesResponse { Message } }
getters! { proto::ListQueuesResponse { next_token: &str } }
numbered_enum! { proto::QueuePosition { Unspecified = 0, Latest = 1, TrimHorizon = 2, AtTimestamp = 3 } }
implements! { proto::QueuePosition { Enumeration, TryFrom<i32> } }
closed_struct! { proto::QueueRecord {
    receipt_handle: String, record_id: String, partition_key: Option<String>, data: Bytes,
    arrival: Option<prost_types::Timestamp>, first_receive: Option<prost_types::Timestamp>, receive_count: u32,
} }
implements! { proto::QueueRecord { Message, Eq, Hash } }
getters! { proto::QueueRecord { partition_key: &str } }
closed_struct! { proto::VisibilityChange { receipt_handle: String, visibility_timeout: Option<prost_types::Duration> } }
implements! { proto::VisibilityChange { Message, Eq, Hash } }
closed_struct! { proto::HandleFailure { index: u32, error: Option<proto::Error> } }
implements! { proto::HandleFailure { Message, Eq, Hash } }
closed_struct! { proto::ReceiveQueueRecordsRequest {
    queue_arn: String, limit: Option<u32>, wait: Option<prost_types::Duration>,
    visibility_timeout: Option<prost_types::Duration>,
} }
implements! { proto::ReceiveQueueRecordsRequest { Message, Eq, Hash } }
getters! { proto::ReceiveQueueRecordsRequest { limit: u32 } }
closed_struct! { proto::ReceiveQueueRecordsResponse { records: Vec<proto::QueueRecord> } }
implements! { proto::ReceiveQueueRecordsResponse { Message } }
closed_struct! { proto::AcknowledgeQueueRecordsRequest { queue_arn: String, receipt_handles: Vec<String> } }
implements! { proto::AcknowledgeQueueRecordsRequest { Message, Eq, Hash } }
closed_struct! { proto::AcknowledgeQueueRecordsResponse { failed: Vec<proto::HandleFailure> } }
implements! { proto::AcknowledgeQueueRecordsResponse { Message } }
closed_struct! { proto::UpdateQueueRecordsVisibilityRequest {
    queue_arn: String, entries: Vec<proto::VisibilityChange>,
} }
implements! { proto::UpdateQueueRecordsVisibilityRequest { Message } }
closed_struct! { proto::UpdateQueueRecordsVisibilityResponse { failed: Vec<proto::HandleFailure> } }
implements! { proto::UpdateQueueRecordsVisibilityResponse { Message } }
closed_struct! { proto::ReceiveDeadLetterQueueRecordsRequest {
    queue_arn: String, limit: Option<u32>, wait: Option<prost_types::Duration>,
    visibility_timeout: Option<prost_types::Duration>,
} }
implements! { proto::ReceiveDeadLetterQueueRecordsRequest { Message, Eq, Hash } }
getters! { proto::ReceiveDeadLetterQueueRecordsRequest { limit: u32 } }
closed_struct! { proto::ReceiveDeadLetterQueueRecordsResponse { records: Vec<proto::QueueRecord> } }
implements! { proto::ReceiveDeadLetterQueueRecordsResponse { Message } }
closed_struct! { proto::AcknowledgeDeadLetterQueueRecordsRequest { queue_arn: String, receipt_handles: Vec<String> } }
implements! { proto::AcknowledgeDeadLetterQueueRecordsRequest { Message, Eq, Hash } }
closed_struct! { proto::AcknowledgeDeadLetterQueueRecordsResponse { failed: Vec<proto::HandleFailure> } }
implements! { proto::AcknowledgeDeadLetterQueueRecordsResponse { Message } }
closed_struct! { proto::UpdateDeadLetterQueueRecordsVisibilityRequest {
    queue_arn: String, entries: Vec<proto::VisibilityChange>,
} }
implements! { proto::UpdateDeadLetterQueueRecordsVisibilityRequest { Message } }
closed_struct! { proto::UpdateDeadLetterQueueRecordsVisibilityResponse { failed: Vec<proto::HandleFailure> } }
implements! { proto::UpdateDeadLetterQueueRecordsVisibilityResponse { Message } }
closed_struct! { proto::RestoreDeadLetterQueueRecordsRequest { queue_arn: String, receipt_handles: Vec<String> } }
implements! { proto::RestoreDeadLetterQueueRecordsRequest { Message, Eq, Hash } }
closed_struct! { proto::RestoreDeadLetterQueueRecordsResponse { failed: Vec<proto::HandleFailure> } }
implements! { proto::RestoreDeadLetterQueueRecordsResponse { Message } }
closed_struct! { proto::CountQueueRecordsRequest { queue_arn: String } }
implements! { proto::CountQueueRecordsRequest { Message, Eq, Hash } }
closed_struct! { proto::CountQueueRecordsResponse {
    visible: u64, has_more_visible: bool, in_flight: u64, dead_letters: u64, dead_letters_in_flight: u64,
    oldest_arrival: Option<prost_types::Timestamp>,
} }
implements! { proto::CountQueueRecordsResponse { Message, Copy, Eq, Hash } }
closed_struct! { proto::ChannelSettings {
    bucket: String, format: i32, compression: i32, freshness_seconds: Option<u32>, key_template: Option<String>,
    storage_class: i32, dead_letter_bucket: Option<String>, dead_letter_prefix: Option<String>,
    kms_key_id: Option<String>, role_arn: Option<String>,
} }
implements! { proto::ChannelSettings { Message, Eq, Hash } }
getters! { proto::ChannelSettings {
    format: proto::RecordFormat, compression: proto::ChannelCompression, freshness_seconds: u32, key_template: &str,
    storage_class: proto::StorageClass, dead_letter_bucket: &str, dead_letter_prefix: &str, kms_key_id: &str,
    role_arn: &str,
} }
closed_struct! { proto::Channel {
    name: String, arn: String, created: Option<prost_types::Timestamp>, stream_arn: String,
    settings: Option<proto::ChannelSettings>, delivery: Option<proto::ChannelDelivery>, status_reason: String,
} }
implements! { proto::Channel { Message, Eq, Hash } }
closed_struct! { proto::ChannelDelivery {
    lag_millis: u64, delivered_records: u64, delivered_bytes: u64, delivered_objects: u64, dead_letter_records: u64,
    expired_records: u64, expired_from_millis: Option<u64>, expired_until_millis: Option<u64>, failure: String,
} }
implements! { proto::ChannelDelivery { Message, Eq, Hash } }
getters! { proto::ChannelDelivery { expired_from_millis: u64, expired_until_millis: u64 } }
closed_struct! { proto::CreateChannelRequest {
    name: String, stream: Option<proto::StreamRef>, settings: Option<proto::ChannelSettings>, tags: Vec<proto::Tag>,
} }
implements! { proto::CreateChannelRequest { Message } }
closed_struct! { proto::CreateChannelResponse { channel: Option<proto::Channel> } }
implements! { proto::CreateChannelResponse { Message, Eq, Hash } }
closed_struct! { proto::DescribeChannelRequest { channel_arn: String } }
implements! { proto::DescribeChannelRequest { Message, Eq, Hash } }
closed_struct! { proto::DescribeChannelResponse { channel: Option<proto::Channel> } }
implements! { proto::DescribeChannelResponse { Message, Eq, Hash } }
closed_struct! { proto::UpdateChannelRequest { channel_arn: String, freshness_seconds: Option<u32> } }
implements! { proto::UpdateChannelRequest { Message, Eq, Hash } }
getters! { proto::UpdateChannelRequest { freshness_seconds: u32 } }
closed_struct! { proto::UpdateChannelResponse { channel: Option<proto::Channel> } }
implements! { proto::UpdateChannelResponse { Message, Eq, Hash } }
closed_struct! { proto::DeleteChannelRequest { channel_arn: String } }
implements! { proto::DeleteChannelRequest { Message, Eq, Hash } }
closed_struct! { proto::DeleteChannelResponse {} }
implements! { proto::DeleteChannelResponse { Message, Copy, Eq, Hash } }
closed_struct! { proto::ListChannelsRequest {
    stream: Option<proto::StreamRef>, next_token: Option<String>, max_results: Option<u32>,
} }
implements! { proto::ListChannelsRequest { Message, Eq, Hash } }
getters! { proto::ListChannelsRequest { next_token: &str, max_results: u32 } }
closed_struct! { proto::ListChannelsResponse { channels: Vec<proto::Channel>, next_token: Option<String> } }
implements! { proto::ListChannelsResponse { Message } }
getters! { proto::ListChannelsResponse { next_token: &str } }
numbered_enum! { proto::RecordFormat { Unspecified = 0, ByteArray = 1, String = 2, Json = 3 } }
implements! { proto::RecordFormat { Enumeration, TryFrom<i32> } }
numbered_enum! { proto::ChannelCompression { Unspecified = 0, None = 1, Gzip = 2, Zstd = 3 } }
implements! { proto::ChannelCompression { Enumeration, TryFrom<i32> } }
numbered_enum! { proto::StorageClass { Unspecified = 0, Standard = 1, IntelligentTiering = 2, GlacierIr = 3 } }
implements! { proto::StorageClass { Enumeration, TryFrom<i32> } }
closed_struct! { proto::ResourceRef { by: Option<proto::resource_ref::By> } }
implements! { proto::ResourceRef { Message, Eq, Hash } }
closed_struct! { proto::TagResourceRequest { resource: Option<proto::ResourceRef>, tags: Vec<proto::Tag> } }
implements! { proto::TagResourceRequest { Message } }
closed_struct! { proto::TagResourceResponse {} }
implements! { proto::TagResourceResponse { Message, Copy, Eq, Hash } }
closed_struct! { proto::UntagResourceRequest { resource: Option<proto::ResourceRef>, tag_keys: Vec<String> } }
implements! { proto::UntagResourceRequest { Message, Eq, Hash } }
closed_struct! { proto::UntagResourceResponse {} }
implements! { proto::UntagResourceResponse { Message, Copy, Eq, Hash } }
closed_struct! { proto::ListTagsForResourceRequest { resource: Option<proto::ResourceRef> } }
implements! { proto::ListTagsForResourceRequest { Message, Eq, Hash } }
closed_struct! { proto::ListTagsForResourceResponse { tags: Vec<proto::Tag> } }
implements! { proto::ListTagsForResourceResponse { Message } }
closed_struct! { proto::PutResourcePolicyRequest { resource: Option<proto::ResourceRef>, policy: String } }
implements! { proto::PutResourcePolicyRequest { Message, Eq, Hash } }
closed_struct! { proto::PutResourcePolicyResponse {} }
implements! { proto::PutResourcePolicyResponse { Message, Copy, Eq, Hash } }
closed_struct! { proto::GetResourcePolicyRequest { resource: Option<proto::ResourceRef> } }
implements! { proto::GetResourcePolicyRequest { Message, Eq, Hash } }
closed_struct! { proto::GetResourcePolicyResponse { policy: String } }
implements! { proto::GetResourcePolicyResponse { Message, Eq, Hash } }
closed_struct! { proto::DeleteResourcePolicyRequest { resource: Option<proto::ResourceRef> } }
implements! { proto::DeleteResourcePolicyRequest { Message, Eq, Hash } }
closed_struct! { proto::DeleteResourcePolicyResponse {} }
implements! { proto::DeleteResourcePolicyResponse { Message, Copy, Eq, Hash } }
closed_struct! { proto::DescribeLimitsRequest {} }
implements! { proto::DescribeLimitsRequest { Message, Copy, Eq, Hash } }
closed_struct! { proto::DescribeLimitsResponse {
    open_shard_count: u32, shard_limit: u32, on_demand_stream_count: u32, on_demand_stream_limit: u32,
} }
implements! { proto::DescribeLimitsResponse { Message, Copy, Eq, Hash } }
closed_struct! { proto::Commitment {
    status: i32, started: Option<prost_types::Timestamp>, earliest_end: Option<prost_types::Timestamp>,
    ended: Option<prost_types::Timestamp>,
} }
implements! { proto::Commitment { Message, Copy, Eq, Hash } }
getters! { proto::Commitment { status: proto::CommitmentStatus } }
closed_struct! { proto::DescribeAccountSettingsRequest {} }
implements! { proto::DescribeAccountSettingsRequest { Message, Copy, Eq, Hash } }
closed_struct! { proto::DescribeAccountSettingsResponse { commitment: Option<proto::Commitment> } }
implements! { proto::DescribeAccountSettingsResponse { Message, Copy, Eq, Hash } }
closed_struct! { proto::UpdateAccountSettingsRequest { commitment: i32 } }
implements! { proto::UpdateAccountSettingsRequest { Message, Copy, Eq, Hash } }
getters! { proto::UpdateAccountSettingsRequest { commitment: proto::CommitmentStatus } }
closed_struct! { proto::UpdateAccountSettingsResponse { commitment: Option<proto::Commitment> } }
implements! { proto::UpdateAccountSettingsResponse { Message, Copy, Eq, Hash } }
numbered_enum! { proto::CommitmentStatus { Unspecified = 0, Disabled = 1, Enabled = 2, Ending = 3 } }
implements! { proto::CommitmentStatus { Enumeration, TryFrom<i32> } }

constructors!(account_client::AccountClient, account_server::AccountServer);
stub! { account_client::AccountClient {
    describe_account_settings(proto::DescribeAccountSettingsRequest) -> proto::DescribeAccountSettingsResponse,
    describe_limits(proto::DescribeLimitsRequest) -> proto::DescribeLimitsResponse,
    update_account_settings(proto::UpdateAccountSettingsRequest) -> proto::UpdateAccountSettingsResponse,
} }
server! { account_server::Account for Server {
    describe_account_settings(proto::DescribeAccountSettingsRequest) -> proto::DescribeAccountSettingsResponse,
    describe_limits(proto::DescribeLimitsRequest) -> proto::DescribeLimitsResponse,
    update_account_settings(proto::UpdateAccountSettingsRequest) -> proto::UpdateAccountSettingsResponse,
} }

constructors!(channels_client::ChannelsClient, channels_server::ChannelsServer);
stub! { channels_client::ChannelsClient {
    create_channel(proto::CreateChannelRequest) -> proto::CreateChannelResponse,
    delete_channel(proto::DeleteChannelRequest) -> proto::DeleteChannelResponse,
    describe_channel(proto::DescribeChannelRequest) -> proto::DescribeChannelResponse,
    list_channels(proto::ListChannelsRequest) -> proto::ListChannelsResponse,
    update_channel(proto::UpdateChannelRequest) -> proto::UpdateChannelResponse,
} }
server! { channels_server::Channels for Server {
    create_channel(proto::CreateChannelRequest) -> proto::CreateChannelResponse,
    delete_channel(proto::DeleteChannelRequest) -> proto::DeleteChannelResponse,
    describe_channel(proto::DescribeChannelRequest) -> proto::DescribeChannelResponse,
    list_channels(proto::ListChannelsRequest) -> proto::ListChannelsResponse,
    update_channel(proto::UpdateChannelRequest) -> proto::UpdateChannelResponse,
} }

constructors!(consumer_groups_client::ConsumerGroupsClient, consumer_groups_server::ConsumerGroupsServer);
stub! { consumer_groups_client::ConsumerGroupsClient {
    checkpoint(proto::CheckpointRequest) -> proto::CheckpointResponse,
    consume(proto::ConsumeRequest) -> Streaming<proto::ConsumeResponse>,
    delete_consumer_group(proto::DeleteConsumerGroupRequest) -> proto::DeleteConsumerGroupResponse,
    describe_consumer_group(proto::DescribeConsumerGroupRequest) -> proto::DescribeConsumerGroupResponse,
    leave(proto::LeaveRequest) -> proto::LeaveResponse,
    list_consumer_groups(proto::ListConsumerGroupsRequest) -> proto::ListConsumerGroupsResponse,
    renew(proto::RenewRequest) -> proto::RenewResponse,
    reset_consumer_group(proto::ResetConsumerGroupRequest) -> proto::ResetConsumerGroupResponse,
} }
server! { consumer_groups_server::ConsumerGroups for Server {
    checkpoint(proto::CheckpointRequest) -> proto::CheckpointResponse,
    consume(proto::ConsumeRequest) -> Responses<proto::ConsumeResponse> as ConsumeStream,
    delete_consumer_group(proto::DeleteConsumerGroupRequest) -> proto::DeleteConsumerGroupResponse,
    describe_consumer_group(proto::DescribeConsumerGroupRequest) -> proto::DescribeConsumerGroupResponse,
    leave(proto::LeaveRequest) -> proto::LeaveResponse,
    list_consumer_groups(proto::ListConsumerGroupsRequest) -> proto::ListConsumerGroupsResponse,
    renew(proto::RenewRequest) -> proto::RenewResponse,
    reset_consumer_group(proto::ResetConsumerGroupRequest) -> proto::ResetConsumerGroupResponse,
} }

constructors!(consumers_client::ConsumersClient, consumers_server::ConsumersServer);
stub! { consumers_client::ConsumersClient {
    deregister_stream_consumer(proto::DeregisterStreamConsumerRequest) -> proto::DeregisterStreamConsumerResponse,
    describe_stream_consumer(proto::DescribeStreamConsumerRequest) -> proto::DescribeStreamConsumerResponse,
    list_stream_consumers(proto::ListStreamConsumersRequest) -> proto::ListStreamConsumersResponse,
    register_stream_consumer(proto::RegisterStreamConsumerRequest) -> proto::RegisterStreamConsumerResponse,
    subscribe_to_shard(proto::SubscribeToShardRequest) -> Streaming<proto::SubscribeToShardResponse>,
} }
server! { consumers_server::Consumers for Server {
    deregister_stream_consumer(proto::DeregisterStreamConsumerRequest) -> proto::DeregisterStreamConsumerResponse,
    describe_stream_consumer(proto::DescribeStreamConsumerRequest) -> proto::DescribeStreamConsumerResponse,
    list_stream_consumers(proto::ListStreamConsumersRequest) -> proto::ListStreamConsumersResponse,
    register_stream_consumer(proto::RegisterStreamConsumerRequest) -> proto::RegisterStreamConsumerResponse,
    subscribe_to_shard(proto::SubscribeToShardRequest) -> Responses<proto::SubscribeToShardResponse> as SubscribeToShardStream,
} }

constructors!(queue_records_client::QueueRecordsClient, queue_records_server::QueueRecordsServer);
stub! { queue_records_client::QueueRecordsClient {
    acknowledge_dead_letter_queue_records(proto::AcknowledgeDeadLetterQueueRecordsRequest) -> proto::AcknowledgeDeadLetterQueueRecordsResponse,
    acknowledge_queue_records(proto::AcknowledgeQueueRecordsRequest) -> proto::AcknowledgeQueueRecordsResponse,
    count_queue_records(proto::CountQueueRecordsRequest) -> proto::CountQueueRecordsResponse,
    receive_dead_letter_queue_records(proto::ReceiveDeadLetterQueueRecordsRequest) -> proto::ReceiveDeadLetterQueueRecordsResponse,
    receive_queue_records(proto::ReceiveQueueRecordsRequest) -> proto::ReceiveQueueRecordsResponse,
    restore_dead_letter_queue_records(proto::RestoreDeadLetterQueueRecordsRequest) -> proto::RestoreDeadLetterQueueRecordsResponse,
    update_dead_letter_queue_records_visibility(proto::UpdateDeadLetterQueueRecordsVisibilityRequest) -> proto::UpdateDeadLetterQueueRecordsVisibilityResponse,
    update_queue_records_visibility(proto::UpdateQueueRecordsVisibilityRequest) -> proto::UpdateQueueRecordsVisibilityResponse,
} }
server! { queue_records_server::QueueRecords for Server {
    acknowledge_dead_letter_queue_records(proto::AcknowledgeDeadLetterQueueRecordsRequest) -> proto::AcknowledgeDeadLetterQueueRecordsResponse,
    acknowledge_queue_records(proto::AcknowledgeQueueRecordsRequest) -> proto::AcknowledgeQueueRecordsResponse,
    count_queue_records(proto::CountQueueRecordsRequest) -> proto::CountQueueRecordsResponse,
    receive_dead_letter_queue_records(proto::ReceiveDeadLetterQueueRecordsRequest) -> proto::ReceiveDeadLetterQueueRecordsResponse,
    receive_queue_records(proto::ReceiveQueueRecordsRequest) -> proto::ReceiveQueueRecordsResponse,
    restore_dead_letter_queue_records(proto::RestoreDeadLetterQueueRecordsRequest) -> proto::RestoreDeadLetterQueueRecordsResponse,
    update_dead_letter_queue_records_visibility(proto::UpdateDeadLetterQueueRecordsVisibilityRequest) -> proto::UpdateDeadLetterQueueRecordsVisibilityResponse,
    update_queue_records_visibility(proto::UpdateQueueRecordsVisibilityRequest) -> proto::UpdateQueueRecordsVisibilityResponse,
} }

constructors!(queues_client::QueuesClient, queues_server::QueuesServer);
stub! { queues_client::QueuesClient {
    create_queue(proto::CreateQueueRequest) -> proto::CreateQueueResponse,
    delete_queue(proto::DeleteQueueRequest) -> proto::DeleteQueueResponse,
    describe_queue(proto::DescribeQueueRequest) -> proto::DescribeQueueResponse,
    list_queues(proto::ListQueuesRequest) -> proto::ListQueuesResponse,
    update_queue(proto::UpdateQueueRequest) -> proto::UpdateQueueResponse,
} }
server! { queues_server::Queues for Server {
    create_queue(proto::CreateQueueRequest) -> proto::CreateQueueResponse,
    delete_queue(proto::DeleteQueueRequest) -> proto::DeleteQueueResponse,
    describe_queue(proto::DescribeQueueRequest) -> proto::DescribeQueueResponse,
    list_queues(proto::ListQueuesRequest) -> proto::ListQueuesResponse,
    update_queue(proto::UpdateQueueRequest) -> proto::UpdateQueueResponse,
} }

constructors!(records_client::RecordsClient, records_server::RecordsServer);
stub! { records_client::RecordsClient {
    follow(proto::FollowRequest) -> Streaming<proto::FollowResponse>,
    get_records(proto::GetRecordsRequest) -> proto::GetRecordsResponse,
    get_shard_iterator(proto::GetShardIteratorRequest) -> proto::GetShardIteratorResponse,
    produce(Empty<proto::ProduceRequest>) -> Streaming<proto::ProduceResponse>,
    put_record(proto::PutRecordRequest) -> proto::PutRecordResponse,
    put_records(proto::PutRecordsRequest) -> proto::PutRecordsResponse,
} }
server! { records_server::Records for Server {
    follow(proto::FollowRequest) -> Responses<proto::FollowResponse> as FollowStream,
    get_records(proto::GetRecordsRequest) -> proto::GetRecordsResponse,
    get_shard_iterator(proto::GetShardIteratorRequest) -> proto::GetShardIteratorResponse,
    produce(Streaming<proto::ProduceRequest>) -> Responses<proto::ProduceResponse> as ProduceStream,
    put_record(proto::PutRecordRequest) -> proto::PutRecordResponse,
    put_records(proto::PutRecordsRequest) -> proto::PutRecordsResponse,
} }

constructors!(resources_client::ResourcesClient, resources_server::ResourcesServer);
stub! { resources_client::ResourcesClient {
    delete_resource_policy(proto::DeleteResourcePolicyRequest) -> proto::DeleteResourcePolicyResponse,
    get_resource_policy(proto::GetResourcePolicyRequest) -> proto::GetResourcePolicyResponse,
    list_tags_for_resource(proto::ListTagsForResourceRequest) -> proto::ListTagsForResourceResponse,
    put_resource_policy(proto::PutResourcePolicyRequest) -> proto::PutResourcePolicyResponse,
    tag_resource(proto::TagResourceRequest) -> proto::TagResourceResponse,
    untag_resource(proto::UntagResourceRequest) -> proto::UntagResourceResponse,
} }
server! { resources_server::Resources for Server {
    delete_resource_policy(proto::DeleteResourcePolicyRequest) -> proto::DeleteResourcePolicyResponse,
    get_resource_policy(proto::GetResourcePolicyRequest) -> proto::GetResourcePolicyResponse,
    list_tags_for_resource(proto::ListTagsForResourceRequest) -> proto::ListTagsForResourceResponse,
    put_resource_policy(proto::PutResourcePolicyRequest) -> proto::PutResourcePolicyResponse,
    tag_resource(proto::TagResourceRequest) -> proto::TagResourceResponse,
    untag_resource(proto::UntagResourceRequest) -> proto::UntagResourceResponse,
} }

constructors!(streams_client::StreamsClient, streams_server::StreamsServer);
stub! { streams_client::StreamsClient {
    create_stream(proto::CreateStreamRequest) -> proto::CreateStreamResponse,
    decrease_stream_retention_period(proto::DecreaseStreamRetentionPeriodRequest) -> proto::DecreaseStreamRetentionPeriodResponse,
    delete_stream(proto::DeleteStreamRequest) -> proto::DeleteStreamResponse,
    describe_stream(proto::DescribeStreamRequest) -> proto::DescribeStreamResponse,
    describe_stream_summary(proto::DescribeStreamSummaryRequest) -> proto::DescribeStreamSummaryResponse,
    disable_enhanced_monitoring(proto::DisableEnhancedMonitoringRequest) -> proto::DisableEnhancedMonitoringResponse,
    enable_enhanced_monitoring(proto::EnableEnhancedMonitoringRequest) -> proto::EnableEnhancedMonitoringResponse,
    increase_stream_retention_period(proto::IncreaseStreamRetentionPeriodRequest) -> proto::IncreaseStreamRetentionPeriodResponse,
    list_shards(proto::ListShardsRequest) -> proto::ListShardsResponse,
    list_streams(proto::ListStreamsRequest) -> proto::ListStreamsResponse,
    measure_shard_load(proto::MeasureShardLoadRequest) -> proto::MeasureShardLoadResponse,
    merge_shards(proto::MergeShardsRequest) -> proto::MergeShardsResponse,
    rebalance_stream(proto::RebalanceStreamRequest) -> proto::RebalanceStreamResponse,
    split_shard(proto::SplitShardRequest) -> proto::SplitShardResponse,
    start_stream_encryption(proto::StartStreamEncryptionRequest) -> proto::StartStreamEncryptionResponse,
    stop_stream_encryption(proto::StopStreamEncryptionRequest) -> proto::StopStreamEncryptionResponse,
    update_max_record_size(proto::UpdateMaxRecordSizeRequest) -> proto::UpdateMaxRecordSizeResponse,
    update_shard_count(proto::UpdateShardCountRequest) -> proto::UpdateShardCountResponse,
    update_stream_limits(proto::UpdateStreamLimitsRequest) -> proto::UpdateStreamLimitsResponse,
    update_stream_mode(proto::UpdateStreamModeRequest) -> proto::UpdateStreamModeResponse,
    update_stream_record_distribution_strategy(proto::UpdateStreamRecordDistributionStrategyRequest) -> proto::UpdateStreamRecordDistributionStrategyResponse,
    update_stream_warm_throughput(proto::UpdateStreamWarmThroughputRequest) -> proto::UpdateStreamWarmThroughputResponse,
} }
server! { streams_server::Streams for Server {
    create_stream(proto::CreateStreamRequest) -> proto::CreateStreamResponse,
    decrease_stream_retention_period(proto::DecreaseStreamRetentionPeriodRequest) -> proto::DecreaseStreamRetentionPeriodResponse,
    delete_stream(proto::DeleteStreamRequest) -> proto::DeleteStreamResponse,
    describe_stream(proto::DescribeStreamRequest) -> proto::DescribeStreamResponse,
    describe_stream_summary(proto::DescribeStreamSummaryRequest) -> proto::DescribeStreamSummaryResponse,
    disable_enhanced_monitoring(proto::DisableEnhancedMonitoringRequest) -> proto::DisableEnhancedMonitoringResponse,
    enable_enhanced_monitoring(proto::EnableEnhancedMonitoringRequest) -> proto::EnableEnhancedMonitoringResponse,
    increase_stream_retention_period(proto::IncreaseStreamRetentionPeriodRequest) -> proto::IncreaseStreamRetentionPeriodResponse,
    list_shards(proto::ListShardsRequest) -> proto::ListShardsResponse,
    list_streams(proto::ListStreamsRequest) -> proto::ListStreamsResponse,
    measure_shard_load(proto::MeasureShardLoadRequest) -> proto::MeasureShardLoadResponse,
    merge_shards(proto::MergeShardsRequest) -> proto::MergeShardsResponse,
    rebalance_stream(proto::RebalanceStreamRequest) -> proto::RebalanceStreamResponse,
    split_shard(proto::SplitShardRequest) -> proto::SplitShardResponse,
    start_stream_encryption(proto::StartStreamEncryptionRequest) -> proto::StartStreamEncryptionResponse,
    stop_stream_encryption(proto::StopStreamEncryptionRequest) -> proto::StopStreamEncryptionResponse,
    update_max_record_size(proto::UpdateMaxRecordSizeRequest) -> proto::UpdateMaxRecordSizeResponse,
    update_shard_count(proto::UpdateShardCountRequest) -> proto::UpdateShardCountResponse,
    update_stream_limits(proto::UpdateStreamLimitsRequest) -> proto::UpdateStreamLimitsResponse,
    update_stream_mode(proto::UpdateStreamModeRequest) -> proto::UpdateStreamModeResponse,
    update_stream_record_distribution_strategy(proto::UpdateStreamRecordDistributionStrategyRequest) -> proto::UpdateStreamRecordDistributionStrategyResponse,
    update_stream_warm_throughput(proto::UpdateStreamWarmThroughputRequest) -> proto::UpdateStreamWarmThroughputResponse,
} }
server! { streams_server::Streams for FirstServer {
    create_stream(proto::CreateStreamRequest) -> proto::CreateStreamResponse,
    decrease_stream_retention_period(proto::DecreaseStreamRetentionPeriodRequest) -> proto::DecreaseStreamRetentionPeriodResponse,
    delete_stream(proto::DeleteStreamRequest) -> proto::DeleteStreamResponse,
    describe_stream(proto::DescribeStreamRequest) -> proto::DescribeStreamResponse,
    describe_stream_summary(proto::DescribeStreamSummaryRequest) -> proto::DescribeStreamSummaryResponse,
    disable_enhanced_monitoring(proto::DisableEnhancedMonitoringRequest) -> proto::DisableEnhancedMonitoringResponse,
    enable_enhanced_monitoring(proto::EnableEnhancedMonitoringRequest) -> proto::EnableEnhancedMonitoringResponse,
    increase_stream_retention_period(proto::IncreaseStreamRetentionPeriodRequest) -> proto::IncreaseStreamRetentionPeriodResponse,
    list_shards(proto::ListShardsRequest) -> proto::ListShardsResponse,
    list_streams(proto::ListStreamsRequest) -> proto::ListStreamsResponse,
    measure_shard_load(proto::MeasureShardLoadRequest) -> proto::MeasureShardLoadResponse,
    merge_shards(proto::MergeShardsRequest) -> proto::MergeShardsResponse,
    rebalance_stream(proto::RebalanceStreamRequest) -> proto::RebalanceStreamResponse,
    split_shard(proto::SplitShardRequest) -> proto::SplitShardResponse,
    start_stream_encryption(proto::StartStreamEncryptionRequest) -> proto::StartStreamEncryptionResponse,
    stop_stream_encryption(proto::StopStreamEncryptionRequest) -> proto::StopStreamEncryptionResponse,
    update_max_record_size(proto::UpdateMaxRecordSizeRequest) -> proto::UpdateMaxRecordSizeResponse,
    update_shard_count(proto::UpdateShardCountRequest) -> proto::UpdateShardCountResponse,
    update_stream_mode(proto::UpdateStreamModeRequest) -> proto::UpdateStreamModeResponse,
    update_stream_warm_throughput(proto::UpdateStreamWarmThroughputRequest) -> proto::UpdateStreamWarmThroughputResponse,
} }
