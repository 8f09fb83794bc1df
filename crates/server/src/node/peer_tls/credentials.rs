//! Builds the TLS configurations of both directions from the PEM files.

use crate::config::PeerTlsConfig;
use anabranch_http::{TlsError, read_authorities, read_certificates, read_key, report_expiry};
use anabranch_types::Timestamp;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{Resumption, WebPkiServerVerifier};
use rustls::crypto::CryptoProvider;
use rustls::crypto::aws_lc_rs::default_provider;
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::WebPkiClientVerifier;
use rustls::server::danger::ClientCertVerifier;
use rustls::version::TLS13;
use rustls::{
    CertificateError, CipherSuite, ClientConfig, DigitallySignedStruct, Error, ServerConfig, SignatureScheme,
};
use std::sync::Arc;

/// A certificate with this name is valid for every node, also for one that advertises an IP address.
const ANY_PEER: &str = "anabranch-peer";

/// One version of the files.
pub(super) struct Credentials {
    pub client: Arc<ClientConfig>,
    pub server: Arc<ServerConfig>,
    pub expiry: Option<Timestamp>,
    /// Why a node with the same CAs would reject the certificate.
    pub rejection: Option<Error>,
}

impl Credentials {
    /// Reads the files. `advertised` is the address at which other nodes verify the certificate.
    ///
    /// # Errors
    /// [`TlsError`] if a file is unreadable or lacks the expected item, or if the key does not match the certificate.
    pub fn load(config: &PeerTlsConfig, advertised: &str) -> Result<Self, TlsError> {
        let chain = read_certificates(&config.certificate)?;
        let key = read_key(&config.key)?;
        let roots = Arc::new(read_authorities(&config.authority)?);
        let provider = provider();
        let clients = WebPkiClientVerifier::builder_with_provider(Arc::clone(&roots), Arc::clone(&provider)).build()?;
        let servers = PeerVerifier(WebPkiServerVerifier::builder_with_provider(roots, Arc::clone(&provider)).build()?);
        let rejection = check_own(&chain, advertised, &servers, &*clients).err();

        let mut server = ServerConfig::builder_with_provider(Arc::clone(&provider))
            .with_protocol_versions(&[&TLS13])?
            .with_client_cert_verifier(clients)
            .with_single_cert(chain.clone(), key.clone_key())?;
        let mut client = ClientConfig::builder_with_provider(provider)
            .with_protocol_versions(&[&TLS13])?
            .dangerous()
            .with_custom_certificate_verifier(Arc::new(servers))
            .with_client_auth_cert(chain.clone(), key)?;
        let expiry = report_expiry("peer", &chain);
        server.alpn_protocols = vec![b"h2".to_vec()];
        client.alpn_protocols = vec![b"h2".to_vec()];
        // A resumed session would accept a certificate that has expired in the meantime.
        server.send_tls13_tickets = 0;
        client.resumption = Resumption::disabled();
        Ok(Credentials { client: Arc::new(client), server: Arc::new(server), expiry, rejection })
    }
}

/// Prefers the cipher that costs the least CPU time.
pub(super) fn provider() -> Arc<CryptoProvider> {
    let mut provider = default_provider();
    provider.cipher_suites.sort_by_key(|suite| suite.suite() != CipherSuite::TLS13_AES_128_GCM_SHA256);
    Arc::new(provider)
}

/// Verifies this node's own `chain` as a server's and as a client's.
fn check_own(
    chain: &[CertificateDer<'static>],
    advertised: &str,
    servers: &PeerVerifier,
    clients: &dyn ClientCertVerifier,
) -> Result<(), Error> {
    let (own, intermediates) = chain.split_first().ok_or(Error::NoCertificatesPresented)?;
    servers.verify_server_cert(own, intermediates, &server_name(advertised), &[], UnixTime::now())?;
    clients.verify_client_cert(own, intermediates, UnixTime::now()).map(drop)
}

/// The name to verify for a node that advertises `host:port`. No certificate can contain a malformed host name, so
/// only [`ANY_PEER`] is valid for one.
pub(super) fn server_name(address: &str) -> ServerName<'static> {
    let host = address.rsplit_once(':').map_or(address, |(host, _)| host).trim_matches(['[', ']']);
    ServerName::try_from(host.to_owned()).unwrap_or_else(|_| any_peer())
}

fn any_peer() -> ServerName<'static> {
    ServerName::try_from(ANY_PEER).expect("a valid DNS name")
}

/// The standard verification of a server, which also accepts the name [`ANY_PEER`].
#[derive(Debug)]
struct PeerVerifier(Arc<WebPkiServerVerifier>);

impl ServerCertVerifier for PeerVerifier {
    fn verify_server_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        host: &ServerName<'_>,
        ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let verify =
            |name: &ServerName<'_>| self.0.verify_server_cert(end_entity, intermediates, name, ocsp_response, now);
        verify(host).or_else(|error| match error {
            Error::InvalidCertificate(
                CertificateError::NotValidForName | CertificateError::NotValidForNameContext { .. },
            ) => verify(&any_peer()).map_err(|_| error),
            other => Err(other),
        })
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.0.verify_tls12_signature(message, certificate, signature)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.0.verify_tls13_signature(message, certificate, signature)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.0.supported_verify_schemes()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use rustls::RootCertStore;

    /// Whether a trusted certificate with `name` is valid for a node that advertises `address`.
    fn is_valid(name: &str, address: &str) -> bool {
        let certificate = rcgen::generate_simple_self_signed([name.to_owned()]).expect("a certificate").cert;
        let mut roots = RootCertStore::empty();
        roots.add(certificate.der().clone()).expect("a trust anchor");
        let verifier = WebPkiServerVerifier::builder_with_provider(Arc::new(roots), Arc::new(default_provider()));
        let verifier = PeerVerifier(verifier.build().expect("a verifier"));
        verifier.verify_server_cert(certificate.der(), &[], &server_name(address), &[], UnixTime::now()).is_ok()
    }

    #[test]
    fn a_certificate_must_name_the_advertised_host_or_any_peer() {
        for (name, address, expected) in [
            ("pod-0.peers.example", "pod-0.peers.example:4569", true),
            ("pod-0.peers.example", "pod-0.peers.example.:4569", true),
            ("pod-0.peers.example", "pod-1.peers.example:4569", false),
            ("*.peers.example", "pod-1.peers.example:4569", true),
            ("*.peers.example", "10.0.0.1:4569", false),
            ("10.0.0.1", "10.0.0.1:4569", true),
            ("::1", "[::1]:4569", true),
            (ANY_PEER, "10.0.0.1:4569", true),
            (ANY_PEER, "pod-1.peers.example:4569", true),
            (ANY_PEER, "-malformed-:4569", true),
            ("pod-0.peers.example", "-malformed-:4569", false),
        ] {
            assert_eq!(is_valid(name, address), expected, "{name} for {address}");
        }
    }
}
