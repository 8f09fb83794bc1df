//! A read-only view of a KCL application, from the items of its lease table.

use super::describe::{Unmeasured, with_lag};
use crate::coordination::{self, unexpected_reply};
use crate::gateway::Gateway;
use crate::resolve;
use anabranch_api::{ApiError, Checkpoint, ErrorCode, GroupDescription, RequestContext, ShardProgress, StreamSelector};
use anabranch_catalog::{ShardMap, StreamMap};
use anabranch_coordination::{Query, Reply};
use anabranch_lease::Position;
use anabranch_table::{Item, Query as TableQuery, Read, Response, Value};
use anabranch_types::{AccountId, Counter, SequenceNumber, ShardId, StreamName, Timestamp};
use std::collections::BTreeSet;

pub(crate) async fn describe_kcl(
    gateway: &Gateway,
    context: &RequestContext,
    stream: &StreamSelector,
    table: String,
) -> Result<GroupDescription, ApiError> {
    gateway.refresh().await?;
    let map = resolve::served_stream(gateway, context, stream).await?;
    let (mut read, mut shards) = (Read { table, ..Read::default() }, Vec::new());
    loop {
        let page =
            match coordination::query(gateway, context, Query::Table(TableQuery::Scan(read.clone(), None).into()))
                .await?
            {
                Reply::Table(Ok(Response::Page(page))) => page,
                Reply::Table(Err(error)) => return Err(ApiError::new(ErrorCode::ResourceNotFound, error.to_string())),
                _ => return Err(unexpected_reply()),
            };
        shards.extend(page.items.iter().flatten().filter_map(|item| progress(&item.decode(), &map)));
        read.start_after = page.last_key;
        if read.start_after.is_none() {
            break;
        }
    }
    shards.sort_by_key(|(progress, _)| progress.shard);
    let workers: BTreeSet<String> = shards.iter().filter_map(|(progress, _)| progress.owner.clone()).collect();
    let shards = with_lag(gateway, context, &map, shards).await;
    Ok(GroupDescription { workers: workers.into_iter().collect(), shards, ..GroupDescription::default() })
}

/// The streams that the leases among `items` belong to. Empty if there are no leases, and one `None` if the leases
/// identify no stream.
///
/// An application with one stream does not store its name. Its checkpoints contain only the shard's creation second,
/// which several streams can share.
pub(crate) fn kcl_streams(
    items: impl Iterator<Item = Item>,
    map: &ShardMap,
    account: AccountId,
) -> BTreeSet<Option<StreamName>> {
    let (mut streams, mut has_leases) = (BTreeSet::new(), false);
    for item in items {
        let (Some(key), Some(checkpoint)) = (text(&item, "leaseKey"), text(&item, "checkpoint")) else { continue };
        has_leases = true;
        if let [_, stream, _, _] = key.split(':').collect::<Vec<_>>()[..] {
            streams.extend(StreamName::new(stream).ok().map(Some));
        } else if let Ok(SequenceNumber { epoch, .. }) = SequenceNumber::parse(checkpoint) {
            let mut owners = map.streams().filter(|map| {
                map.stream.account == account && map.shard(epoch.shard).is_some_and(|shard| shard.epoch() == epoch)
            });
            if let (Some(only), None) = (owners.next(), owners.next()) {
                streams.insert(Some(only.stream.name.clone()));
            }
        }
    }
    if has_leases && streams.is_empty() {
        streams.insert(None);
    }
    streams
}

fn text<'a>(item: &'a Item, name: &str) -> Option<&'a str> {
    if let Value::String(text) = item.get(name)? { Some(text.as_str()) } else { None }
}

/// `None` for a finished shard, a lease of another stream, and the items that KCL 3 keeps about its workers.
fn progress(item: &Item, map: &StreamMap) -> Option<Unmeasured> {
    let text = |name: &str| text(item, name);
    let number =
        |name: &str| if let Value::Number(number) = item.get(name)? { number.to_string().parse().ok() } else { None };
    // An application with several streams uses the key ACCOUNT:STREAM:CREATED:SHARD.
    let shard = match text("leaseKey")?.split(':').collect::<Vec<_>>()[..] {
        [shard] => shard,
        [_, stream, _, shard] if stream == map.stream.name.as_str() => shard,
        _ => return None,
    };
    let shard = map.shard(ShardId::parse(shard).ok()?)?;
    let sub_sequence_number: Option<u64> = number("checkpointSubSequenceNumber");
    let stored = text("checkpoint")?;
    let sequence_number = SequenceNumber::parse(stored).ok().filter(|number| number.epoch == shard.epoch());
    let checkpoint = sequence_number.map(|sequence_number| Checkpoint { sequence_number, sub_sequence_number });
    let position = match stored {
        "SHARD_END" => return None,
        "TRIM_HORIZON" => Some(Position::Counter(Counter::ZERO)),
        "AT_TIMESTAMP" => sub_sequence_number.map(|millis| Position::Timestamp(Timestamp::from_millis(millis))),
        // LATEST has no position.
        _ => checkpoint.map(Position::Checkpoint),
    };
    let (owner, epoch) = (text("leaseOwner").map(str::to_owned), number("leaseCounter").unwrap_or(0));
    Some((ShardProgress { shard: shard.id, owner, epoch, checkpoint, lag: None }, position))
}
