//! Resets a KCL application by replacing the leases of one stream, with ordinary table commands.

use super::binding::store_stream;
use super::identify::fits;
use super::position::ShardSearch;
use super::{Caller, read_leases};
use crate::resolve;
use crate::streams::listing_time;
use anabranch_catalog::{Shard, ShardFilter, StreamMap};
use anabranch_service::{ApiError, Checkpoint, ErrorCode, GroupStart, StreamSelector};
use anabranch_table::kcl::{self, Lease};
use anabranch_table::{Command, TableError, Write, WriteAction};
use anabranch_types::{Monotonic, Reason};
use futures::{StreamExt, TryStreamExt};
use std::collections::BTreeMap;
use std::time::Duration;

/// Longer than KCL's default failover time, in which a worker renews each lease three times.
const QUIET_TIME: Duration = Duration::from_secs(12);
const SCAN_INTERVAL: Duration = Duration::from_secs(1);
const CONCURRENT_SEARCHES: usize = 16;
/// DynamoDB's limit, which all nodes are known to accept.
const TRANSACTION_WRITES_MAX: usize = 100;

type LeasesByKey = BTreeMap<String, Lease>;

impl Caller<'_> {
    /// Writes nothing until every check has passed. After that, each lease has either its old or its new position, so
    /// an interrupted reset can be repeated.
    pub async fn reset_kcl(&self, stream: &StreamSelector, table: &str, start: GroupStart) -> Result<(), ApiError> {
        self.gateway.refresh().await?;
        let map = resolve::served_stream(self.gateway, self.context, stream).await?;
        let leases = read_leases(self.gateway, self.context, table).await?;

        let is_owned = leases.iter().any(|lease| lease.owner.is_some());
        let quiet_until = self.gateway.env.clock.monotonic() + if is_owned { QUIET_TIME } else { Duration::ZERO };
        let identifier = identifier(&leases, &map, table)?;
        if is_owned && quiet_until >= self.context.deadline {
            let remedy = format!("has owned leases, which a reset watches for {QUIET_TIME:?}. Set a later deadline");
            return Err(rejected(ErrorCode::InvalidArgument, table, &remedy));
        }

        // The sequence numbers of another stream could skip records.
        if identifier.is_none() && start != GroupStart::Oldest {
            self.check_stream(&leases, &map, table).await?;
        }

        let filter = ShardFilter::FromTrimHorizon;
        let listed = map.list_shards(filter, None, usize::MAX, listing_time(self.gateway, filter));
        let shards: Vec<Shard> = listed.expect("the filter has no time").shards.into_iter().copied().collect();
        let checkpoints = self.checkpoints(&map, shards.clone(), start).await?;

        let old: LeasesByKey = leases.into_iter().map(|lease| (lease.key.clone(), lease)).collect();
        self.check_stopped(table, &old, quiet_until).await?;

        // Finished and deleted leases are written too. Parents come first, since KCL takes a missing parent as finished.
        let mut writes = Vec::new();
        for (shard, checkpoint) in shards.iter().zip(checkpoints) {
            writes.push(replace(table, new_lease(identifier.as_deref(), shard, checkpoint), &old));
        }
        self.write(table, &writes).await?;

        if identifier.is_none() {
            store_stream(self.gateway, self.context, table, map.stream.name.as_str()).await;
        }
        Ok(())
    }

    async fn check_stream(&self, leases: &[Lease], map: &StreamMap, table: &str) -> Result<(), ApiError> {
        let stream = &map.stream.name;
        if self.only_stream(leases).await?.as_ref() == Some(stream) {
            return Ok(());
        }
        let cause =
            format!("has leases that may belong to another stream than {stream}. Reset it to the oldest record");
        Err(rejected(ErrorCode::InvalidArgument, table, &cause))
    }

    async fn checkpoints(
        &self,
        map: &StreamMap,
        shards: Vec<Shard>,
        start: GroupStart,
    ) -> Result<Vec<Option<Checkpoint>>, ApiError> {
        let search = |shard: Shard| ShardSearch { caller: self, map, shard }.checkpoint(start);
        futures::stream::iter(shards).map(search).buffered(CONCURRENT_SEARCHES).try_collect().await
    }

    /// Watches the leases of all streams, because a worker can take a lease of any of them.
    async fn check_stopped(&self, table: &str, old: &LeasesByKey, until: Monotonic) -> Result<(), ApiError> {
        loop {
            let left = self.gateway.time_left(until);
            let leases = read_leases(self.gateway, self.context, table).await?;
            if leases.iter().any(|lease| lease.counter != old.get(&lease.key).and_then(|old| old.counter)) {
                let cause = "has workers that still renew their leases. Stop them, then reset again";
                return Err(rejected(ErrorCode::ResourceInUse, table, cause));
            }
            if left.is_zero() {
                return Ok(());
            }
            self.gateway.env.sleep(left.min(SCAN_INTERVAL)).await;
        }
    }

    async fn write(&self, table: &str, writes: &[Write]) -> Result<(), ApiError> {
        for done in (0..writes.len()).step_by(TRANSACTION_WRITES_MAX) {
            let batch = writes[done..writes.len().min(done + TRANSACTION_WRITES_MAX)].to_vec();
            let command = Command::TransactWrite { writes: batch, token: None };
            let error = match self.tables.execute(self.context, command).await {
                Ok(Ok(_)) => continue,
                Ok(Err(error)) => write_failed(error),
                Err(error) => error,
            };
            let message = format!(
                "KCL application {table}: the reset stopped after {done} of {} shards. Repeat it with all workers \
                 stopped. {}",
                writes.len(),
                error.message
            );
            return Err(ApiError { message: message.into(), ..error }.about(Reason::KclApplication));
        }
        Ok(())
    }
}

