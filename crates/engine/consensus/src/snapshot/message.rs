//! Wire format of the snapshot messages. The notation is that of the crate's `message.rs`.
//!
//! ```text
//! snapshot id   replica of origin u64 | last log id | crc32c of the manifest u32
//! offer         head | vote, committed | snapshot id | leader's node u64 | manifest bytes u32 | bytes of all files u64
//! response      version u8 = 1 | kind u8 | 0 waiting
//!                                        | 1 pulling: bytes so far u64
//!                                        | 2 installed: vote
//!                                        | 3 higher vote: vote
//!                                        | 4 failed: the reason, UTF-8, to the end
//! fetch         head | snapshot id | file u32: its number, or 2^32 - 1 for the manifest | offset u64 | bytes u32
//! response      version u8 = 1 | kind u8 | the bytes, to the end
//! ```

use super::manifest::{MANIFEST_BYTES_MAX, PIECE_BYTES, SnapshotId};
use crate::message::{
    Envelope, MessageError, TRUNCATED, VERSION, at_end, head, put_vote, take_head, take_version_and_kind, take_vote,
    take_vote_of,
};
use crate::raft_types::RaftVote;
use crate::transport::MessageKind;
use anabranch_types::{NodeId, ReplicaId};
use anabranch_walog::LogId;
use bytes::{Buf, BufMut, Bytes, BytesMut};

pub(crate) const KIND_FETCH: u8 = 7;
const MANIFEST: u32 = u32::MAX;
/// A longer failure reason is truncated.
const REASON_BYTES_MAX: usize = 1024;

/// A leader's offer of a snapshot to a replica that needs purged entries.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Offer {
    /// The leader's vote.
    pub vote: RaftVote,
    pub id: SnapshotId,
    /// The leader's node. A new replica has no membership to look it up in.
    pub node: NodeId,
    pub manifest_bytes: u32,
    /// The size of the whole snapshot. Used only to log progress.
    pub total_bytes: u64,
}

/// The receiver's progress with an offered snapshot.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum OfferResponse {
    /// The pull is queued behind others on the node.
    Waiting,
    /// The pull is running.
    Pulling { bytes: u64 },
    /// Its state covers at least the snapshot.
    Installed { vote: RaftVote },
    /// It follows another leader.
    HigherVote { vote: RaftVote },
    /// The pull failed. The next offer retries it.
    Failed { reason: String },
}

/// A request for a byte range of a snapshot.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Fetch {
    pub id: SnapshotId,
    pub part: Part,
    pub offset: u64,
    /// At most [`PIECE_BYTES`].
    pub bytes: u32,
}

/// The part of a snapshot to read.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Part {
    Manifest,
    /// A file, by its index in the manifest.
    File(u32),
}

pub(crate) fn offer(envelope: Envelope, offer: &Offer) -> Bytes {
    let mut out = head(envelope, MessageKind::Offer.code());
    put_vote(&mut out, &offer.vote);
    put_id(&mut out, offer.id);
    out.put_u64_le(offer.node.0);
    out.put_u32_le(offer.manifest_bytes);
    out.put_u64_le(offer.total_bytes);
    out.freeze()
}

pub(crate) fn decode_offer(mut bytes: Bytes) -> Result<(Envelope, Offer), MessageError> {
    let envelope = take_head(&mut bytes, MessageKind::Offer.code())?;
    let vote = take_vote_of(&mut bytes, true)?;
    let id = take_id(&mut bytes)?;
    let node = NodeId(bytes.try_get_u64_le().map_err(|_| TRUNCATED)?);
    let manifest_bytes = bytes.try_get_u32_le().map_err(|_| TRUNCATED)?;
    let total_bytes = bytes.try_get_u64_le().map_err(|_| TRUNCATED)?;
    at_end(&bytes)?;

    if u64::from(manifest_bytes) > MANIFEST_BYTES_MAX {
        return Err(MessageError::Malformed("the manifest is too large"));
    }
    // openraft does not accept a snapshot from a later term than the leader's.
    if id.last.term > vote.leader_id.term {
        return Err(MessageError::Malformed("the snapshot's term is later than the leader's"));
    }
    if id.origin != envelope.from {
        return Err(MessageError::Malformed("the snapshot does not originate from the sender"));
    }
    Ok((envelope, Offer { vote, id, node, manifest_bytes, total_bytes }))
}

