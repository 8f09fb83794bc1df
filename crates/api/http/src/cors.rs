//! CORS, with the headers that AWS sends, and the checks that keep other websites from a node without credentials.

use crate::response::{ResponseBody, buffered, full_body};
use crate::service::RETRY_AFTER;
use bytes::Bytes;
use http::header::{
    ACCEPT_LANGUAGE, ACCESS_CONTROL_ALLOW_HEADERS, ACCESS_CONTROL_ALLOW_METHODS, ACCESS_CONTROL_ALLOW_ORIGIN,
    ACCESS_CONTROL_EXPOSE_HEADERS, ACCESS_CONTROL_MAX_AGE, ACCESS_CONTROL_REQUEST_HEADERS,
    ACCESS_CONTROL_REQUEST_METHOD, CONTENT_LENGTH, HOST, ORIGIN,
};
use http::request::Parts;
use http::{HeaderValue, Method, Response, StatusCode, Uri};
use std::net::IpAddr;

const EXPOSED: HeaderValue =
    HeaderValue::from_static("x-amzn-RequestId,x-amzn-ErrorType,x-amz-request-id,x-amz-id-2,x-amzn-ErrorMessage,Date");

/// Whether a request has no origin, an origin on this host, or one of the `allowed` origins. A page that this node
/// served at an IP address is also allowed, because no other site can have that origin.
pub(crate) fn is_origin_allowed(parts: &Parts, allowed: &[String]) -> bool {
    parts.headers.get_all(ORIGIN).iter().all(|origin| {
        let Ok(origin) = origin.to_str() else { return false };
        let is_own = |host: &str| ip_address(host).is_some() && authority_of(origin) == requested_authority(parts);
        let uri = origin.parse::<Uri>().ok();
        uri.as_ref().and_then(Uri::host).is_some_and(|host| is_local(host) || is_own(host))
            || allowed.iter().any(|allowed| allowed == origin)
    })
}

/// Whether a browser calls this node by a DNS name that is not allowed. A website can point its own name at this host
/// (DNS rebinding), and its `GET` requests then have no `Origin`.
///
/// Other clients may use any name. Every browser sends `Accept-Language`. It adds `Sec-Fetch-Mode` only on localhost
/// and over TLS, where the name is trustworthy, and a page cannot add that header. The `fetch` of Node.js sends both.
pub(crate) fn may_be_rebound(parts: &Parts, allowed: &[String]) -> bool {
    if !parts.headers.contains_key(ACCEPT_LANGUAGE) || parts.headers.contains_key("sec-fetch-mode") {
        return false;
    }
    let authority = requested_authority(parts);
    let uri = authority.and_then(|authority| authority.parse::<Uri>().ok());
    let is_trusted = uri.as_ref().and_then(Uri::host).is_some_and(|host| is_local(host) || ip_address(host).is_some());
    !is_trusted && !allowed.iter().any(|origin| authority_of(origin) == authority)
}

/// The response to a request that [`may_be_rebound`].
pub(crate) fn foreign_host() -> Response<Bytes> {
    let message = "This node accepts any credentials, so a browser may call it only at localhost or at an IP address. \
                   To use this name, start the node with --allow-origin http://HOST:PORT.\n";
    buffered(StatusCode::FORBIDDEN, "text/plain", message.into())
}

fn requested_authority(parts: &Parts) -> Option<&str> {
    parts.uri.authority().map(|authority| authority.as_str()).or_else(|| parts.headers.get(HOST)?.to_str().ok())
}

fn authority_of(origin: &str) -> Option<&str> {
    origin.split_once("://").map(|(_, authority)| authority)
}

fn ip_address(host: &str) -> Option<IpAddr> {
    host.trim_matches(['[', ']']).parse().ok()
}

/// Names under `localhost` and the unspecified address always refer to this host. Source: RFC 6761, section 6.3; RFC
/// 1122, section 3.2.1.3.
fn is_local(host: &str) -> bool {
    let is_local_address = ip_address(host).is_some_and(|address| address.is_loopback() || address.is_unspecified());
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
