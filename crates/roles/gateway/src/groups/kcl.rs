//! KCL applications: reads their lease tables, and describes their progress.

mod binding;
mod identify;
mod position;
mod reset;
mod survey;

pub(super) use survey::{ApplicationLag, Survey};

use super::describe::{Unmeasured, with_lag};
use super::gaps::{Unread, gaps};
use super::time_left::delayed_time_left;
use crate::coordination::{self, unexpected_reply};
use crate::gateway::Gateway;
use crate::resolve;
use anabranch_catalog::{Parents, ShardMap, StreamMap};
use anabranch_coordination::{Query, Reply};
use anabranch_lease::Position;
use anabranch_service::{
    ApiError, Checkpoint, ErrorCode, GroupDescription, RequestContext, ShardProgress, StreamSelector,
};
use anabranch_service::{BrowseService, GroupDetail, TableService};
use anabranch_table::kcl::{self, Lease};
use anabranch_table::{Page, Query as TableQuery, Read, Response, TableDescription};
use anabranch_types::{AccountId, Counter, Reason, SequenceNumber, ShardId, StreamName, Timestamp};
use std::collections::{BTreeMap, BTreeSet};

/// A caller that is authorized to scan a lease table. Its reads of records and its writes go through the services that
/// authorize them, so it can do nothing that it could not do with the public APIs.
pub(crate) struct Caller<'a> {
    pub gateway: &'a Gateway,
    pub context: &'a RequestContext,
    pub records: &'a dyn BrowseService,
    pub tables: &'a dyn TableService,
}

/// How well a lease's key matches a stream. The leases of a deleted stream of the same name match less. An application
/// can put any account and creation time in its keys, so the best match need not be exact.
#[derive(Default, PartialEq, Eq, PartialOrd, Ord)]
struct StreamMatch {
    same_account: bool,
    same_creation: bool,
    created: u64,
}

impl StreamMatch {
    fn of(lease: &Lease, map: &StreamMap) -> Self {
        let Some(named) = lease.stream() else { return StreamMatch::default() };
        let created: u64 = named.epoch.parse().unwrap_or(0);
        let same_account = named.account == map.stream.account.to_string();
        StreamMatch { same_account, same_creation: created == map.stream.created.as_secs(), created }
    }
}

pub(crate) async fn describe_kcl(
    gateway: &Gateway,
    context: &RequestContext,
    stream: &StreamSelector,
    table: String,
    detail: GroupDetail,
) -> Result<GroupDescription, ApiError> {
    gateway.refresh().await?;
    let map = resolve::served_stream(gateway, context, stream).await?;
    let LeaseTable { leases, created_millis, .. } = read_table(gateway, context, &table).await?;

    let shards = unfinished(&leases, &map);
    let workers: BTreeSet<String> = shards.iter().filter_map(|(progress, _)| progress.owner.clone()).collect();
    let shards = with_lag(gateway, context, &map, shards, detail).await;

    Ok(GroupDescription {
        delayed_time_left: delayed_time_left(gateway, context, &map, &shards).await,
        retention: map.stream.retention,
        workers: workers.into_iter().collect(),
        shards,
        gaps: gaps(gateway, context, &map, unread(&leases, &map, Timestamp::from_millis(created_millis))).await,
        ..GroupDescription::default()
    })
}

/// The shards of `map` that the application has yet to finish, by id.
fn unfinished(leases: &[Lease], map: &StreamMap) -> Vec<Unmeasured> {
    let leases = best_match(leases, map);
    let waiting = without_lease(&leases, map).into_iter().map(|shard| {
        let progress = ShardProgress { shard, owner: None, epoch: 0, checkpoint: None, lag: None, backlog: None };
        (progress, Some(Position::Counter(Counter::ZERO)))
    });
    let mut shards: Vec<_> = leases.iter().filter_map(|lease| progress(lease, map)).chain(waiting).collect();
    shards.sort_by_key(|(progress, _)| progress.shard);
    shards
}

fn unread(leases: &[Lease], map: &StreamMap, table_created: Timestamp) -> Vec<Unread> {
    let leases = best_match(leases, map);
    let checkpoints = leases.iter().filter_map(|lease| lease.sequence_number()).map(Unread::After);
    let at_start =
        leases.iter().filter(|lease| lease.checkpoint == kcl::TRIM_HORIZON).filter_map(|lease| lease.shard());
    let unbegun = at_start.chain(without_lease(&leases, map));
    let unbegun = unbegun.map(|shard| Unread::Unbegun { shard, from: Counter::ZERO, since: table_created });
    checkpoints.chain(unbegun).collect()
}

