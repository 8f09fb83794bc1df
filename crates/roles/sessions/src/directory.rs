//! The roles, issuers and session keys of one version of the users file.

use crate::issuer::Issuer;
use crate::jwt;
use crate::token::{Claims, SessionKey};
use anabranch_policy::{Assumption, Details, Policy, Request, Resource, Session, Source, decide_trust};
use anabranch_service::{AssumeError, AssumeRole, Grant, RequestContext};
use anabranch_types::Monotonic;
use futures::future::join_all;
use std::collections::HashMap;
use std::sync::Arc;

const NO_POLICIES: &[Policy] = &[];

#[derive(Debug)]
pub struct Role {
    /// `None` for an operator, which has full access.
    pub policies: Option<Arc<[Policy]>>,
    /// Without one, the role cannot be assumed.
    pub trust: Option<Policy>,
    pub session_seconds_max: u32,
}

#[derive(Debug, Default)]
pub struct Directory {
    pub roles: HashMap<Arc<str>, Role>,
    pub issuers: Vec<Issuer>,
    /// The first signs new tokens, and all verify.
    pub keys: Vec<SessionKey>,
    /// Maps each valid [`Session::source`] to that of the same access key under the first session key.
    sources: HashMap<u128, u128>,
}

impl Directory {
    pub fn new(roles: HashMap<Arc<str>, Role>, issuers: Vec<Issuer>, keys: Vec<SessionKey>) -> Self {
        let sources = keys.iter().map(|key| (key.keyless_source(), keys[0].keyless_source())).collect();
        Directory { roles, issuers, keys, sources }
    }

    /// Accepts the sessions that this access key has created with this secret.
    pub fn add_access_key(&mut self, access_key: &str, secret: &[u8]) {
        for key in &self.keys {
            self.sources.insert(key.source_of(access_key, secret), self.keys[0].source_of(access_key, secret));
        }
    }

    /// The name and the role of `session`, unless the role, its session key or the access key that created it is gone.
    pub fn role_of(&self, session: &Session) -> Option<(&Arc<str>, &Role)> {
        self.roles.get_key_value(session.role.as_str()).filter(|_| self.sources.contains_key(&session.source))
    }

    /// Starts a session for the web identity in `request`, or else for the caller with this name and these policies.
    ///
    /// # Errors
    /// [`AssumeError`]. It does not reveal to an untrusted caller whether the role exists.
    pub fn assume(
        &self,
        context: &RequestContext,
        request: &AssumeRole<'_>,
        caller: Option<(&str, Option<&[Policy]>)>,
    ) -> Result<Grant, AssumeError> {
        let key = self.keys.first().filter(|_| !self.roles.is_empty()).ok_or(AssumeError::NoRoles)?;
        let (account, mut claims) = Claims::requested(request)?;
        let web = request.web_identity_token.map(|token| jwt::verify(token, &self.issuers, request.now)).transpose()?;
        let (action, user, policies, parent) = match (&web, caller) {
            (Some(web), _) => ("sts:AssumeRoleWithWebIdentity", web.subject.as_str(), Some(NO_POLICIES), None),
            (None, Some((user, policies))) => ("sts:AssumeRole", user, policies, context.principal.session.as_deref()),
            (None, None) => return Err(AssumeError::Denied("The caller no longer exists.".to_owned())),
        };
        let path = format!("role/{}", claims.role);
        let origin = context.principal.origin;
        let session_name = request.session_name;
        let external_id = request.external_id;
        let call = Request {
            action,
            resource: Resource::Named { account, path: &path },
            account: context.account,
            user,
            session: parent,
            assumption: Some(Assumption { session_name, external_id, web_identity: web.as_ref() }),
            region: &context.region,
            source: Source { address: origin.address, is_tls: origin.is_tls },
            now: request.now,
            tags: None,
            details: Details::default(),
        };
        let trusts =
            |role: &&Role| role.trust.as_ref().is_some_and(|trust| decide_trust(policies, trust, &call).is_ok());
        let Some(role) = self.roles.get(claims.role.as_str()).filter(|_| account == context.account).filter(trusts)
        else {
            let caller = if web.is_some() { user.to_owned() } else { call.caller_arn() };
            let arn = request.role_arn;
            let message = format!("User: {caller} is not authorized to perform: {action} on resource: {arn}");
            return Err(AssumeError::Denied(message));
        };
        claims.set_lifetime(request.duration_seconds, role.session_seconds_max)?;
        if let Some(parent) = parent {
            // Otherwise a stolen session could renew itself without end.
            claims.expires = claims.expires.min(parent.expires);
            claims.subject = parent.subject.clone();
            claims.provider = parent.provider.clone();
        } else {
            claims.subject = user.to_owned();
            claims.provider = web.as_ref().map(|web| web.provider.clone());
        }
        let source = match (parent, &context.principal.key) {
            (Some(parent), _) => self.sources.get(&parent.source).copied().unwrap_or(parent.source),
            (None, Some(secret)) if web.is_none() => key.source_of(&context.principal.access_key, secret.as_bytes()),
            (None, _) => key.keyless_source(),
        };
        Ok(Grant { web_identity: web, ..key.issue(claims, source)? })
    }

    /// Returns the secret key and the session of a genuine token that has not been revoked. It may have expired.
    pub fn open(&self, access_key: &str, token: &[u8]) -> Option<(String, Session)> {
        let (secret, mut session) = self.keys.iter().find_map(|key| key.open(access_key, token))?;
        session.is_operator = self.role_of(&session)?.1.policies.is_none() && session.policy.is_none();
        Some((secret, session))
    }

    /// Takes over the loaded keys of the issuers whose location is unchanged.
    pub fn inherit_keys(&mut self, previous: &Directory) {
        for issuer in &mut self.issuers {
            issuer.inherit_keys(&previous.issuers);
        }
    }

    /// Loads the key sets that are due at `now`. Returns how many issuers' last load failed.
    pub async fn refresh_keys(&self, now: Monotonic) -> usize {
        let mut loads = Vec::new();
        for issuer in &self.issuers {
            loads.push(issuer.refresh(now));
        }
        join_all(loads).await.into_iter().filter(|is_current| !is_current).count()
    }
}
