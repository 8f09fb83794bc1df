//! A name that a self-signed certificate can be valid for.

use rustls::pki_types::{CertificateDer, ServerName};
use std::fmt;
use std::str::FromStr;
use webpki::EndEntityCert;

/// A host name or an IP address.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TlsName(ServerName<'static>);

/// The text is neither a host name nor an IP address.
#[derive(Debug, thiserror::Error)]
#[error("{0:?} is not a host name or an IP address; omit any scheme, port, brackets or wildcard")]
pub struct InvalidTlsName(String);

impl TlsName {
    pub(super) fn is_in(&self, certificate: &CertificateDer<'_>) -> bool {
        EndEntityCert::try_from(certificate).is_ok_and(|it| it.verify_is_valid_for_subject_name(&self.0).is_ok())
    }
}

impl FromStr for TlsName {
    type Err = InvalidTlsName;

    /// Ignores surrounding spaces and a final dot, which a certificate must not contain.
    fn from_str(text: &str) -> Result<Self, InvalidTlsName> {
        let name = ServerName::try_from(text.trim().trim_end_matches('.').to_ascii_lowercase());
        name.map(TlsName).map_err(|_| InvalidTlsName(text.to_owned()))
    }
}

impl fmt::Display for TlsName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0.to_str())
    }
}
