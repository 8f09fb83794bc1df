//! Closing shards.

use super::replies;
use anabranch_catalog::Ending;
use anabranch_proto::peer::v1 as proto;
use anabranch_types::{ShardEpoch, ShardId, Timestamp};

replies! {
    Vec<Ending> as SealReply(seal_reply::Endings):
        |endings| proto::Endings { endings: endings.into_iter().map(ending_out).collect() },
        |reply| reply.endings.into_iter().map(ending_in).collect();
}

fn ending_out(ending: Ending) -> proto::Ending {
    let ShardEpoch { created_s, shard } = ending.epoch;
    proto::Ending { shard: shard.0, created_s, closed_ms: ending.closed.as_millis() }
}

fn ending_in(ending: proto::Ending) -> Ending {
    let epoch = ShardEpoch { created_s: ending.created_s, shard: ShardId(ending.shard) };
    Ending { epoch, closed: Timestamp::from_millis(ending.closed_ms) }
}
