//! The cluster's shared secret, and what is proved with it.
//!
//! A proof is an HMAC-SHA256 over who calls whom, who listens, or a question for that. It shows that its sender knows
//! the secret; but for that of a question it is good on one connection only. It hides nothing: networks that are not
//! trusted need more (docs/internals/adr/0004-peer-transport.md).

use crate::node_identity::NodeIdentity;
use anabranch_types::NodeId;
use aws_lc_rs::hmac::{Context, HMAC_SHA256, Key, verify};
use std::fmt;

/// A secret that can be guessed protects nothing.
const SECRET_BYTES_MIN: usize = 16;

/// What the nodes of a cluster know and nobody else does. It is not printed, in no form.
#[derive(Clone)]
pub struct SharedSecret {
    key: Key,
    /// What others may prove themselves with as well, while the secret changes.
    others: Vec<SharedSecret>,
}

/// The secret is too short.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("the secret of a cluster has at least {SECRET_BYTES_MIN} bytes, not {bytes}")]
pub struct SecretTooShort {
    /// How long it is.
    pub bytes: usize,
}

impl SharedSecret {
    /// # Errors
    /// [`SecretTooShort`] for less than 16 bytes.
    pub fn new(secret: &[u8]) -> Result<Self, SecretTooShort> {
        if secret.len() < SECRET_BYTES_MIN {
            return Err(SecretTooShort { bytes: secret.len() });
        }
        Ok(SharedSecret { key: Key::new(HMAC_SHA256, secret), others: Vec::new() })
    }

    /// The same, where others may prove themselves with `other` as well.
    #[must_use]
    pub fn or(mut self, other: SharedSecret) -> Self {
        self.others.push(other);
        self
    }

    pub(super) fn sign(&self, claim: &Claim) -> Vec<u8> {
        let mut context = Context::with_key(&self.key);
        context.update(&claim.bytes());
        context.sign().as_ref().to_vec()
    }

    /// Whether `tag` is this secret's for `claim`; takes the same time wherever they differ.
    fn verifies(&self, claim: &Claim, tag: &[u8]) -> bool {
        verify(&self.key, &claim.bytes(), tag).is_ok()
    }

    /// The one of these secrets that `tag` is made with for `claim`.
    pub(super) fn signer_of(&self, claim: &Claim, tag: &[u8]) -> Option<&SharedSecret> {
        if self.verifies(claim, tag) {
            return Some(self);
        }
        self.others.iter().find_map(|other| other.signer_of(claim, tag))
    }
}

impl fmt::Debug for SharedSecret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("SharedSecret")
    }
}

/// What one end of a connection has drawn for it.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct Nonce(pub u128);

/// What a proof is about.
pub(super) enum Claim<'a> {
    /// `caller`, which listens at `address`, calls `to`, on the connection for which `to` has drawn `nonce`.
    Call { caller: NodeIdentity, to: NodeId, nonce: Nonce, address: &'a str },
    /// `node` listens, on the connection for which its caller has drawn `client_nonce`, and it `nonce`.
    Greeting { node: NodeId, client_nonce: Nonce, nonce: Nonce },
    /// Somebody asks who listens, and has drawn `client_nonce` for the connection.
    Hello { client_nonce: Nonce },
}

impl Claim<'_> {
    /// ```text
    /// call      "anabranch peer call 3"     | caller | to node u64 | nonce u128 | address
    /// greeting  "anabranch peer greeting 1" | node u64 | asked u128 | nonce u128
    /// question  "anabranch peer question 1" | asked u128
    /// caller: cluster u128 | node u64 | incarnation u128; numbers are big-endian
    /// ```
    fn bytes(&self) -> Vec<u8> {
        let mut out = Vec::with_capacity(128);
        match self {
            Claim::Call { caller, to, nonce, address } => {
                out.extend_from_slice(b"anabranch peer call 3");
                out.extend_from_slice(&caller.cluster.0.to_be_bytes());
                out.extend_from_slice(&caller.node.0.to_be_bytes());
                out.extend_from_slice(&caller.incarnation.0.to_be_bytes());
                out.extend_from_slice(&to.0.to_be_bytes());
                out.extend_from_slice(&nonce.0.to_be_bytes());
                out.extend_from_slice(address.as_bytes());
            }
            Claim::Greeting { node, client_nonce, nonce } => {
                out.extend_from_slice(b"anabranch peer greeting 1");
                out.extend_from_slice(&node.0.to_be_bytes());
                out.extend_from_slice(&client_nonce.0.to_be_bytes());
                out.extend_from_slice(&nonce.0.to_be_bytes());
            }
            Claim::Hello { client_nonce } => {
                out.extend_from_slice(b"anabranch peer question 1");
                out.extend_from_slice(&client_nonce.0.to_be_bytes());
            }
        }
        out
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use anabranch_types::{ClusterId, Incarnation};

    fn node(number: u64) -> NodeIdentity {
        NodeIdentity { cluster: ClusterId(7), node: NodeId(number), incarnation: Incarnation(u128::from(number)) }
    }

    #[test]
    fn a_proof_holds_for_its_secret_and_claim_only() {
        let secret = SharedSecret::new(b"sixteen bytes or more").unwrap();
        let call = |caller: u64, to: u64, nonce: u128| Claim::Call {
            caller: node(caller),
            to: NodeId(to),
            nonce: Nonce(nonce),
            address: "",
        };
        let claim = call(1, 2, 3);
        let tag = secret.sign(&claim);
        assert!(secret.verifies(&claim, &tag));
        assert!(!secret.verifies(&claim, &tag[..31]));
        for other in [call(1, 3, 3), call(3, 2, 3), call(1, 2, 4)] {
            assert!(!secret.verifies(&other, &tag));
        }
        let other = SharedSecret::new(b"sixteen bytes or less").unwrap();
        assert!(!other.verifies(&claim, &tag));
    }

    #[test]
    fn the_first_of_several_secrets_proves_and_each_of_them_is_known() {
        let secrets = [b"the secret so far", b"the one after it.", b"the one after it!"];
        let [old, new, newer] = secrets.map(|secret| SharedSecret::new(secret).unwrap());
        let (claim, both) = (Claim::Hello { client_nonce: Nonce(3) }, new.clone().or(old.clone()));
        assert_eq!(both.sign(&claim), new.sign(&claim));
        for known in [&old, &new] {
            let signer_of = both.signer_of(&claim, &known.sign(&claim)).unwrap();
            assert_eq!(signer_of.sign(&claim), known.sign(&claim));
        }
        assert!(both.signer_of(&claim, &newer.sign(&claim)).is_none());
    }

    #[test]
    fn a_secret_is_not_printed_and_not_short() {
        assert_eq!(format!("{:?}", SharedSecret::new(b"sixteen bytes or more").unwrap()), "SharedSecret");
        assert_eq!(SharedSecret::new(b"short").unwrap_err(), SecretTooShort { bytes: 5 });
    }
}
