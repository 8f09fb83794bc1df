//! Flags of the commands that manage a running cluster.

use super::ClientArgs;
use clap::{Args, Subcommand, value_parser};

/// The subcommands of `anabranch node`.
#[derive(Debug, Clone, Subcommand)]
pub enum NodeCommand {
    /// List the nodes with their state, replica count and number of groups led.
    Ls(ClientArgs),
    /// Move leadership off a node and place no new replicas on it. Use before a temporary stop.
    Drain(NodeArgs),
    /// Cancel a drain or decommission and return the node to service.
    Undrain(NodeArgs),
    /// Move all replicas off a node. Use before removing it permanently.
    Decommission(NodeArgs),
    /// Decommission the nodes called PREFIX-N from some N on, and wait until they have left.
    ScaleIn(ScaleInArgs),
}

/// Flags of a command about one node.
#[derive(Debug, Clone, Args)]
pub struct NodeArgs {
    /// Node ID or name, as shown by `anabranch node ls`.
    #[arg(value_name = "NODE", value_parser = id_or_name)]
    pub node: String,
    /// Wait for completion and report progress on stderr.
    #[arg(long)]
    pub wait: bool,
    /// The endpoint and the output format.
    #[command(flatten)]
    pub client: ClientArgs,
}

/// Flags of `anabranch node scale-in`.
#[derive(Debug, Clone, Args)]
pub struct ScaleInArgs {
    /// The nodes' names without their ordinals, such as the name of a StatefulSet.
    pub prefix: String,
    /// Keep the nodes with an ordinal below this.
    #[arg(long, value_name = "COUNT")]
    pub keep: u32,
    /// Stop waiting after this time.
    #[arg(long, value_name = "SECONDS")]
    pub timeout: Option<u64>,
    /// The endpoint and the output format.
    #[command(flatten)]
    pub client: ClientArgs,
}

/// Flags of `anabranch health`.
#[derive(Debug, Clone, Args)]
pub struct HealthArgs {
    /// Wait until the cluster is healthy and report progress on stderr.
    #[arg(long)]
    pub wait: bool,
    /// Stop waiting after this time.
    #[arg(long, value_name = "SECONDS", requires = "wait")]
    pub timeout: Option<u64>,
    /// Also put and read a record in a temporary stream. The endpoint must be a gateway.
    #[arg(long)]
    pub round_trip: bool,
    /// The endpoint and the output format.
    #[command(flatten)]
    pub client: ClientArgs,
}

/// The subcommands of `anabranch group`.
#[derive(Debug, Clone, Subcommand)]
pub enum GroupCommand {
    /// List the groups, with their leaders and replicas.
    Ls(ClientArgs),
    /// Compare the applied state of each group's replicas. Exits with 1 if they differ.
    Verify(ClientArgs),
    /// Move a replica of a group from one node to another.
    Move(MoveArgs),
}

/// Flags of `anabranch group move`.
#[derive(Debug, Clone, Args)]
pub struct MoveArgs {
    /// ID of a data group. The catalog cannot be moved: it has a replica on every node.
    #[arg(value_name = "GROUP", value_parser = data_group)]
    pub group: u32,
    /// ID of the node that holds the replica.
    #[arg(long, value_name = "NODE", value_parser = value_parser!(u64).range(1..))]
    pub from: u64,
    /// ID of the node to move the replica to.
    #[arg(long, value_name = "NODE", value_parser = value_parser!(u64).range(1..))]
    pub to: u64,
    /// Wait for completion and report progress on stderr.
    #[arg(long)]
    pub wait: bool,
    /// The endpoint and the output format.
    #[command(flatten)]
    pub client: ClientArgs,
}

/// The subcommands of `anabranch shard`.
#[derive(Debug, Clone, Subcommand)]
pub enum ShardCommand {
    /// List the overloaded shards of on-demand streams, and keys that exceed a shard's capacity on their own.
    Hot(ClientArgs),
}

fn id_or_name(text: &str) -> Result<String, &'static str> {
    if text.is_empty() || text.parse() == Ok(0u64) {
        Err("expected a name, or an ID of 1 or more")
    } else {
        Ok(text.to_owned())
    }
}

/// The text is not the ID of a data group.
#[derive(Debug, thiserror::Error)]
#[error("expected a data group ID of 1 or more; the catalog has a replica on every node and cannot be moved")]
struct NotADataGroup;

fn data_group(text: &str) -> Result<u32, NotADataGroup> {
    text.parse::<u32>().ok().filter(|group| *group > 0).ok_or(NotADataGroup)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_catalog_group_cannot_be_moved() {
        assert_eq!(data_group("4").ok(), Some(4));
        for text in ["catalog", "0", "-1", "four"] {
            assert!(data_group(text).is_err(), "{text}");
        }
    }
}
