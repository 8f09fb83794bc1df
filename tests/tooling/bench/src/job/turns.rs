//! Equal portions of a job, on request. `cargo xtask bench turns` measures the CPU time of each.
//!
//! Each line of the input starts a turn, and gets a line of JSON when the turn has ended.

use super::progress::Progress;
use super::{Api, Aws, Writer, batch, open_readers, open_writers, read, wait_for_backlog_below};
use crate::args::Args;
use crate::events;
use crate::sigv4::{ACCESS_KEY, SECRET_KEY};
use crate::window::{Window, sleep_until};
use anyhow::{Context, ensure};
use bytes::Bytes;
use futures::future::try_join_all;
use serde_json::{Value, json};
use std::collections::VecDeque;
use std::io::Write;
use std::net::SocketAddr;
use std::process::{Command, Stdio};
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::task::JoinSet;
use tokio::time::timeout;

const TURN_TIMEOUT: Duration = Duration::from_secs(60);

/// A turn has `--rounds` of `--callers` concurrent puts. A round ends when every application has its records.
pub async fn put<A: Api>(args: &Args) -> anyhow::Result<()> {
    let records: usize = args.value("records")?;
    let rounds: usize = args.value_or("rounds", 1)?;
    let callers: usize = args.value_or("callers", 1)?;
    let calls: usize = args.value_or("calls", 1)?;
    let applications: usize = args.value_or("applications", 0)?;
    let pool = events::read(args.text("events")?)?;
    let writers = open_writers::<A>(args).await?;

    let progress = Arc::new(Progress::new(Window::open(args)?, applications, false));
    let mut reading = JoinSet::new();
    for (application, reader) in open_readers::<A>(args, applications).await? {
        reading.spawn(read(reader, application, Arc::clone(&progress)));
    }

    let mut next_writers = writers.iter().cycle();
    let turns = serve(async || {
        for _ in 0..rounds {
            let each = next_writers.by_ref().take(callers).map(|writer| call(writer, &pool, calls, records, &progress));
            try_join_all(each).await?;
            wait_for_backlog_below(1, &progress).await;
        }
        let counts = progress.finish();
        ensure!(
            counts.records == (rounds * callers * calls * records) as u64,
            "{} records were delivered",
            counts.records
        );
        // The latency of a batch is mostly its own processing.
        let latencies_us = if records == 1 { counts.latencies_us } else { Vec::new() };
        Ok(json!({ "records": counts.records, "latencies_us": latencies_us }))
    });
    tokio::select! {
        served = turns => served,
        Some(ended) = reading.join_next() => match ended?.context("read a shard")? {},
    }
}

async fn call(
    writer: &impl Writer,
    pool: &[Bytes],
    calls: usize,
    records: usize,
    progress: &Progress,
) -> anyhow::Result<()> {
    for _ in 0..calls {
        let due_us = progress.micros(Instant::now());
        let errors = writer.put(batch(pool, progress.sending(records), records, due_us)).await?;
        ensure!(errors.is_empty(), "a record was rejected: {}", errors[0]);
        progress.acknowledged(due_us, records, 0);
    }
    Ok(())
}

/// A turn feeds `--records` events to the `put` command of `--program` for each node, at an even pace. Each build is
/// thus measured with its own producer.
pub async fn steady(args: &Args) -> anyhow::Result<()> {
    let records: u64 = args.value("records")?;
    let pool = events::read(args.text("events")?)?;
    let mut events = pool.iter().cycle();
    // The nodes take turns, so the share of forwarded calls does not depend on the leader.
    let addresses = args.addresses()?;

    serve(async || {
        for address in &addresses {
            let mut put = put_command(args, *address)?.spawn().context("start --program")?;
            let mut input = put.stdin.take().context("the command has no input")?;
            let begun = Instant::now();
            for (millis, event) in (0..records).zip(&mut events) {
                sleep_until(begun + Duration::from_millis(millis));
                input.write_all(&[&event[..], b"\n"].concat())?;
            }
            drop(input);
            let ended = put.wait_with_output()?;
            ensure!(ended.status.success(), "put failed: {}", String::from_utf8_lossy(&ended.stderr));
        }
        Ok(json!({ "records": records * addresses.len() as u64, "latencies_us": [] }))
    })
    .await
}

fn put_command(args: &Args, address: SocketAddr) -> anyhow::Result<Command> {
    let mut put = Command::new(args.text("program")?);
    put.args(["put", args.text("stream")?, "--key-field", "id", "--ca-file", args.text("ca-file")?]);
    put.arg(format!("--endpoint=https://{address}"));
    put.env_clear().env("AWS_ACCESS_KEY_ID", ACCESS_KEY).env("AWS_SECRET_ACCESS_KEY", SECRET_KEY);
    put.stdin(Stdio::piped()).stdout(Stdio::null()).stderr(Stdio::piped());
    Ok(put)
}

/// A turn has `--rounds` empty GetRecords calls, each for the next shard. A call counts as a record.
pub async fn poll(args: &Args) -> anyhow::Result<()> {
    let stream = args.text("stream")?;
    let rounds: usize = args.value("rounds")?;
    let nodes = try_join_all(args.addresses()?.into_iter().map(|address| Aws::connect(args, address))).await?;

    let mut iterators = VecDeque::new();
    for (shard, node) in (0..args.value::<usize>("shards")?).zip(nodes.iter().cycle()) {
        let shard = format!("shardId-{shard:012}");
        let input = json!({ "StreamName": stream, "ShardId": shard, "ShardIteratorType": "LATEST" });
        iterators.push_back(node.call("GetShardIterator", input).await?["ShardIterator"].take());
    }

    serve(async || {
        for round in 0..rounds {
            // Consecutive shards are in different groups. Each node polls a run of them, so the share of forwarded
            // calls does not depend on the leaders.
            let node = &nodes[round * nodes.len() / rounds];
            let input = json!({ "ShardIterator": iterators.pop_front() });
            iterators.push_back(node.call("GetRecords", input).await?["NextShardIterator"].take());
        }
        Ok(json!({ "records": rounds, "latencies_us": [] }))
    })
    .await
}

/// Blocks its thread between turns, so the runtime needs others for the connections.
async fn serve(mut turn: impl AsyncFnMut() -> anyhow::Result<Value>) -> anyhow::Result<()> {
    while std::io::stdin().read_line(&mut String::new())? > 0 {
        println!("{}", timeout(TURN_TIMEOUT, turn()).await.context("a turn did not end")??);
    }
    Ok(())
}
