//! The error for a call to an AWS service that the node lacks, in a format that the service's clients parse.

use crate::service::{Reply, Service};
use crate::sigv4::signing_name;
use anabranch_service::{ApiError, ErrorCode};
use http::StatusCode;
use http::header::CONTENT_TYPE;
use http::request::Parts;

const NAME_BYTES_MAX: usize = 64;

/// Returns the error if the request was routed to `service` although it is signed for another one.
pub(crate) fn error(service: &dyn Service, head: &Parts) -> Option<ApiError> {
    let name = signing_name(head).filter(|name| &**name != service.signing_name())?;
    // Such a name needs no escaping in XML or JSON.
    let is_plain = name.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'-');
    (is_plain && (1..=NAME_BYTES_MAX).contains(&name.len())).then(|| {
        let message = format!("This Anabranch node does not serve '{name}'. Use another endpoint for that service.");
        ApiError::new(ErrorCode::UnknownOperation, message)
    })
}

pub(crate) fn is_for_s3(head: &Parts) -> bool {
    signing_name(head).as_deref() == Some("s3")
}

/// Renders the result of [`error`].
pub(crate) fn reply(head: &Parts, error: &ApiError) -> Reply {
    let code = error.code.name();
    let message = &error.message;
    let xml = format!("<Error><Code>{code}</Code><Message>{message}</Message></Error>");
    let sent_type = head.headers.get(CONTENT_TYPE);
    let (content_type, body) = if is_for_s3(head) {
        ("application/xml", xml)
    } else if sent_type.is_some_and(|sent| sent.as_bytes().starts_with(b"application/x-www-form-urlencoded")) {
        ("text/xml", format!("<ErrorResponse>{xml}</ErrorResponse>"))
    } else {
        ("application/x-amz-json-1.1", format!(r#"{{"__type":"{code}","message":"{message}"}}"#))
    };
    Reply::error(StatusCode::BAD_REQUEST, code, content_type, body.into())
}
