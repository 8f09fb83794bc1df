//! The wire forms of shards (DescribeStream, ListShards) and child shards (GetRecords).

use super::output;
use anabranch_service::{ChildShard, Shard};
use anabranch_types::{HashKey, HashKeyRange, SequenceNumber, ShardId};
use serde::Serialize;

#[derive(Debug, Serialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct WireShard {
    #[serde(serialize_with = "output::text")]
    shard_id: ShardId,
    #[serde(serialize_with = "output::optional_text", skip_serializing_if = "Option::is_none")]
    parent_shard_id: Option<ShardId>,
    #[serde(serialize_with = "output::optional_text", skip_serializing_if = "Option::is_none")]
    adjacent_parent_shard_id: Option<ShardId>,
    hash_key_range: WireRange,
    sequence_number_range: WireSequenceNumbers,
}

#[derive(Debug, Serialize)]
#[serde(rename_all = "PascalCase")]
struct WireRange {
    #[serde(serialize_with = "output::text")]
    starting_hash_key: HashKey,
    #[serde(serialize_with = "output::text")]
    ending_hash_key: HashKey,
}

#[derive(Debug, Serialize)]
#[serde(rename_all = "PascalCase")]
struct WireSequenceNumbers {
    #[serde(serialize_with = "output::text")]
    starting_sequence_number: SequenceNumber,
    #[serde(serialize_with = "output::optional_text", skip_serializing_if = "Option::is_none")]
    ending_sequence_number: Option<SequenceNumber>,
}

#[derive(Debug, Serialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct WireChild {
    #[serde(serialize_with = "output::text")]
    shard_id: ShardId,
    parent_shards: Vec<String>,
    hash_key_range: WireRange,
}

impl From<HashKeyRange> for WireRange {
    fn from(range: HashKeyRange) -> Self {
        WireRange { starting_hash_key: range.start(), ending_hash_key: range.end() }
    }
}

impl From<Shard> for WireShard {
    fn from(shard: Shard) -> Self {
        WireShard {
            shard_id: shard.id,
            parent_shard_id: shard.parent,
            adjacent_parent_shard_id: shard.adjacent_parent,
            hash_key_range: shard.range.into(),
            sequence_number_range: WireSequenceNumbers {
                starting_sequence_number: shard.starting,
                ending_sequence_number: shard.ending,
            },
        }
    }
}

impl From<ChildShard> for WireChild {
    fn from(child: ChildShard) -> Self {
        WireChild {
            shard_id: child.id,
            parent_shards: child.parents.iter().map(ShardId::to_string).collect(),
            hash_key_range: child.range.into(),
        }
    }
}
