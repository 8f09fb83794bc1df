//! TLS configuration errors.

use std::path::PathBuf;

/// The server cannot use its TLS configuration.
#[derive(Debug, thiserror::Error)]
pub enum TlsError {
    /// A PEM file is unreadable or lacks the expected item.
    #[error("cannot read {} as PEM in ASCII or UTF-8: {cause}", path.display())]
    UnreadablePem { path: PathBuf, cause: rustls::pki_types::pem::Error },
    /// The certificate or key is invalid, or they do not match.
    #[error("certificate or key cannot be used: {0}")]
    InvalidCertificate(#[from] rustls::Error),
    #[error("the CA for client certificates cannot be used: {0}")]
    InvalidClientAuthority(#[from] rustls::server::VerifierBuilderError),
    /// A self-signed certificate cannot be generated, for example because a name is malformed.
    #[error("cannot generate a self-signed certificate: {0}")]
    Generation(#[from] rcgen::Error),
    /// A file of the self-signed certificate cannot be written.
    #[error("cannot write {}: {cause}", path.display())]
    Unwritable {
        /// The file or directory.
        path: PathBuf,
        cause: std::io::Error,
    },
}