fn best_match<'a>(leases: &'a [Lease], map: &StreamMap) -> Vec<&'a Lease> {
    let mut matches: BTreeMap<StreamMatch, Vec<&Lease>> = BTreeMap::new();
    for lease in leases {
        if lease.shard().is_some() && lease.may_belong_to(map.stream.name.as_str()) {
            matches.entry(StreamMatch::of(lease, map)).or_default().push(lease);
        }
    }
    matches.into_values().next_back().unwrap_or_default()
}

fn without_lease(leases: &[&Lease], map: &StreamMap) -> BTreeSet<ShardId> {
    if leases.is_empty() {
        return BTreeSet::new();
    }
    let leased = leases.iter().filter_map(|lease| lease.shard()).collect();
    let lineage = map.shards().iter().map(|shard| (shard.id, shard.parents)).collect();
    not_reached(&lineage, &leased)
}

/// The shards that have no lease yet. KCL creates the lease of a child only when a worker finishes its parent, and later
/// deletes the parent's. So a stopped application has none for the shards of a newer reshard.
fn not_reached(lineage: &BTreeMap<ShardId, Parents>, leased: &BTreeSet<ShardId>) -> BTreeSet<ShardId> {
    let ids = |parents: &Parents| parents.parent().into_iter().chain(parents.adjacent());
    // A child has a higher id than its parents.
    let mut reached = leased.clone();
    for (shard, parents) in lineage.iter().rev() {
        if reached.contains(shard) {
            reached.extend(ids(parents));
        }
    }

    let mut waiting = BTreeSet::new();
    for (shard, parents) in lineage {
        let precedes = |id: ShardId| leased.contains(&id) || waiting.contains(&id) || !lineage.contains_key(&id);
        if !reached.contains(shard) && ids(parents).any(precedes) {
            waiting.insert(*shard);
        }
    }
    waiting
}

/// The leases of all streams in a table. The caller must have authorized `dynamodb:Scan`.
async fn read_leases(gateway: &Gateway, context: &RequestContext, table: &str) -> Result<Vec<Lease>, ApiError> {
    Ok(read_table(gateway, context, table).await?.leases)
}

struct LeaseTable {
    created_millis: u64,
    /// The value of [`binding::STREAM_TAG`].
    stream: Option<String>,
    /// The value of [`binding::AMBIGUOUS_TAG`].
    ambiguous: Option<String>,
    leases: Vec<Lease>,
}

async fn describe_table(
    gateway: &Gateway,
    context: &RequestContext,
    table: &str,
) -> Result<TableDescription, ApiError> {
    match query(gateway, context, TableQuery::DescribeTable(table.to_owned())).await? {
        Response::Table(described) => Ok(*described),
        _ => Err(unexpected_reply()),
    }
}

async fn read_table(gateway: &Gateway, context: &RequestContext, table: &str) -> Result<LeaseTable, ApiError> {
    let mut described = describe_table(gateway, context, table).await?;
    if described.definition.key.partition != kcl::KEY {
        let message = format!(
            "Table {table} is not a KCL lease table: its partition key is {:?}, not {:?}. \
             Read it with DynamoDB's Scan.",
            described.definition.key.partition,
            kcl::KEY
        );
        return Err(ApiError::new(ErrorCode::InvalidArgument, message));
    }

    let mut read = Read { table: table.to_owned(), ..Read::default() };
    let mut leases = Vec::new();
    loop {
        let Response::Page(page) = query(gateway, context, TableQuery::Scan(read.clone(), None)).await? else {
            return Err(unexpected_reply());
        };
        leases.extend(leases_in(&page));
        read.start_after = page.last_key;
        if read.start_after.is_none() {
            let stream = described.definition.tags.remove(binding::STREAM_TAG);
            let ambiguous = described.definition.tags.remove(binding::AMBIGUOUS_TAG);
            return Ok(LeaseTable { created_millis: described.created_millis, stream, ambiguous, leases });
        }
    }
}

fn leases_in(page: &Page) -> impl Iterator<Item = Lease> {
    page.items.iter().flatten().filter_map(|item| Lease::parse(&item.decode()))
}

async fn query(gateway: &Gateway, context: &RequestContext, query: TableQuery) -> Result<Response, ApiError> {
    match coordination::query(gateway, context, Query::Table(query.into())).await? {
        Reply::Table(result) => {
            result.map_err(|error| ApiError::new(ErrorCode::ResourceNotFound, error.to_string()).about(Reason::Table))
        }
        _ => Err(unexpected_reply()),
    }
}

