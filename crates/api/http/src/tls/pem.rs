//! Reads certificates and keys from PEM files.

use super::TlsError;
use anabranch_types::{BOM, read_small};
use rustls::RootCertStore;
use rustls::pki_types::pem::{Error, PemObject};
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use std::path::Path;

const FILE_BYTES_MAX: usize = 4 << 20;

/// Reads a PEM file without byte order marks and indentation. The parser would skip a section that starts with either.
/// A chain that was concatenated from several files can have a mark before each section.
fn read_pem(path: &Path) -> Result<Vec<u8>, Error> {
    let bytes = std::fs::File::open(path).and_then(|file| read_small(file, FILE_BYTES_MAX)).map_err(Error::Io)?;
    let text = String::from_utf8_lossy(&bytes).replace(BOM, "").replace("----------", "-----\n-----");
    Ok(text.split(['\n', '\r']).flat_map(|line| line.trim().bytes().chain(*b"\n")).collect())
}

/// Reads all certificates in the file.
///
/// # Errors
/// [`TlsError::UnreadablePem`] if it is unreadable or has no certificate.
pub fn read_certificates(path: &Path) -> Result<Vec<CertificateDer<'static>>, TlsError> {
    let read: Result<Vec<_>, Error> = read_pem(path).and_then(|text| CertificateDer::pem_slice_iter(&text).collect());
    let read = read.and_then(|all| if all.is_empty() { Err(Error::NoItemsFound) } else { Ok(all) });
    read.map_err(|cause| TlsError::UnreadablePem { path: path.to_owned(), cause })
}

/// Reads the first private key in the file.
///
/// # Errors
/// [`TlsError::UnreadablePem`] if it is unreadable or has no key.
pub fn read_key(path: &Path) -> Result<PrivateKeyDer<'static>, TlsError> {
    let read = read_pem(path).and_then(|text| PrivateKeyDer::from_pem_slice(&text));
    read.map_err(|cause| TlsError::UnreadablePem { path: path.to_owned(), cause })
}

/// Reads all certificates in the file as trust anchors.
///
/// # Errors
/// As [`read_certificates`], or [`TlsError::InvalidCertificate`] for a malformed one.
pub fn read_authorities(path: &Path) -> Result<RootCertStore, TlsError> {
    let mut roots = RootCertStore::empty();
    for authority in read_certificates(path)? {
        roots.add(authority)?;
    }
    Ok(roots)
}