pub(crate) fn offer_response(response: &OfferResponse) -> Bytes {
    let mut out = response_head(MessageKind::Offer.code());
    match response {
        OfferResponse::Waiting => out.put_u8(0),
        OfferResponse::Pulling { bytes } => {
            out.put_u8(1);
            out.put_u64_le(*bytes);
        }
        OfferResponse::Installed { vote } => {
            out.put_u8(2);
            put_vote(&mut out, vote);
        }
        OfferResponse::HigherVote { vote } => {
            out.put_u8(3);
            put_vote(&mut out, vote);
        }
        OfferResponse::Failed { reason } => {
            out.put_u8(4);
            out.put_slice(&reason.as_bytes()[..reason.floor_char_boundary(REASON_BYTES_MAX)]);
        }
    }
    out.freeze()
}

pub(crate) fn decode_offer_response(mut bytes: Bytes) -> Result<OfferResponse, MessageError> {
    take_version_and_kind(&mut bytes, MessageKind::Offer.code())?;
    let response = match bytes.try_get_u8().map_err(|_| TRUNCATED)? {
        0 => OfferResponse::Waiting,
        1 => OfferResponse::Pulling { bytes: bytes.try_get_u64_le().map_err(|_| TRUNCATED)? },
        2 => OfferResponse::Installed { vote: take_vote(&mut bytes)? },
        3 => OfferResponse::HigherVote { vote: take_vote(&mut bytes)? },
        4 => {
            let reason = String::from_utf8(bytes.split_to(bytes.len()).to_vec());
            OfferResponse::Failed {
                reason: reason.map_err(|_| MessageError::Malformed("the failure reason is not UTF-8"))?,
            }
        }
        _ => return Err(MessageError::Malformed("unknown outcome code")),
    };
    at_end(&bytes)?;
    Ok(response)
}

pub(crate) fn fetch(envelope: Envelope, fetch: &Fetch) -> Bytes {
    let mut out = head(envelope, KIND_FETCH);
    put_id(&mut out, fetch.id);
    out.put_u32_le(match fetch.part {
        Part::Manifest => MANIFEST,
        Part::File(number) => number,
    });
    out.put_u64_le(fetch.offset);
    out.put_u32_le(fetch.bytes);
    out.freeze()
}

pub(crate) fn decode_fetch(mut bytes: Bytes) -> Result<(Envelope, Fetch), MessageError> {
    let envelope = take_head(&mut bytes, KIND_FETCH)?;
    let id = take_id(&mut bytes)?;
    let part = match bytes.try_get_u32_le().map_err(|_| TRUNCATED)? {
        MANIFEST => Part::Manifest,
        number => Part::File(number),
    };
    let offset = bytes.try_get_u64_le().map_err(|_| TRUNCATED)?;
    let wanted = bytes.try_get_u32_le().map_err(|_| TRUNCATED)?;
    at_end(&bytes)?;
    if u64::from(wanted) > PIECE_BYTES {
        return Err(MessageError::Malformed("the requested range is larger than a piece"));
    }
    Ok((envelope, Fetch { id, part, offset, bytes: wanted }))
}

pub(crate) fn fetch_response(piece: &[u8]) -> Bytes {
    let mut out = BytesMut::with_capacity(2 + piece.len());
    out.put_u8(VERSION);
    out.put_u8(KIND_FETCH);
    out.put_slice(piece);
    out.freeze()
}

/// The piece is a slice of `bytes`.
pub(crate) fn decode_fetch_response(mut bytes: Bytes) -> Result<Bytes, MessageError> {
    take_version_and_kind(&mut bytes, KIND_FETCH)?;
    Ok(bytes)
}

pub(super) fn response_head(kind: u8) -> BytesMut {
    let mut out = BytesMut::with_capacity(64);
    out.put_u8(VERSION);
    out.put_u8(kind);
    out
}

pub(super) fn put_id(out: &mut BytesMut, id: SnapshotId) {
    out.put_u64_le(id.origin.0);
    out.put_u64_le(id.last.term);
    out.put_u64_le(id.last.index);
    out.put_u32_le(id.manifest_crc);
}

pub(super) fn take_id(bytes: &mut Bytes) -> Result<SnapshotId, MessageError> {
    let origin = ReplicaId(bytes.try_get_u64_le().map_err(|_| TRUNCATED)?);
    let term = bytes.try_get_u64_le().map_err(|_| TRUNCATED)?;
    let index = bytes.try_get_u64_le().map_err(|_| TRUNCATED)?;
    let manifest_crc = bytes.try_get_u32_le().map_err(|_| TRUNCATED)?;
    Ok(SnapshotId { origin, last: LogId { term, index }, manifest_crc })
}

#[cfg(test)]
mod tests {
    use super::*;
    use anabranch_types::GroupId;
    use proptest::prelude::*;

