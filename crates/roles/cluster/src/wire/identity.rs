//! The identity headers of every call and response, checked on both sides (D14).

use crate::epochs::Epochs;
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
use std::sync::Arc;
use tonic::metadata::{BinaryMetadataValue, MetadataMap};

const CALLER: &str = "anabranch-caller-bin";
const RESPONDER: &str = "anabranch-answerer-bin";
/// In the handshake of a link, the node to which the listener is to relay the connection instead.
pub(super) const TUNNEL: &str = "anabranch-tunnel";
/// Marks a call that has passed a relay, so that its source is not the caller's IP address.
pub(super) const RELAYED: &str = "anabranch-relayed";

/// Creates and checks the identity headers of one node.
#[derive(Debug, Clone)]
pub(super) struct Identification {
    pub this: NodeIdentity,
    pub secret: Option<SharedSecret>,
    /// Its peer address as `host:port`. Empty if it does not listen.
    pub listens_at: String,
    pub epochs: Option<Arc<Epochs>>,
}

impl Identification {
    /// The header for calls to `to`, on the connection whose listener generated `nonce`.
    pub(super) fn caller_header(&self, to: NodeId, nonce: Nonce) -> (HeaderName, HeaderValue) {
        let proof = self.tag(&Claim::Call { caller: self.this, to, nonce, address: &self.listens_at });
        let caller = proto::Caller {
            cluster: Some(uint128(self.this.cluster.0)),
            node: self.this.node.0,
            incarnation: Some(uint128(self.this.incarnation.0)),
            to_node: to.0,
            proof: proof.into(),
            address: self.listens_at.clone(),
            remembered_epoch: self.epochs.as_ref().map_or(0, |epochs| epochs.remembered(to)),
        };
        (HeaderName::from_static(CALLER), binary(&caller))
    }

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

    /// Authenticates a call from `origin` on the connection with this node's `nonce`, and records the caller's address
    /// in `peers`.
    ///
    /// A recently joined node may be unknown here. `from_new` allows such a caller. It is set for replication traffic,
    /// which is how this node learns of new nodes.
    ///
    /// # Errors
    /// The first check that fails. A caller without the secret learns nothing about the later checks.
    pub(super) fn check_caller(
        &self,
        headers: &HeaderMap,
        origin: IpAddr,
        nonce: Nonce,
        peers: &dyn Peers,
        from_new: bool,
    ) -> Result<NodeIdentity, Rejection> {
        let (caller, to, claimed) = self.check_call(headers, origin, nonce)?;
        self.check_cluster(caller)?;
        if to != self.this.node {
            let text = format!("the call is for node {to}, but this is node {}", self.this.node);
            return Err(Rejection::new(RejectedField::ReceiverNode, text));
        }
        self.admit_node(caller, claimed.address, peers, from_new)?;
        self.check_own_epoch(caller.node, claimed.remembered_epoch, from_new)?;
        Ok(caller)
    }

    /// Authenticates a join request. A new node is in no catalog, so the secret alone admits it. An existing node that
    /// announces its address is also checked as a member.
    ///
    /// # Errors
    /// The first check that fails.
    pub(super) fn check_joiner(
        &self,
        headers: &HeaderMap,
        origin: IpAddr,
        nonce: Nonce,
        peers: &dyn Peers,
    ) -> Result<NodeIdentity, Rejection> {
        let (caller, to, claimed) = self.check_call(headers, origin, nonce)?;
        if to != NodeIdentity::ANY_NODE {
            let text = format!("a join request must not name a target node (got node {to})");
            return Err(Rejection::new(RejectedField::ReceiverNode, text));
        }
        // A node without a cluster skips the membership checks, so that it can report `NoCluster` to any caller.
        if !caller.is_joining() && !self.this.is_joining() {
            self.check_cluster(caller)?;
            self.admit_node(caller, claimed.address, peers, true)?;
        }
        Ok(caller)
    }

    /// Verifies the caller's header, and returns the caller, its target and the header.
    fn check_call(
        &self,
        headers: &HeaderMap,
        origin: IpAddr,
        nonce: Nonce,
    ) -> Result<(NodeIdentity, NodeId, proto::Caller), Rejection> {
        let claimed: proto::Caller = header(headers, CALLER)?;
        let caller = identity_in(claimed.cluster, claimed.node, claimed.incarnation)?;
        let to = NodeId(claimed.to_node);
        self.check_origin(origin)?;
        self.verify_tag(&Claim::Call { caller, to, nonce, address: &claimed.address }, &claimed.proof)?;
        Ok((caller, to, claimed))
    }

    /// Rejects every call once a peer has shown that this node was restored from an old copy. A marked node that
    /// keeps running rejects only that peer's replication, because it may have forgotten a vote or an entry.
    fn check_own_epoch(&self, caller: NodeId, remembered: u64, is_replication: bool) -> Result<(), Rejection> {
        let Some(epochs) = &self.epochs else { return Ok(()) };
        let is_unsafe = epochs.compare(caller, remembered) && is_replication;
        if !is_unsafe && !epochs.is_restored() {
            return Ok(());
        }
        // Not `Incarnation`: the caller would conclude that it was removed itself.
        let text = format!("node {} was restored from an old copy", self.this.node);
        Err(Rejection::new(RejectedField::ReceiverNode, text))
    }

