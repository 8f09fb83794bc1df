//! `anabranch tail` and `anabranch consume`.

mod last;

use crate::args::shard;
use crate::output::note;
use crate::printer::{PrintArgs, Printer};
use crate::temporary::outlast;
use crate::times::{self, FROM, StartArg, UntilArg, start, until};
use crate::values::seconds;
use crate::{Connection, stop_on_signal};
use anabranch_client::{Client, Consumer, ConsumerConfig, Event, Lease, Reader, ReaderConfig, Start};
use anabranch_types::SequenceNumber;
use anyhow::Context;
use clap::{Args, value_parser};
use std::io::IsTerminal;
use std::sync::Arc;
use std::time::{Duration, SystemTime};
use tokio::sync::Mutex;
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;

/// How long the last checkpoints may take. It exceeds the client's retry time.
const SHUTDOWN_GRACE: Duration = Duration::from_secs(35);

#[derive(Debug, Args)]
pub struct TailArgs {
    /// Name or ARN of the stream.
    stream: String,
    /// Where to start: the oldest record, the next new one, a time such as 2026-01-02T15:04Z, or an age such as 15m
    /// [default: now, or start with --exit-at-end or --until].
    #[arg(long, value_name = FROM, value_parser = start)]
    from: Option<StartArg>,
    /// Start with the newest N records of all shards together.
    #[arg(long, value_name = "N", value_parser = value_parser!(u32).range(1..=1_000_000), conflicts_with = "from")]
    last: Option<u32>,
    /// Read only the shard of this sequence number, and start after it.
    #[arg(long, value_name = "SEQUENCE_NUMBER", value_parser = SequenceNumber::parse)]
    #[arg(conflicts_with_all = ["from", "last", "shard"])]
    after: Option<SequenceNumber>,
    /// Print only the records that arrived before this time or age, and then exit.
    #[arg(long, value_name = "now|TIME|DURATION", value_parser = until)]
    until: Option<UntilArg>,
    /// Exit after the newest record of each shard, instead of waiting for more.
    #[arg(long)]
    exit_at_end: bool,
    /// Read only these shards, without their children: IDs or numbers, separated by commas [default: all].
    #[arg(long, value_name = "SHARD", value_delimiter = ',', value_parser = shard)]
    shard: Vec<String>,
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
    from: StartArg,
    /// Name of this worker. After a crash, the same name gets its shards back at once [default: a random name].
    #[arg(long, value_name = "NAME")]
    worker: Option<String>,
    /// Change the group's lease time, from 1s to 1h. It limits a handover and delays a failover. A new group has 10s.
    #[arg(long, value_name = "DURATION", value_parser = seconds::<1, 3600>)]
    lease_time: Option<u32>,
    #[command(flatten)]
    print: PrintArgs,
    #[command(flatten)]
    connection: Connection,
}

impl TailArgs {
    fn has_end(&self) -> bool {
        self.exit_at_end || self.until.is_some()
    }

    async fn config(&self, client: &Client) -> anyhow::Result<ReaderConfig> {
        let now = times::now(client, &self.stream).await?;
        let start = match &self.from {
            Some(from) => from.at(now)?,
            None if self.has_end() || self.after.is_some() => Start::Oldest,
            None => Start::Latest,
        };
        let until = self.until.as_ref().map(|until| until.at(now)).transpose().map_err(anyhow::Error::msg)?;
        if let (Start::At(from), Some(until)) = (start, until) {
            anyhow::ensure!(from < until, "--until must be later than --from; a larger age is an earlier time");
        }
        if let Start::At(from) = start
            && let Some(horizon) = expired_before(client, &self.stream, now).await
            && from < horizon
        {
            let time = humantime::format_rfc3339_seconds(horizon);
            note(&format!("note: --from is older than the retention period; any records before {time} have expired"));
        }
        let mut config = ReaderConfig::new(&self.stream, start);
        config.shards = self.shard.clone();
        config.until = until;
        config.stop_at_newest = self.exit_at_end;
        if let Some(number) = self.after {
            config.shards = vec![number.epoch.shard.to_string()];
            config.after = Some(number.to_string());
        }
        Ok(config)
    }
}

/// The start of the retention period. `None` if the stream is younger, or the caller may not describe it.
async fn expired_before(client: &Client, stream: &str, now: SystemTime) -> Option<SystemTime> {
    let summary = client.describe_stream(stream).await.ok()?;
    let horizon = now.checked_sub(Duration::try_from(summary.retention?).ok()?)?;
    (SystemTime::try_from(summary.created?).ok()? < horizon).then_some(horizon)
}

pub(crate) async fn tail(args: TailArgs) -> anyhow::Result<()> {
    let stop = stop_on_signal()?;
    let mut printer = Printer::new(&args.print, &stop)?;
    let open = async {
        let client = args.connection.clone().open().await?;
        let mut config = args.config(&client).await?;
        let surplus = match args.last {
            Some(count) => last::narrow(&client, &mut config, count as usize).await?,
            None => last::Surplus::default(),
        };
        anyhow::Ok((config.start, Reader::with_config(&client, config).await?, surplus))
    };
    let opened = stop.run_until_cancelled(open).await.transpose()?;
    let Some((start, mut reader, mut surplus)) = opened else { return Ok(()) };
    if start == Start::Latest && std::io::stderr().is_terminal() {
        note("Waiting for new records. `--last 10` or `--from start` also prints earlier ones.");
    }
    while let Some(Some(mut batch)) = stop.run_until_cancelled(reader.try_next()).await.transpose()? {
        surplus.remove_from(&mut batch);
        printer.print(&batch, std::future::pending()).await;
    }
    if !args.has_end() && !stop.is_cancelled() {
        note(&format!("The shards are closed. `anabranch stream describe {}` shows their children.", args.stream));
    }
    printer.result()
}

pub(crate) async fn consume(args: ConsumeArgs) -> anyhow::Result<()> {
    let client = args.connection.open().await?;
    let stop = stop_on_signal()?;
    let now = stop.run_until_cancelled(outlast(&stop, || times::now(&client, &args.stream))).await;
    let Some(now) = now.transpose()?.flatten() else { return Ok(()) };
    let start = args.from.at(now)?;
    let printer = Arc::new(Mutex::new(Printer::new(&args.print, &stop)?));
    let mut config = ConsumerConfig::new(args.stream, args.group);
    config.start = start;
    config.worker_name = args.worker.unwrap_or(config.worker_name);
    config.lease_time = args.lease_time.map(|time| Duration::from_secs(time.into()));
    // A join that is cancelled could leave a worker behind, which would hold shards until its leases expire.
    let Some(mut consumer) = outlast(&stop, || Consumer::join(&client, config.clone())).await? else { return Ok(()) };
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
        if let Some(error) = event.as_ref().err().filter(|error| error.kind() == anabranch_client::ErrorKind::Corrupt) {
            tracing::error!(%error, "a shard waits until its corrupt records are skipped");
            continue;
        }
        match event? {
            Event::Records(batch) => {
                let mut printer = tokio::select! {
                    printer = printer.lock() => printer,
                    () = lease.ending() => break,
                };
                let Some(last) = printer.print(&batch, lease.ending()).await else { continue };
                drop(printer);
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
