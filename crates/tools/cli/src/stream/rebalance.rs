//! `anabranch stream rebalance`.

use super::range;
use crate::args::Listing;
use crate::output::{self, cell, counted, note, progress, table};
use anabranch_client::proto::rebalance_stream_response::Move;
use anabranch_client::proto::{RebalanceStreamRequest, Shard, StreamStatus};
use anabranch_client::{Client, stream_ref};
use serde::Serialize;
use std::collections::HashMap;
use std::time::Duration;

/// How often to check for the groups of new nodes. Their replicas may take hours to copy.
const GROUPS_POLL_INTERVAL: Duration = Duration::from_secs(1);
/// How often to list the shards while they move.
const SHARDS_POLL_INTERVAL: Duration = Duration::from_millis(500);

#[derive(Serialize)]
struct Rebalanced {
    name: String,
    open_shard_count: u32,
    moves: Vec<Moved>,
}

#[derive(Serialize)]
struct Moved {
    shard_id: String,
    from_group: u32,
    to_group: u32,
    /// `None` until the move is complete.
    new_shard_id: Option<String>,
}

/// The rebalance continues on the server if this is interrupted after it has started.
pub(super) async fn rebalance(client: &Client, stream: &str, listing: Listing) -> anyhow::Result<()> {
    let planned = start(client, stream).await?;
    let bar = progress("{bar:30} {pos} of {len} shards moved, {elapsed}", Some(planned.len() as u64));
    let result = loop {
        let summary = client.describe_stream(stream).await?;
        let moves = with_successors(&planned, &client.list_shards(stream).await?)?;
        bar.set_position(moves.iter().filter(|moved| moved.new_shard_id.is_some()).count() as u64);
        if summary.status() == StreamStatus::Active {
            break Rebalanced { name: summary.name, open_shard_count: summary.open_shard_count, moves };
        }
        tokio::time::sleep(SHARDS_POLL_INTERVAL).await;
    };
    bar.finish_and_clear();
    let left = result.moves.iter().filter(|moved| moved.new_shard_id.is_none()).count();
    anyhow::ensure!(
        left == 0,
        "the cluster aborted the rebalance with {} not moved, and {stream} has {}; run `anabranch health` to find the \
         cause, merge any halves that `anabranch stream describe {stream}` shows, and rebalance again",
        counted(left as u64, "shard"),
        counted(result.open_shard_count.into(), "open shard"),
    );
    output::list(listing, &result, to_text)
}

/// Starts the rebalance once the cluster has the groups for all its nodes.
async fn start(client: &Client, stream: &str) -> anyhow::Result<Vec<Move>> {
    let spinner = progress("{spinner} {msg}, {elapsed}", None).with_message("planning");
    let mut has_noted = false;
    loop {
        let request = RebalanceStreamRequest { stream: stream_ref(stream) };
        let response =
            client.call_once(request, |c, request| async move { c.streams().rebalance_stream(request).await }).await?;
        if response.pending_group_count == 0 {
            spinner.finish_and_clear();
            return Ok(response.moves);
        }
        let groups = counted(response.pending_group_count.into(), "more group");
        let message = format!("waiting until the cluster has copied replicas to its new nodes and created {groups}");
        if spinner.is_hidden() && !has_noted {
            note(&message);
            has_noted = true;
        }
        spinner.set_message(message);
        tokio::time::sleep(GROUPS_POLL_INTERVAL).await;
    }
}

/// Finds the shard that has replaced each moved one: a later shard with the same range. `shards` are ordered by ID.
fn with_successors(planned: &[Move], shards: &[Shard]) -> anyhow::Result<Vec<Moved>> {
    let mut latest: HashMap<(u128, u128), &str> = HashMap::new();
    let mut successors: HashMap<&str, &str> = HashMap::new();
    for shard in shards {
        if let Some(earlier) = latest.insert(range(shard)?, &shard.shard_id) {
            successors.insert(earlier, &shard.shard_id);
        }
    }
    let moved = |one: &Move| Moved {
        shard_id: one.shard_id.clone(),
        from_group: one.from_group,
        to_group: one.to_group,
        new_shard_id: successors.get(one.shard_id.as_str()).map(|id| (*id).to_owned()),
    };
    Ok(planned.iter().map(moved).collect())
}

fn to_text(result: &Rebalanced) -> String {
    let name = &result.name;
    let open = counted(result.open_shard_count.into(), "open shard");
    if result.moves.is_empty() {
        return format!("{name} is already balanced, with {open}");
    }
    let row = |moved: &Moved| {
        let new = cell(moved.new_shard_id.as_ref());
        [moved.shard_id.clone(), moved.from_group.to_string(), new, moved.to_group.to_string()]
    };
    let rows = table(["SHARD", "GROUP", "NEW SHARD", "NEW GROUP"], result.moves.iter().map(row));
    format!("{rows}\n\nmoved {} of the {open} of {name}", result.moves.len())
}
