//! Admin routes: `POST` requests from operators. The server crate supplies their handlers.
//!
//! A request must be signed with credentials that no policy restricts. If signatures are not verified,
//! it must come from this host. Requests from browsers are always rejected. This module writes the audit log
//! for all routes.

use crate::body::{BodyError, Collected};
use crate::connection::ConnectionState;
use crate::endpoints::{EndpointFuture, EndpointResponse};
use crate::request::random_ids;
use crate::response::ResponseBody;
use crate::server::HttpServer;
use crate::sigv4::{Claim, OWN_SIGNING_NAME};
use crate::unauthenticated::head_bytes;
use anabranch_service::audit::{Entry, Outcome};
use anabranch_service::{ApiError, ErrorCode, Principal};
use anabranch_types::{Holder, RequestId};
use bytes::Bytes;
use http::header::ORIGIN;
use http::request::Parts;
use http::{HeaderValue, Response, StatusCode};
use hyper::body::Body;
use std::fmt;
use std::sync::Arc;

/// An admin request holds only a few ids.
const BODY_BYTES_MAX: usize = 64 << 10;
/// The admin route that carries records. Its bodies may be as large as those of the client APIs.
pub const BACKUP_PATH: &str = "/admin/v1/backup";

/// Handles the body of one admin request. It is called only for an authorized operator.
pub type AdminHandler = Box<dyn FnOnce(Bytes) -> EndpointFuture + Send>;

type Find = dyn Fn(&str) -> Option<AdminHandler> + Send + Sync;

/// Maps the path of a `POST` request to an admin handler. Cheap to clone.
#[derive(Clone)]
pub struct AdminRoutes {
    find: Arc<Find>,
    describe_backup: fn(&Bytes) -> Option<String>,
}

impl AdminRoutes {
    /// Uses `find` to look up a path.
    pub fn new(find: impl Fn(&str) -> Option<AdminHandler> + Send + Sync + 'static) -> Self {
        AdminRoutes { find: Arc::new(find), describe_backup: |_| Some("*".to_owned()) }
    }

    /// Sets how the audit log names a request to [`BACKUP_PATH`], whose body has records. `None` omits the request.
    #[must_use]
    pub fn describing_backups(self, describe_backup: fn(&Bytes) -> Option<String>) -> Self {
        AdminRoutes { describe_backup, ..self }
    }

    /// The resource of a request in the audit log.
    fn describe(&self, path: &str, body: &Bytes) -> Option<String> {
        if path == BACKUP_PATH {
            (self.describe_backup)(body)
        } else {
            Some(String::from_utf8_lossy(body).into_owned())
        }
    }

    /// Matches no path.
    pub fn none() -> Self {
        AdminRoutes::new(|_| None)
    }

    pub(crate) fn find(&self, path: &str) -> Option<AdminHandler> {
        (self.find)(path)
    }
}

impl fmt::Debug for AdminRoutes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("AdminRoutes")
    }
}

/// Builds the error response of an admin route: `{"error": error, "message": message}`.
pub fn admin_error(status: StatusCode, error: &str, message: &str) -> EndpointResponse {
    let body = serde_json::json!({ "error": error, "message": message }).to_string();
    EndpointResponse { status, content_type: "application/json", body: Bytes::from(body) }
}

impl HttpServer {
    pub(crate) async fn handle_admin<B: Body<Data = Bytes> + Unpin>(
        &self,
        handler: AdminHandler,
        head: &Parts,
        body: &mut B,
        connection: &ConnectionState,
    ) -> Response<ResponseBody> {
        let (uuid, _) = random_ids(&self.env);
        let id = RequestId(uuid.as_u128());
        let path = head.uri.path();
        let action = format!("admin:{}", path.trim_start_matches("/admin/v1/"));
        let mut response = match self.authorize_admin(head, body, connection, id, &action).await {
            // The body stays charged until the handler is done.
            Ok((caller, collected)) => {
                let resource = self.options.admin_routes.describe(path, &collected.bytes);
                let entry = resource.map(|resource| Entry::of_principal(id, &caller, &action, resource));
                let response = handler(collected.bytes.clone()).await;
                if let Some(entry) = entry {
                    entry.finish(outcome(response.status));
                }
                response.into_http()
            }
            Err(error) => {
                let body = self.hold_if_unauthenticated(error.body.clone(), head, connection).await;
                error.into_http().map(|_| body)
            }
        };
        let uuid = HeaderValue::try_from(uuid.to_string()).expect("a UUID is ASCII");
        response.headers_mut().insert("x-amzn-requestid", uuid);
        response
    }

