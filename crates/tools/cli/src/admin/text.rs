//! Formats the admin API's documents as text. Each text ends with a newline.

use crate::output::{self, cell};
use anabranch_admin_api::{
    Balancing, Comparison, GroupStatus, HotShard, HotShards, MoveEntry, NodeEntry, NodeList, NodeState, NodeStatus,
    ReplicaEntry, ReplicaState, SplitEntry, StreamEntry, UpgradeStatus,
};
use anabranch_catalog::NodeRoles;

/// The text form lists this many streams. The JSON form has all.
const STREAM_ROWS_MAX: usize = 20;

/// Shards are counted per group, not listed.
pub(super) fn status_to_text(status: &NodeStatus) -> String {
    let NodeStatus { cluster, node, version, .. } = status;
    let state = if status.ready { "ready".to_owned() } else { format!("not ready ({})", status.reasons.join("; ")) };
    let row = |group: &GroupStatus| {
        let shards = status.shards.iter().filter(|shard| shard.group == group.id).count();
        let [id, leader, term, applied, flushed, replicas, state] = cells(group);
        [id, leader, term, applied, flushed, shards.to_string(), replicas, state]
    };
    let head = ["GROUP", "LEADER", "TERM", "APPLIED", "FLUSHED", "SHARDS", "REPLICAS", "STATE"];
    let groups = table(head, status.groups.iter().map(row));
    let streams = streams_to_text(&status.streams);
    let repairs = status.repairs.iter().fold(String::new(), |text, repair| text + "repair: " + repair + "\n");
    let balancing = balancing_to_text(&status.balancing);
    let level = status.cluster_feature_level.map(|level| format!(", feature level {level}")).unwrap_or_default();
    let upgrade = status.upgrade.as_ref().map(upgrade_to_text).unwrap_or_default();
    let up = uptime(status.uptime_seconds);
    let nodes = nodes_to_text(&status.nodes);
    format!(
        "cluster {cluster}{level}\nnode {node} is {state}, up {up}, version {version}\n\
         {upgrade}{repairs}{balancing}\n{nodes}\n{groups}{streams}"
    )
}

/// Empty for a cluster at rest.
fn balancing_to_text(balancing: &Balancing) -> String {
    let mut lines = Vec::new();
    if balancing.paused {
        lines.push("paused until `anabranch balance resume`".to_owned());
    }
    for SplitEntry { group, child, shards } in &balancing.splits {
        lines.push(format!("group {group} is splitting: the new group {child} gets {shards} of its shards"));
    }
    for MoveEntry { group, from, to, bytes } in &balancing.moves {
        let action = from.map_or_else(|| "being copied".to_owned(), |from| format!("moving from node {from}"));
        let bytes = bytes.map(|bytes| format!(" ({})", size(bytes))).unwrap_or_default();
        lines.push(format!("group {group}{bytes} is {action} to node {to}"));
    }
    let count = balancing.moves.len() + balancing.moves_waiting;
    if count > 0 {
        let noun = if count == 1 { "move" } else { "moves" };
        lines.push(format!("about {} left to copy, in {count} {noun}", size(balancing.bytes_left)));
    }
    lines.iter().chain(&balancing.cancelled_splits).fold(String::new(), |text, line| text + "balance: " + line + "\n")
}

fn upgrade_to_text(upgrade: &UpgradeStatus) -> String {
    let list = |nodes: &[u64]| nodes.iter().map(u64::to_string).collect::<Vec<_>>().join(", ");
    let remaining = uptime(upgrade.remaining_seconds);
    let state = if !upgrade.older_nodes.is_empty() {
        format!("waits for nodes with an older build ({})", list(&upgrade.older_nodes))
    } else if !upgrade.down_nodes.is_empty() {
        format!("waits for nodes that do not respond ({}), and then for {remaining}", list(&upgrade.down_nodes))
    } else if !upgrade.obstacles.is_empty() {
        "waits for the changes below".to_owned()
    } else {
        format!("starts in {remaining}, or with `anabranch upgrade finish`")
    };
    let level = upgrade.feature_level;
    let head =
        format!("upgrade: feature level {level} {state}; until then you can roll back to the previous release\n");
    upgrade.obstacles.iter().chain(&upgrade.warnings).fold(head, |text, warning| text + "upgrade: " + warning + "\n")
}

