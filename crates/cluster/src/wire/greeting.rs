//! What a connection begins with where there is a secret: whoever listens proves that it is the node, before it is
//! told anything. It does so only for who knows the secret as well: others could try their guesses on its proof.
//!
//! Each side draws a nonce for the connection. The listener's proof covers both, and the proof of each call on the
//! connection covers the listener's: what is heard on one connection is of no use on another.

use crate::wire::codec::uint128;
use crate::wire::identity::{Identification, binary, check_responder_node, header, number};
use crate::wire::rejection::Rejection;
use crate::wire::secret::{Claim, Nonce};
use anabranch_proto::peer::v1 as proto;
use anabranch_types::NodeId;
use http::{HeaderMap, Request, Response, Uri};
use tonic::Status;
use tonic::body::Body;

/// What the path of a greeting begins with. No message goes with it, there or back.
pub(super) const SERVICE: &str = "anabranch.peer.v1.Greeting";
const HEADER: &str = "anabranch-greeting-bin";

impl Identification {
    /// The greeting of this node, which has drawn `client_nonce` for its connection to `origin`.
    pub(super) fn greet(&self, origin: &Uri, client_nonce: Nonce) -> Request<Body> {
        let proof = self.tag(&Claim::Hello { client_nonce });
        let greeting = proto::Greeting { node: 0, nonce: Some(uint128(client_nonce.0)), proof: proof.into() };
        let request = Request::post(format!("{origin}{SERVICE}/Greet")).header(HEADER, binary(&greeting));
        request.body(Body::default()).expect("an origin with a path is a URI")
    }

    /// The answer to a greeting with `headers`, on the connection for which this node has drawn `nonce`.
    ///
    /// # Errors
    /// The first thing that does not fit.
    pub(super) fn respond_to_greeting(&self, headers: &HeaderMap, nonce: Nonce) -> Result<Response<Body>, Rejection> {
        let greeted: proto::Greeting = header(headers, HEADER)?;
        let client_nonce = Nonce(number(greeted.nonce, "nonce")?);
        let secret = self.verify_tag(&Claim::Hello { client_nonce }, &greeted.proof)?;
        let node = self.this.node;
        // By the secret that the caller knows: while it changes, this node's own may be news to it.
        let proof =
            secret.map(|secret| secret.sign(&Claim::Greeting { node, client_nonce, nonce })).unwrap_or_default();
        let greeting = proto::Greeting { node: node.0, nonce: Some(uint128(nonce.0)), proof: proof.into() };
        let mut response = Status::ok("").into_http::<Body>();
        response.headers_mut().insert(HEADER, binary(&greeting));
        Ok(response)
    }

    /// What `to` has drawn for the connection, when it is `to` that has answered the greeting with `client_nonce`.
    ///
    /// # Errors
    /// The first thing that does not fit.
    pub(super) fn check_greeting(
        &self,
        response: &HeaderMap,
        to: NodeId,
        client_nonce: Nonce,
    ) -> Result<Nonce, Rejection> {
        let greeting: proto::Greeting = header(response, HEADER)?;
        let (node, nonce) = (NodeId(greeting.node), Nonce(number(greeting.nonce, "nonce")?));
        self.verify_tag(&Claim::Greeting { node, client_nonce, nonce }, &greeting.proof)?;
        check_responder_node(node, to)?;
        Ok(nonce)
    }
}
