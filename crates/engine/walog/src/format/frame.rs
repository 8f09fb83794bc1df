//! A frame: one encoded change to one group.
//!
//! ```text
//! 0  crc32c of 4..48 at this position   4  crc32c of the body at this position   8  body bytes u32
//! 12 group u32   16 kind u8   17 entry kind or flag u8   18 zero
//! 24 ordinal in the group u64 (no gaps)   32 term u64   40 index u64   48 body
//! ```

use anabranch_types::GroupId;
use bytes::BufMut;

use crate::entry::LogId;
use crate::format::layout::{COUNT_MAX, Checksummer, FRAME_ALIGN, INDEX_MAX, correct_one_bit, u32_at, u64_at};

pub(crate) const FRAME_HEADER_BYTES: u64 = 48;
/// Random bytes of this length pass as a corrected body once in 130,000 times.
const CORRECTED_BODY_BYTES_MAX: u32 = 4096;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum FrameKind {
    /// An entry, with the caller's tag.
    Entry(u8),
    /// Removes the entries after the id, or all entries if `keeps_some` is false.
    Truncate { keeps_some: bool },
    /// Entries up to the id are no longer needed.
    Purge,
    /// The body is the newest vote.
    Vote,
    /// The id is the newest commit mark.
    Commit,
    /// The group was removed. A later group with the same id starts empty.
    Remove,
    /// The body holds the state of every group (`roster.rs`). Belongs to no group.
    Roster,
    /// Empty. Its batch confirms that the previous batch was synced. Belongs to no group.
    Witness,
}

impl FrameKind {
    fn code(self) -> (u8, u8) {
        match self {
            Self::Entry(kind) => (1, kind),
            Self::Truncate { keeps_some } => (2, u8::from(keeps_some)),
            Self::Purge => (3, 0),
            Self::Vote => (4, 0),
            Self::Commit => (5, 0),
            Self::Remove => (6, 0),
            Self::Roster => (7, 0),
            Self::Witness => (8, 0),
        }
    }

    fn from_code(kind: u8, flag: u8) -> Option<Self> {
        Some(match kind {
            1 => Self::Entry(flag),
            2 => Self::Truncate { keeps_some: flag == 1 },
            3 => Self::Purge,
            4 => Self::Vote,
            5 => Self::Commit,
            6 => Self::Remove,
            7 => Self::Roster,
            8 => Self::Witness,
            _ => return None,
        })
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct FrameHeader {
    pub group: GroupId,
    pub kind: FrameKind,
    /// Numbers the group's frames from 1, without gaps. 0 for frames of no group.
    pub ordinal: u64,
    /// Zero where the kind has no id.
    pub id: LogId,
    pub body_bytes: u32,
}

impl FrameHeader {
    /// Bytes of the whole frame with its padding.
    pub(crate) fn frame_bytes(&self) -> u64 {
        frame_bytes(u64::from(self.body_bytes))
    }

    /// Whether the ordinal and index have successors. Other headers are never written or accepted.
    fn is_valid(&self) -> bool {
        self.ordinal <= COUNT_MAX && self.id.index <= INDEX_MAX
    }

    /// Appends the frame to `buffer`. It will be stored at `position`.
    pub(crate) fn append_to(&self, buffer: &mut impl BufMut, body: &[u8], checksummer: Checksummer, position: u64) {
        assert_eq!(body.len() as u64, u64::from(self.body_bytes), "the header states the length of the body");
        assert!(self.is_valid(), "frame {} of entry {} has no successor", self.ordinal, self.id);

        let mut raw = [0u8; FRAME_HEADER_BYTES as usize];
        let (kind, flag) = self.kind.code();
        raw[4..8].copy_from_slice(&checksummer.crc(position + FRAME_HEADER_BYTES, body).to_le_bytes());
        raw[8..12].copy_from_slice(&self.body_bytes.to_le_bytes());
        raw[12..16].copy_from_slice(&self.group.0.to_le_bytes());
        raw[16] = kind;
        raw[17] = flag;
        raw[24..32].copy_from_slice(&self.ordinal.to_le_bytes());
        raw[32..40].copy_from_slice(&self.id.term.to_le_bytes());
        raw[40..48].copy_from_slice(&self.id.index.to_le_bytes());
        let crc = checksummer.crc(position, &raw[4..]);
        raw[..4].copy_from_slice(&crc.to_le_bytes());

        buffer.put_slice(&raw);
        buffer.put_slice(body);
        buffer.put_bytes(0, self.frame_bytes() as usize - raw.len() - body.len());
    }

    /// Reads the header at the start of `raw`, which is stored at `position`. `None` if it is invalid.
    pub(crate) fn read(raw: &[u8], checksummer: Checksummer, position: u64) -> Option<Self> {
        let raw = raw.get(..FRAME_HEADER_BYTES as usize)?;
        if checksummer.crc(position, &raw[4..]) != u32_at(raw, 0) {
            return None;
        }
        let header = Self {
            group: GroupId(u32_at(raw, 12)),
            kind: FrameKind::from_code(raw[16], raw[17])?,
            ordinal: u64_at(raw, 24),
            id: LogId { term: u64_at(raw, 32), index: u64_at(raw, 40) },
            body_bytes: u32_at(raw, 8),
        };
        header.is_valid().then_some(header)
    }

    /// Reads the body of the frame in `raw`. `None` if it is truncated or fails its checksum.
    pub(crate) fn body<'a>(&self, raw: &'a [u8], checksummer: Checksummer, position: u64) -> Option<&'a [u8]> {
        let body = self.unchecked_body(raw)?;
        (checksummer.crc(position + FRAME_HEADER_BYTES, body) == u32_at(raw, 4)).then_some(body)
    }

