//! Flags of the commands that look after a running cluster.

use super::ClientArgs;
use clap::{Args, Subcommand, value_parser};

/// What is done with nodes.
#[derive(Debug, Clone, Subcommand)]
pub enum NodeCommand {
    /// List the nodes, with what is wanted of them and what they have.
    Ls(ClientArgs),
    /// Let a node lead no group and get no new replicas: before it is stopped for a while.
    Drain(NodeArgs),
    /// Let a node take its part again, whatever it was told before.
    Undrain(NodeArgs),
    /// Move the replicas of a node to others: before it is stopped for good.
    Decommission(NodeArgs),
}

/// Flags of a command about one node.
#[derive(Debug, Clone, Args)]
pub struct NodeArgs {
    /// The node's number, as `anabranch node ls` shows it.
    #[arg(value_name = "ID", value_parser = value_parser!(u64).range(1..))]
    pub id: u64,
    /// Wait until it is done, and tell how far it is.
    #[arg(long)]
    pub wait: bool,
    /// Whom to ask.
    #[command(flatten)]
    pub client: ClientArgs,
}

/// What is done with replication groups.
#[derive(Debug, Clone, Subcommand)]
pub enum GroupCommand {
    /// List the groups, with their leaders and replicas.
    Ls(ClientArgs),
    /// Compare what the replicas of each group have applied; ends with 1 where they differ.
    Verify(ClientArgs),
    /// Move a replica of a group from one node to another.
    Move(MoveArgs),
}

/// Flags of `anabranch group move`.
#[derive(Debug, Clone, Args)]
pub struct MoveArgs {
    /// The number of a data group; the catalog has a replica on every node.
    #[arg(value_name = "GROUP", value_parser = data_group)]
    pub group: u32,
    /// The node that has a replica of it.
    #[arg(long, value_name = "NODE", value_parser = value_parser!(u64).range(1..))]
    pub from: u64,
    /// The node that is to have it.
    #[arg(long, value_name = "NODE", value_parser = value_parser!(u64).range(1..))]
    pub to: u64,
    /// Wait until it is done, and tell how far it is.
    #[arg(long)]
    pub wait: bool,
    /// Whom to ask.
    #[command(flatten)]
    pub client: ClientArgs,
}

/// What is told of shards.
#[derive(Debug, Clone, Subcommand)]
pub enum ShardCommand {
    /// List the shards of on-demand streams that are full, and the keys that alone are more than a shard takes.
    Hot(ClientArgs),
}

/// The text is no data group.
#[derive(Debug, thiserror::Error)]
#[error("a group that moves is a number from 1 on: the catalog has a replica on every node")]
struct NotADataGroup;

fn data_group(text: &str) -> Result<u32, NotADataGroup> {
    text.parse::<u32>().ok().filter(|group| *group > 0).ok_or(NotADataGroup)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_catalog_is_refused_where_a_group_is_to_move() {
        assert_eq!(data_group("4").ok(), Some(4));
        for text in ["catalog", "0", "-1", "four"] {
            assert!(data_group(text).is_err(), "{text}");
        }
    }
}
