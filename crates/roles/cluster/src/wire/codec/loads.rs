//! Shard load.

use super::{CodecError, needed, replies, span_in, span_out, uint128, uint128_in};
use crate::roles::reports::StreamLoad;
use anabranch_limiter::{Cut, HeaviestKey, LoadRate, ShardLoad};
use anabranch_proto::peer::v1 as proto;
use anabranch_types::{HashKey, ShardId, StreamUid};

replies! {
    Vec<StreamLoad> as LoadsReply(loads_reply::Loads):
        |loads| proto::StreamLoads { streams: loads.into_iter().map(stream_out).collect() },
        |loads| loads.streams.into_iter().map(stream_in).collect::<Result<_, _>>()?;
}

fn stream_out(load: StreamLoad) -> proto::StreamLoad {
    proto::StreamLoad {
        stream: load.stream.0,
        watched_for: Some(span_out(load.watched_for)),
        shards: load.shards.into_iter().map(|(shard, load)| shard_out(shard, load)).collect(),
    }
}

fn stream_in(load: proto::StreamLoad) -> Result<StreamLoad, CodecError> {
    Ok(StreamLoad {
        stream: StreamUid(load.stream),
        watched_for: span_in(load.watched_for, "watched for")?,
        shards: load.shards.into_iter().map(shard_in).collect::<Result<_, _>>()?,
    })
}

fn shard_out(shard: ShardId, load: ShardLoad) -> proto::ShardLoad {
    let ShardLoad { measured_for, short, long, refused_per_second, quiet_for, cut, heaviest } = load;
    proto::ShardLoad {
        shard: shard.0,
        measured_for: Some(span_out(measured_for)),
        short: Some(rate_out(short)),
        long: Some(rate_out(long)),
        refused_per_second,
        quiet_for: Some(span_out(quiet_for)),
        cut: cut.map(|cut| proto::Cut { at: Some(uint128(cut.at.0)), below_per_mille: cut.below_per_mille }),
        heaviest: heaviest.map(|own| proto::HeaviestKey { key: Some(uint128(own.key.0)), per_mille: own.per_mille }),
    }
}

fn shard_in(load: proto::ShardLoad) -> Result<(ShardId, ShardLoad), CodecError> {
    let decoded = ShardLoad {
        measured_for: span_in(load.measured_for, "measured for")?,
        short: rate_in(load.short)?,
        long: rate_in(load.long)?,
        refused_per_second: load.refused_per_second,
        quiet_for: span_in(load.quiet_for, "quiet for")?,
        cut: load.cut.map(cut_in).transpose()?,
        heaviest: load.heaviest.map(heaviest_in).transpose()?,
    };
    Ok((ShardId(load.shard), decoded))
}

fn cut_in(cut: proto::Cut) -> Result<Cut, CodecError> {
    let at = HashKey(uint128_in(cut.at, "cut")?);
    Ok(Cut { at, below_per_mille: per_mille_in(cut.below_per_mille)? })
}

fn heaviest_in(heaviest: proto::HeaviestKey) -> Result<HeaviestKey, CodecError> {
    let key = HashKey(uint128_in(heaviest.key, "heaviest key")?);
    Ok(HeaviestKey { key, per_mille: per_mille_in(heaviest.per_mille)? })
}

fn rate_out(rate: LoadRate) -> proto::LoadRate {
    let LoadRate { bytes_per_second, records_per_second } = rate;
    proto::LoadRate { bytes_per_second, records_per_second }
}

fn rate_in(rate: Option<proto::LoadRate>) -> Result<LoadRate, CodecError> {
    let proto::LoadRate { bytes_per_second, records_per_second } = needed(rate, "rate")?;
    Ok(LoadRate { bytes_per_second, records_per_second })
}

fn per_mille_in(part: u32) -> Result<u32, CodecError> {
    if part > 1_000 {
        return Err(CodecError::invalid("part", format!("must be at most 1000 per mille, got {part}")));
    }
    Ok(part)
}
