//! What policies say together.

use crate::policy::{Policy, Verdict};
use crate::request::Request;
use std::borrow::Borrow;

/// Why a call is refused.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Denial {
    /// An identity policy denies it.
    DeniedByIdentity,
    /// The policy of the resource denies it.
    DeniedByResource,
    /// Nothing denies it, and nothing allows it.
    NotAllowed,
}

/// Whether a call may be carried out.
///
/// `identity` are the policies of the caller; none for a caller who has none and may do everything that is not
/// denied. `resource` is the policy of what the call is about. Both are of one account, so that either may
/// allow it. Source: IAM user guide, policy evaluation within a single account.
///
/// # Errors
/// [`Denial`]: a `Deny` wins over everything, and an identity's is told first; what nobody speaks of is refused.
pub fn decide<P: Borrow<Policy>>(
    identity: Option<&[P]>,
    resource: Option<&Policy>,
    request: &Request<'_>,
) -> Result<(), Denial> {
    let mut is_allowed = identity.is_none();
    for policy in identity.unwrap_or_default() {
        match policy.borrow().evaluate(request) {
            Verdict::Denied => return Err(Denial::DeniedByIdentity),
            Verdict::Allowed => is_allowed = true,
            Verdict::NotApplicable => {}
        }
    }
    match resource.map(|policy| policy.evaluate(request)) {
        Some(Verdict::Denied) => return Err(Denial::DeniedByResource),
        Some(Verdict::Allowed) => is_allowed = true,
        Some(Verdict::NotApplicable) | None => {}
    }
    if is_allowed { Ok(()) } else { Err(Denial::NotAllowed) }
}
