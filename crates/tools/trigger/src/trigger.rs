//! The start and the stop of a worker.

use crate::delivery::Delivery;
use crate::discards::Discards;
use crate::event::Names;
use crate::expiry::Source;
use crate::handler::Handler;
use crate::{Config, metrics, shard};
use anabranch_client::proto::{ProduceOpen, ProduceRequest, produce_request::Step};
use anabranch_client::{Client, Consumer, ConsumerConfig, Error, stream_ref};
use anabranch_multilang::worker::{WorkerError, process_leases};
use futures::future::LocalBoxFuture;
use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use std::time::{Duration, SystemTime};
use tokio::sync::Semaphore;
use tokio::time::Instant;

const CHECKPOINT_INTERVAL: Duration = Duration::from_millis(250);
const METRICS_INTERVAL: Duration = Duration::from_secs(1);
/// Small, because the backlog also reads ahead.
const SHARD_BUFFER_BYTES: usize = 256 << 10;
/// How long a shutdown may take after the last invocation.
const SHUTDOWN_TIME: Duration = Duration::from_secs(20);

#[derive(Debug, thiserror::Error)]
pub enum StartError {
    #[error("cannot read the stream")]
    Stream(#[from] Error),
    #[error("cannot use --on-failure-stream")]
    FailureStream(#[source] Error),
    #[error("--on-failure-stream is the stream that the trigger reads, so failures would loop; use another stream")]
    Loop,
    #[error("cannot start the handler: {0}")]
    Handler(String),
}

/// A worker that invokes a handler with the records of its leases.
pub struct Trigger {
    client: Client,
    consumer: ConsumerConfig,
    delivery: Arc<Delivery>,
}

impl Trigger {
    /// Checks the streams and starts the handler, so that a broken worker takes no shards from the others.
    ///
    /// # Errors
    /// If a stream cannot be described, or the handler's command fails to initialize.
    pub fn prepare(
        client: Client,
        mut consumer: ConsumerConfig,
        config: Config,
    ) -> LocalBoxFuture<'static, Result<Self, StartError>> {
        Box::pin(async move {
            metrics::register();
            let summary = client.describe_stream(&consumer.stream).await?;
            let names = Names::new(&summary.arn, &consumer.group);
            if let Some(stream) = &config.on_failure_stream {
                if client.describe_stream(stream).await.map_err(StartError::FailureStream)?.arn == names.stream_arn {
                    return Err(StartError::Loop);
                }
                check_writable(&client, stream).await.map_err(StartError::FailureStream)?;
            }
            let now = match client.server_time(&consumer.stream).await {
                Err(_) if config.record_age_max.is_none() => SystemTime::now(),
                time => time?,
            };
            let delivery = Arc::new(Delivery {
                clock: (now, Instant::now()),
                source: Source::new(&client, summary, &consumer.group, now).await,
                handler: Handler::start(&config, &names).await.map_err(StartError::Handler)?,
                discards: Discards::new(&client, config.on_failure_stream.as_deref(), names.clone()),
                turns: Semaphore::new(config.concurrency),
                backlog_bytes: AtomicUsize::new(0),
                config,
                names,
            });
            consumer.handover_time = Some(delivery.config.timeout + SHUTDOWN_TIME);
            consumer.deaggregate = false;
            // The trigger records gaps itself, before its checkpoint passes them.
            consumer.report_expiry = false;
            consumer.checkpoint_interval = Some(CHECKPOINT_INTERVAL);
            consumer.shard_buffer_bytes = SHARD_BUFFER_BYTES;
            Ok(Trigger { client, consumer, delivery })
        })
    }

    /// Joins the group.
    ///
    /// # Errors
    /// As for [`Consumer::join`].
    pub async fn join(&self) -> Result<Consumer, Error> {
        Consumer::join(&self.client, self.consumer.clone()).await
    }

    /// Runs until `stop` completes. It then waits for the invocations in flight, stores the checkpoints and leaves the
    /// group.
    ///
    /// # Errors
    /// If the stream or the group is deleted, access is denied, or the last checkpoints fail.
    pub fn run(
        self,
        consumer: Consumer,
        stop: LocalBoxFuture<'_, ()>,
    ) -> LocalBoxFuture<'_, Result<(), WorkerError<Error>>> {
        Box::pin(async move {
            let grace = self.delivery.config.timeout + SHUTDOWN_TIME;
            let stop = async {
                let mut stop = std::pin::pin!(stop);
                while tokio::time::timeout(METRICS_INTERVAL, &mut stop).await.is_err() {
                    metrics::waiting_for_key().set(self.client.read_metrics().shards_waiting_for_key as f64);
                }
            };
            process_leases(consumer, grace, stop, |lease| shard::process(lease, Arc::clone(&self.delivery))).await
        })
    }
}

/// Opens a Produce call without records. A missing right would otherwise show only at the first failed batch.
async fn check_writable(client: &Client, stream: &str) -> Result<(), Error> {
    let open = ProduceOpen { stream: stream_ref(stream), ..ProduceOpen::default() };
    let opened = client.call(ProduceRequest { step: Some(Step::Open(open)) }, |connection, request| async move {
        let mut response = connection.records().produce(futures::stream::iter([request])).await?;
        response.get_mut().message().await?;
        Ok(response.map(drop))
    });
    opened.await
}