/// A row for each of the first streams, and a sum of the others. Empty without streams.
fn streams_to_text(streams: &[StreamEntry]) -> String {
    if streams.is_empty() {
        return String::new();
    }
    let (listed, others) = streams.split_at(streams.len().min(STREAM_ROWS_MAX));
    let row = |stream: &StreamEntry| {
        [stream.name.clone(), stream.open_shards.to_string(), cell(stream.stored_bytes.map(size))]
    };
    let table = table(["STREAM", "SHARDS", "STORED"], listed.iter().map(row));
    if others.is_empty() {
        return format!("\n{table}");
    }
    let bytes = others.iter().filter_map(|stream| stream.stored_bytes).fold(0, u64::saturating_add);
    format!("\n{table}and {} more with {}; `--output json` lists all\n", others.len(), size(bytes))
}

pub(super) fn node_list_to_text(list: &NodeList) -> String {
    let level = list.cluster_feature_level.map(|level| format!("\nthe cluster uses feature level {level}\n"));
    nodes_to_text(&list.nodes) + &level.unwrap_or_default()
}

fn nodes_to_text(nodes: &[NodeEntry]) -> String {
    let row = |node: &NodeEntry| {
        let text = |text: &str| cell(Some(text).filter(|text| !text.is_empty()));
        let roles =
            if node.roles.len() == NodeRoles::ALL.iter().count() { "all".to_owned() } else { node.roles.join(",") };
        let usable = node.addresses.iter().filter(|url| !node.requires_tls || url.starts_with("https:"));
        [
            node.id.to_string(),
            cell(node.pid),
            state_word(node).to_owned(),
            text(&node.zone),
            cell(node.replicas),
            cell(node.leads),
            cell(node.stored_bytes.map(size)),
            cell(node.free_bytes.map(size)),
            text(&node.name),
            text(&roles),
            cell(node.feature_level),
            cell(node.version.as_ref()),
            text(&Vec::from_iter(usable.map(String::as_str)).join(" ")),
        ]
    };
    let head = [
        "NODE",
        "PID",
        "STATE",
        "ZONE",
        "REPLICAS",
        "LEADS",
        "STORED",
        "FREE",
        "NAME",
        "ROLES",
        "LEVEL",
        "VERSION",
        "ADDRESSES",
    ];
    table(head, nodes.iter().map(row))
}

pub(super) fn groups_to_text(groups: &[GroupStatus]) -> String {
    table(["GROUP", "LEADER", "TERM", "APPLIED", "FLUSHED", "REPLICAS", "STATE"], groups.iter().map(cells))
}

/// A row per replica of each group.
pub(super) fn comparisons_to_text(groups: &[Comparison]) -> String {
    let rows = groups.iter().flat_map(|group| {
        let agree = match group.agree {
            Some(true) => "yes",
            Some(false) => "NO",
            None => "unknown",
        };
        group.replicas.iter().map(move |replica| {
            let id = group.group.to_string();
            let node = replica.node.to_string();
            let applied = replica.applied.to_string();
            [id, node, applied, replica.hash.clone(), agree.to_owned()]
        })
    });
    table(["GROUP", "NODE", "APPLIED", "HASH", "AGREE"], rows)
}

pub(super) fn hot_shards_to_text(report: &HotShards) -> String {
    let row = |shard: &HotShard| {
        let hot = shard.hot_key.as_ref();
        let percent = |percent: u64| format!("{percent}%");
        [
            shard.stream.clone(),
            shard.shard.clone(),
            percent(shard.load_percent),
            shard.refused_per_second.to_string(),
            cell(hot.map(|key| &key.hash_key)),
            cell(hot.map(|key| percent(key.load_percent))),
            // The key is client input, so escape terminal control sequences.
            cell(hot.and_then(|key| key.partition_key.as_ref()).map(|key| key.escape_debug())),
        ]
    };
    let head = ["STREAM", "SHARD", "LOAD", "REFUSED/S", "HOT KEY", "ITS LOAD", "PARTITION KEY"];
    let unknown = match report.unknown {
        0 => String::new(),
        1 => "\nload unknown for 1 shard: its group does not respond, or shard limits are off\n".to_owned(),
        count => format!("\nload unknown for {count} shards: their groups do not respond, or shard limits are off\n"),
    };
    table(head, report.shards.iter().map(row)) + &unknown
}

