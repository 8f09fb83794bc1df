//! Consensus formats on disk and on the wire. Whatever decodes must encode to the same bytes.

use crate::input::Input;
use anabranch_consensus::{AppliedState, fuzzing};
use anabranch_walog::{Entry, LogId};
use bytes::Bytes;

/// Votes, memberships and entries, from frames of the log.
pub fn log(bytes: &[u8]) {
    let mut input = Input::new(bytes);
    let what = input.byte();
    let body = |input: &mut Input<'_>| Bytes::copy_from_slice(input.rest());
    match what % 3 {
        0 => {
            let vote = body(&mut input);
            assert!(fuzzing::vote(vote.clone()).is_none_or(|again| again == vote));
        }
        1 => {
            let membership = body(&mut input);
            assert!(fuzzing::membership(membership.clone()).is_none_or(|again| again == membership));
        }
        _ => {
            let (kind, term, index) = (input.byte() % 5, input.u64(), input.u64());
            let entry = Entry { id: LogId { term, index }, kind, body: body(&mut input) };
            let again = fuzzing::entry(entry.clone());
            assert!(again.is_none_or(|again| again == entry), "{entry:?}");
        }
    }
}

/// The row that holds a group's applied state.
pub fn applied(bytes: &[u8]) {
    let Ok(state) = AppliedState::from_row(Bytes::copy_from_slice(bytes)) else { return };
    assert_eq!(state.to_row(), bytes, "{state:?}");
    assert!(state.last.is_none_or(|last| last.index < u64::MAX), "the log can continue after it");
}

/// A snapshot manifest with a valid checksum, from the disk or a peer.
pub fn manifest(bytes: &[u8]) {
    let mut manifest = bytes.to_vec();
    manifest.extend(crc_fast::crc32_iscsi(bytes).to_le_bytes());
    let manifest = Bytes::from(manifest);
    assert!(fuzzing::manifest(&manifest).is_none_or(|again| again == manifest));
}

/// A request or response between replicas.
pub fn messages(bytes: &[u8]) {
    let bytes = Bytes::copy_from_slice(bytes);
    for again in fuzzing::messages(&bytes) {
        // Encoding truncates a failure's reason, so a longer one does not round-trip.
        let is_cut = bytes.len() > again.len() && bytes.starts_with(&again);
        assert!(again == bytes || is_cut, "{bytes:?} is written as {again:?}");
    }
}
