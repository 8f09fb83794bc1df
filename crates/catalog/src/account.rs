//! What an account has settled for all of its streams.

use crate::codec::fields;
use anabranch_types::{AccountId, RequestId, Timestamp};
use std::time::Duration;

/// How long a commitment lasts at least. Source: AWS, announcement of On-demand Advantage: 24 hours.
pub const COMMITMENT_DURATION_MIN: Duration = Duration::from_secs(24 * 3_600);

/// An account that has settled something at least once.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Account {
    /// The account.
    pub id: AccountId,
    /// Its last commitment to pay for a minimum of throughput, which may be over.
    pub commitment: Option<Commitment>,
    /// The last calls that changed it, oldest first; at most
    /// [`RECENT_SETTING_CALLS_MAX`](crate::limits::RECENT_SETTING_CALLS_MAX). Repeated, they change nothing (I12).
    pub(crate) calls: Vec<RequestId>,
}

fields!(Account { id, commitment, calls });

/// A commitment to pay for a minimum of throughput. `ends >= started + COMMITMENT_DURATION_MIN`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Commitment {
    /// Since when.
    pub started: Timestamp,
    /// When it ends or has ended; none while nobody has asked for that.
    pub ends: Option<Timestamp>,
}

fields!(Commitment { started, ends });

impl Commitment {
    /// When it may end, at the earliest.
    pub fn earliest_end(&self) -> Timestamp {
        self.started.plus(COMMITMENT_DURATION_MIN)
    }

    /// Whether it is in force at `now`.
    pub fn is_in_force(&self, now: Timestamp) -> bool {
        self.ends.is_none_or(|ends| now < ends)
    }
}

impl Account {
    /// One that has settled nothing.
    pub(crate) fn new(id: AccountId) -> Self {
        Account { id, commitment: None, calls: Vec::new() }
    }

    /// Whether it pays for a minimum of throughput at `now`.
    pub fn is_committed(&self, now: Timestamp) -> bool {
        self.commitment.is_some_and(|commitment| commitment.is_in_force(now))
    }
}
