//! The worker: one processor per lease.

use crate::config::{Config, ProcessorConfig};
use crate::lease_table::LeaseTable;
use crate::process::ProcessorError;
use crate::shard;
use crate::worker::{WorkerError, process_leases};
use anabranch_client::{Client, Consumer, Start};
use futures::future::LocalBoxFuture;
use std::sync::Arc;
use std::time::Duration;

/// Why the daemon stopped.
pub type DaemonError = WorkerError<ProcessorError>;

/// A worker that runs one record processor for each of its leases.
#[derive(Debug)]
pub struct Daemon {
    consumer: Consumer,
    processor: Arc<ProcessorConfig>,
    lease_table: Option<Arc<LeaseTable>>,
    shutdown_grace: Duration,
}

impl Daemon {
    /// Joins the consumer group that `applicationName` names, and creates it if needed. A new group continues from
    /// the checkpoints of the KCL application that it replaces.
    ///
    /// # Errors
    /// If no node is available, the stream does not exist, or access is denied.
    pub async fn join(config: Config) -> Result<Self, DaemonError> {
        let client = Client::new(config.client)?;
        match client.verify().await {
            // A node may be starting, and joining retries.
            Err(error) if error.is_retryable() => {}
            verified => verified?,
        }

        let mut settings = config.consumer;
        let lease_table = LeaseTable::read(&client, &settings.stream, &settings.group, &config.table).await?;
        if lease_table.is_some() {
            settings.start = Start::Oldest;
        }
        Ok(Daemon {
            consumer: Consumer::join(&client, settings).await?,
            processor: Arc::new(config.processor),
            lease_table: lease_table.map(Arc::new),
            shutdown_grace: config.shutdown_grace,
        })
    }

    /// Runs until `stop` completes or a processor fails. It then shuts the processors down and leaves the group.
    ///
    /// # Errors
    /// The first failure.
    pub fn run(self, stop: LocalBoxFuture<'_, ()>) -> LocalBoxFuture<'_, Result<(), DaemonError>> {
        Box::pin(async move {
            let process = |lease| {
                let config = Arc::clone(&self.processor);
                let lease_table = self.lease_table.clone();
                async move {
                    let lease = match lease_table {
                        Some(table) => table.apply(lease).await?,
                        None => Some(lease),
                    };
                    let Some(lease) = lease else { return Ok(()) };
                    shard::process(lease, &config).await
                }
            };
            process_leases(self.consumer, self.shutdown_grace, stop, process).await
        })
    }
}
