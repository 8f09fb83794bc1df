//! Who calls and who answers: carried in a header of every call, checked on both sides (D14).

use crate::node_identity::NodeIdentity;
use crate::wire::codec::{CodecError, uint128, uint128_in};
use crate::wire::peers::{PeerAddress, Peers};
use crate::wire::rejection::{RejectedField, Rejection};
use crate::wire::secret::{Claim, Nonce, SharedSecret};
use anabranch_proto::peer::v1 as proto;
use anabranch_types::{ClusterId, Incarnation, NodeId};
use http::{HeaderMap, HeaderName, HeaderValue};
use prost::Message;
use std::net::IpAddr;
use tonic::metadata::{BinaryMetadataValue, MetadataMap};

const CALLER: &str = "anabranch-caller-bin";
const RESPONDER: &str = "anabranch-answerer-bin";

/// Makes and checks the headers of one node.
#[derive(Debug, Clone)]
pub(super) struct Identification {
    pub this: NodeIdentity,
    pub secret: Option<SharedSecret>,
    /// Where it listens, `host:port`; empty when it does not.
    pub listens_at: String,
}

impl Identification {
    /// The header of calls to `to`, on the connection for which it has drawn `nonce`.
    pub(super) fn caller_header(&self, to: NodeId, nonce: Nonce) -> (HeaderName, HeaderValue) {
        let proof = self.tag(&Claim::Call { caller: self.this, to, nonce, address: &self.listens_at });
        let caller = proto::Caller {
            cluster: Some(uint128(self.this.cluster.0)),
            node: self.this.node.0,
            incarnation: Some(uint128(self.this.incarnation.0)),
            to_node: to.0,
            proof: proof.into(),
            address: self.listens_at.clone(),
        };
        (HeaderName::from_static(CALLER), binary(&caller))
    }

    /// The header of answers.
    pub(super) fn responder_header(&self) -> (HeaderName, HeaderValue) {
        let responder = proto::Answerer {
            cluster: Some(uint128(self.this.cluster.0)),
            node: self.this.node.0,
            incarnation: Some(uint128(self.this.incarnation.0)),
        };
        (HeaderName::from_static(RESPONDER), binary(&responder))
    }

    pub(super) fn tag(&self, claim: &Claim) -> Vec<u8> {
        self.secret.as_ref().map(|secret| secret.sign(claim)).unwrap_or_default()
    }

    /// Who calls, when it may call this node from `origin`, on the connection for which this node has drawn
    /// `nonce`; `peers` hear where it listens. A node that joined lately may be unknown here; `from_new` says
    /// whether the call may come from one: what makes it known, the catalog's own replication, may.
    ///
    /// # Errors
    /// The first thing that does not fit; a caller that does not know the secret learns no more.
    pub(super) fn check_caller(
        &self,
        headers: &HeaderMap,
        origin: IpAddr,
        nonce: Nonce,
        peers: &dyn Peers,
        from_new: bool,
    ) -> Result<NodeIdentity, Rejection> {
        let (caller, to, address) = self.check_call(headers, origin, nonce)?;
        self.check_cluster(caller)?;
        if to != self.this.node {
            let text = format!("meant for node {to}, this is node {}", self.this.node);
            return Err(Rejection::new(RejectedField::ReceiverNode, text));
        }
        self.admit_node(caller, address, peers, from_new)?;
        Ok(caller)
    }

    /// The directory that wants to join: it is in no catalog, so that the secret alone lets it in. Or a node that
    /// says where it is, to whoever listens here.
    ///
    /// # Errors
    /// The first thing that does not fit.
    pub(super) fn check_joiner(
        &self,
        headers: &HeaderMap,
        origin: IpAddr,
        nonce: Nonce,
        peers: &dyn Peers,
    ) -> Result<NodeIdentity, Rejection> {
        let (caller, to, address) = self.check_call(headers, origin, nonce)?;
        if to != NodeIdentity::ANY_NODE {
            let text = format!("meant for node {to}, but who joins asks whoever listens");
            return Err(Rejection::new(RejectedField::ReceiverNode, text));
        }
        // Who belongs to no cluster itself says so to everybody.
        if !caller.is_joining() && !self.this.is_joining() {
            self.check_cluster(caller)?;
            self.admit_node(caller, address, peers, true)?;
        }
        Ok(caller)
    }

    /// Who says that it calls whom, and where it listens itself, when it knows the secret.
    fn check_call(
        &self,
        headers: &HeaderMap,
        origin: IpAddr,
        nonce: Nonce,
    ) -> Result<(NodeIdentity, NodeId, String), Rejection> {
        let claimed: proto::Caller = header(headers, CALLER)?;
        let caller = identity_in(claimed.cluster, claimed.node, claimed.incarnation)?;
        let (to, address) = (NodeId(claimed.to_node), claimed.address);
        self.check_origin(origin)?;
        self.verify_tag(&Claim::Call { caller, to, nonce, address: &address }, &claimed.proof)?;
        Ok((caller, to, address))
    }

