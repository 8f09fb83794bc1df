//! The account's commitment.

use super::time_out;
use crate::errors::CallError;
use anabranch_proto::v1::{Commitment, CommitmentStatus};
use anabranch_service::BillingCommitment;

/// Reads the field `commitment`. Returns whether it is enabled.
pub(crate) fn commitment_in(status: CommitmentStatus) -> Result<bool, CallError> {
    match status {
        CommitmentStatus::Enabled => Ok(true),
        CommitmentStatus::Disabled => Ok(false),
        CommitmentStatus::Unspecified | CommitmentStatus::Ending => {
            Err(CallError::field("commitment", "must be ENABLED or DISABLED"))
        }
    }
}

pub(crate) fn commitment_out(commitment: BillingCommitment) -> Commitment {
    let running = |status: CommitmentStatus, started, earliest_end| Commitment {
        status: status.into(),
        started: time_out(started),
        earliest_end: time_out(earliest_end),
        ended: None,
    };
    match commitment {
        BillingCommitment::Disabled { ended } => Commitment {
            status: CommitmentStatus::Disabled.into(),
            ended: ended.and_then(time_out),
            ..Commitment::default()
        },
        BillingCommitment::Enabled { started, earliest_end } => {
            running(CommitmentStatus::Enabled, started, earliest_end)
        }
        BillingCommitment::Ending { started, earliest_end } => running(CommitmentStatus::Ending, started, earliest_end),
    }
}
