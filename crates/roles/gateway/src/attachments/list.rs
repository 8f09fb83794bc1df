//! ListQueues and ListChannels.

use super::describe;
use crate::gateway::{Gateway, token_keys};
use crate::tokens::page::{self, Cursor, Page};
use anabranch_catalog::ShardMap;
use anabranch_service::{ApiError, AttachmentPage, ListAttachments, RequestContext, StreamFilter, messages};
use anabranch_types::limits::LIST_ATTACHMENTS_MAX;
use anabranch_types::{AttachmentKind, StreamUid};
use std::collections::BTreeSet;

pub(crate) async fn list_queues(
    gateway: &Gateway,
    context: &RequestContext,
    request: ListAttachments,
) -> Result<AttachmentPage, ApiError> {
    list(gateway, context, AttachmentKind::Queue, &request)
}

pub(crate) async fn list_channels(
    gateway: &Gateway,
    context: &RequestContext,
    request: ListAttachments,
) -> Result<AttachmentPage, ApiError> {
    list(gateway, context, AttachmentKind::Channel, &request)
}

fn list(
    gateway: &Gateway,
    context: &RequestContext,
    kind: AttachmentKind,
    request: &ListAttachments,
) -> Result<AttachmentPage, ApiError> {
    let view = gateway.view.load();
    let keys = token_keys(&view)?;
    let now = gateway.now();
    let after = match request.next_token.as_ref().map(|token| page::decrypt_cursor(token, keys, now)).transpose()? {
        None => None,
        Some(Cursor::Attachments { kind: listed, id, after }) if listed == kind => Some((after, id)),
        Some(_) => return Err(messages::invalid_next_token()),
    };

    let chosen: BTreeSet<_> = request.streams.iter().filter_map(|filter| select(&view.map, context, filter)).collect();
    let mut found: Vec<_> = (view.map.attachments(kind))
        .filter(|(map, _)| map.stream.account == context.account)
        .filter(|(map, _)| request.streams.is_empty() || chosen.contains(&map.stream.uid))
        .filter(|(_, one)| after.as_ref().is_none_or(|(name, id)| (&one.name, one.id) > (name, *id)))
        .collect();
    found.sort_unstable_by(|(_, one), (_, other)| (&one.name, one.id).cmp(&(&other.name, other.id)));

    let limit = request.max_results.unwrap_or(LIST_ATTACHMENTS_MAX).min(LIST_ATTACHMENTS_MAX);
    let attachments: Vec<_> = found.iter().take(limit).map(|(map, one)| describe(context, map, one, ())).collect();
    let next_token = attachments.last().filter(|_| found.len() > limit).map(|last| {
        let cursor = Cursor::Attachments { kind, id: last.arn.id, after: last.name.clone() };
        Page { issued: now, cursor }.encrypt(keys.issuing_key(now), &*gateway.env.random)
    });
    Ok(AttachmentPage { attachments, next_token })
}

fn select(map: &ShardMap, context: &RequestContext, filter: &StreamFilter) -> Option<StreamUid> {
    let stream = &map.stream_named(context.account_of(filter.stream.account), &filter.stream.name)?.stream;
    filter.created.is_none_or(|created| created.as_secs() == stream.created.as_secs()).then_some(stream.uid)
}