/// The identifier of the only set of leases that fits the stream. `None` for an application with one stream.
fn identifier(leases: &[Lease], map: &StreamMap, table: &str) -> Result<Option<String>, ApiError> {
    let stream = map.stream.name.as_str();
    let mut sets: BTreeMap<Option<&str>, Vec<Lease>> = BTreeMap::new();
    for lease in leases.iter().filter(|lease| lease.may_belong_to(stream)) {
        sets.entry(lease.identifier()).or_default().push(lease.clone());
    }
    sets.retain(|_, leases| fits(leases, map));

    let cause = match sets.into_keys().collect::<Vec<_>>()[..] {
        [only] => return Ok(only.map(str::to_owned)),
        [] => format!("has no leases that match {stream}. Check the stream, or delete the table to start again"),
        _ => format!("has several sets of leases that match {stream}. Delete the obsolete ones"),
    };
    Err(rejected(ErrorCode::InvalidArgument, table, &cause))
}

fn new_lease(identifier: Option<&str>, shard: &Shard, checkpoint: Option<Checkpoint>) -> Lease {
    let text = checkpoint.map_or(kcl::TRIM_HORIZON.to_owned(), |at| at.sequence_number.to_string());
    let parents = shard.parents.parent().into_iter().chain(shard.parents.adjacent());
    Lease {
        sub_sequence_number: Some(checkpoint.and_then(|at| at.sub_sequence_number).unwrap_or(0)),
        starting_hash_key: Some(shard.range.start().0.to_string()),
        ending_hash_key: Some(shard.range.end().0.to_string()),
        parents: parents.map(|parent| parent.to_string()).collect(),
        ..Lease::new(identifier, &shard.id.to_string(), text)
    }
}

/// Replaces a lease unless it has changed. The new counter fails the next write of a worker that still holds it.
fn replace(table: &str, mut lease: Lease, old: &LeasesByKey) -> Write {
    let old = old.get(&lease.key);
    let seen = old.and_then(|old| old.counter);
    lease.counter = Some(seen.unwrap_or(0).wrapping_add(1));
    lease.entity_type = old.and_then(|old| old.entity_type.clone());
    Write {
        table: table.to_owned(),
        action: WriteAction::Put(lease.to_item()),
        condition: Some(kcl::has_counter(seen)),
        return_old_on_failure: false,
    }
}

fn write_failed(error: TableError) -> ApiError {
    match error {
        TableError::TransactionCanceled(causes) => match causes.into_iter().flatten().next() {
            Some(TableError::ConditionFailed(_)) | None => {
                ApiError::new(ErrorCode::ResourceInUse, "A lease has changed meanwhile.")
            }
            Some(cause) => write_failed(cause),
        },
        TableError::TableNotFound(_) => {
            ApiError::new(ErrorCode::ResourceNotFound, error.to_string()).about(Reason::Table)
        }
        TableError::QuotaExceeded => ApiError::new(ErrorCode::LimitExceeded, error.to_string()),
        error => ApiError::new(ErrorCode::InvalidArgument, error.to_string()),
    }
}

fn rejected(code: ErrorCode, table: &str, cause: &str) -> ApiError {
    ApiError::new(code, format!("KCL application {table} {cause}.")).about(Reason::KclApplication)
}
