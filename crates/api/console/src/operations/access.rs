//! CheckAccess: which of a page's actions the caller's policies deny, and why.

use crate::input::{Stream, invalid};
use crate::service::ConsoleBackend;
use anabranch_service::{ActionTarget, ApiError, RequestContext, ResourceArn};
use serde::Deserialize;

const NEEDS_MAX: usize = 100;

#[derive(Deserialize)]
pub(crate) struct CheckAccess {
    needs: Vec<Need>,
}

#[derive(Deserialize)]
struct Need {
    action: String,
    stream: Option<Stream>,
    group: Option<String>,
    /// Of a queue or channel.
    arn: Option<String>,
    table: Option<String>,
}

pub(crate) async fn check(
    backend: &dyn ConsoleBackend,
    context: &RequestContext,
    request: CheckAccess,
) -> Result<Vec<Option<String>>, ApiError> {
    if request.needs.len() > NEEDS_MAX {
        return Err(invalid(format_args!("a check covers up to {NEEDS_MAX} actions")));
    }
    let mut reasons = Vec::new();
    for need in request.needs {
        let arn = need.arn.as_deref().map(ResourceArn::parse).transpose().map_err(invalid)?;
        let target = match (need.stream, need.group, arn, need.table) {
            (None, None, None, None) => ActionTarget::Unnamed,
            (Some(stream), None, None, None) => ActionTarget::Stream(stream.0),
            (Some(stream), Some(group), None, None) => ActionTarget::Group(stream.0, group),
            (None, None, Some(ResourceArn::Attachment(arn)), None) => ActionTarget::Attachment(arn),
            (None, None, None, Some(table)) => ActionTarget::Table(table),
            _ => return Err(invalid("an action has one stream, group, queue, channel or table")),
        };
        reasons.push(backend.denial_of(context, need.action, target).await?);
    }
    Ok(reasons)
}
