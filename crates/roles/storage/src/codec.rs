//! Converts shard mutations to store batches, and catalog types to shard commands.

use anabranch_catalog::{Parents as CatalogParents, Shard};
use anabranch_cluster::NewShards;
use anabranch_shard::{CreateShards, Effects, Mutation, NewShard, Parents};
use anabranch_store::{Batch, Family};
use anabranch_types::Timestamp;

/// The chunks of a smaller command are copied. It may share its buffer with much else, which a slice would pin.
const SHARED_COMMAND_BYTES_MIN: usize = 32 << 10;

/// Adds `mutations` to `batch`, in order. Their chunks are slices of one command of `command_bytes`. Returns whether
/// the batch now pins that command.
pub(crate) fn write_mutations(mutations: Vec<Mutation>, command_bytes: usize, batch: &mut Batch) -> bool {
    let chunks = mutations.iter().map(|mutation| match mutation {
        Mutation::PutChunk { value, .. } => value.len(),
        _ => 0,
    });
    let other_bytes = command_bytes - chunks.sum::<usize>();
    // A slice pins the whole command, including rejected and duplicate records.
    let shares = command_bytes >= SHARED_COMMAND_BYTES_MIN && other_bytes <= command_bytes / 4;
    if shares {
        batch.count_pinned(other_bytes);
    }

    for mutation in mutations {
        match mutation {
            #[cfg(feature = "planted-bugs")]
            Mutation::PutRow { key, .. }
                if key.starts_with(b"Sq")
                    && anabranch_runtime::planted::is_planted(anabranch_runtime::planted::Bug::ForgetsRequests) => {}
            Mutation::PutRow { key, value } => batch.put(Family::Meta, &key, &value),
            Mutation::DeleteRow { key } => batch.delete(Family::Meta, &key),
            Mutation::DeleteRows { from, to } => batch.delete_range(Family::Meta, &from, &to),
            Mutation::PutChunk { bucket, key, value } if shares => {
                batch.put_shared(Family::Bucket(bucket.0), &key, value);
            }
            Mutation::PutChunk { bucket, key, value } => batch.put(Family::Bucket(bucket.0), &key, &value),
            Mutation::CreateBucket(bucket) => batch.create_bucket(bucket.0),
            Mutation::DropBucket(bucket) => batch.drop_bucket(bucket.0),
        }
    }
    shares
}

/// Adds the rows that a batch writes once, after the mutations of all its commands.
pub(crate) fn write_last_rows(effects: &mut Effects, batch: &mut Batch) {
    effects.take_extent_rows(|key, row| match row {
        Some(row) => batch.put(Family::Meta, key, row),
        None => batch.delete(Family::Meta, key),
    });
    write_mutations(effects.take_mutations(), 0, batch);
}

/// The command that creates `new` in a group.
pub(crate) fn create_shards(new: &NewShards) -> CreateShards {
    CreateShards {
        stream: new.stream,
        name: new.name.clone(),
        account: new.account,
        created: new.shards.iter().map(|shard| shard.opened).min().unwrap_or(Timestamp::EPOCH),
        retention: new.retention,
        shards: new.shards.iter().map(new_shard).collect(),
        retention_change: new.retention_change.0,
    }
}

fn new_shard(shard: &Shard) -> NewShard {
    let parents = match shard.parents {
        CatalogParents::None => Parents::None,
        CatalogParents::Split { parent } => Parents::Split(parent),
        CatalogParents::Merge { parent, adjacent } => Parents::Merge(parent, adjacent),
    };
    NewShard { epoch: shard.epoch(), range: shard.range, parents }
}

#[cfg(test)]
mod tests {
    use super::*;
    use anabranch_shard::{BucketId, CHUNK_KEY_BYTES};
    use bytes::Bytes;

    #[test]
    fn a_batch_counts_the_whole_command_that_it_pins_and_copies_from_others() {
        for (command_bytes, chunk_bytes, pins) in
            [(64 << 10, 60 << 10, true), (64 << 10, 1 << 10, false), (99, 90, false)]
        {
            let (command, mut batch) = (Bytes::from(vec![7; command_bytes]), Batch::new());
            let value = command.slice(..chunk_bytes);
            let chunk = Mutation::PutChunk { bucket: BucketId(1), key: [0; CHUNK_KEY_BYTES], value };
            write_mutations(vec![chunk], command_bytes, &mut batch);
            assert_eq!(command.is_unique(), !pins, "{chunk_bytes} of {command_bytes}");
            let held_bytes = if pins { command_bytes } else { chunk_bytes };
            assert!((held_bytes..held_bytes + 100).contains(&batch.bytes()), "{}", batch.bytes());
        }
    }
}