    /// Reads a frame in whose header one bit has flipped. The checksum of the body confirms the result.
    pub(crate) fn corrected(raw: &[u8], checksummer: Checksummer, position: u64) -> Option<(Self, &[u8])> {
        let (head, rest) = raw.split_at_checked(FRAME_HEADER_BYTES as usize)?;
        correct_one_bit(head, |head| {
            let header = Self::read(head, checksummer, position)?;
            let body = rest.get(..header.body_bytes as usize)?;
            (checksummer.crc(position + FRAME_HEADER_BYTES, body) == u32_at(head, 4)).then_some((header, body))
        })
    }

    /// Reads a short body in which one bit has flipped. Nothing confirms the result, so only a salvage uses it.
    pub(crate) fn corrected_body(&self, raw: &[u8], checksummer: Checksummer, position: u64) -> Option<Vec<u8>> {
        let body = self.unchecked_body(raw).filter(|_| self.body_bytes <= CORRECTED_BODY_BYTES_MAX)?;
        correct_one_bit(body, |body| {
            (checksummer.crc(position + FRAME_HEADER_BYTES, body) == u32_at(raw, 4)).then(|| body.to_vec())
        })
    }

    pub(crate) fn unchecked_body<'a>(&self, raw: &'a [u8]) -> Option<&'a [u8]> {
        raw.get(FRAME_HEADER_BYTES as usize..)?.get(..self.body_bytes as usize)
    }
}

