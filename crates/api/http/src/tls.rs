//! The server's certificate and key, either configured or generated on first start.
//!
//! This is for client connections only. Peer traffic has its own listener, which shares only `pem.rs` and
//! `expiry.rs`.

mod client_name;
mod error;
mod expiry;
mod name;
mod pem;
mod self_signed;

pub(crate) use client_name::client_name;
pub use error::TlsError;
pub use expiry::report_expiry;
pub use name::{InvalidTlsName, TlsName};
pub use pem::{read_authorities, read_certificates, read_key};

use anabranch_types::Timestamp;
use arc_swap::ArcSwap;
use rustls::crypto::aws_lc_rs::default_provider;
use rustls::server::{NoServerSessionStorage, WebPkiClientVerifier};
use rustls::{RootCertStore, ServerConfig};
use std::fmt;
use std::path::Path;
use std::sync::Arc;

/// The certificate for new connections. Clones share it, so a replacement reaches every listener. Open connections are
/// not affected.
#[derive(Clone)]
pub struct TlsIdentity {
    loaded: Arc<ArcSwap<Loaded>>,
    /// The CAs for client certificates. With `None`, no client certificate is requested.
    client_authority: Option<Arc<RootCertStore>>,
}

/// One version of the files.
struct Loaded {
    config: Arc<ServerConfig>,
    expiry: Option<Timestamp>,
}

impl TlsIdentity {
    /// Reads a certificate chain, leaf first, and its key from PEM files.
    ///
    /// # Errors
    /// [`TlsError`] if a file is unreadable or lacks the expected item, or if the key does not match the certificate.
    pub fn from_files(certificates: &Path, key: &Path) -> Result<Self, TlsError> {
        TlsIdentity::read(certificates, key, None)
    }

    /// Like [`TlsIdentity::from_files`], and also requests a client certificate issued by a CA in the PEM file
    /// `client_authority`.
    ///
    /// A client may omit the certificate and sign its calls instead. A certificate from another CA fails the
    /// handshake.
    ///
    /// # Errors
    /// As [`TlsIdentity::from_files`], for all three files.
    pub fn with_client_authority(certificates: &Path, key: &Path, client_authority: &Path) -> Result<Self, TlsError> {
        let roots = read_authorities(client_authority)?;
        TlsIdentity::read(certificates, key, Some(Arc::new(roots)))
    }

    fn read(certificates: &Path, key: &Path, authority: Option<Arc<RootCertStore>>) -> Result<Self, TlsError> {
        let loaded = Arc::new(ArcSwap::new(load(certificates, key, authority.as_ref())?));
        Ok(TlsIdentity { loaded, client_authority: authority })
    }

    /// Uses the self-signed certificate in `directory`, and generates it if it is missing.
    ///
    /// The certificate is valid for `names` (host names or addresses) and never expires. Clients trust it through the
    /// file [`TlsIdentity::SELF_SIGNED_CERTIFICATE`]. Only the owner can read the key file.
    ///
    /// # Errors
    /// [`TlsError`] if the files cannot be written or read.
    pub fn self_signed(directory: &Path, names: &[String]) -> Result<Self, TlsError> {
        TlsIdentity::self_signed_requiring(directory, names, &[])
    }

    /// Like [`TlsIdentity::self_signed`], and also valid for `required`. It replaces a certificate that lacks one of
    /// those. A change of `names` does not replace a certificate that clients already trust.
    ///
    /// # Errors
    /// As [`TlsIdentity::self_signed`].
    pub fn self_signed_requiring(directory: &Path, names: &[String], required: &[TlsName]) -> Result<Self, TlsError> {
        let (certificate, key) = self_signed::ensure(directory, names, required)?;
        Self::from_files(&certificate, &key)
    }

    /// The file name of the certificate that [`TlsIdentity::self_signed`] generates.
    pub const SELF_SIGNED_CERTIFICATE: &str = "self-signed.crt";

    /// Replaces the certificate for new connections.
    ///
    /// # Errors
    /// As [`TlsIdentity::from_files`]. The old certificate then stays in use.
    pub fn replace(&self, certificates: &Path, key: &Path) -> Result<(), TlsError> {
        self.loaded.store(load(certificates, key, self.client_authority.as_ref())?);
        Ok(())
    }

    /// The earliest expiry in the current chain.
    pub fn expiry(&self) -> Option<Timestamp> {
        self.loaded.load().expiry
    }

    pub(crate) fn config(&self) -> Arc<ServerConfig> {
        Arc::clone(&self.loaded.load().config)
    }
}

impl fmt::Debug for TlsIdentity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("TlsIdentity(..)")
    }
}

fn load(
    certificates: &Path,
    key: &Path,
    client_authority: Option<&Arc<RootCertStore>>,
) -> Result<Arc<Loaded>, TlsError> {
    let chain = read_certificates(certificates)?;
    let key = read_key(key)?;
    let provider = Arc::new(default_provider());
    let builder = ServerConfig::builder_with_provider(Arc::clone(&provider)).with_safe_default_protocol_versions()?;
    let builder = match client_authority {
        None => builder.with_no_client_auth(),
        Some(roots) => {
            let verifier = WebPkiClientVerifier::builder_with_provider(Arc::clone(roots), provider);
            builder.with_client_cert_verifier(verifier.allow_unauthenticated().build()?)
        }
    };
    let mut config = builder.with_single_cert(chain.clone(), key)?;
    let expiry = report_expiry("client", &chain);
    config.alpn_protocols = vec![b"h2".to_vec(), b"http/1.1".to_vec()];
    if client_authority.is_some() {
        // A resumed session would accept a client certificate that has expired in the meantime.
        config.session_storage = Arc::new(NoServerSessionStorage {});
    }
    Ok(Arc::new(Loaded { config: Arc::new(config), expiry }))
}

#[cfg(test)]
mod tests;
