//! GetRecords at the tip of a stream that receives no records. The report counts each call as a record.

use super::{Api, Aws};
use crate::args::Args;
use crate::cpu::CpuMeter;
use crate::report::{Counts, Report};
use crate::window::Window;
use anyhow::Context;
use futures::future::try_join_all;
use serde_json::json;
use std::time::Duration;
use tokio::time::timeout_at;

/// How long the last calls may take.
const DRAIN: Duration = Duration::from_secs(30);

/// Polls one shard on each connection, and prints the report.
pub async fn run(args: &Args) -> anyhow::Result<()> {
    let stream = args.text("stream")?;
    let shards: usize = args.value("shards")?;
    let mut nodes = Vec::new();
    for address in args.addresses()?.into_iter().cycle().take(args.value("connections")?) {
        nodes.push(Aws::connect(args, address).await?);
    }

    let window = Window::open(args)?;
    let meter = CpuMeter::start(args, &window)?;
    // Every node polls the same shards, so the share of forwarded calls does not depend on the leaders.
    let per_shard = args.addresses()?.len();
    let shard = |index: usize| index / per_shard * per_shard * shards / nodes.len();
    let each = nodes.iter().enumerate().map(|(index, node)| poll(node, stream, shard(index), &window));
    let polled = timeout_at((window.ends_at() + DRAIN).into(), try_join_all(each)).await;
    Report::new(window.measured(), polled.context("GetRecords got no response")??, meter.finish()?).print()
}

async fn poll(node: &Aws, stream: &str, shard: usize, window: &Window) -> anyhow::Result<Counts> {
    let shard = format!("shardId-{shard:012}");
    let input = json!({ "StreamName": stream, "ShardId": shard, "ShardIteratorType": "LATEST" });
    let mut iterator = node.call("GetShardIterator", input).await?["ShardIterator"].take();
    let mut counts = Counts::default();
    while window.is_open() {
        iterator = node.call("GetRecords", json!({ "ShardIterator": iterator })).await?["NextShardIterator"].take();
        counts.records += u64::from(window.counts());
    }
    Ok(counts)
}
