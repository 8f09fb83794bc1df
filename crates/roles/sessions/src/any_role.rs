//! The roles of a node that accepts any credentials.

use crate::token::{Claims, SESSION_SECONDS_MAX, SessionKey, access_key_of};
use anabranch_service::{AssumeError, AssumeRole, Grant, RequestContext, RoleService};
use aws_lc_rs::digest::{SHA256, digest};

/// Grants every well-formed request. The node never verifies the resulting credentials.
#[derive(Debug, Clone, Copy)]
pub struct AnyRole;

impl RoleService for AnyRole {
    fn assume_role(&self, _: &RequestContext, request: &AssumeRole<'_>) -> Result<Grant, AssumeError> {
        let (_, mut claims) = Claims::requested(request)?;
        claims.set_lifetime(request.duration_seconds, SESSION_SECONDS_MAX)?;
        // This node recognises a resend by the access key, so a refresh must not change it.
        let access_key = access_key_of(digest(&SHA256, claims.role.as_bytes()).as_ref());
        Ok(Grant { access_key, ..SessionKey::new("dev").issue(claims, 0)? })
    }
}
