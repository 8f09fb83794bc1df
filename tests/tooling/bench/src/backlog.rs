//! Measures one pass over a stream of `--count` records, with a connection for each shard.

use crate::args::Args;
use crate::cpu::Cpu;
use crate::report::{Counts, Report};
use anyhow::{Context, bail};
use std::net::SocketAddr;
use std::time::{Duration, Instant};
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio::time::timeout;

const SILENCE_MAX: Duration = Duration::from_secs(30);

/// The task of one reader.
pub struct Shard {
    pub address: SocketAddr,
    pub stream: String,
    pub id: String,
    /// Takes the number of records in each response.
    pub received_tx: mpsc::Sender<u64>,
}

/// Runs `read` for each shard until all records have arrived, and prints the report.
pub async fn run<F>(args: &Args, read: impl Fn(Shard) -> F) -> anyhow::Result<()>
where
    F: Future<Output = anyhow::Result<()>> + Send + 'static,
{
    let count: u64 = args.value("count")?;
    let shards: usize = args.value("shards")?;
    let pids = args.value_or("pids", String::new())?;
    let (received_tx, mut received_rx) = mpsc::channel(1024);
    let before = Cpu::so_far(&pids)?;
    let started = Instant::now();
    let mut readers = JoinSet::new();
    for (index, address) in args.addresses()?.into_iter().cycle().take(shards).enumerate() {
        let stream = args.text("stream")?.to_owned();
        let id = format!("shardId-{index:012}");
        readers.spawn(read(Shard { address, stream, id, received_tx: received_tx.clone() }));
    }
    let mut records = 0;
    while records < count {
        tokio::select! {
            Some(ended) = readers.join_next() => ended?.context("read a shard")?,
            received = timeout(SILENCE_MAX, next_records(&mut received_rx)) => match received {
                Ok(Some(received)) => records += received,
                _ => bail!("only {records} of {count} records arrived"),
            },
        }
    }
    let counts = Counts { records, total_records: records, ..Counts::default() };
    Report::new(started.elapsed(), vec![counts], Cpu::so_far(&pids)?.since(before)).print()
}

/// Skips heartbeats, which would defeat the timeout.
async fn next_records(received_rx: &mut mpsc::Receiver<u64>) -> Option<u64> {
    loop {
        if let records @ 1.. = received_rx.recv().await? {
            return Some(records);
        }
    }
}
