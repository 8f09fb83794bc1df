//! TLS that verifies no certificate, and exports the value to which the greeting binds the secret.
//!
//! The key is random. One that is derived from the secret would let any caller test guesses offline.

use super::credentials::provider;
use super::read_ahead::ReadAhead;
use anabranch_cluster::{ChannelBinding, Secured};
use anabranch_http::TlsError;
use rustls::client::Resumption;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::crypto::{WebPkiSupportedAlgorithms, verify_tls12_signature, verify_tls13_signature};
use rustls::pki_types::{CertificateDer, PrivatePkcs8KeyDer, ServerName, UnixTime};
use rustls::server::ClientHello;
use rustls::version::TLS13;
use rustls::{ClientConfig, ConnectionCommon, DigitallySignedStruct, Error, ServerConfig, SignatureScheme};
use std::io;
use std::net::Ipv4Addr;
use std::sync::Arc;
use tokio_rustls::{StartHandshake, TlsConnector};

/// Distinguishes this form from that with the operator's certificates, which offers `h2`.
const ALPN: &[u8] = b"anabranch-bound";
/// Source: RFC 9266.
const EXPORTER_LABEL: &[u8] = b"EXPORTER-Channel-Binding";

#[derive(Clone)]
pub(super) struct BoundTls {
    client: Arc<ClientConfig>,
    server: Arc<ServerConfig>,
}

impl BoundTls {
    pub fn generate() -> Result<Self, TlsError> {
        let own = rcgen::generate_simple_self_signed([]).map_err(|error| Error::General(error.to_string()))?;
        let key = PrivatePkcs8KeyDer::from(own.signing_key.serialize_der());
        let provider = provider();
        let verifier = AnyCertificate(provider.signature_verification_algorithms);

        let mut server = ServerConfig::builder_with_provider(Arc::clone(&provider))
            .with_protocol_versions(&[&TLS13])?
            .with_no_client_auth()
            .with_single_cert(vec![own.cert.der().clone()], key.into())?;
        server.alpn_protocols = vec![ALPN.to_vec()];
        server.send_tls13_tickets = 0;

        let mut client = ClientConfig::builder_with_provider(provider)
            .with_protocol_versions(&[&TLS13])?
            .dangerous()
            .with_custom_certificate_verifier(Arc::new(verifier))
            .with_no_client_auth();
        client.alpn_protocols = vec![ALPN.to_vec()];
        client.resumption = Resumption::disabled();
        Ok(BoundTls { client: Arc::new(client), server: Arc::new(server) })
    }

    pub async fn connect(&self, stream: ReadAhead) -> io::Result<Secured> {
        // An address is not sent as a server name, by which a proxy might route.
        let nameless = ServerName::from(std::net::IpAddr::from(Ipv4Addr::UNSPECIFIED));
        let stream = TlsConnector::from(Arc::clone(&self.client)).connect(nameless, stream).await?;
        Ok(Secured { binding: Some(binding(stream.get_ref().1)?), stream: Box::new(stream) })
    }

    pub async fn accept(&self, start: StartHandshake<ReadAhead>) -> io::Result<Secured> {
        let stream = start.into_stream(Arc::clone(&self.server)).await?;
        Ok(Secured { binding: Some(binding(stream.get_ref().1)?), stream: Box::new(stream) })
    }
}

pub(super) fn is_requested(hello: &ClientHello<'_>) -> bool {
    hello.alpn().into_iter().flatten().any(|protocol| protocol == ALPN)
}

fn binding<Side>(connection: &ConnectionCommon<Side>) -> io::Result<ChannelBinding> {
    connection.export_keying_material(ChannelBinding::default(), EXPORTER_LABEL, None).map_err(io::Error::other)
}

/// Checks only that the server has the key of its certificate.
#[derive(Debug)]
struct AnyCertificate(WebPkiSupportedAlgorithms);

impl ServerCertVerifier for AnyCertificate {
    fn verify_server_cert(
        &self,
        _: &CertificateDer<'_>,
        _: &[CertificateDer<'_>],
        _: &ServerName<'_>,
        _: &[u8],
        _: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls12_signature(message, certificate, signature, &self.0)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls13_signature(message, certificate, signature, &self.0)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.0.supported_schemes()
    }
}
