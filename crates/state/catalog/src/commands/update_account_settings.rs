//! Changes an account's settings.

use crate::account::{Account, Commitment};
use crate::codec::{fields, variants};
use crate::command::Command;
use crate::commands::CommandKind;
use crate::commands::checks::Gated;
use crate::commands::errors::command_errors;
use crate::edit::Edit;
use crate::recent::with_recent_call;
use crate::recorded::Recorded;
use anabranch_types::{AccountId, RequestId, Timestamp};

/// A change of the minimum throughput commitment.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum CommitmentChange {
    /// Starts a commitment, or cancels its scheduled end.
    Begin,
    /// Ends the commitment at the earliest allowed time.
    End,
}

variants!(CommitmentChange { 1 => Begin {}, 2 => End {} });

/// Proposed for UpdateAccountSettings.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct UpdateAccountSettings {
    pub account: AccountId,
    pub commitment: CommitmentChange,
    /// The proposer's time.
    pub now: Timestamp,
    /// The client's request id, for deduplication (I12).
    pub request: RequestId,
}

fields!(UpdateAccountSettings { account, commitment, now, request });

command_errors! {
    UpdateAccountSettingsError {
        1 => NotBootstrapped,
        2 => FeatureLevel,
    }
}

impl Command for UpdateAccountSettings {
    const KIND: CommandKind = CommandKind::UpdateAccountSettings;
    type Output = Recorded;
    type Error = UpdateAccountSettingsError;
}

impl Gated for UpdateAccountSettings {
    fn change(self, edit: &mut Edit<'_>) -> Result<Recorded, UpdateAccountSettingsError> {
        let account = edit.catalog().map.account(self.account).cloned();
        let account = account.unwrap_or_else(|| Account::new(self.account));
        if account.calls.contains(&self.request) {
            return Ok(edit.recorded());
        }
        let running = account.commitment.filter(|commitment| commitment.is_in_force(self.now));
        let commitment = match (running, self.commitment) {
            (Some(running), CommitmentChange::Begin) => Some(Commitment { ends: None, ..running }),
            (None, CommitmentChange::Begin) => Some(Commitment { started: self.now, ends: None }),
            (Some(running), CommitmentChange::End) => {
                let soonest = running.earliest_end().max(self.now);
                Some(Commitment { ends: Some(running.ends.unwrap_or(soonest)), ..running })
            }
            (None, CommitmentChange::End) => account.commitment,
        };
        edit.put_account(Account { commitment, calls: with_recent_call(&account.calls, self.request), ..account });
        Ok(edit.recorded())
    }
}
