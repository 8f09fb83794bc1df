//! The public items of the last release. The test is that this file compiles.
//!
//! If it stops compiling, so do released programs. Edit it only for a break that the changelog's required actions list.
//! Items with `#[doc(hidden)]` are not part of the stable API, and `proto/anabranch/v1/PUBLISHED` covers `proto`.

#![allow(dead_code, deprecated, reason = "the items are only compiled, and deprecated ones must stay")]

use anabranch_client::*;
use bytes::Bytes;
use std::convert::Infallible;
use std::fmt::{Debug, Display};
use std::num::{NonZeroU32, NonZeroU64};
use std::panic::{RefUnwindSafe, UnwindSafe};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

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

macro_rules! implements {
    ($name:path { $($bound:path),* $(,)? }) => {
        const _: fn() = {
            fn check<T: $($bound +)*>() {}
            check::<$name>
        };
    };
}

/// The client has these methods, and their futures can be spawned.
macro_rules! calls {
    ($($method:ident($($argument:ident: $type:ty),*) -> $output:ty;)*) => {$(
        fn $method(client: &Client, $($argument: $type),*) -> impl Future<Output = Result<$output, Error>> + Send {
            client.$method($($argument),*)
        }
    )*};
}

type Reply<T> = Result<tonic::Response<T>, tonic::Status>;

trait Auto: Send + Sync + Unpin + UnwindSafe + RefUnwindSafe {}
impl<T: Send + Sync + Unpin + UnwindSafe + RefUnwindSafe> Auto for T {}
trait Value {}
impl<T: Auto + Clone + Debug + PartialEq> Value for T {}

fn sendable<T: Send>(future: T) -> T {
    future
}

fn calls_can_be_spawned(client: &Client, send: fn(Connection, ()) -> std::future::Ready<Reply<()>>) -> impl Send {
    (client.call((), send), client.call_once((), send))
}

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

calls! {
    describe_stream_storage(stream: &str) -> StreamStorage;
    describe_trim(stream: &str, id: u64) -> Vec<ErasingNode>;
    give_up_tier_range(stream: &str, last_sequence_number: &str) -> TierRange;
    reset_kcl_application(stream: &str, application: &str, start: Start) -> ();
    set_short_retention(stream: &str, retention: Duration) -> ();
    trim_stream(stream: &str, before: TrimPoint) -> Trim;
    update_local_retention(stream: &str, local_retention: Option<Duration>) -> ();
    update_stream_cap(stream: &str, cap: StreamCap) -> ();
    update_stream_protection(stream: &str, is_protected: bool) -> ();
    verify_tier(stream: &str, shard_id: &str, position: u64) -> TierVerified;
}

const _: fn(&Client) -> ReadMetrics = Client::read_metrics;
const _: fn(&mut Lease) -> Option<TrimGap> = Lease::take_trimmed;
const _: fn(&TrimGap, &Position) -> bool = TrimGap::is_after;
const _: fn(SystemTime) -> TrimPoint = TrimPoint::Time;
const _: fn(String) -> TrimPoint = TrimPoint::SequenceNumber;
const _: fn(StreamCap, Option<NonZeroU64>) -> Option<NonZeroU64> = StreamCap::or;
const _: fn(StreamCap) -> Option<NonZeroU64> = |cap| match cap {
    StreamCap::Default | StreamCap::Off => None,
    StreamCap::Custom { bytes } => Some(bytes),
};

open_struct! { ConsumerConfig { report_expiry: bool } }
open_struct! { ErasingNode { id: u64, name: String, is_down: bool, obstacle: Option<String> } }
open_struct! { ProducerConfig { reopen_by_name: bool } }
open_struct! { ReadMetrics { dropped_parts: u64, retention_gaps: u64, shards_waiting_for_key: u64 } }
open_struct! { StreamStorage {
    stored_bytes: Option<u64>, cap: StreamCap, cap_bytes: Option<NonZeroU64>, is_protected: bool,
    tier: Option<StreamTier>,
} }
open_struct! { StreamTier {
    local_retention: Option<Duration>, tiered_bytes: Option<u64>, backlog_bytes: Option<u64>,
    has_borrowed_objects: bool,
} }
open_struct! { TierRange {
    first_sequence_number: String, last_sequence_number: String, reason: String, is_given_up: bool,
} }
open_struct! { TierVerified { verified_bytes: u64, next_position: Option<u64>, unreadable: Option<TierRange> } }
open_struct! { Trim { id: u64, shard_count: u32 } }
open_struct! { TrimGap { last_arrival: SystemTime } }

implements! { ErasingNode { Value, Eq } }
implements! { ReadMetrics { Value, Eq, Copy, Default } }
implements! { StreamCap { Value, Eq, Copy, Default, Display } }
implements! { StreamStorage { Value, Eq } }
implements! { StreamTier { Value, Eq } }
implements! { TierRange { Value, Eq, Default } }
implements! { TierVerified { Value, Eq } }
implements! { Trim { Value, Eq } }
implements! { TrimGap { Value, Eq, Copy } }
implements! { TrimPoint { Value, Eq } }

const _: fn(TierVerified) -> u64 = |verified| verified.repaired_bytes;

const _: fn(TierVerified) -> Vec<String> = |verified| verified.unused_objects;
const _: fn(StreamStorage) -> Duration = |storage| storage.expiry_delay;
const _: fn(ExpiryGap) -> (String, SystemTime, SystemTime) = |gap| (gap.shard_id, gap.start, gap.end);

const _: fn() = {
    fn check<T: Debug + Clone + Eq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe>() {}
    check::<ExpiryGap>
};

const _: fn(&Client, &str, &str, bool) = |client, stream, name, kcl| {
    fn check(_: impl Future<Output = Result<Vec<ExpiryGap>, Error>> + Send) {}
    check(client.expiry_gaps(stream, name, kcl));
};

const _: fn(ClientConfig) -> Option<String> = |config| config.tls_server_name;
const _: fn(ConsumerConfig) -> Option<NonZeroU32> = |config| config.max_records;

const _: fn(Credentials, std::sync::mpsc::Receiver<Credentials>) -> Credentials =
    |credentials, changes| credentials.reloaded_by(move || changes.try_recv().ok());

const _: fn(&Client, &str, &str, bool) = |client, stream, name, kcl| {
    fn check(_: impl Future<Output = Result<Option<Duration>, Error>> + Send) {}
    check(client.delayed_time_left(stream, name, kcl));
};

const _: fn(ConsumerConfig) -> Option<Duration> = |config| config.max_wait;

const _: fn(&Producer) = |producer| {
    fn check(_: impl Future<Output = Result<(), Error>> + Send) {}
    check(producer.try_flush());
};
