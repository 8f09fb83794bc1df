//! The credentials that signatures are checked against.

pub use anabranch_service::SecretKey;
use anabranch_service::{Principal, Session};
use anabranch_types::{Region, Timestamp};
use std::fmt;
use std::sync::Arc;

/// The known access keys. It is queried for every request, so it must not block.
pub trait Credentials: Send + Sync {
    /// Returns the secret of `access_key`, or `None` for an unknown key.
    fn secret(&self, access_key: &str) -> Option<SecretKey>;

    /// Returns the secret and the session of a temporary key, if `token` belongs to it. The session may have expired.
    fn session(&self, _access_key: &str, _token: &[u8]) -> Option<(SecretKey, Session)> {
        None
    }

    /// Whether the static `access_key` may call admin routes. A key may if no policy restricts it.
    fn is_operator(&self, _access_key: &str) -> bool {
        true
    }

    /// Whether the authenticated `caller` may see the names of all streams, as ListStreams shows them.
    fn may_list_streams(&self, _caller: &Principal, _region: &Region, _now: Timestamp) -> bool {
        true
    }
}

/// How strictly signatures are checked.
#[derive(Clone)]
pub enum Verification {
    /// Checks form and scope, but accepts any credentials and any date. Used by `dev`: any client that reaches the port
    /// has full access.
    FormOnly,
    /// Verifies signatures against these credentials.
    Full(Arc<dyn Credentials>),
}

impl fmt::Debug for Verification {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Verification::FormOnly => "FormOnly",
            Verification::Full(_) => "Full",
        })
    }
}