/// The streams that the leases in `page` belong to. Empty if there are no leases, and one `None` if the leases
/// identify no stream.
pub(crate) async fn kcl_streams(
    gateway: &Gateway,
    context: &RequestContext,
    table: &str,
    page: &Page,
) -> BTreeSet<Option<StreamName>> {
    let leases: Vec<Lease> = leases_in(page).collect();
    let is_unnamed = |lease: &Lease| lease.identifier().is_none();
    let stored =
        if leases.iter().any(is_unnamed) { binding::stored_stream(gateway, context, table).await } else { None };

    let view = gateway.view.load();
    let stream = |lease: &Lease| match &stored {
        Some(name) if is_unnamed(lease) => existing_stream(name, &view.map, context.account),
        _ => stream_of(lease, &view.map, context.account),
    };
    let mut streams: BTreeSet<_> = leases.iter().filter_map(stream).map(Some).collect();
    if !leases.is_empty() && streams.is_empty() {
        streams.insert(None);
    }
    streams
}

fn existing_stream(name: &str, map: &ShardMap, account: AccountId) -> Option<StreamName> {
    StreamName::new(name).ok().filter(|name| map.stream_named(account, name).is_some())
}

/// An application with one stream does not store its name. Its checkpoints contain only the shard's creation second,
/// which several streams can share.
fn stream_of(lease: &Lease, map: &ShardMap, account: AccountId) -> Option<StreamName> {
    if let Some(named) = lease.stream() {
        return StreamName::new(named.name).ok();
    }
    let epoch = lease.sequence_number()?.epoch;
    let mut owners = map.streams().filter(|map| {
        map.stream.account == account && map.shard(epoch.shard).is_some_and(|shard| shard.epoch() == epoch)
    });
    let first = owners.next()?;
    owners.next().is_none().then(|| first.stream.name.clone())
}

/// Whether a checkpoint is older than the stream. No shard accepts it, so KCL reads nothing.
fn predates(checkpoint: SequenceNumber, map: &StreamMap) -> bool {
    checkpoint.epoch.created_s < map.stream.created.as_secs()
}

/// `None` for a finished or unknown shard.
fn progress(lease: &Lease, map: &StreamMap) -> Option<Unmeasured> {
    let shard = map.shard(lease.shard()?)?;
    let sub_sequence_number = lease.sub_sequence_number;
    let sequence_number =
        lease.sequence_number().filter(|number| number.epoch == shard.epoch() || predates(*number, map));
    let checkpoint = sequence_number.map(|sequence_number| Checkpoint { sequence_number, sub_sequence_number });

    let position = match lease.checkpoint.as_str() {
        kcl::SHARD_END => return None,
        kcl::TRIM_HORIZON => Some(Position::Counter(Counter::ZERO)),
        kcl::AT_TIMESTAMP => sub_sequence_number.map(|millis| Position::Timestamp(Timestamp::from_millis(millis))),
        _ if sequence_number.is_some_and(|number| predates(number, map)) => Some(Position::Counter(Counter::ZERO)),
        // LATEST has no position.
        _ => checkpoint.map(Position::Checkpoint),
    };

    let epoch = lease.counter.unwrap_or(0);
    Some((
        ShardProgress { shard: shard.id, owner: lease.owner.clone(), epoch, checkpoint, lag: None, backlog: None },
        position,
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_shards_after_the_leased_ones_wait_for_a_lease() {
        // 0 was split into 2 and 3. Then 3 and 1 were merged into 4.
        let split = Parents::Split { parent: ShardId(0) };
        let merge = Parents::Merge { parent: ShardId(3), adjacent: ShardId(1) };
        let all = [Parents::None, Parents::None, split, split, merge];
        let waiting = |expired: usize, leased: &[u32]| -> Vec<u32> {
            let lineage = (0..).map(ShardId).zip(all).skip(expired).collect();
            not_reached(&lineage, &leased.iter().copied().map(ShardId).collect()).iter().map(|id| id.0).collect()
        };
        assert_eq!(waiting(0, &[0, 1]), [2, 3, 4]);
        assert_eq!(waiting(0, &[1, 2, 3]), [4]);
        assert_eq!(waiting(0, &[0, 2, 4]), [0; 0], "the lease of 3 was deleted");
        assert_eq!(waiting(2, &[0, 1]), [2, 3, 4], "the leased shards have expired");
        assert_eq!(waiting(2, &[2, 4]), [0; 0]);
    }
}
