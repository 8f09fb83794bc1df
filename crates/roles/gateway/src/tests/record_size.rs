//! The maximum record size.

use super::leader::{Harness, call};
use super::world::{World, context, named};
use anabranch_service::{
    ApiError, DescribeStreamSummary, ErrorCode, Kinesis, PutEntry, PutRecord, PutRecords, RequestContext,
    UpdateMaxRecordSize,
};
use anabranch_types::{AccountId, PartitionKey, RequestId};
use bytes::Bytes;

const MIB: usize = 1 << 20;

async fn resize(world: &World, call: u128, kib: u32) -> Result<(), ApiError> {
    let context = RequestContext { request_id: RequestId(call), ..context() };
    let request = UpdateMaxRecordSize { stream: named("orders"), max_record_kib: kib };
    world.gateway.update_max_record_size(&context, request).await
}

/// A record with `bytes` of data and a key of one byte.
fn entry(bytes: usize) -> PutEntry {
    let partition_key = PartitionKey::new("k".to_owned()).expect("valid");
    PutEntry { data: Bytes::from(vec![0; bytes]), partition_key, explicit_hash_key: None }
}

/// The error codes of PutRecord and PutRecords for a record of `bytes`.
async fn puts(world: &World, bytes: usize) -> [Option<ErrorCode>; 2] {
    let one = PutRecord { stream: named("orders"), entry: entry(bytes), above: None };
    let one = world.gateway.put_record(&context(), one).await.err();
    let many = PutRecords { stream: named("orders"), entries: vec![entry(bytes)] };
    let many = world.gateway.put_records(&context(), many).await.err();
    [one, many].map(|error| error.map(|error| error.code))
}

#[tokio::test(start_paused = true)]
async fn a_stream_accepts_records_up_to_its_maximum_size() {
    let mut world = World::new();
    world.active("orders", 1);
    for (call, mib) in [(1, 1), (2, 10), (3, 2)] {
        resize(&world, call, mib as u32 * 1_024).await.expect("active");
        assert_eq!(world.gateway.record_bytes_max(&context(), &named("orders")), Some((mib * MIB) as u64));
        // The key counts only against the limit of 10 MiB.
        let largest = (mib * MIB).min(10 * MIB - 1);
        assert_eq!(puts(&world, largest).await, [None; 2]);
        assert_eq!(puts(&world, largest + 1).await, [Some(ErrorCode::Validation); 2]);
        let summary = DescribeStreamSummary { stream: named("orders") };
        let summary = world.gateway.describe_stream_summary(&context(), summary).await.expect("a stream");
        assert_eq!(summary.max_record_kib, mib as u32 * 1_024);
    }
}

#[tokio::test(start_paused = true)]
async fn invalid_record_size_changes_are_rejected() {
    let mut world = World::new();
    let code = |result: Result<(), ApiError>| result.map_err(|error| (error.code, error.message.into_owned()));
    let absent = format!("Stream orders under account {} not found.", AccountId::DEFAULT);
    assert_eq!(code(resize(&world, 1, 2_048).await), Err((ErrorCode::ResourceNotFound, absent)));
    let uid = world.create("orders", 1);
    let state = format!("Stream orders under account {} not ACTIVE, instead in state CREATING", AccountId::DEFAULT);
    assert_eq!(code(resize(&world, 2, 2_048).await), Err((ErrorCode::ResourceInUse, state)));
    world.activate(uid);
    for kib in [1_023, 10_241] {
        let text = format!("MaxRecordSizeInKiB {kib} is not between 1024 and 10240.");
        assert_eq!(code(resize(&world, 3, kib).await), Err((ErrorCode::InvalidArgument, text)));
    }
}

#[tokio::test(start_paused = true)]
async fn i12_a_committed_size_change_succeeds_even_if_the_leader_then_disappears() {
    let harness = Harness::new();
    harness.create("orders").await;
    harness.leader.end_after_proposal();
    let request = UpdateMaxRecordSize { stream: named("orders"), max_record_kib: 2_048 };
    assert_eq!(harness.gateway.update_max_record_size(&call(1), request).await, Ok(()));
}
