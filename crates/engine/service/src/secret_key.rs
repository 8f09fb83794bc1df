//! The secret of an access key.

use std::fmt;
use std::sync::Arc;

/// A secret access key and its user. Its `Debug` output hides the value. Clones are cheap to create and to compare.
#[derive(Clone, PartialEq, Eq)]
pub struct SecretKey(Arc<Secret>);

#[derive(PartialEq, Eq)]
struct Secret {
    text: String,
    user: Option<Arc<str>>,
}

impl SecretKey {
    /// A key that belongs to no user of the users file.
    pub fn new(text: impl Into<String>) -> Self {
        SecretKey(Arc::new(Secret { text: text.into(), user: None }))
    }

    pub fn of_user(text: impl Into<String>, user: Arc<str>) -> Self {
        SecretKey(Arc::new(Secret { text: text.into(), user: Some(user) }))
    }

    pub fn as_bytes(&self) -> &[u8] {
        self.0.text.as_bytes()
    }

    pub fn user(&self) -> Option<&str> {
        self.0.user.as_deref()
    }
}

impl fmt::Debug for SecretKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("SecretKey(..)")
    }
}
