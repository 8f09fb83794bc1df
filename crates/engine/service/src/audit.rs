//! The audit log: one line for each change, admin command, assumed role and denial.
//!
//! A line has names and an error code, but no error message, because messages can repeat parts of a request.

use crate::{ApiError, AuthMethod, ErrorCode, Origin, Principal, RequestContext, SecretKey};
use anabranch_telemetry::fields::{AUDIT_CHANGE, AUDIT_TARGET};
use anabranch_types::RequestId;
use uuid::Uuid;

/// Longer text is cut, so that a caller cannot inflate the log.
const FIELD_BYTES_MAX: usize = 1024;

/// How a call ended. The texts are error codes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Outcome<'a> {
    Succeeded,
    /// It may have taken effect.
    Unknown(&'a str),
    Failed(&'a str),
    Denied(&'a str),
    Unauthenticated(&'a str),
}

impl Outcome<'_> {
    pub fn of_error(error: &ApiError) -> Self {
        match error.code {
            code if code.is_denial() => Outcome::Denied(code.name()),
            code @ (ErrorCode::InternalFailure | ErrorCode::ServiceUnavailable) => Outcome::Unknown(code.name()),
            code => Outcome::Failed(code.name()),
        }
    }
}

/// The line of a call in progress. If it is dropped unfinished, it is written with an unknown outcome, so that a client
/// cannot hide a change by disconnecting.
#[must_use]
pub struct Entry<'a> {
    request_id: RequestId,
    principal: &'a Principal,
    action: &'a str,
    resource: String,
    detail: Option<String>,
    /// Replaces the caller's name, if the request itself carries an identity.
    pub caller: Option<String>,
    is_written: bool,
}

impl<'a> Entry<'a> {
    /// `resource` is the part of an ARN after the account, or `*`.
    pub fn new(context: &'a RequestContext, action: &'a str, resource: impl Into<String>) -> Self {
        Entry::of_principal(context.request_id, &context.principal, action, resource.into())
    }

    pub fn of_principal(request_id: RequestId, principal: &'a Principal, action: &'a str, resource: String) -> Self {
        Entry { request_id, principal, action, resource, detail: None, caller: None, is_written: false }
    }

    /// Adds a name that the resource's ARN lacks, such as that of a consumer group.
    pub fn about(mut self, detail: impl ToString) -> Self {
        self.detail = Some(detail.to_string());
        self
    }

    pub fn finish(mut self, outcome: Outcome<'_>) {
        self.write(outcome);
    }

    /// Writes the outcome of `result`, and returns it.
    pub fn finish_with<T>(self, result: Result<T, ApiError>) -> Result<T, ApiError> {
        self.finish(result.as_ref().map_or_else(Outcome::of_error, |_| Outcome::Succeeded));
        result
    }

    fn write(&mut self, outcome: Outcome<'_>) {
        self.is_written = true;
        let Principal { access_key, auth_method, origin, session, key } = self.principal;
        let subject = session.as_ref().map(|session| session.subject.as_str());
        let caller = self.caller.as_deref().or(subject).or(key.as_ref().and_then(SecretKey::user));
        // Each use is a statement with its own rate limit. Every field is a string, which both formats quote.
        macro_rules! write_line {
            ($name:expr, $outcome:literal, $error:expr) => {
                tracing::event!(
                    name: $name,
                    target: AUDIT_TARGET,
                    parent: None,
                    tracing::Level::INFO,
                    caller = cut(caller.unwrap_or(access_key)),
                    access_key = (*auth_method == AuthMethod::Signature).then_some(&**access_key),
                    session = session.as_ref().map(|session| format!("{}/{}", session.role, session.name)),
                    address = origin.address.map(|address| address.to_string()),
                    action = self.action,
                    resource = cut(&self.resource),
                    detail = self.detail.as_deref().map(cut),
                    outcome = $outcome,
                    error = $error,
                    request_id = Uuid::from_u128(self.request_id.0).to_string(),
                    "audit"
                )
            };
        }
        match outcome {
            Outcome::Succeeded => write_line!(AUDIT_CHANGE, "succeeded", None::<&str>),
            Outcome::Unknown(code) => write_line!(AUDIT_CHANGE, "unknown", code),
            Outcome::Failed(code) => write_line!("audited failure", "failed", code),
            Outcome::Denied(code) => write_line!("audited denial", "denied", code),
            Outcome::Unauthenticated(code) => write_line!("audited authentication failure", "denied", code),
        }
    }
}

impl Drop for Entry<'_> {
    fn drop(&mut self) {
        if !self.is_written {
            self.write(Outcome::Unknown("Cancelled"));
        }
    }
}

/// Logs a request with missing or wrong credentials. `known_key` is the access key that it names, if that key exists.
/// Any other text in that place could be a secret.
pub fn unauthenticated(id: RequestId, origin: Origin, known_key: Option<String>, action: &str, code: &str) {
    let mut principal = Principal::anonymous(origin);
    if let Some(access_key) = known_key {
        principal = Principal { origin, ..Principal::of_access_key(access_key) };
    }
    let mut entry = Entry::of_principal(id, &principal, action, "*".to_owned());
    entry.caller = Some("anonymous".to_owned());
    entry.finish(Outcome::Unauthenticated(code));
}

fn cut(text: &str) -> &str {
    &text[..text.floor_char_boundary(FIELD_BYTES_MAX)]
}
