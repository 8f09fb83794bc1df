//! Encodes account settings.

use super::output;
use crate::encoding::Encoding;
use anabranch_api::{AccountSettings, BillingCommitment};
use anabranch_types::Timestamp;
use bytes::Bytes;
use serde::Serialize;

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct Output {
    minimum_throughput_billing_commitment: Commitment,
}

#[derive(Default, Serialize)]
#[serde(rename_all = "PascalCase")]
struct Commitment {
    status: &'static str,
    #[serde(skip_serializing_if = "Option::is_none", serialize_with = "output::optional_timestamp")]
    started_at: Option<Timestamp>,
    #[serde(skip_serializing_if = "Option::is_none", serialize_with = "output::optional_timestamp")]
    ended_at: Option<Timestamp>,
    #[serde(skip_serializing_if = "Option::is_none", serialize_with = "output::optional_timestamp")]
    earliest_allowed_end_at: Option<Timestamp>,
}

pub(super) fn encode(settings: AccountSettings, encoding: Encoding) -> Bytes {
    let running = |status, started, earliest_end| Commitment {
        status,
        started_at: Some(started),
        ended_at: None,
        earliest_allowed_end_at: Some(earliest_end),
    };
    let minimum_throughput_billing_commitment = match settings.commitment {
        BillingCommitment::Disabled { ended } => {
            Commitment { status: "DISABLED", ended_at: ended, ..Commitment::default() }
        }
        BillingCommitment::Enabled { started, earliest_end } => running("ENABLED", started, earliest_end),
        BillingCommitment::Ending { started, earliest_end } => {
            running("ENABLED_UNTIL_EARLIEST_ALLOWED_END", started, earliest_end)
        }
    };
    output::encode(encoding, &Output { minimum_throughput_billing_commitment })
}