/// The padded size of a frame with a body of `body_bytes`.
pub(crate) fn frame_bytes(body_bytes: u64) -> u64 {
    (FRAME_HEADER_BYTES + body_bytes).next_multiple_of(FRAME_ALIGN)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn kinds() -> impl Strategy<Value = FrameKind> {
        prop_oneof![
            any::<u8>().prop_map(FrameKind::Entry),
            any::<bool>().prop_map(|keeps_some| FrameKind::Truncate { keeps_some }),
            Just(FrameKind::Purge),
            Just(FrameKind::Vote),
            Just(FrameKind::Commit),
            Just(FrameKind::Remove),
            Just(FrameKind::Roster),
            Just(FrameKind::Witness),
        ]
    }

    prop_compose! {
        fn frames()(
            group in any::<u32>(), kind in kinds(), ordinal in 0..=COUNT_MAX, term in any::<u64>(),
            index in 0..=INDEX_MAX, body in proptest::collection::vec(any::<u8>(), 0..200),
        ) -> (FrameHeader, Vec<u8>) {
            let header = FrameHeader {
                group: GroupId(group), kind, ordinal, id: LogId { term, index }, body_bytes: body.len() as u32,
            };
            (header, body)
        }
    }

    fn decode(raw: &[u8], checksummer: Checksummer, position: u64) -> Option<(FrameHeader, Vec<u8>)> {
        let header = FrameHeader::read(raw, checksummer, position)?;
        Some((header, header.body(raw, checksummer, position)?.to_vec()))
    }

    proptest! {
        #[test]
        fn a_frame_reads_back_as_written((header, body) in frames(), segment in any::<u64>()) {
            let checksummer = Checksummer::new(1, segment);
            let mut raw = Vec::new();
            header.append_to(&mut raw, &body, checksummer, 4160);
            prop_assert_eq!(raw.len() as u64, header.frame_bytes());
            prop_assert_eq!(decode(&raw, checksummer, 4160), Some((header, body)));
        }

        #[test]
        fn any_flipped_bit_is_rejected((header, body) in frames(), at in any::<prop::sample::Index>(), bit in 0u8..8) {
            let checksummer = Checksummer::new(1, 2);
            let mut raw = Vec::new();
            header.append_to(&mut raw, &body, checksummer, 64);
            let at = at.index(FRAME_HEADER_BYTES as usize + body.len());
            raw[at] ^= 1 << bit;
            prop_assert_eq!(decode(&raw, checksummer, 64), None);
        }

        #[test]
        fn one_flipped_bit_is_corrected_and_two_are_not((header, body) in frames(), bits in any::<[prop::sample::Index; 2]>()) {
            let checksummer = Checksummer::new(1, 2);
            let corrected = |raw: &[u8]| match FrameHeader::read(raw, checksummer, 64) {
                Some(header) => Some((header, header.corrected_body(raw, checksummer, 64)?)),
                None => FrameHeader::corrected(raw, checksummer, 64).map(|(header, body)| (header, body.to_vec())),
            };
            let mut raw = Vec::new();
            header.append_to(&mut raw, &body, checksummer, 64);
            let bits = bits.map(|bit| bit.index(8 * (FRAME_HEADER_BYTES as usize + body.len())));
            for (bit, expected) in bits.into_iter().zip([Some((header, body)), None]) {
                raw[bit / 8] ^= 1 << (bit % 8);
                prop_assert_eq!(corrected(&raw), expected);
            }
        }

        #[test]
        fn any_truncation_is_rejected((header, body) in frames(), cut in any::<prop::sample::Index>()) {
            let checksummer = Checksummer::new(1, 2);
            let mut raw = Vec::new();
            header.append_to(&mut raw, &body, checksummer, 64);
            raw.truncate(cut.index(FRAME_HEADER_BYTES as usize + body.len()));
            prop_assert_eq!(decode(&raw, checksummer, 64), None);
        }

        #[test]
        fn a_frame_of_another_segment_position_or_log_is_rejected((header, body) in frames()) {
            let mut raw = Vec::new();
            header.append_to(&mut raw, &body, Checksummer::new(1, 2), 64);
            prop_assert_eq!(decode(&raw, Checksummer::new(1, 3), 64), None);
            prop_assert_eq!(decode(&raw, Checksummer::new(1, 2), 72), None);
            prop_assert_eq!(decode(&raw, Checksummer::new(9, 2), 64), None);
        }

        #[test]
        fn noise_never_panics(raw in proptest::collection::vec(any::<u8>(), 0..200)) {
            prop_assert_eq!(decode(&raw, Checksummer::new(1, 2), 64), None);
        }
    }
}
