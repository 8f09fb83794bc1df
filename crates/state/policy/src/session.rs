//! Callers that have a role, or request one.

use crate::policy::Policy;
use anabranch_types::{AccountId, Timestamp};

/// The verified contents of a session token.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Session {
    pub role: String,
    /// Chosen by the caller, so it identifies no one.
    pub name: String,
    /// The user, or the subject of the web identity, that assumed the first role.
    pub subject: String,
    /// The provider of that web identity.
    pub provider: Option<String>,
    pub issued: Timestamp,
    pub expires: Timestamp,
    /// Limits the permissions of the role.
    pub policy: Option<Policy>,
    /// Whether the session may call admin routes.
    pub is_operator: bool,
    /// Identifies the session key, and the access key that assumed the first role. The session ends with either.
    pub source: u128,
}

impl Session {
    pub fn arn(&self, partition: &str, account: AccountId) -> String {
        format!("arn:{partition}:sts::{account}:assumed-role/{}/{}", self.role, self.name)
    }
}

/// The values that only a trust policy sees.
#[derive(Debug, Clone, Copy)]
pub struct Assumption<'a> {
    pub session_name: &'a str,
    pub external_id: Option<&'a str>,
    /// The caller, if it is neither a user nor a session.
    pub web_identity: Option<&'a WebIdentity>,
}

/// The verified claims of an issuer's token.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct WebIdentity {
    /// The issuer without `https://`.
    pub provider: String,
    pub subject: String,
    pub audience: String,
}

/// The account and the name in a role's ARN. As in IAM, the name is unique without the path before it.
pub fn parse_role_arn(text: &str) -> Option<(AccountId, &str)> {
    let parts: Vec<&str> = text.splitn(6, ':').collect();
    let ["arn", _, "iam", "", account, resource] = parts[..] else { return None };
    let name = resource.strip_prefix("role/")?.rsplit('/').next().filter(|name| is_role_name(name))?;
    Some((AccountId::parse(account)?, name))
}

/// Whether a role or a session can have this name. Source: IAM user guide, name requirements.
pub fn is_role_name(name: &str) -> bool {
    (1..=64).contains(&name.len())
        && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"_+=,.@-".contains(&byte))
}
