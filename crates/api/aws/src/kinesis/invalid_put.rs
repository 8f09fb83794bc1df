//! Counts an invalid PutRecord or PutRecords request for its stream.

use super::record::{Text, object, stream_fast};
use crate::encoding::Encoded;
use anabranch_service::{Kinesis, RequestContext};
use serde::Deserialize;

/// Ignores the other members, so it can be read whatever is wrong with them.
#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Target<'a> {
    #[serde(borrow)]
    stream_name: Option<Text<'a>>,
    #[serde(borrow, rename = "StreamARN")]
    stream_arn: Option<Text<'a>>,
    dry_run: Option<bool>,
}

pub(super) fn count(service: &dyn Kinesis, context: &RequestContext, body: &Encoded) {
    let Some(target) = object::<Target<'_>>(body).filter(|target| target.dry_run != Some(true)) else { return };
    // The name counts even if the ARN is the invalid member.
    if let Some(stream) = stream_fast(target.stream_name, None).or_else(|| stream_fast(None, target.stream_arn)) {
        service.count_rejected_put(context, &stream);
    }
}
