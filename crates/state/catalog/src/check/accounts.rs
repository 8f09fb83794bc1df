//! Invariants of accounts.

use super::{Violation, ensure};
use crate::account::Commitment;
use crate::catalog::Catalog;
use crate::limits::RECENT_SETTING_CALLS_MAX;

pub(super) fn check(catalog: &Catalog) -> Result<(), Violation> {
    let lasts = |commitment: Commitment| commitment.ends.is_none_or(|ends| ends >= commitment.earliest_end());
    catalog.map.accounts().try_for_each(|account| {
        ensure(account.commitment.is_none_or(lasts), "a commitment lasts for its minimum duration", || {
            format!("{account:?}")
        })?;
        let calls = account.calls.len();
        ensure(calls <= RECENT_SETTING_CALLS_MAX, "an account's recent calls are bounded", || format!("{account:?}"))
    })
}
