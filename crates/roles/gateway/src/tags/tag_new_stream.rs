//! Validates the tags of CreateStream. Below feature level 18, it also writes them with a second command.
//!
//! Both commands are safe to retry (I12). The request id identifies the stream that this call created, even if the name
//! was reused, and the catalog deduplicates the tagging.
//!
//! A crash or an unreachable catalog between the commands leaves the stream untagged. The client then gets an error or
//! no response, and can call AddTagsToStream.

use super::change;
use crate::gateway::Gateway;
use anabranch_api::messages;
use anabranch_api::{ApiError, RequestContext};
use anabranch_catalog::{CommandKind, TagStream, TagStreamError};
use anabranch_types::{StreamName, StreamUid, Tags};

/// Validates the tags before the stream is created.
///
/// # Errors
/// `InvalidArgument` for invalid or too many tags. `ServiceUnavailable` until every node supports tags.
pub(crate) async fn check(
    gateway: &Gateway,
    context: &RequestContext,
    name: &StreamName,
    tags: &Tags,
) -> Result<(), ApiError> {
    if tags.is_empty() {
        return Ok(());
    }
    change::check(context, name, tags)?;
    let needed = CommandKind::TagStream.level();
    if gateway.view.load().feature_level >= needed {
        return Ok(());
    }
    gateway.refresh().await?;
    let cluster = gateway.view.load().feature_level;
    if cluster >= needed {
        return Ok(());
    }
    Err(messages::not_yet(TagStreamError::FeatureLevel { cluster, needed }))
}

/// Tags the stream that this call created, unless it has been deleted since.
///
/// # Errors
/// A failure to reach the catalog. `InvalidArgument` if concurrent calls have added so many tags that these exceed the
/// limit.
pub(crate) async fn tag(
    gateway: &Gateway,
    context: &RequestContext,
    name: &StreamName,
    tags: Tags,
) -> Result<(), ApiError> {
    if tags.is_empty() {
        return Ok(());
    }
    let Some(uid) = created_stream(gateway, context, name).await? else { return Ok(()) };
    match change::propose(gateway, &TagStream { uid, tags, request: context.request_id }).await? {
        Ok(()) | Err(TagStreamError::NoStream { .. } | TagStreamError::Deleting { .. }) => Ok(()),
        Err(rejection) => Err(change::add_error(context, name, &rejection)),
    }
}

/// The stream that this call created, or `None` if it has been deleted since.
///
/// # Errors
/// Those of [`Gateway::refresh`].
pub(crate) async fn created_stream(
    gateway: &Gateway,
    context: &RequestContext,
    name: &StreamName,
) -> Result<Option<StreamUid>, ApiError> {
    let known = created_stream_in_view(gateway, context, name);
    if known.is_some() {
        return Ok(known);
    }
    gateway.refresh().await?;
    Ok(created_stream_in_view(gateway, context, name))
}

/// Like [`created_stream`], without a refresh.
fn created_stream_in_view(gateway: &Gateway, context: &RequestContext, name: &StreamName) -> Option<StreamUid> {
    let view = gateway.view.load();
    let stream = &view.map.stream_named(context.account, name)?.stream;
    (stream.request == context.request_id).then_some(stream.uid)
}
