//! Changes an account's settings.

use crate::account::{Account, Commitment};
use crate::commands::checks::Gated;
use crate::commands::declare::{command, command_errors, encoded};
use crate::edit::Edit;
use crate::recent::with_recent_call;
use crate::recorded::Recorded;
use anabranch_types::{AccountId, RequestId, Timestamp};

encoded! {
    /// A change of the minimum throughput commitment.
    #[derive(Copy)]
    pub enum CommitmentChange {
        /// Starts a commitment, or cancels its scheduled end.
        1 => Begin,
        /// Ends the commitment at the earliest allowed time.
        2 => End,
    }
}

command! {
    /// Proposed for UpdateAccountSettings.
    #[derive(Copy)]
    pub struct UpdateAccountSettings -> Result<Recorded, UpdateAccountSettingsError> {
        pub account: AccountId,
        pub commitment: CommitmentChange,
        /// The proposer's time.
        pub now: Timestamp,
        /// The client's request id, for deduplication (I12).
        pub request: RequestId,
    }
}

command_errors! {
    UpdateAccountSettingsError {
        1 => NotBootstrapped,
        2 => FeatureLevel,
    }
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
