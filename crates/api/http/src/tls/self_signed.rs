//! Generates a self-signed certificate on first start and keeps it while it has all required names.

use super::{TlsError, TlsIdentity, TlsName, read_certificates};
use anabranch_runtime::durable;
use rcgen::{CertificateParams, DnType, ExtendedKeyUsagePurpose, KeyPair};
use std::fs;
use std::io;
use std::path::{Path, PathBuf};

const KEY: &str = "self-signed.key";
const KEY_MODE: u32 = 0o600;
const CERTIFICATE_MODE: u32 = 0o644;

/// Returns the paths of the certificate and key, and generates both if either is missing. The certificate is written
/// last, so a key without a certificate has never been used.
pub(super) fn ensure(directory: &Path, names: &[String], required: &[TlsName]) -> Result<(PathBuf, PathBuf), TlsError> {
    let certificate = directory.join(TlsIdentity::SELF_SIGNED_CERTIFICATE);
    let key = directory.join(KEY);
    if certificate.exists() && key.exists() {
        let chain = read_certificates(&certificate)?;
        if let Some(name) = required.iter().find(|name| !chain.iter().any(|certificate| name.is_in(certificate))) {
            tracing::warn!(%name, "replacing the self-signed certificate, which lacks a name; clients need the new one");
            write(&certificate, |path| fs::remove_file(path))?;
        }
    }
    if !(certificate.exists() && key.exists()) {
        let mut names: Vec<_> = names.iter().cloned().chain(required.iter().map(TlsName::to_string)).collect();
        names.sort();
        names.dedup();
        let (certificate_pem, key_pem) = generate(&names)?;
        write(directory, |path| fs::create_dir_all(path))?;
        write(&key, |path| replace(path, KEY_MODE, &key_pem))?;
        write(&certificate, |path| replace(path, CERTIFICATE_MODE, &certificate_pem))?;
        tracing::info!(certificate = %certificate.display(), "generated a self-signed certificate");
    }
    Ok((certificate, key))
}

/// Generates a server certificate that is its own trust anchor.
///
/// It has no keyUsage. With a keyUsage, LibreSSL and OpenSSL before 1.1.1h treat it as self-signed only if it includes
/// keyCertSign. Newer OpenSSL in strict mode allows keyCertSign only for a CA, and webpki rejects a CA certificate as
/// a server's.
fn generate(names: &[String]) -> Result<(String, String), TlsError> {
    let key = KeyPair::generate()?;
    let mut parameters = CertificateParams::new(names)?;
    // BoringSSL, which Python's gRPC uses, tries only one trusted certificate per subject. Each node needs its own.
    let id = parameters.key_identifier(&key).into_iter().take(8).fold(0, |id, byte| id << 8 | u64::from(byte));
    parameters.distinguished_name.push(DnType::CommonName, format!("Anabranch self-signed {id:016x}"));
    parameters.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth];
    Ok((parameters.self_signed(&key)?.pem(), key.serialize_pem()))
}

fn write(path: &Path, action: impl FnOnce(&Path) -> io::Result<()>) -> Result<(), TlsError> {
    action(path).map_err(|cause| TlsError::Unwritable { path: path.to_owned(), cause })
}

fn replace(path: &Path, mode: u32, text: &str) -> io::Result<()> {
    durable::replace_with(path, &path.with_extension("new"), mode, |out| out.write_all(text.as_bytes())).map(drop)
}
