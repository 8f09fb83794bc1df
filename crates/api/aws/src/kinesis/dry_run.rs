//! The member `DryRun`. A dry run always ends in an error, whose code shows whether the request would succeed.

use crate::model::{Document, Fields};
use anabranch_service::{ApiError, DryRun, Kinesis, RequestContext};

pub(super) fn is_requested(fields: &Fields) -> bool {
    fields.get("DryRun") == Some(&Document::Boolean(true))
}

pub(super) async fn serve<T>(service: &dyn Kinesis, context: &RequestContext, request: DryRun) -> Result<T, ApiError> {
    service.dry_run(context, request).await?;
    Err(DryRun::passed())
}
