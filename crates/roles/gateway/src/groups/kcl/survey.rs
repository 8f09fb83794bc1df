//! Measures the lag of every KCL application, from the lease tables.

use super::identify::{CANDIDATES_MAX, Probe, fits};
use super::{LeaseTable, query, read_table, unfinished};
use crate::coordination::unexpected_reply;
use crate::gateway::Gateway;
use crate::groups::largest_lag::LagReads;
use anabranch_api::{ApiError, RequestContext};
use anabranch_catalog::{ShardMap, StreamMap};
use anabranch_table::kcl::Lease;
use anabranch_table::{Query, Response};
use anabranch_types::{StreamName, StreamUid};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

const TABLES_PER_PAGE: u32 = 100;

/// The lag of an application in one stream.
pub(in crate::groups) struct ApplicationLag {
    pub table: String,
    /// `None` if the leases fit several streams. The lag and retention are then those of the least alarming one.
    pub stream: Option<StreamName>,
    pub lag: Duration,
    pub retention: Duration,
}

#[derive(Default)]
pub(in crate::groups) struct Survey {
    reads: LagReads,
    /// By table, its creation time and the stream that a checkpoint's record has identified. That record can expire.
    identified: BTreeMap<String, (u64, StreamUid)>,
}

impl Survey {
    /// Leaves out the tables that cannot be read, or have no leases.
    pub async fn measure(
        &mut self,
        gateway: &Gateway,
        context: &RequestContext,
    ) -> Result<Vec<ApplicationLag>, ApiError> {
        let tables = table_names(gateway, context).await?;
        self.identified.retain(|table, _| tables.contains(table));

        let mut lags = Vec::new();
        for table in tables {
            let Ok(LeaseTable { created_millis, leases }) = read_table(gateway, context, &table).await else {
                continue;
            };
            let mut by_stream: BTreeMap<Option<String>, Vec<Lease>> = BTreeMap::new();
            for lease in leases.into_iter().filter(|lease| lease.shard().is_some()) {
                by_stream.entry(lease.stream().map(|named| named.name.to_owned())).or_default().push(lease);
            }
            for (name, leases) in by_stream {
                let catalog = Arc::clone(&gateway.view.load().map);
                let candidates = match name {
                    Some(name) => streams_named(&catalog, &name, &leases),
                    None => {
                        self.unnamed_streams(
                            Probe::of_node(gateway, context),
                            &catalog,
                            (&table, created_millis),
                            &leases,
                        )
                        .await
                    }
                };
                let Some((lag, retention)) = self.smallest_lag(gateway, context, &candidates, &leases).await else {
                    continue;
                };
                let stream = if let [only] = &candidates[..] { Some(only.stream.name.clone()) } else { None };
                lags.push(ApplicationLag { table: table.clone(), stream, lag, retention });
            }
        }
        self.reads.end_round();
        Ok(lags)
    }

    /// The streams that an application with one stream may read.
    async fn unnamed_streams(
        &mut self,
        probe: Probe<'_>,
        catalog: &ShardMap,
        (table, created_millis): (&str, u64),
        leases: &[Lease],
    ) -> Vec<Arc<StreamMap>> {
        let has_checkpoint = leases.iter().any(|lease| lease.sequence_number().is_some());
        let known = self.identified.remove(table).filter(|(created, _)| *created == created_millis);
        let known = known.and_then(|(_, uid)| catalog.stream(uid));
        let found = if let Some(known) = known.filter(|map| fits(leases, map)) {
            Arc::clone(known)
        } else {
            // The leases of a deleted stream fit every stream whose first shards have expired.
            let has_shard = |map: &StreamMap| leases.iter().filter_map(Lease::shard).any(|id| map.shard(id).is_some());
            let candidates: Vec<_> =
                catalog.streams().filter(|map| fits(leases, map) && has_shard(map)).cloned().collect();
            match probe.choose(&candidates, leases).await {
                Ok(Some(found)) if has_checkpoint => found,
                _ => return candidates,
            }
        };
        self.identified.insert(table.to_owned(), (created_millis, found.stream.uid));
        vec![found]
    }

    /// The smallest lag and the longest retention of the candidates. `None` unless all lags are known.
    async fn smallest_lag(
        &mut self,
        gateway: &Gateway,
        context: &RequestContext,
        candidates: &[Arc<StreamMap>],
        leases: &[Lease],
    ) -> Option<(Duration, Duration)> {
        if candidates.len() > CANDIDATES_MAX {
            return None;
        }
        let retention = candidates.iter().map(|map| map.stream.retention).max()?;
        let mut smallest = Duration::MAX;
        for map in candidates {
            smallest = smallest.min(self.reads.largest_lag(gateway, context, map, unfinished(leases, map)).await?);
            if smallest.is_zero() {
                break;
            }
        }
        Some((smallest, retention))
    }
}

/// The stream of that name. If several accounts have one, the leases choose by their account.
fn streams_named(catalog: &ShardMap, name: &str, leases: &[Lease]) -> Vec<Arc<StreamMap>> {
    let is_leased = |map: &StreamMap| {
        let account = map.stream.account.to_string();
        leases.iter().filter_map(Lease::stream).any(|named| named.account == account)
    };
    let named = catalog.streams().filter(|map| map.stream.name.as_str() == name);
    named.max_by_key(|map| is_leased(map)).cloned().into_iter().collect()
}

async fn table_names(gateway: &Gateway, context: &RequestContext) -> Result<Vec<String>, ApiError> {
    let mut names: Vec<String> = Vec::new();
    loop {
        let list = Query::ListTables { after: names.last().cloned(), limit: TABLES_PER_PAGE };
        let Response::TableNames(page, has_more) = query(gateway, context, list).await? else {
            return Err(unexpected_reply());
        };
        names.extend(page);
        if !has_more {
            return Ok(names);
        }
    }
}
