mod formats;
mod races;

use crate::batch::Layout;
use anabranch_service::Record;
use anabranch_types::{
    ChannelCompression, Counter, HashKeyRange, RecordFormat, SequenceNumber, ShardEpoch, ShardId, Timestamp,
};
use std::io::Read;

const SHARD: ShardEpoch = ShardEpoch { created_s: 1, shard: ShardId(0) };

fn counter(nth: u64) -> Counter {
    Counter::new(0, nth, 0)
}

/// Six records arrive in an hour.
fn arrival(nth: u64) -> Timestamp {
    Timestamp::from_millis(nth * 600_000)
}

fn record(nth: u64, data: &[u8]) -> Record {
    let (sequence_number, arrival) = (SequenceNumber::of_record(SHARD, counter(nth), arrival(nth)), arrival(nth));
    Record {
        sequence_number,
        arrival,
        data: data.to_vec().into(),
        partition_key: nth.to_string().into(),
        is_encrypted: false,
    }
}

fn layout(format: RecordFormat, compression: ChannelCompression) -> Layout {
    Layout { format, compression, ancestry: anabranch_client::Ancestry::new(HashKeyRange::FULL, []) }
}

fn gunzip(body: &[u8]) -> Vec<u8> {
    let mut plain = Vec::new();
    flate2::read::GzDecoder::new(body).read_to_end(&mut plain).unwrap();
    plain
}

fn json_lines(body: &[u8]) -> Vec<serde_json::Value> {
    str::from_utf8(body).unwrap().lines().map(|line| serde_json::from_str(line).unwrap()).collect()
}