    /// Checks the caller's membership and records its `address` in `peers`.
    fn admit_node(
        &self,
        caller: NodeIdentity,
        address: String,
        peers: &dyn Peers,
        from_new: bool,
    ) -> Result<(), Rejection> {
        // Query this first. A node that registers between the two queries is then known, instead of appearing removed.
        let may_be_new = peers.may_be_new(caller.node);
        match peers.peer(caller.node) {
            Some(known) => check_incarnation(caller, known.incarnation)?,
            None if !may_be_new => {
                let text = format!("node {} was removed from the cluster", caller.node);
                return Err(Rejection::new(RejectedField::Removed, text));
            }
            None if from_new => {}
            None => {
                let text = format!("node {} does not know node {}", self.this.node, caller.node);
                return Err(Rejection::new(RejectedField::SenderNode, text));
            }
        }
        if !address.is_empty() {
            peers.record_address(caller.node, PeerAddress { address, incarnation: caller.incarnation });
        }
        Ok(())
    }

    /// Checks that the response comes from `to` with `incarnation`. A join request accepts any node. The greeting has
    /// already proved that the node knows the secret.
    ///
    /// # Errors
    /// The first check that fails.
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
    /// A rejection if `address` is not loopback and there is no secret.
    pub(super) fn check_origin(&self, address: IpAddr) -> Result<(), Rejection> {
        if self.secret.is_some() || address.to_canonical().is_loopback() {
            return Ok(());
        }
        Err(Rejection::new(
            RejectedField::Origin,
            format!("{address} is another machine, and there is no shared secret"),
        ))
    }

    /// Returns the secret that signed `proof`, or `None` if no secret is configured.
    ///
    /// # Errors
    /// A rejection if none of this node's secrets signed it.
    pub(super) fn verify_tag(&self, claim: &Claim, proof: &[u8]) -> Result<Option<&SharedSecret>, Rejection> {
        let rejection = |text: &str| Rejection::new(RejectedField::Secret, text);
        match &self.secret {
            None if proof.is_empty() => Ok(None),
            None => Err(rejection("one side has a shared secret, the other has none")),
            Some(secret) => {
                let known = secret.signer_of(claim, proof);
                let mismatch = match claim {
                    Claim::Hello { binding: Some(_), .. } | Claim::Greeting { binding: Some(_), .. } => {
                        "the shared secrets do not match, or a proxy between the nodes ends TLS"
                    }
                    _ => "the shared secrets do not match",
                };
                known.map(Some).ok_or_else(|| rejection(mismatch))
            }
        }
    }

    fn check_cluster(&self, other: NodeIdentity) -> Result<(), Rejection> {
        if other.cluster == self.this.cluster {
            return Ok(());
        }
        let text = format!("node {} belongs to cluster {}, not {}", other.node, other.cluster, self.this.cluster);
        Err(Rejection::new(RejectedField::Cluster, text))
    }
}

/// The address that the caller advertises. Valid only after the call has been authenticated.
pub(super) fn advertised_address(headers: &HeaderMap) -> Option<String> {
    header::<proto::Caller>(headers, CALLER).ok().map(|caller| caller.address)
}

/// Checks that the responding `node` is `to`, unless `to` is [`NodeIdentity::ANY_NODE`].
pub(super) fn check_responder_node(node: NodeId, to: NodeId) -> Result<(), Rejection> {
    if to == NodeIdentity::ANY_NODE || node == to {
        return Ok(());
    }
    if node == NodeIdentity::ANY_NODE {
        let text = format!("called node {to}, but the node at its address has not joined a cluster yet");
        return Err(Rejection::new(RejectedField::Cluster, text));
    }
    Err(Rejection::new(RejectedField::ReceiverNode, format!("called node {to}, but node {node} responded")))
}

fn check_incarnation(of: NodeIdentity, known: Incarnation) -> Result<(), Rejection> {
    if of.incarnation == known {
        return Ok(());
    }
    let text = format!("node {} has data directory {}, but the catalog expects {known}", of.node, of.incarnation);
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
    metadata.into_headers().remove(CALLER).expect("the header was just inserted")
}

pub(super) fn header<M: Message + Default>(headers: &HeaderMap, name: &'static str) -> Result<M, Rejection> {
    let malformed = |text: String| Rejection::new(RejectedField::Identity, text);
    let mut values = headers.get_all(name).iter();
    let (Some(value), None) = (values.next(), values.next()) else {
        return Err(malformed(format!("expected exactly one {name} header")));
    };

    // Binary gRPC headers are base64, which tonic's metadata type decodes.
    let mut only = HeaderMap::with_capacity(1);
    only.insert(HeaderName::from_static(name), value.clone());
    let metadata = MetadataMap::from_headers(only);
    let bytes = metadata.get_bin(name).and_then(|value| value.to_bytes().ok());
    let bytes = bytes.ok_or_else(|| malformed(format!("header {name} is not base64")))?;
    M::decode(bytes).map_err(|_| malformed(format!("header {name} is malformed")))
}

#[cfg(test)]
mod tests;
