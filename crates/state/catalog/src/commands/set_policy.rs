//! Sets the policy of a stream, consumer, queue or channel.

use crate::commands::checks::{Gated, check_not_deleting, find_stream};
use crate::commands::declare::{command, command_errors};
use crate::edit::Edit;
use crate::limits::POLICY_BYTES_MAX;
use crate::recorded::Recorded;
use crate::stream::policy::ResourcePolicy;
use anabranch_types::{MapVersion, RequestId, StreamUid};

command! {
    /// Proposed for PutResourcePolicy, after the gateway has validated the text. Replaces any previous policy.
    pub struct SetPolicy -> Result<Recorded, SetPolicyError> {
        pub uid: StreamUid,
        /// A consumer's id, an attachment's version, or `None` for the stream itself.
        pub consumer: Option<MapVersion>,
        /// JSON.
        pub text: String,
        /// The client's request id, for deduplication (I12).
        pub request: RequestId,
    }
}

command_errors! {
    SetPolicyError {
        1 => NotBootstrapped,
        2 => FeatureLevel,
        3 => NoStream,
        /// Source: AWS API model, ResourceInUseException of PutResourcePolicy.
        4 => Deleting,
        5 => NoConsumer,
        /// The policy is too long.
        #[error("the policy has {bytes} bytes of {limit}")]
        6 => Size {
            bytes: u32,
            limit: u32,
        },
    }
}

impl Gated for SetPolicy {
    fn change(self, edit: &mut Edit<'_>) -> Result<Recorded, SetPolicyError> {
        let SetPolicy { uid, consumer, text, request } = self;
        let stream = find_stream(edit.catalog(), uid)?;
        let mut policies = stream.policy_rows().clone();
        let row = policies.entry(consumer).or_default();
        if row.recent.contains(&request) {
            return Ok(edit.recorded());
        }

        check_not_deleting(&stream.stream)?;
        if let Some(id) = consumer.filter(|id| stream.consumer_rows().ids().all(|own| own != *id)) {
            return Err(SetPolicyError::NoConsumer { id });
        }
        if text.len() > POLICY_BYTES_MAX {
            let number = |bytes: usize| u32::try_from(bytes).expect("an encoded string has a 16-bit length");
            return Err(SetPolicyError::Size { bytes: number(text.len()), limit: number(POLICY_BYTES_MAX) });
        }

        row.policy = Some(ResourcePolicy { id: edit.next_version(), text });
        row.record(request);
        edit.replace_stream(&stream, stream.with_policies(policies));
        Ok(edit.recorded())
    }
}