    prop_compose! {
        fn envelopes()(group: u32, from: u64, to: u64) -> Envelope {
            Envelope { group: GroupId(group), from: ReplicaId(from), to: ReplicaId(to) }
        }
    }

    prop_compose! {
        fn ids()(origin: u64, term in 0u64..1 << 40, index: u64, manifest_crc: u32) -> SnapshotId {
            SnapshotId { origin: ReplicaId(origin), last: LogId { term, index }, manifest_crc }
        }
    }

    fn responses() -> impl Strategy<Value = OfferResponse> {
        let vote = (any::<u64>(), any::<u64>()).prop_map(|(term, replica)| RaftVote::new(term, replica));
        prop_oneof![
            Just(OfferResponse::Waiting),
            any::<u64>().prop_map(|bytes| OfferResponse::Pulling { bytes }),
            vote.clone().prop_map(|vote| OfferResponse::Installed { vote }),
            vote.prop_map(|vote| OfferResponse::HigherVote { vote }),
            "[a-z]{0,50}".prop_map(|reason| OfferResponse::Failed { reason }),
        ]
    }

    proptest! {
        #[test]
        fn an_offer_reads_back_as_written(envelope in envelopes(), id in ids(), node: u64, total_bytes: u64) {
            let vote = RaftVote::new_committed(1 << 40, 3);
            let envelope = Envelope { from: id.origin, ..envelope };
            let original = Offer { vote, id, node: NodeId(node), manifest_bytes: 77, total_bytes };
            let bytes = offer(envelope, &original);
            for cut in 0..bytes.len() {
                prop_assert!(decode_offer(bytes.slice(..cut)).is_err());
            }
            prop_assert_eq!(decode_offer(bytes), Ok((envelope, original)));
        }

        #[test]
        fn an_offer_response_reads_back_as_written(response in responses()) {
            prop_assert_eq!(decode_offer_response(offer_response(&response)), Ok(response));
        }

        #[test]
        fn a_fetch_reads_back_as_written(
            envelope in envelopes(), id in ids(), file: Option<u16>, offset: u64, bytes in 0..=PIECE_BYTES as u32,
        ) {
            let part = file.map_or(Part::Manifest, |number| Part::File(u32::from(number)));
            let original = Fetch { id, part, offset, bytes };
            let bytes = fetch(envelope, &original);
            for cut in 0..bytes.len() {
                prop_assert!(decode_fetch(bytes.slice(..cut)).is_err());
            }
            prop_assert_eq!(decode_fetch(bytes), Ok((envelope, original)));
        }

        #[test]
        fn a_fetched_piece_reads_back_as_written(piece: Vec<u8>) {
            prop_assert_eq!(decode_fetch_response(fetch_response(&piece)), Ok(Bytes::from(piece)));
        }

        #[test]
        fn decoding_arbitrary_bytes_does_not_panic(mut bytes: Vec<u8>, kind in 6u8..8) {
            bytes.splice(0..0, [VERSION, kind]);
            let bytes = Bytes::from(bytes);
            let _ = decode_offer(bytes.clone());
            let _ = decode_offer_response(bytes.clone());
            let _ = decode_fetch(bytes.clone());
            let _ = decode_fetch_response(bytes);
        }
    }

    #[test]
    fn an_invalid_offer_is_rejected() {
        let id = SnapshotId { origin: ReplicaId(1), last: LogId { term: 8, index: 1 }, manifest_crc: 0 };
        let envelope = Envelope { group: GroupId(1), from: ReplicaId(1), to: ReplicaId(2) };
        let vote = RaftVote::new_committed(7, 1);
        let original = Offer { vote, id, node: NodeId(1), manifest_bytes: 9, total_bytes: 9 };
        assert!(decode_offer(offer(envelope, &original)).is_err(), "an entry of term 8 under a leader of term 7");
        let candidate = Offer { vote: RaftVote::new(9, 1), ..original };
        assert!(decode_offer(offer(envelope, &candidate)).is_err(), "a candidate cannot offer a snapshot");
        let of_another = Offer { vote: RaftVote::new_committed(9, 1), ..original };
        assert!(decode_offer(offer(envelope, &of_another)).is_ok());
        let envelope = Envelope { from: ReplicaId(3), ..envelope };
        assert!(decode_offer(offer(envelope, &of_another)).is_err(), "a replica offers only its own snapshot");
    }

    #[test]
    fn a_reason_is_truncated_at_a_character_boundary() {
        let reason = "ä".repeat(REASON_BYTES_MAX);
        let response = decode_offer_response(offer_response(&OfferResponse::Failed { reason })).expect("valid text");
        assert!(matches!(response, OfferResponse::Failed { reason } if reason.len() == REASON_BYTES_MAX));
    }
}