    /// Lets in a node of this cluster, and tells `peers` that it listens at `address`.
    fn admit_node(
        &self,
        caller: NodeIdentity,
        address: String,
        peers: &dyn Peers,
        from_new: bool,
    ) -> Result<(), Rejection> {
        // Asked first: one that registers in between is known then, and none is called removed that is about to be.
        let may_be_new = peers.may_be_new(caller.node);
        match peers.peer(caller.node) {
            Some(known) => check_incarnation(caller, known.incarnation)?,
            None if !may_be_new => {
                let text = format!("node {} was removed from the cluster", caller.node);
                return Err(Rejection::new(RejectedField::Removed, text));
            }
            None if from_new => {}
            None => {
                let text = format!("node {} knows no node {}", self.this.node, caller.node);
                return Err(Rejection::new(RejectedField::SenderNode, text));
            }
        }
        if !address.is_empty() {
            peers.record_address(caller.node, PeerAddress { address, incarnation: caller.incarnation });
        }
        Ok(())
    }

    /// Whether the answer comes from `to`, which has `incarnation`. Who wants to join takes any node. That it
    /// knows the secret was proved when the connection was made (`greeting.rs`).
    ///
    /// # Errors
    /// The first thing that does not fit.
    pub(super) fn check_responder(
        &self,
        headers: &HeaderMap,
        to: NodeId,
        incarnation: Incarnation,
    ) -> Result<(), Rejection> {
        let claimed: proto::Answerer = header(headers, RESPONDER)?;
        let responder = identity_in(claimed.cluster, claimed.node, claimed.incarnation)?;
        if to == NodeIdentity::ANY_NODE {
            return Ok(());
        }
        self.check_cluster(responder)?;
        check_responder_node(responder.node, to)?;
        check_incarnation(responder, incarnation)
    }

    /// # Errors
    /// A refusal of `address` unless it is on this machine or there is a secret.
    pub(super) fn check_origin(&self, address: IpAddr) -> Result<(), Rejection> {
        if self.secret.is_some() || address.to_canonical().is_loopback() {
            return Ok(());
        }
        Err(Rejection::new(
            RejectedField::Origin,
            format!("{address} is another machine, and there is no shared secret"),
        ))
    }

    /// The secret that `proof` is made with; none where there is none.
    ///
    /// # Errors
    /// A refusal of `secret` when this node does not know it.
    pub(super) fn verify_tag(&self, claim: &Claim, proof: &[u8]) -> Result<Option<&SharedSecret>, Rejection> {
        let rejection = |text: &str| Rejection::new(RejectedField::Secret, text);
        match &self.secret {
            None if proof.is_empty() => Ok(None),
            None => Err(rejection("one side has a shared secret, the other has none")),
            Some(secret) => {
                let known = secret.signer_of(claim, proof);
                known.map(Some).ok_or_else(|| rejection("the proof is not made with this cluster's secret"))
            }
        }
    }

    fn check_cluster(&self, other: NodeIdentity) -> Result<(), Rejection> {
        if other.cluster == self.this.cluster {
            return Ok(());
        }
        let text = format!("node {} is of cluster {}, not of {}", other.node, other.cluster, self.this.cluster);
        Err(Rejection::new(RejectedField::Cluster, text))
    }
}

/// Whether `node` answers for `to`, which may be anybody.
pub(super) fn check_responder_node(node: NodeId, to: NodeId) -> Result<(), Rejection> {
    if to == NodeIdentity::ANY_NODE || node == to {
        return Ok(());
    }
    Err(Rejection::new(RejectedField::ReceiverNode, format!("node {to} was called, node {node} answered")))
}

fn check_incarnation(of: NodeIdentity, known: Incarnation) -> Result<(), Rejection> {
    if of.incarnation == known {
        return Ok(());
    }
    let text = format!("node {} comes with directory {}, the catalog knows {known}", of.node, of.incarnation);
    Err(Rejection::new(RejectedField::Incarnation, text))
}

fn identity_in(
    cluster: Option<proto::Uint128>,
    node: u64,
    incarnation: Option<proto::Uint128>,
) -> Result<NodeIdentity, Rejection> {
    Ok(NodeIdentity {
        cluster: ClusterId(number(cluster, "cluster")?),
        node: NodeId(node),
        incarnation: Incarnation(number(incarnation, "incarnation")?),
    })
}

pub(super) fn number(number: Option<proto::Uint128>, field: &'static str) -> Result<u128, Rejection> {
    let malformed = |error: CodecError| Rejection::new(RejectedField::Identity, error.to_string());
    uint128_in(number, field).map_err(malformed)
}

pub(super) fn binary(message: &impl Message) -> HeaderValue {
    let mut metadata = MetadataMap::new();
    metadata.insert_bin(CALLER, BinaryMetadataValue::from_bytes(&message.encode_to_vec()));
    metadata.into_headers().remove(CALLER).expect("it was just put there")
}

pub(super) fn header<M: Message + Default>(headers: &HeaderMap, name: &'static str) -> Result<M, Rejection> {
    let malformed = |text: String| Rejection::new(RejectedField::Identity, text);
    let mut values = headers.get_all(name).iter();
    let (Some(value), None) = (values.next(), values.next()) else {
        return Err(malformed(format!("there has to be one header {name}")));
    };
    // As the gRPC specification wants it: base64, which tonic's metadata undoes.
    let mut only = HeaderMap::with_capacity(1);
    only.insert(HeaderName::from_static(name), value.clone());
    let metadata = MetadataMap::from_headers(only);
    let bytes = metadata.get_bin(name).and_then(|value| value.to_bytes().ok());
    let bytes = bytes.ok_or_else(|| malformed(format!("header {name} is not base64")))?;
    M::decode(bytes).map_err(|_| malformed(format!("header {name} does not parse")))
}

#[cfg(test)]
mod tests;
