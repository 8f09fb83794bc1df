//! CORS, with the headers that AWS sends.

use crate::response::{ResponseBody, full_body};
use crate::service::RETRY_AFTER;
use bytes::Bytes;
use http::header::{
    ACCESS_CONTROL_ALLOW_HEADERS, ACCESS_CONTROL_ALLOW_METHODS, ACCESS_CONTROL_ALLOW_ORIGIN,
    ACCESS_CONTROL_EXPOSE_HEADERS, ACCESS_CONTROL_MAX_AGE, ACCESS_CONTROL_REQUEST_HEADERS,
    ACCESS_CONTROL_REQUEST_METHOD, CONTENT_LENGTH, ORIGIN,
};
use http::request::Parts;
use http::{HeaderValue, Method, Response, Uri};
use std::net::IpAddr;

const EXPOSED: HeaderValue =
    HeaderValue::from_static("x-amzn-RequestId,x-amzn-ErrorType,x-amz-request-id,x-amz-id-2,x-amzn-ErrorMessage,Date");

/// Whether a request has no origin, an origin on this host, or one of the `allowed` origins.
pub(crate) fn is_origin_allowed(parts: &Parts, allowed: &[String]) -> bool {
    let is_allowed = |origin: &HeaderValue| allowed.iter().any(|allowed| allowed.as_bytes() == origin.as_bytes());
    parts.headers.get_all(ORIGIN).iter().all(|origin| is_local(origin) || is_allowed(origin))
}

/// Names under `localhost` and the unspecified address always refer to this host. Source: RFC 6761, section 6.3; RFC
/// 1122, section 3.2.1.3.
fn is_local(origin: &HeaderValue) -> bool {
    let uri = origin.to_str().ok().and_then(|text| text.parse::<Uri>().ok());
    let Some(host) = uri.as_ref().and_then(Uri::host) else { return false };
    let address = host.trim_matches(['[', ']']).parse::<IpAddr>();
    let is_local_address = address.is_ok_and(|address| address.is_loopback() || address.is_unspecified());
    is_local_address || host == "localhost" || host.ends_with(".localhost")
}

/// Returns the response to a preflight request, or `None` for any other request.
pub(crate) fn preflight(parts: &Parts) -> Option<Response<ResponseBody>> {
    if parts.method != Method::OPTIONS || !parts.headers.contains_key(ORIGIN) {
        return None;
    }
    let mut response = Response::new(full_body(Bytes::new()));
    let headers = response.headers_mut();
    let echoed = [
        (ACCESS_CONTROL_REQUEST_HEADERS, ACCESS_CONTROL_ALLOW_HEADERS),
        (ACCESS_CONTROL_REQUEST_METHOD, ACCESS_CONTROL_ALLOW_METHODS),
    ];
    for (requested, allowed) in echoed {
        if let Some(value) = parts.headers.get(requested) {
            headers.insert(allowed, value.clone());
        }
    }
    headers.insert(ACCESS_CONTROL_ALLOW_ORIGIN, HeaderValue::from_static("*"));
    headers.insert(ACCESS_CONTROL_MAX_AGE, HeaderValue::from_static("172800"));
    headers.insert(CONTENT_LENGTH, HeaderValue::from_static("0"));
    Some(response)
}

/// Adds the headers that let a web page read a response.
pub(crate) fn expose(response: &mut Response<ResponseBody>) {
    let headers = response.headers_mut();
    headers.insert(ACCESS_CONTROL_ALLOW_ORIGIN, HeaderValue::from_static("*"));
    headers.insert(ACCESS_CONTROL_EXPOSE_HEADERS, EXPOSED);
    if headers.contains_key(RETRY_AFTER) {
        headers.append(ACCESS_CONTROL_EXPOSE_HEADERS, RETRY_AFTER.into());
    }
}
