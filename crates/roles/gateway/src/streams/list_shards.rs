//! ListShards.

use crate::convert;
use crate::gateway::{Gateway, token_keys};
use crate::resolve;
use crate::tokens::page::{self, Cursor, Page};
use anabranch_catalog::{ShardFilter as CatalogFilter, StreamMap, StreamStatus, TokenKeys};
use anabranch_service::{ApiError, ListShards, ListShardsOutput, RequestContext, ShardFilter, ShardPage, messages};
use anabranch_types::{ShardId, StreamArn, Timestamp, limits};
use std::sync::Arc;

struct PageQuery {
    map: Arc<StreamMap>,
    filter: CatalogFilter,
    after: Option<ShardId>,
    as_of: Timestamp,
}

pub(crate) async fn list_shards(
    gateway: &Gateway,
    context: &RequestContext,
    request: ListShards,
) -> Result<ListShardsOutput, ApiError> {
    let view = gateway.view.load();
    let keys = token_keys(&view)?;
    let now = gateway.now();

    let wanted = match &request.page {
        ShardPage::First { stream, after, filter, created } => {
            let map = resolve::stream(gateway, context, stream).await?;
            if let Some(created) = created.filter(|created| created.as_secs() != map.stream.created.as_secs()) {
                return Err(messages::stream_of_other_creation(&map.stream.name, context.account, created));
            }
            let filter = catalog_filter(*filter);
            PageQuery { map, filter, after: *after, as_of: listing_time(gateway, filter) }
        }
        ShardPage::Next { token, stream_name, stream_arn } => {
            let wanted = next_page(gateway, context, token, keys, now)?;
            if stream_name.as_ref().is_some_and(|name| *name != wanted.map.stream.name) {
                return Err(messages::next_token_and_name_differ());
            }
            check_arn(context, &wanted.map, stream_arn.as_ref())?;
            wanted
        }
    };

    if matches!(wanted.map.stream.status, StreamStatus::Creating | StreamStatus::Deleting) {
        let state = convert::status(wanted.map.stream.status).as_str();
        return Err(messages::stream_not_active(&wanted.map.stream.name, context.account, state));
    }

    let limit = request.max_results.unwrap_or(limits::LIST_SHARDS_DEFAULT);
    let list = (wanted.map)
        .list_shards(wanted.filter, wanted.after, limit, wanted.as_of)
        .map_err(|future| messages::shard_filter_in_future(future.moment, future.now))?;

    let last = list.shards.last().map(|shard| shard.id).filter(|_| list.has_more);
    let next_token = last.map(|after| {
        let PageQuery { map, filter, as_of, .. } = &wanted;
        let cursor = Cursor::Shards { stream: map.stream.uid, after, as_of: *as_of, filter: *filter };
        Page { issued: now, cursor }.encrypt(keys.issuing_key(now), &*gateway.env.random)
    });
    Ok(ListShardsOutput { shards: list.shards.into_iter().map(convert::shard).collect(), next_token })
}

/// The time by which a development node hides old records and closed shards from new readers. A server hides nothing,
/// because a reader would store a checkpoint beyond it.
pub(crate) fn shown_as_of(gateway: &Gateway) -> Timestamp {
    if !gateway.env.wall.expects_sleep() || gateway.router.pauses_expiry() {
        return Timestamp::EPOCH;
    }
    let (now, delay) = gateway.env.wall.now_and_delay(&*gateway.env.clock);
    now.minus(delay.stepped).min(gateway.env.clock.wall())
}

/// Closed shards stay listed while their records are shown.
pub(crate) fn listing_time(gateway: &Gateway, filter: CatalogFilter) -> Timestamp {
    let now = gateway.now();
    let earliest = shown_as_of(gateway).min(now);
    match filter {
        CatalogFilter::AtTimestamp(at) | CatalogFilter::FromTimestamp(at) => at.clamp(earliest, now),
        _ => earliest,
    }
}

fn next_page(
    gateway: &Gateway,
    context: &RequestContext,
    token: &str,
    keys: &TokenKeys,
    now: Timestamp,
) -> Result<PageQuery, ApiError> {
    let Cursor::Shards { stream, after, as_of, filter } = page::decrypt_cursor(token, keys, now)? else {
        return Err(messages::invalid_next_token());
    };
    let view = gateway.view.load();
    let map = view.map.stream(stream).filter(|map| map.stream.account == context.account).cloned();
    let map = map.ok_or_else(messages::invalid_next_token)?;
    Ok(PageQuery { map, filter, after: Some(after), as_of })
}

/// An ARN sent with a token must name the token's stream.
fn check_arn(context: &RequestContext, map: &StreamMap, arn: Option<&StreamArn>) -> Result<(), ApiError> {
    match arn {
        Some(arn) if arn.name != map.stream.name || context.account_of(arn.account) != context.account => {
            Err(messages::next_token_and_arn_differ(arn))
        }
        Some(_) | None => Ok(()),
    }
}

fn catalog_filter(filter: ShardFilter) -> CatalogFilter {
    match filter {
        ShardFilter::AfterShardId(id) => CatalogFilter::AfterShardId(id),
        ShardFilter::AtTrimHorizon => CatalogFilter::AtTrimHorizon,
        ShardFilter::FromTrimHorizon => CatalogFilter::FromTrimHorizon,
        ShardFilter::AtLatest => CatalogFilter::AtLatest,
        ShardFilter::AtTimestamp(at) => CatalogFilter::AtTimestamp(at),
        ShardFilter::FromTimestamp(at) => CatalogFilter::FromTimestamp(at),
    }
}
