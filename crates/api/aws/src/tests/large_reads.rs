//! GetRecords responses that are encoded in pieces.

use super::*;
use anabranch_api::{GetRecordsOutput, Record};
use anabranch_runtime::MemoryBudget;
use anabranch_types::{Counter, SequenceNumber, ShardEpoch, ShardId};

#[tokio::test(start_paused = true)]
async fn a_large_response_has_its_length_and_is_charged_until_it_is_read() {
    const MEMORY_BYTES: usize = 8 << 20;
    let memory = MemoryBudget::new(MEMORY_BYTES);
    let server = server(HttpOptions { memory: memory.clone(), ..options() });
    let epoch = ShardEpoch { created_s: 1_742_000_000, shard: ShardId(0) };
    let record = Record {
        sequence_number: SequenceNumber::of_record(epoch, Counter::new(0, 9, 1), NOW),
        arrival: NOW,
        data: Bytes::from("abc".repeat(200_000)),
        partition_key: Bytes::from_static(b"\"key"),
        is_encrypted: false,
    };
    let records = vec![record; 3];
    let output =
        GetRecordsOutput { records, next: None, millis_behind_latest: 0, child_shards: Vec::new(), trimmed: None };
    server.backend.get_records.returns(output);

    let (head, body) = server.handle(signed("GetRecords", r#"{"ShardIterator":"A"}"#)).await.into_parts();
    assert!((1..1 << 20).contains(&memory.usage().taken_bytes), "only a few pieces are charged");
    let body = body.collect().await.expect("a clean end").to_bytes();
    assert_eq!(head.headers["content-length"], body.len().to_string());
    assert_eq!(memory.free_bytes(), MEMORY_BYTES);

    let json: serde_json::Value = serde_json::from_slice(&body).expect("valid JSON");
    assert_eq!(json["Records"][2]["Data"], "YWJj".repeat(200_000));
    assert_eq!(json["Records"][2]["PartitionKey"], "\"key");
}
