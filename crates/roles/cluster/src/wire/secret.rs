//! The shared cluster secret and the authentication tags made with it.
//!
//! A tag is an HMAC-SHA256 over a [`Claim`]. It shows that its sender knows the secret. Except for `Hello`, a tag is
//! valid on one connection only. TLS encrypts that connection
//! (docs/internals/design/peers.md#encryption).

use crate::node_identity::NodeIdentity;
use crate::wire::network::ChannelBinding;
use anabranch_types::NodeId;
use aws_lc_rs::hmac::{Context, HMAC_SHA256, Key, verify};
use std::fmt;

/// A shorter secret could be guessed.
const SECRET_BYTES_MIN: usize = 16;

/// The secret shared by the nodes of a cluster. Its debug output does not reveal it.
#[derive(Clone)]
pub struct SharedSecret {
    key: Key,
    /// Further secrets that are accepted during a rotation.
    others: Vec<SharedSecret>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("the cluster secret must have at least {SECRET_BYTES_MIN} bytes, got {bytes}")]
pub struct SecretTooShort {
    /// Its length in bytes.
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

    /// Also accepts tags made with `other`.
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

    /// Verifies `tag` for `claim` in constant time.
    fn verifies(&self, claim: &Claim, tag: &[u8]) -> bool {
        verify(&self.key, &claim.bytes(), tag).is_ok()
    }

    /// The accepted secret that signed `claim` with `tag`, if any.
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

/// A random value that one end generates for a connection.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct Nonce(pub u128);

/// The statement that a tag authenticates.
pub(super) enum Claim<'a> {
    /// `caller`, listening at `address`, calls `to` on the connection for which `to` generated `nonce`.
    Call { caller: NodeIdentity, to: NodeId, nonce: Nonce, address: &'a str },
    /// `node` is the listener of the connection with these two nonces.
    Greeting { node: NodeId, client_nonce: Nonce, nonce: Nonce, binding: Option<ChannelBinding> },
    /// A caller opens a connection with this nonce.
    Hello { client_nonce: Nonce, binding: Option<ChannelBinding> },
}

impl Claim<'_> {
    /// ```text
    /// call      "anabranch peer call 3"     | caller | to node u64 | nonce u128 | address
    /// greeting  "anabranch peer greeting 1" | node u64 | client nonce u128 | nonce u128 | binding, if any
    /// question  "anabranch peer question 1" | client nonce u128 | binding, if any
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
            Claim::Greeting { node, client_nonce, nonce, binding } => {
                out.extend_from_slice(b"anabranch peer greeting 1");
                out.extend_from_slice(&node.0.to_be_bytes());
                out.extend_from_slice(&client_nonce.0.to_be_bytes());
                out.extend_from_slice(&nonce.0.to_be_bytes());
                out.extend(binding.iter().flatten());
            }
            Claim::Hello { client_nonce, binding } => {
                out.extend_from_slice(b"anabranch peer question 1");
                out.extend_from_slice(&client_nonce.0.to_be_bytes());
                out.extend(binding.iter().flatten());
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
    fn a_tag_is_valid_only_for_its_secret_and_claim() {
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
    fn both_halves_of_a_greeting_are_valid_only_on_their_tls_connection() {
        let secret = SharedSecret::new(b"sixteen bytes or more").unwrap();
        let hello = |binding| Claim::Hello { client_nonce: Nonce(1), binding };
        let greeting = |binding| Claim::Greeting { node: NodeId(1), client_nonce: Nonce(1), nonce: Nonce(2), binding };
        let bindings = [None, Some([0; 32]), Some([1; 32])];
        for (signed, seen) in bindings.into_iter().flat_map(|signed| bindings.map(|seen| (signed, seen))) {
            assert_eq!(secret.verifies(&hello(seen), &secret.sign(&hello(signed))), signed == seen);
            assert_eq!(secret.verifies(&greeting(seen), &secret.sign(&greeting(signed))), signed == seen);
        }
    }

    #[test]
    fn the_first_secret_signs_and_all_secrets_are_accepted() {
        let secrets = [b"the secret so far", b"the one after it.", b"the one after it!"];
        let [old, new, newer] = secrets.map(|secret| SharedSecret::new(secret).unwrap());
        let (claim, both) = (Claim::Hello { client_nonce: Nonce(3), binding: None }, new.clone().or(old.clone()));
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
