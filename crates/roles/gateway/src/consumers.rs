//! Operations on registered consumers, and their subscriptions.

mod deregister_stream_consumer;
mod describe_stream_consumer;
mod list_stream_consumers;
pub(crate) mod lookup;
mod register_stream_consumer;
mod subscribe_to_shard;
mod subscription;

pub(crate) use deregister_stream_consumer::deregister_stream_consumer;
pub(crate) use describe_stream_consumer::describe_stream_consumer;
pub(crate) use list_stream_consumers::list_stream_consumers;
pub(crate) use register_stream_consumer::register_stream_consumer;
pub(crate) use subscribe_to_shard::subscribe_to_shard;
