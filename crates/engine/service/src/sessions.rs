//! The service that issues temporary credentials.

pub use anabranch_policy::Session;

use crate::{ApiError, ErrorCode, RequestContext};
use anabranch_policy::WebIdentity;
use anabranch_types::Timestamp;

pub trait RoleService: Send + Sync + 'static {
    /// Starts a session. With a web identity token, the caller in `context` is ignored. It must not block.
    ///
    /// # Errors
    /// [`AssumeError`].
    fn assume_role(&self, context: &RequestContext, request: &AssumeRole<'_>) -> Result<Grant, AssumeError>;
}

/// The unchecked parameters of AssumeRole or AssumeRoleWithWebIdentity.
pub struct AssumeRole<'a> {
    pub role_arn: &'a str,
    pub session_name: &'a str,
    pub duration_seconds: Option<u32>,
    pub external_id: Option<&'a str>,
    pub policy: Option<&'a str>,
    pub web_identity_token: Option<&'a str>,
    /// The node's wall time.
    pub now: Timestamp,
}

/// Temporary credentials.
pub struct Grant {
    pub access_key: String,
    pub secret_key: String,
    pub token: String,
    pub session: Session,
    pub web_identity: Option<WebIdentity>,
}

/// Why no session was started. The texts are for the caller.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum AssumeError {
    /// The node has no roles at all.
    NoRoles,
    InvalidParameter(String),
    InvalidPolicy(String),
    InvalidToken(&'static str),
    ExpiredToken,
    /// The node has not loaded any keys of the token's issuer.
    NoIssuerKeys,
    /// The role does not exist, or does not trust the caller.
    Denied(String),
}

/// The error for a session that has expired, with AWS's message.
pub fn expired_token() -> ApiError {
    ApiError::new(ErrorCode::ExpiredToken, "The security token included in the request is expired")
}
