//! `anabranch tail` and `anabranch consume`.

use crate::args::{FROM, start};
use crate::output::note;
use crate::printer::{PrintArgs, Printer};
use crate::{Connection, stop_on_signal};
use anabranch_client::{Consumer, ConsumerConfig, Event, Lease, Reader, Start};
use anyhow::Context;
use clap::Args;
use std::io::IsTerminal;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Mutex;
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;

/// How long the last checkpoints may take. It exceeds the client's retry time.
const SHUTDOWN_GRACE: Duration = Duration::from_secs(35);

#[derive(Debug, Args)]
pub struct TailArgs {
    /// Name or ARN of the stream.
    stream: String,
    /// Where to start: the oldest record, the next new one, a time such as 2026-01-02T15:04:05Z, or an age such as 15m.
    #[arg(long, value_name = FROM, default_value = "now", value_parser = start)]
    from: Start,
    #[command(flatten)]
    print: PrintArgs,
    #[command(flatten)]
    connection: Connection,
}

#[derive(Debug, Args)]
pub struct ConsumeArgs {
    /// Name or ARN of the stream.
    stream: String,
    /// Name of the consumer group. It is created if it does not exist.
    #[arg(long, value_name = "NAME")]
    group: String,
    /// Where a new group starts, as for `tail`. An existing group continues from its checkpoints.
    #[arg(long, value_name = FROM, default_value = "start", value_parser = start)]
    from: Start,
    /// Name of this worker. After a crash, the same name gets its shards back at once [default: a random name].
    #[arg(long, value_name = "NAME")]
    worker: Option<String>,
    #[command(flatten)]
    print: PrintArgs,
    #[command(flatten)]
    connection: Connection,
}

pub(crate) async fn tail(args: TailArgs) -> anyhow::Result<()> {
    let stop = stop_on_signal()?;
    let mut printer = Printer::new(&args.print, &stop)?;
    let open = async { Reader::open(&args.connection.open().await?, &args.stream, args.from).await };
    let Some(mut reader) = stop.run_until_cancelled(open).await.transpose()? else { return Ok(()) };
    if args.from == Start::Latest && std::io::stderr().is_terminal() {
        note("Waiting for new records. `--from start` also prints the earlier ones.");
    }
    while let Some(batch) = stop.run_until_cancelled(reader.next()).await {
        printer.print(&batch?).await;
    }
    printer.result()
}

pub(crate) async fn consume(args: ConsumeArgs) -> anyhow::Result<()> {
    let client = args.connection.open().await?;
    let stop = stop_on_signal()?;
    let printer = Arc::new(Mutex::new(Printer::new(&args.print, &stop)?));
    let mut config = ConsumerConfig::new(args.stream, args.group);
    config.start = args.from;
    config.worker_name = args.worker.unwrap_or(config.worker_name);
    // A join that is cancelled could leave a worker behind, which would hold shards until its leases expire.
    let mut consumer = Consumer::join(&client, config).await?;
    let mut shards = JoinSet::new();
    let mut result = loop {
        tokio::select! {
            biased;
            () = stop.cancelled() => break Ok(()),
            Some(ended) = shards.join_next() => if let Err(error) = ended? {
                break Err(error);
            },
            lease = consumer.next_lease() => match lease {
                Ok(lease) => drop(shards.spawn(print_shard(lease, Arc::clone(&printer), stop.clone()))),
                Err(error) => break Err(error.into()),
            },
        }
    };
    stop.cancel();
    let left = consumer.shutdown(SHUTDOWN_GRACE).await;
    while let Some(ended) = shards.join_next().await {
        result = result.and(ended?);
    }
    if let Err(error) = left {
        tracing::warn!(%error, "could not leave the group; its other workers take over when the leases expire");
    }
    result.and(printer.lock().await.result())
}

/// Prints one shard, and stores a checkpoint after each batch.
async fn print_shard(mut lease: Lease, printer: Arc<Mutex<Printer>>, stop: CancellationToken) -> anyhow::Result<()> {
    let repeated =
        format!("{}: the last printed records have no checkpoint, and will be delivered again", lease.shard_id());

    let mut is_stored = true;
    while let Some(event) = stop.run_until_cancelled(lease.next()).await {
        match event? {
            Event::Records(batch) => {
                let Some(last) = printer.lock().await.print(&batch).await else { continue };
                lease.mark_processed(last.position());
                is_stored = lease.checkpoint(last.position()).await.is_ok();
            }
            Event::ShardEnded => match lease.finish().await {
                Ok(()) => return Ok(()),
                // The next lease ends the shard.
                Err(_) => break,
            },
            Event::HandoverRequested | Event::ShutdownRequested | Event::LeaseLost => break,
        }
    }
    match lease.release().await {
        Err(error) if !is_stored && stop.is_cancelled() => Err(error).context(repeated),
        Err(error) if !is_stored => {
            tracing::warn!(%error, "{repeated}");
            Ok(())
        }
        _ => Ok(()),
    }
}
