//! The handshake that opens a connection when a secret is configured.
//!
//! The listener authenticates itself before it receives any call. It responds only to callers that also know the
//! secret, because its authentication tag would allow offline guessing.
//!
//! Each side generates a nonce. The listener's tag covers both, and the tag of every call covers the listener's. A
//! captured tag is therefore useless on another connection.
//!
//! If TLS has verified no certificate, both tags also cover its channel binding. A relay that ends TLS has another one on
//! each side, so it can pass on neither tag.

use crate::wire::codec::uint128;
use crate::wire::identity::{Identification, binary, check_responder_node, header, number};
use crate::wire::network::ChannelBinding;
use crate::wire::rejection::Rejection;
use crate::wire::secret::{Claim, Nonce};
use anabranch_proto::peer::v1 as proto;
use anabranch_types::NodeId;
use http::{HeaderMap, Request, Response, Uri};
use tonic::Status;
use tonic::body::Body;

/// The service name in a greeting's path. A greeting has headers only, in both directions.
pub(super) const SERVICE: &str = "anabranch.peer.v1.Greeting";
const HEADER: &str = "anabranch-greeting-bin";

impl Identification {
    /// Builds this node's greeting for a connection to `origin`.
    pub(super) fn greet(&self, origin: &Uri, client_nonce: Nonce, binding: Option<ChannelBinding>) -> Request<Body> {
        let proof = self.tag(&Claim::Hello { client_nonce, binding });
        let greeting = proto::Greeting { node: 0, nonce: Some(uint128(client_nonce.0)), proof: proof.into() };
        let request = Request::post(format!("{origin}{SERVICE}/Greet")).header(HEADER, binary(&greeting));
        request.body(Body::default()).expect("an origin with a path is a URI")
    }

    /// Responds to the greeting in `headers`. `nonce` is this node's nonce for the connection.
    ///
    /// # Errors
    /// The first check that fails.
    pub(super) fn respond_to_greeting(
        &self,
        headers: &HeaderMap,
        nonce: Nonce,
        binding: Option<ChannelBinding>,
    ) -> Result<Response<Body>, Rejection> {
        let greeted: proto::Greeting = header(headers, HEADER)?;
        let client_nonce = Nonce(number(greeted.nonce, "nonce")?);
        let secret = self.verify_tag(&Claim::Hello { client_nonce, binding }, &greeted.proof)?;
        let node = self.this.node;
        // Sign with the caller's secret: during a rotation it may not know this node's primary one.
        let proof = secret
            .map(|secret| secret.sign(&Claim::Greeting { node, client_nonce, nonce, binding }))
            .unwrap_or_default();
        let greeting = proto::Greeting { node: node.0, nonce: Some(uint128(nonce.0)), proof: proof.into() };
        let mut response = Status::ok("").into_http::<Body>();
        response.headers_mut().insert(HEADER, binary(&greeting));
        Ok(response)
    }

    /// Verifies that `to` responded to the greeting with `client_nonce`, and returns the listener's nonce.
    ///
    /// # Errors
    /// The first check that fails.
    pub(super) fn check_greeting(
        &self,
        response: &HeaderMap,
        to: NodeId,
        client_nonce: Nonce,
        binding: Option<ChannelBinding>,
    ) -> Result<Nonce, Rejection> {
        let greeting: proto::Greeting = header(response, HEADER)?;
        let node = NodeId(greeting.node);
        let nonce = Nonce(number(greeting.nonce, "nonce")?);
        self.verify_tag(&Claim::Greeting { node, client_nonce, nonce, binding }, &greeting.proof)?;
        check_responder_node(node, to)?;
        Ok(nonce)
    }
}