    /// Returns the caller and the body of an authorized request. Writes a denial to the audit log.
    async fn authorize_admin<B: Body<Data = Bytes> + Unpin>(
        &self,
        head: &Parts,
        body: &mut B,
        connection: &ConnectionState,
        id: RequestId,
        action: &str,
    ) -> Result<(Principal, Collected), EndpointResponse> {
        let audit = |code: ErrorCode| self.verifier.audit_rejection(head, id, connection.origin, action, code.name());
        let unauthenticated = |error: ApiError| {
            audit(error.code);
            signature_error(&error)
        };
        if head_bytes(head) > self.options.limits.header_bytes_max as usize {
            let message = "The path and headers of the request are too large.";
            return Err(admin_error(StatusCode::REQUEST_HEADER_FIELDS_TOO_LARGE, "HeadTooLarge", message));
        }
        if head.headers.contains_key(ORIGIN) {
            audit(ErrorCode::AccessDenied);
            return Err(access_denied("Admin routes do not accept requests from browsers."));
        }
        let needs_signature = !self.verifier.accepts_anyone();
        if !needs_signature && !connection.is_loopback() {
            audit(ErrorCode::AccessDenied);
            return Err(access_denied("This node has no credentials, so only this machine may call its admin routes."));
        }
        // Checked before the body is read, so that a client without credentials takes no memory. Admin routes
        // belong to no region.
        let claim =
            needs_signature.then(|| self.verifier.check_head_in(None, head, OWN_SIGNING_NAME, self.env.clock.wall()));
        let claim = claim.transpose().map_err(unauthenticated)?;
        let holder = connection.last_signer.holder_for(claim.as_ref().and_then(Claim::user));
        let reader = self.reader.of_client(holder, connection);
        let mut collected = reader.admit_and_collect(body, head.version).await.map_err(unreadable)?;
        let mut caller = Principal::anonymous(connection.origin);
        if let Some(claim) = claim {
            let user = claim.user();
            let signer = self.verifier.verify_claim(head, claim, &collected.hash);
            connection.last_signer.set(user.filter(|_| signer.is_ok()));
            caller = signer.map_err(unauthenticated)?.into_caller(connection.origin).0;
            collected.charge.transfer(Holder::of_user(caller.user()));
            if !self.verifier.is_operator(&caller, head) {
                Entry::of_principal(id, &caller, action, "*".to_owned())
                    .finish(Outcome::Denied(ErrorCode::AccessDenied.name()));
                return Err(access_denied(match caller.session {
                    Some(_) => "Admin routes need a role with operator = true, and no session policy.",
                    None => "Admin routes need a key with full access, or a user with operator = true.",
                }));
            }
        }
        if collected.bytes.len() > BODY_BYTES_MAX && head.uri.path() != BACKUP_PATH {
            let message = format!("The body is larger than {BODY_BYTES_MAX} bytes.");
            return Err(admin_error(StatusCode::PAYLOAD_TOO_LARGE, "BodyTooLarge", &message));
        }
        connection.authenticate(&caller);
        Ok((caller, collected))
    }
}

fn outcome(status: StatusCode) -> Outcome<'static> {
    let reason = status.canonical_reason().unwrap_or_default();
    match status.as_u16() {
        ..400 => Outcome::Succeeded,
        400..500 => Outcome::Failed(reason),
        _ => Outcome::Unknown(reason),
    }
}

fn unreadable(error: BodyError) -> EndpointResponse {
    if matches!(error, BodyError::NotAdmitted | BodyError::NoMemory) {
        return admin_error(StatusCode::SERVICE_UNAVAILABLE, "Unavailable", "The node has no memory for the body.");
    }
    admin_error(StatusCode::BAD_REQUEST, "UnreadableBody", "The body cannot be read.")
}

fn access_denied(message: &str) -> EndpointResponse {
    admin_error(StatusCode::FORBIDDEN, ErrorCode::AccessDenied.name(), message)
}

fn signature_error(error: &ApiError) -> EndpointResponse {
    let status = StatusCode::from_u16(error.code.http_status()).unwrap_or(StatusCode::FORBIDDEN);
    admin_error(status, error.code.name(), &error.message)
}
