//! The files of a web application. They need no signature, and hold no data of the cluster.

use crate::response::buffered;
use bytes::Bytes;
use http::header::{
    ACCEPT, AUTHORIZATION, CACHE_CONTROL, CONTENT_LENGTH, CONTENT_SECURITY_POLICY, ETAG, IF_NONE_MATCH, LOCATION,
    REFERRER_POLICY, X_CONTENT_TYPE_OPTIONS,
};
use http::request::Parts;
use http::{HeaderValue, Response, StatusCode};
use std::collections::HashMap;
use std::hash::{DefaultHasher, Hash, Hasher};

/// A page may load and call only this server. It cannot be framed, run inline code or parse text as markup.
const POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; \
                      base-uri 'none'; form-action 'none'; frame-ancestors 'none'; require-trusted-types-for 'script'";

/// The files under one path.
#[derive(Debug, Clone)]
pub struct Pages {
    root: &'static str,
    files: HashMap<&'static str, File>,
}

#[derive(Debug, Clone)]
struct File {
    body: Bytes,
    etag: HeaderValue,
}

impl Pages {
    /// Serves `files` by name under `root`, such as `/console/`. `root` itself serves `index.html`.
    pub fn new(root: &'static str, files: impl IntoIterator<Item = (&'static str, Bytes)>) -> Self {
        let file = |(name, body): (&'static str, Bytes)| {
            let mut hasher = DefaultHasher::new();
            body.hash(&mut hasher);
            let etag = HeaderValue::try_from(format!("\"{:x}\"", hasher.finish())).expect("hex digits are ASCII");
            (name, File { body, etag })
        };
        Pages { root, files: files.into_iter().map(file).collect() }
    }

    /// The response to a `GET` or `HEAD` request, or `None` if the request is not for these pages.
    pub(crate) fn find(&self, head: &Parts) -> Option<Response<Bytes>> {
        let path = head.uri.path();
        if path == self.root.trim_end_matches('/') || (path == "/" && is_navigation(head)) {
            let mut response = buffered(StatusCode::FOUND, "text/plain", Bytes::new());
            // A relative target keeps the path prefix of a proxy.
            response.headers_mut().insert(LOCATION, HeaderValue::from_static(self.root.trim_start_matches('/')));
            return Some(response);
        }
        let name = Some(path.strip_prefix(self.root)?).filter(|name| !name.is_empty()).unwrap_or("index.html");
        let Some(File { body, etag }) = self.files.get(name) else {
            return Some(buffered(StatusCode::NOT_FOUND, "text/plain", Bytes::from_static(b"No such file.\n")));
        };
        let mut response = buffered(StatusCode::OK, media_type(name), body.clone());
        if head.headers.get(IF_NONE_MATCH) == Some(etag) {
            *response.status_mut() = StatusCode::NOT_MODIFIED;
            *response.body_mut() = Bytes::new();
            response.headers_mut().remove(CONTENT_LENGTH);
        }
        response.headers_mut().extend([
            (ETAG, etag.clone()),
            // Browsers revalidate on each load, so they never keep the files of an earlier version.
            (CACHE_CONTROL, HeaderValue::from_static("no-cache")),
            (CONTENT_SECURITY_POLICY, HeaderValue::from_static(POLICY)),
            (REFERRER_POLICY, HeaderValue::from_static("same-origin")),
            (X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff")),
        ]);
        Some(response)
    }
}

/// Whether a request wants a web page and is no API call.
fn is_navigation(head: &Parts) -> bool {
    let wants_html = head.headers.get(ACCEPT).is_some_and(|types| types.as_bytes().starts_with(b"text/html"));
    wants_html && head.uri.query().is_none() && !head.headers.contains_key(AUTHORIZATION)
}

fn media_type(name: &str) -> &'static str {
    match name.rsplit('.').next() {
        Some("html") => "text/html; charset=utf-8",
        Some("css") => "text/css; charset=utf-8",
        Some("js") => "text/javascript; charset=utf-8",
        Some("json") => "application/json",
        Some("svg") => "image/svg+xml",
        _ => "text/plain; charset=utf-8",
    }
}
