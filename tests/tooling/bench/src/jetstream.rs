//! Loads for NATS JetStream, using its own client: asynchronous publishing with acknowledgements, and pull consumers.

mod create;
mod publish;
mod work_queue;

pub use create::create;
pub use publish::publish;
pub use work_queue::WorkQueue;

use anyhow::Context;
use async_nats::Client;
use std::net::SocketAddr;

async fn connect(address: SocketAddr) -> anyhow::Result<Client> {
    async_nats::connect(format!("nats://{address}")).await.with_context(|| format!("connect to {address}"))
}
