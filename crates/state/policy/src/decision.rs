//! Combines identity and resource policies into a decision.

use crate::policy::{Policy, Verdict};
use crate::request::{Request, Resource};
use std::borrow::Borrow;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Denial {
    DeniedByIdentity,
    DeniedByResource,
    /// Nothing denies it, and nothing allows it.
    NotAllowed,
    DeniedBySession,
    /// The role may make the call, but the session policy does not allow it.
    NotAllowedBySession,
}

/// Decides whether a call is allowed.
///
/// `identity` holds the caller's policies. `None` allows everything that is not denied. `resource` is the resource's
/// policy. Both belong to one account, so either can allow the call. Source: IAM user guide, policy evaluation within a
/// single account. A session policy must allow the call too.
///
/// # Errors
/// [`Denial`] if a policy denies the call or none allows it. A `Deny` always wins, and an identity policy's is reported
/// first.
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
    match request.session.and_then(|session| session.policy.as_ref()).map(|policy| policy.evaluate(request)) {
        Some(Verdict::Denied) => Err(Denial::DeniedBySession),
        _ if !is_allowed => Err(Denial::NotAllowed),
        Some(Verdict::NotApplicable) => Err(Denial::NotAllowedBySession),
        Some(Verdict::Allowed) | None => Ok(()),
    }
}

/// Decides whether a caller may assume a role. Unlike a resource policy, `trust` must always admit the caller. If it
/// admits only the account, `identity` must allow the call too.
///
/// # Errors
/// As for [`decide`].
pub fn decide_trust(identity: Option<&[Policy]>, trust: &Policy, request: &Request<'_>) -> Result<(), Denial> {
    if trust.admits(request) { decide(identity, Some(trust), request) } else { Err(Denial::NotAllowed) }
}

/// Whether a `Deny` in `identity` names the request's action and resource, and none that is as strict names `other`.
pub fn escapes_denial(identity: &[Policy], request: &Request<'_>, other: Resource<'_>) -> bool {
    let other = Request { resource: other, ..*request };
    let denials = |request| identity.iter().flat_map(move |policy| policy.denial_conditions(request));
    denials(request).any(|own| !denials(&other).any(|theirs| theirs.iter().all(|condition| own.contains(condition))))
}

/// False only if the identity policies and the session policy allow `action` on no resource at all.
pub fn is_ever_allowed(identity: Option<&[Policy]>, session: Option<&Policy>, action: &str) -> bool {
    let allow = |policies: &[Policy]| {
        policies.iter().any(|one| one.can_allow(action)) && !policies.iter().any(|one| one.always_denies(action))
    };
    identity.is_none_or(allow) && session.map(std::slice::from_ref).is_none_or(allow)
}
