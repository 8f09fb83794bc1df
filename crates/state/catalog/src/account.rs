//! Account settings.

use crate::codec::fields;
use anabranch_types::{AccountId, RequestId, Timestamp};
use std::time::Duration;

/// The minimum duration of a commitment. Source: AWS, announcement of On-demand Advantage: 24 hours.
pub const COMMITMENT_DURATION_MIN: Duration = Duration::from_secs(24 * 3_600);

/// An account whose settings were changed at least once.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Account {
    pub id: AccountId,
    /// Its latest minimum throughput commitment, which may have ended.
    pub commitment: Option<Commitment>,
    /// The latest calls, oldest first, for deduplication (I12). At most [`crate::limits::RECENT_SETTING_CALLS_MAX`].
    pub(crate) calls: Vec<RequestId>,
}

fields!(Account { id, commitment, calls });

/// A commitment to pay for a minimum of throughput. `ends >= started + COMMITMENT_DURATION_MIN`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Commitment {
    pub started: Timestamp,
    /// When it ends or ended. `None` until the account requests its end.
    pub ends: Option<Timestamp>,
}

fields!(Commitment { started, ends });

impl Commitment {
    pub fn earliest_end(&self) -> Timestamp {
        self.started.plus(COMMITMENT_DURATION_MIN)
    }

    pub fn is_in_force(&self, now: Timestamp) -> bool {
        self.ends.is_none_or(|ends| now < ends)
    }
}

impl Account {
    /// An account with default settings.
    pub(crate) fn new(id: AccountId) -> Self {
        Account { id, commitment: None, calls: Vec::new() }
    }

    pub fn is_committed(&self, now: Timestamp) -> bool {
        self.commitment.is_some_and(|commitment| commitment.is_in_force(now))
    }
}
