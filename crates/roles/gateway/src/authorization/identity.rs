//! Callers and their identity policies.

use anabranch_policy::Policy;
use anabranch_service::Principal;
use std::sync::Arc;

/// A caller, as seen by policy evaluation.
#[derive(Debug, Clone)]
pub struct Identity {
    /// The name in `arn:<partition>:iam::<account>:user/<name>`, or the role of a session.
    pub user: Arc<str>,
    /// `None` allows everything that no resource policy denies.
    pub policies: Option<Arc<[Policy]>>,
}

/// The directory of callers. It is queried on every call, so it must respond from memory without locking.
pub trait Identities: Send + Sync + 'static {
    /// The identity of an authenticated `principal`, or `None` if it has been removed.
    fn identify(&self, principal: &Principal) -> Option<Identity>;

    /// Whether a caller can have this user name. By default, every name without spaces is possible.
    fn has_user(&self, name: &str) -> bool {
        !name.contains(char::is_whitespace)
    }

    /// The users and roles that are known by name.
    fn all(&self) -> Vec<Identity> {
        Vec::new()
    }

    /// Whether a session can have this role.
    fn has_role(&self, _name: &str) -> bool {
        false
    }
}

/// Gives every caller full access, with its access key as the user name. This lets `dev`, which has no users, exercise
/// resource policies.
#[derive(Debug, Clone, Copy)]
pub struct AllowAll;

impl Identities for AllowAll {
    fn identify(&self, principal: &Principal) -> Option<Identity> {
        Some(Identity { user: Arc::clone(&principal.access_key), policies: None })
    }
}
