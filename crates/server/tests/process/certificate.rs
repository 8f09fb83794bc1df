//! Reloading the TLS certificate of a running node.

use crate::harness::http::connect;
use crate::harness::node::{self, Node};
use rcgen::{CertifiedKey, generate_simple_self_signed};
use rustls::crypto::aws_lc_rs::default_provider;
use rustls::pki_types::{CertificateDer, ServerName};
use rustls::{ClientConfig, ClientConnection, RootCertStore};
use std::fs;
use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;

/// Writes a new certificate and key for `localhost`.
fn renew(folder: &Path) -> CertificateDer<'static> {
    let CertifiedKey { cert, signing_key } =
        generate_simple_self_signed(["localhost".to_owned()]).expect("a certificate");
    fs::write(folder.join("tls.crt"), cert.pem()).expect("written");
    fs::write(folder.join("tls.key"), signing_key.serialize_pem()).expect("written");
    cert.der().clone()
}

/// Whether a client that trusts this certificate alone can connect.
fn is_presented(address: SocketAddr, certificate: &CertificateDer<'static>) -> bool {
    let mut roots = RootCertStore::empty();
    roots.add(certificate.clone()).expect("a certificate");
    let config = ClientConfig::builder_with_provider(Arc::new(default_provider()))
        .with_safe_default_protocol_versions()
        .expect("default versions")
        .with_root_certificates(roots)
        .with_no_client_auth();
    let name = ServerName::try_from("localhost").expect("a name");
    let mut session = ClientConnection::new(Arc::new(config), name).expect("a session");
    session.complete_io(&mut connect(address)).is_ok()
}

#[test]
fn a_renewed_certificate_is_used_without_a_restart_and_an_invalid_one_is_not() {
    let scratch = tempfile::tempdir().expect("a temporary directory");
    let first = renew(scratch.path());
    let file = scratch.path().join("node.toml");
    let config = "data_dir = \"FOLDER/data\"\nlisten = \"127.0.0.1:0\"\ntls_listen = \"127.0.0.1:0\"\n\
                  credentials = [{ access_key = \"anybody\", secret_key = \"a secret\" }]\n\
                  [tls]\ncertificate = \"FOLDER/tls.crt\"\nkey = \"FOLDER/tls.key\"\n\
                  [telemetry]\nlog_format = \"json\"\n";
    fs::write(&file, config.replace("FOLDER", scratch.path().to_str().expect("text"))).expect("written");
    let mut node = Node::start_by(node::command().args(["server", "--bootstrap", "--config"]).arg(&file));
    let ready = node.line();
    let address = ready.split(" tls=https://").nth(1).and_then(|rest| rest.split(' ').next());
    let address = address.and_then(|text| text.parse().ok()).expect("a port with TLS");
    assert!(is_presented(address, &first));

    fs::write(scratch.path().join("tls.crt"), "no certificate").expect("written");
    node.logged("the new TLS certificate is invalid");
    assert!(is_presented(address, &first));

    let second = renew(scratch.path());
    node.logged("reloaded the TLS certificate");
    assert!(is_presented(address, &second) && !is_presented(address, &first));
    node.stop();
}
