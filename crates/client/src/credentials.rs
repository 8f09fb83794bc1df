//! The key that signs calls: a given one, or the current one of a role.

mod key_file;

use crate::config::variable;
use crate::role::{AssumedRole, Source};
use crate::{Error, ErrorKind, Role};
use anabranch_sigv4::{Signer, UNSIGNED_PAYLOAD};
use http::{HeaderValue, Request};
use key_file::KeyFile;
use std::fmt;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::SystemTime;

pub(crate) const PAYLOAD_HASH: &str = "x-amz-content-sha256";

/// An access key, or a role that the client assumes. Its `Debug` output hides the secrets.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Credentials(Kind);

#[derive(Debug, Clone, PartialEq, Eq)]
enum Kind {
    Key(Arc<Key>),
    File(Arc<KeyFile>),
    Role(Arc<AssumedRole>),
}

#[derive(PartialEq, Eq)]
pub(crate) struct Key {
    pub id: String,
    pub secret: String,
    pub token: Option<String>,
}

impl Credentials {
    /// Wraps an access key ID and its secret.
    pub fn new(access_key: impl Into<String>, secret_key: impl Into<String>) -> Self {
        Credentials::with_token(access_key, secret_key, None)
    }

    /// Wraps credentials that may be temporary. The client cannot refresh them.
    ///
    /// A temporary access key starts with `ASIA`. With any other key, the token is a leftover and is ignored.
    pub fn with_token(access_key: impl Into<String>, secret_key: impl Into<String>, token: Option<String>) -> Self {
        let id: String = access_key.into();
        let token = token.filter(|_| id.starts_with("ASIA"));
        Credentials(Kind::Key(Arc::new(Key { id, secret: secret_key.into(), token })))
    }

    /// Assumes `role` at the client's endpoint, as `caller`. Only `anabranch dev` needs no caller.
    ///
    /// The client refreshes the session, and clones share it.
    pub fn assume_role(role: Role, caller: Option<Credentials>) -> Self {
        let caller = caller.unwrap_or_else(|| Credentials::new("anonymous", "anonymous"));
        Credentials(Kind::Role(Arc::new(AssumedRole::new(role, Source::Caller(caller)))))
    }

    /// Like [`assume_role`](Self::assume_role), with the token in `token_file`. Every refresh reads the file again.
    pub fn web_identity(role: Role, token_file: impl Into<PathBuf>) -> Self {
        Credentials(Kind::Role(Arc::new(AssumedRole::new(role, Source::TokenFile(token_file.into())))))
    }

    /// Reads `AWS_ACCESS_KEY_ID`, `AWS_SECRET_ACCESS_KEY` and `AWS_SESSION_TOKEN`, or else `AWS_ROLE_ARN`,
    /// `AWS_WEB_IDENTITY_TOKEN_FILE` and `AWS_ROLE_SESSION_NAME`. Returns `None` if they give no credentials.
    ///
    /// # Errors
    /// If only one of the first two is set.
    pub fn from_env() -> Result<Option<Self>, Error> {
        let missing = |set, unset| Err(Error::new(ErrorKind::Config, format!("{set} is set, but {unset} is not")));
        match (variable("AWS_ACCESS_KEY_ID"), variable("AWS_SECRET_ACCESS_KEY")) {
            (Some(id), Some(secret)) => Ok(Some(Credentials::with_token(id, secret, variable("AWS_SESSION_TOKEN")))),
            (Some(_), None) => missing("AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY"),
            (None, Some(_)) => missing("AWS_SECRET_ACCESS_KEY", "AWS_ACCESS_KEY_ID"),
            (None, None) => {
                Ok(variable("AWS_ROLE_ARN").zip(variable("AWS_WEB_IDENTITY_TOKEN_FILE")).map(|(arn, file)| {
                    let mut role = Role::new(arn);
                    role.session_name = variable("AWS_ROLE_SESSION_NAME").unwrap_or(role.session_name);
                    Credentials::web_identity(role, file)
                }))
            }
        }
    }

    /// The access key ID, its secret and its token. It is public for the mirror, and is not part of the stable API.
    #[doc(hidden)]
    pub fn current_key(&self) -> Option<(String, String, Option<String>)> {
        self.key().map(|key| (key.id.clone(), key.secret.clone(), key.token.clone()))
    }

    /// Follows the file that this key came from, by calling `read` at most once a second. It is public for our
    /// commands, and is not part of the stable API.
    #[doc(hidden)]
    pub fn reloaded_by(self, read: impl Fn() -> Option<Credentials> + Send + 'static) -> Self {
        match self.0 {
            Kind::Key(first) => Credentials(Kind::File(Arc::new(KeyFile::new(first, Box::new(read))))),
            other => Credentials(other),
        }
    }

    /// `None` until a role has been assumed.
    pub(crate) fn key(&self) -> Option<Arc<Key>> {
        match &self.0 {
            Kind::Key(key) => Some(Arc::clone(key)),
            Kind::File(file) => Some(file.key()),
            Kind::Role(role) => role.key(),
        }
    }

    /// The roles, in the order in which they are assumed.
    pub(crate) fn roles(&self) -> Vec<Arc<AssumedRole>> {
        let Kind::Role(role) = &self.0 else { return Vec::new() };
        let mut roles = role.caller().map(Credentials::roles).unwrap_or_default();
        roles.push(Arc::clone(role));
        roles
    }

    pub(crate) fn check(&self) -> Result<(), Error> {
        match &self.0 {
            Kind::Key(key) => key.check(),
            Kind::File(file) => file.key().check(),
            Kind::Role(role) => role.caller().map_or(Ok(()), Credentials::check),
        }
    }
}

impl Key {
    /// Checks that the key fits into headers.
    pub fn check(&self) -> Result<(), Error> {
        let invalid = |message: &str| Err(Error::new(ErrorKind::Config, message));
        let is_printable = |text: &str| !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_graphic());
        if !is_printable(&self.id) || self.id.contains(['/', ',']) {
            return invalid("the access key ID must be printable ASCII without spaces, '/' or ','");
        }
        if self.token.as_deref().is_some_and(|token| !is_printable(token)) {
            return invalid("the session token must be printable ASCII without spaces");
        }
        Ok(())
    }

    pub fn sign<B>(&self, host: &str, region: &str, service: &str, request: &mut Request<B>) {
        let signer = Signer::new(&self.id, self.secret.as_bytes(), region, service, SystemTime::now());
        let declared = request.headers_mut().remove(PAYLOAD_HASH);
        let payload = declared.as_ref().and_then(|hash| hash.to_str().ok()).unwrap_or(UNSIGNED_PAYLOAD);
        let token = ("x-amz-security-token", self.token.as_deref().unwrap_or_default());
        let headers = [("host", host), (PAYLOAD_HASH, payload), ("x-amz-date", signer.date()), token];
        let headers = &headers[..3 + usize::from(self.token.is_some())];
        let authorization = signer.authorization(request.uri().path(), headers, payload);
        for (name, value) in headers[1..].iter().copied().chain([("authorization", authorization.as_str())]) {
            let value = HeaderValue::try_from(value).expect("Client::new checks the credentials and the region");
            request.headers_mut().insert(name, value);
        }
    }
}

impl fmt::Debug for Key {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Key").field("id", &self.id).finish_non_exhaustive()
    }
}
