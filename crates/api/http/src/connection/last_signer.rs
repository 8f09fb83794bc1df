//! Chooses the account for a request body, which arrives before its signature can be verified.

use anabranch_types::Holder;
use parking_lot::Mutex;
use std::sync::Arc;

/// The user that signed a connection's last request, if that signature was valid. Clones share it.
#[derive(Debug, Clone, Default)]
pub(crate) struct LastSigner(Arc<Mutex<Option<Arc<str>>>>);

impl LastSigner {
    pub(crate) fn set(&self, user: Option<Arc<str>>) {
        *self.0.lock() = user;
    }

    /// The holder of a body that claims to be from `user`. A proxy's connection carries the requests of many users, so
    /// the signature of one vouches for no other.
    pub(crate) fn holder_for(&self, user: Option<Arc<str>>) -> Holder {
        match user {
            Some(user) if self.0.lock().as_ref() != Some(&user) => Holder::Claimed(user),
            user => Holder::of_user(user),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_user_of_the_last_valid_signature_is_believed() {
        let connection = LastSigner::default();
        let is_claimed = |user: &str| connection.holder_for(Some(user.into())).is_claimed();
        assert!(is_claimed("alice"));
        connection.set(Some("alice".into()));
        assert!(!is_claimed("alice") && is_claimed("bob"));
        connection.set(None);
        assert!(is_claimed("alice"));
        assert_eq!(connection.holder_for(None), Holder::Anonymous);
    }
}
