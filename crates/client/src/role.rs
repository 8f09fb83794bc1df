//! A role's session, and when it is refreshed.

use crate::credentials::Key;
use crate::{ClientConfig, Credentials, Error, ErrorKind, sts};
use anabranch_types::Reason;
use bytes::Bytes;
use http::{Request, Response};
use parking_lot::Mutex;
use std::panic::RefUnwindSafe;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

/// The pause between attempts to refresh a session that still works.
const REFRESH_PAUSE: Duration = Duration::from_secs(10);
/// The lifetime of the finding that a cluster has no roles.
const NO_ROLES_LIFETIME: Duration = Duration::from_secs(120);

/// A role to assume, for [`Credentials::assume_role`] and [`Credentials::web_identity`].
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Role {
    /// Such as `arn:aws:iam::000000000000:role/shop`.
    pub arn: String,
    /// The name in the session's ARN. Default: `anabranch`.
    pub session_name: String,
    /// The value of `sts:ExternalId` in the role's trust policy.
    pub external_id: Option<String>,
    /// A policy in IAM's JSON format that limits the session.
    pub policy: Option<String>,
    /// The lifetime of each session. Default: one hour, or the role's limit if that is shorter.
    pub duration: Option<Duration>,
    /// Whether to warn and use the caller's own credentials if the cluster has no roles at all. Default: false.
    pub is_optional: bool,
}

impl Role {
    /// The defaults.
    pub fn new(arn: impl Into<String>) -> Self {
        let session_name = "anabranch".to_owned();
        Role { arn: arn.into(), session_name, external_id: None, policy: None, duration: None, is_optional: false }
    }
}

#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Source {
    Caller(Credentials),
    TokenFile(PathBuf),
}

#[derive(Debug)]
pub(crate) struct AssumedRole {
    pub role: Role,
    pub source: Source,
    session: Mutex<Session>,
}

/// Its times are on this machine's wall clock, which also advances while the machine is suspended.
#[derive(Debug)]
struct Session {
    key: Option<Arc<Key>>,
    refresh_at: SystemTime,
    expires_at: SystemTime,
}

impl PartialEq for AssumedRole {
    fn eq(&self, other: &Self) -> bool {
        self.role == other.role && self.source == other.source
    }
}

impl Eq for AssumedRole {}

// Keeps `Credentials` unwind safe. A panic cannot leave the session half updated.
impl RefUnwindSafe for AssumedRole {}

impl AssumedRole {
    pub fn new(role: Role, source: Source) -> Self {
        let session = Mutex::new(Session { key: None, refresh_at: UNIX_EPOCH, expires_at: UNIX_EPOCH });
        AssumedRole { role, source, session }
    }

    pub fn caller(&self) -> Option<&Credentials> {
        if let Source::Caller(caller) = &self.source { Some(caller) } else { None }
    }

    pub fn key(&self) -> Option<Arc<Key>> {
        self.session.lock().key.clone()
    }

    pub fn expire(&self) {
        self.session.lock().expires_at = UNIX_EPOCH;
    }

    /// Whether this call should refresh. Calls never wait for each other, because any of them may stop being polled.
    fn claim_refresh(&self, now: SystemTime) -> bool {
        let mut session = self.session.lock();
        let is_due = now >= session.refresh_at.min(session.expires_at);
        if is_due {
            session.refresh_at = now + REFRESH_PAUSE;
        }
        is_due
    }

    fn finish_refresh(&self, started: SystemTime, result: Result<(Key, Duration), Error>) -> Result<(), Error> {
        let mut session = self.session.lock();
        let role = self.role.arn.as_str();
        let (key, lifetime) = match result {
            Ok((key, lifetime)) => (Some(Arc::new(key)), lifetime),
            Err(error) if self.role.is_optional && error.code() == Some("InvalidAction") => {
                let own = self.caller().and_then(Credentials::key);
                if session.key != own {
                    tracing::warn!(role, "the cluster has no roles; continuing without the role");
                }
                (own, NO_ROLES_LIFETIME)
            }
            Err(error) if SystemTime::now() < session.expires_at => {
                tracing::warn!(%error, "cannot refresh the session; using it until it expires");
                return Ok(());
            }
            Err(error) => return Err(error),
        };
        *session = Session { key, refresh_at: started + lifetime / 2, expires_at: started + lifetime };
        Ok(())
    }
}

impl ClientConfig {
    /// Refreshes the sessions that are due. `send` posts a request to `host`.
    ///
    /// It is public for the admin commands, and is not part of the stable API.
    #[doc(hidden)]
    pub async fn refresh<F>(&self, host: &str, send: impl Fn(Request<Bytes>) -> F) -> Result<(), Error>
    where
        F: Future<Output = Result<Response<Bytes>, String>>,
    {
        for assumed in self.roles() {
            let started = SystemTime::now();
            if !assumed.claim_refresh(started) {
                continue;
            }
            let result = match sts::request(&assumed, host, &self.region) {
                Ok(request) => match tokio::time::timeout(self.connect_timeout, send(request)).await {
                    Ok(Ok(response)) => sts::parse(&response),
                    Ok(Err(cause)) => {
                        Err(Error::new(ErrorKind::Unavailable, format!("the connection to STS failed: {cause}"))
                            .about(Reason::StsUnreachable))
                    }
                    Err(_) => Err(Error::new(ErrorKind::Unavailable, "STS did not respond in time")),
                },
                Err(error) => Err(error),
            };
            let result = result.map_err(|error| {
                error.context(&format!("cannot assume {}", assumed.role.arn)).about(Reason::RoleNotAssumed)
            });
            assumed.finish_refresh(started, result)?;
        }
        Ok(())
    }

    pub(crate) fn roles(&self) -> Vec<Arc<AssumedRole>> {
        self.credentials.as_ref().map(Credentials::roles).unwrap_or_default()
    }
}
