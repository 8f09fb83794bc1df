//! Who callers are, and what they may do by policies of their own.

use anabranch_api::Principal;
use anabranch_policy::Policy;
use std::sync::Arc;

/// A caller, as policies see it.
#[derive(Debug, Clone)]
pub struct Identity {
    /// The name in `arn:aws:iam::<account>:user/<name>`.
    pub user: Arc<str>,
    /// None for who may do everything that no resource policy denies.
    pub policies: Option<Arc<[Policy]>>,
}

/// Everybody who may call. Asked with every call, so it answers from memory, without a lock.
pub trait Identities: Send + Sync + 'static {
    /// Who has proved to be `principal`; none when nobody is that any more.
    fn identify(&self, principal: &Principal) -> Option<Identity>;
}

/// Whoever calls may do everything, and an access key is the user of its name: so policies of resources can be
/// tried where there are no users, as in `dev`.
#[derive(Debug, Clone, Copy)]
pub struct AllowAll;

impl Identities for AllowAll {
    fn identify(&self, principal: &Principal) -> Option<Identity> {
        Some(Identity { user: Arc::clone(&principal.access_key), policies: None })
    }
}
