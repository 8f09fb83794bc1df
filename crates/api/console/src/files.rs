//! The embedded files, and the settings that the pages need before a login.

use anabranch_http::Pages;
use bytes::Bytes;
use serde::Serialize;

/// The path of the console.
pub const ROOT: &str = "/console/";

const FILES: &[(&str, &[u8])] = include!(concat!(env!("OUT_DIR"), "/files.rs"));

/// The content of `settings.json`, which anyone can read.
#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Settings {
    /// Whether the node verifies signatures.
    pub needs_login: bool,
    /// The only region that signatures may name, if there is one.
    pub region: Option<String>,
    /// Browsers sign only on localhost or over TLS, so the login page links to this port.
    pub tls_port: Option<u16>,
}

/// The console's files, for [`anabranch_http::HttpOptions::pages`].
pub fn pages(settings: &Settings) -> Pages {
    let settings = serde_json::to_vec(settings).expect("settings always serialize");
    let files = FILES.iter().map(|&(name, body)| (name, Bytes::from_static(body)));
    Pages::new(ROOT, files.chain([("settings.json", settings.into())]))
}
