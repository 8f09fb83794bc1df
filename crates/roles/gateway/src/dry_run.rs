//! Runs the checks of an operation, and stops before it writes, reads or subscribes.

use crate::consumers::check_subscription;
use crate::gateway::Gateway;
use crate::records::{get_records, get_shard_iterator, put_record, put_records};
use crate::resolve;
use anabranch_service::{ApiError, DryRun, Operation, RequestContext};

pub(crate) async fn check(gateway: &Gateway, context: &RequestContext, request: DryRun) -> Result<(), ApiError> {
    match request {
        DryRun::GetRecords(request) => get_records::check(gateway, context, &request).await,
        DryRun::GetShardIterator(request) => get_shard_iterator(gateway, context, request).await.map(drop),
        DryRun::PutRecord(request) => {
            let map = resolve::served_stream(gateway, context, &request.stream).await?;
            put_record::check(gateway, context, &map, &request).await?;
            put_records::check_keys(gateway, context, &map, Operation::PutRecord, vec![request.entry]).await
        }
        DryRun::PutRecords(request) => {
            let map = resolve::served_stream(gateway, context, &request.stream).await?;
            put_records::check_sizes(&map, &request.entries)?;
            put_records::check_keys(gateway, context, &map, Operation::PutRecords, request.entries).await
        }
        DryRun::SubscribeToShard(request) => check_subscription(gateway, context, &request).await,
    }
}
