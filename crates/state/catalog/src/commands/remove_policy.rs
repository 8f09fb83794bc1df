//! Deletes the policy of a stream, consumer, queue or channel.

use crate::commands::checks::{Gated, check_not_deleting, find_stream};
use crate::commands::declare::{command, command_errors};
use crate::edit::Edit;
use crate::recorded::Recorded;
use anabranch_types::{MapVersion, RequestId, StreamUid};

command! {
    /// Proposed for DeleteResourcePolicy.
    pub struct RemovePolicy -> Result<Recorded, RemovePolicyError> {
        pub uid: StreamUid,
        /// A consumer's id, an attachment's version, or `None` for the stream itself.
        pub consumer: Option<MapVersion>,
        /// The client's request id, for deduplication (I12).
        pub request: RequestId,
    }
}

command_errors! {
    RemovePolicyError {
        1 => NotBootstrapped,
        2 => FeatureLevel,
        3 => NoStream,
        /// Source: AWS API model, ResourceInUseException of DeleteResourcePolicy.
        4 => Deleting,
        /// There is no policy, or no such consumer.
        #[error("there is no policy of {consumer:?}")]
        5 => NoPolicy {
            /// The consumer, if any.
            consumer: Option<MapVersion>,
        },
    }
}

impl Gated for RemovePolicy {
    fn change(self, edit: &mut Edit<'_>) -> Result<Recorded, RemovePolicyError> {
        let RemovePolicy { uid, consumer, request } = self;
        let stream = find_stream(edit.catalog(), uid)?;
        let mut policies = stream.policy_rows().clone();
        let row = policies.get_mut(&consumer).ok_or(RemovePolicyError::NoPolicy { consumer })?;
        if row.recent.contains(&request) {
            return Ok(edit.recorded());
        }
        check_not_deleting(&stream.stream)?;
        if row.policy.take().is_none() {
            return Err(RemovePolicyError::NoPolicy { consumer });
        }
        row.record(request);
        edit.replace_stream(&stream, stream.with_policies(policies));
        Ok(edit.recorded())
    }
}