fn table<const N: usize>(head: [&str; N], rows: impl IntoIterator<Item = [String; N]>) -> String {
    output::table(head, rows) + "\n"
}

/// A draining node that leads no group is shown as drained.
fn state_word(node: &NodeEntry) -> &'static str {
    match (node.state, node.leads) {
        _ if node.down => "down",
        (NodeState::Active, _) => "active",
        (NodeState::Draining, Some(0)) => "drained",
        (NodeState::Draining, _) => "draining",
        (NodeState::Decommissioning, _) => "decommissioning",
        (NodeState::Lost, _) => "lost",
    }
}

/// Returns the ID, leader, term, applied index, flushed index, replicas and state.
fn cells(group: &GroupStatus) -> [String; 7] {
    let replicas: Vec<_> = group.replicas.iter().map(replica_to_text).collect();
    // A replica remembers its leader after that one, or the majority, has stopped.
    let voters = || group.replicas.iter().filter(|replica| replica.state == ReplicaState::Voter);
    let has_majority = voters().filter(|voter| voter.down).count() * 2 < voters().count().max(1);
    let is_up = |node: &u64| !group.replicas.iter().any(|replica| replica.node == *node && replica.down);
    let leader = group.leader.filter(|node| has_majority && is_up(node));
    [
        if group.id == 0 { "catalog".to_owned() } else { group.id.to_string() },
        cell(leader),
        group.term.to_string(),
        cell(group.applied),
        cell(group.flushed),
        replicas.join(", "),
        group.failure.clone().unwrap_or_else(|| if leader.is_some() { "running" } else { "no leader" }.to_owned()),
    ]
}

/// `7@1`, `8@2 (1200 behind)`, `9@3 (learner, 1200 behind)`, `10@4 (leaving)`, `11@5 (down)`.
fn replica_to_text(replica: &ReplicaEntry) -> String {
    let state = match replica.state {
        ReplicaState::Voter => None,
        ReplicaState::Learner => Some("learner".to_owned()),
        ReplicaState::Leaving => Some("leaving".to_owned()),
    };
    let behind = replica.lag_entries.filter(|lag| *lag > 0).map(|lag| format!("{lag} behind"));
    let notes: Vec<_> = state.into_iter().chain(replica.down.then(|| "down".to_owned())).chain(behind).collect();
    let place = format!("{}@{}", replica.id, replica.node);
    if notes.is_empty() { place } else { format!("{place} ({})", notes.join(", ")) }
}

/// Bytes in the largest binary unit, without a space so that a cell stays one word: `512B`, `1.5GiB`.
pub(crate) fn size(bytes: u64) -> String {
    const UNITS: [&str; 6] = ["KiB", "MiB", "GiB", "TiB", "PiB", "EiB"];
    match bytes.max(1).ilog2() / 10 {
        0 => format!("{bytes}B"),
        power => format!("{:.1}{}", bytes as f64 / (1u64 << (10 * power)) as f64, UNITS[power as usize - 1]),
    }
}

/// The two largest units that matter: `3d 4h`, `5m 6s`, `7s`.
fn uptime(seconds: u64) -> String {
    let minutes = seconds / 60;
    let hours = seconds / 3600;
    let days = seconds / 86_400;
    match (days, hours, minutes) {
        (0, 0, 0) => format!("{seconds}s"),
        (0, 0, _) => format!("{minutes}m {}s", seconds % 60),
        (0, _, _) => format!("{hours}h {}m", minutes % 60),
        (_, _, _) => format!("{days}d {}h", hours % 24),
    }
}

#[cfg(test)]
mod tests;
