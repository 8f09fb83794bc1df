//! Wire format of a leader's report of its voters' positions. The notation is that of `message.rs`.
//!
//! ```text
//! positions   head | per voter, ascending, to the end: replica u64, first index that it lacks u64
//! response    version u8 = 1 | kind u8
//! ```

use crate::message::{Envelope, MessageError, TRUNCATED, VERSION, head, take_head};
use crate::transport::MessageKind;
use anabranch_types::ReplicaId;
use bytes::{Buf, BufMut, Bytes};
use std::collections::BTreeMap;

/// The first index that each voter is not known to have.
pub(crate) type Positions = BTreeMap<ReplicaId, u64>;

pub(crate) fn positions_request(envelope: Envelope, positions: &Positions) -> Bytes {
    let mut out = head(envelope, MessageKind::Positions.code());
    for (voter, next) in positions {
        out.put_u64_le(voter.0);
        out.put_u64_le(*next);
    }
    out.freeze()
}

pub(crate) fn decode_positions_request(mut bytes: Bytes) -> Result<(Envelope, Positions), MessageError> {
    let envelope = take_head(&mut bytes, MessageKind::Positions.code())?;
    let mut positions = Positions::new();
    while bytes.has_remaining() {
        let voter = ReplicaId(bytes.try_get_u64_le().map_err(|_| TRUNCATED)?);
        if positions.last_key_value().is_some_and(|(last, _)| *last >= voter) {
            return Err(MessageError::Malformed("the voters are not in ascending order"));
        }
        positions.insert(voter, bytes.try_get_u64_le().map_err(|_| TRUNCATED)?);
    }
    Ok((envelope, positions))
}

pub(crate) fn positions_response() -> Bytes {
    Bytes::copy_from_slice(&[VERSION, MessageKind::Positions.code()])
}

#[cfg(test)]
mod tests {
    use super::*;
    use anabranch_types::GroupId;
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn positions_read_back_as_written(voters: BTreeMap<u64, u64>) {
            let envelope = Envelope { group: GroupId(1), from: ReplicaId(2), to: ReplicaId(3) };
            let positions: Positions = voters.into_iter().map(|(voter, next)| (ReplicaId(voter), next)).collect();
            let bytes = positions_request(envelope, &positions);
            prop_assert!(decode_positions_request(bytes.slice(..bytes.len() - 1)).is_err());
            prop_assert_eq!(decode_positions_request(bytes), Ok((envelope, positions)));
        }
    }
}
