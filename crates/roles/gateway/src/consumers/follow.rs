//! The pages of a Follow call.
//!
//! A read has a fixed cost: a call to the leader and a seek in every SST file of a bucket. The reads of a call that is
//! behind therefore grow, for as long as its client and the shard's limit keep up.

use super::cursor::{Batch, Cursor, Reader};
use crate::gateway::Gateway;
use crate::records::get_records;
use crate::tokens::iterator::Position;
use anabranch_catalog::{StreamMap, StreamStatus};
use anabranch_memory::PAGE_BYTES_MIN;
use anabranch_runtime::{MOMENT, STALLED_AFTER};
use anabranch_service::{ApiError, FollowPage, FollowPages, RequestContext, messages};
use anabranch_types::Monotonic;
use anabranch_types::limits::GET_RECORDS_BYTES_MAX;
use std::sync::Arc;

struct Follower {
    gateway: Gateway,
    map: Arc<StreamMap>,
    cursor: Cursor,
    /// When the last page was returned.
    returned_at: Option<Monotonic>,
    is_over: bool,
}

/// Reads from `position`, which is a decrypted iterator.
pub(crate) async fn follow(
    gateway: &Gateway,
    context: &RequestContext,
    position: Position,
) -> Result<FollowPages, ApiError> {
    let (map, shard, next) = get_records::locate(gateway, context, None, &position).await?;
    let cursor = Cursor::new(gateway, context, (Arc::clone(&map), shard), next, Reader::Follow);
    let follower = Follower { gateway: gateway.clone(), map, cursor, returned_at: None, is_over: false };
    Ok(Box::pin(futures::stream::try_unfold(follower, |mut follower| async move {
        Ok(if follower.is_over { None } else { Some((follower.next().await?, follower)) })
    })))
}

impl Follower {
    async fn next(&mut self) -> Result<FollowPage, ApiError> {
        self.adapt_to_client();
        loop {
            let was_behind = self.cursor.millis_behind_latest > 0;
            self.check_stream()?;
            let step = self.cursor.step(self.gateway.env.clock.monotonic() + STALLED_AFTER).await;
            let Some(batch) = step.map_err(|failure| self.cursor.explain(failure))? else {
                // A large read would put the shard's limit into debt, for which its pollers are throttled.
                self.cursor.bytes_max = 4 * PAGE_BYTES_MIN as u64;
                continue;
            };

            let Batch { records, trimmed, children, grant, .. } = batch;
            let millis_behind_latest = self.cursor.millis_behind_latest;
            self.is_over = children.is_some();
            let is_news = self.returned_at.is_none() || (was_behind && millis_behind_latest == 0);
            if is_news || !records.is_empty() || trimmed.is_some() || self.is_over {
                // The shards of a deleted stream end too.
                self.check_stream()?;
                self.returned_at = Some(self.gateway.env.clock.monotonic());
                let child_shards = children.unwrap_or_default();
                return Ok(FollowPage { records, millis_behind_latest, child_shards, trimmed, grant });
            }
        }
    }

    /// A page that the client takes within a moment doubles the next one.
    fn adapt_to_client(&mut self) {
        let usual = self.gateway.options.event_bytes_max;
        let last = self.cursor.bytes_max;
        self.cursor.bytes_max = match self.returned_at.filter(|_| self.cursor.millis_behind_latest > 0) {
            None => usual,
            Some(at) if self.gateway.env.clock.monotonic() < at + MOMENT => GET_RECORDS_BYTES_MAX.min(last * 2),
            Some(_) => usual.max(last / 2).min(last * 2),
        };
    }

    fn check_stream(&self) -> Result<(), ApiError> {
        let stream = &self.map.stream;
        let exists = self
            .gateway
            .view
            .load()
            .map
            .stream(stream.uid)
            .is_some_and(|map| map.stream.status != StreamStatus::Deleting);
        if exists { Ok(()) } else { Err(messages::stream_not_found(&stream.name, stream.account)) }
    }
}
