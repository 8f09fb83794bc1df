//! Measures the lag of every KCL application, from the lease tables.

use super::binding::{Source, StreamSearch};
use super::{query, read_table, unfinished};
use crate::coordination::unexpected_reply;
use crate::gateway::Gateway;
use crate::groups::largest_lag::LagReads;
use anabranch_catalog::{ShardMap, StreamMap};
use anabranch_service::{ApiError, RequestContext};
use anabranch_table::kcl::{self, Lease};
use anabranch_table::{Query, Response};
use anabranch_types::StreamName;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

const TABLES_PER_PAGE: u32 = 100;

/// The lag of an application in one stream.
pub(in crate::groups) struct ApplicationLag {
    pub table: String,
    /// `None` if it is unknown. The lag is then the largest among the streams that fit the leases.
    pub stream: Option<StreamName>,
    pub lag: Duration,
}

#[derive(Default)]
pub(in crate::groups) struct Survey {
    reads: LagReads,
}

impl Survey {
    /// Leaves out the tables that cannot be read, or have no leases.
    pub async fn measure(
        &mut self,
        gateway: &Gateway,
        context: &RequestContext,
    ) -> Result<Vec<ApplicationLag>, ApiError> {
        let mut lags = Vec::new();
        for name in table_names(gateway, context).await? {
            let Ok(mut table) = read_table(gateway, context, &name).await else { continue };
            let mut by_stream: BTreeMap<Option<String>, Vec<Lease>> = BTreeMap::new();
            for lease in std::mem::take(&mut table.leases).into_iter().filter(|lease| lease.shard().is_some()) {
                by_stream.entry(lease.stream().map(|named| named.name.to_owned())).or_default().push(lease);
            }

            for (stream, leases) in by_stream {
                let source = if let Some(stream) = stream {
                    streams_named(&gateway.view.load().map, &stream, &leases).into()
                } else {
                    let search = StreamSearch { gateway, context, name: &name, table: &table, leases: &leases };
                    let Ok(source) = search.source().await else { continue };
                    source
                };
                let (stream, candidates) = match source {
                    Source::Known(map) => (Some(map.stream.name.clone()), vec![map]),
                    // Only the children of some candidate's shards would have a lag.
                    Source::Unknown(_) if leases.iter().all(|lease| lease.checkpoint == kcl::LATEST) => continue,
                    Source::Unknown(candidates) => (None, candidates),
                };

                let mut largest = None;
                for map in &candidates {
                    largest =
                        largest.max(self.reads.largest_lag(gateway, context, map, unfinished(&leases, map)).await);
                }
                lags.extend(largest.map(|lag| ApplicationLag { table: name.clone(), stream, lag }));
            }
        }
        self.reads.end_round();
        Ok(lags)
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
