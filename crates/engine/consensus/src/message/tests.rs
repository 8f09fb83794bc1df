use super::*;
use crate::message::response::{
    append_response, decode_append_response, decode_transfer_response, decode_vote_response, transfer_response,
    vote_response,
};
use crate::raft_types::{Command, Member, RaftMembership};
use anabranch_types::NodeId;
use openraft::EntryPayload;
use openraft::entry::RaftEntry as _;
use openraft::raft::{AppendError, TransferLeaderError, VoteResponse};
use proptest::prelude::*;
use std::collections::{BTreeMap, BTreeSet};

fn envelopes() -> impl Strategy<Value = Envelope> {
    let parts = (any::<u32>(), any::<u64>(), any::<u64>());
    parts.prop_map(|(group, from, to)| Envelope { group: GroupId(group), from: ReplicaId(from), to: ReplicaId(to) })
}

fn votes() -> impl Strategy<Value = RaftVote> {
    (any::<u64>(), any::<u64>(), any::<bool>()).prop_map(|(term, replica, committed)| match committed {
        true => RaftVote::new_committed(term, replica),
        false => RaftVote::new(term, replica),
    })
}

fn votes_of(leader: bool) -> impl Strategy<Value = RaftVote> {
    votes().prop_map(move |vote| RaftVote { committed: leader, ..vote })
}

fn log_ids() -> impl Strategy<Value = RaftLogId> {
    (any::<u64>(), any::<u64>()).prop_map(|(term, index)| to_raft_log_id(LogId { term, index }))
}

fn maybe_log_ids() -> impl Strategy<Value = Option<RaftLogId>> {
    prop::option::of(log_ids())
}

fn payloads() -> impl Strategy<Value = Option<Vec<u8>>> {
    prop::option::of(prop::collection::vec(any::<u8>(), 0..40))
}

/// Requests with contiguous entries. An entry without a payload is blank, and the last one may be a membership.
fn append_requests() -> impl Strategy<Value = AppendEntriesRequest<RaftTypes>> {
    let parts =
        (votes_of(true), 0u64..9, 0u64..9, maybe_log_ids(), prop::collection::vec(payloads(), 0..6), any::<bool>());
    parts.prop_map(|(vote, term, first, leader_commit, payloads, with_members)| {
        let id = |index| to_raft_log_id(LogId { term, index });
        let mut entries: Vec<RaftEntry> = Vec::new();
        for payload in payloads {
            let payload = match payload {
                None => EntryPayload::Blank,
                Some(bytes) => EntryPayload::Normal(Command::from(Bytes::from(bytes))),
            };
            entries.push(RaftEntry::new(id(first + entries.len() as u64), payload));
        }
        if with_members {
            let members = BTreeMap::from([(3, Member { node: NodeId(4) })]);
            let membership = RaftMembership::new(vec![BTreeSet::from([3])], members).expect("valid");
            entries.push(RaftEntry::new(id(first + entries.len() as u64), EntryPayload::Membership(membership)));
        }
        AppendEntriesRequest { vote, prev_log_id: first.checked_sub(1).map(id), entries, leader_commit }
    })
}

/// Asserts that any truncation or trailing byte is rejected, and that no flipped bit causes a panic.
fn assert_handles_corruption<T>(bytes: &Bytes, read: impl Fn(Bytes) -> Result<T, MessageError>) {
    for cut in 0..bytes.len() {
        assert!(read(bytes.slice(..cut)).is_err(), "cut at {cut} of {}", bytes.len());
        for bit in 0..8 {
            let mut flipped = bytes.to_vec();
            flipped[cut] ^= 1 << bit;
            let _ = read(flipped.into());
        }
    }
    let longer = [bytes.as_ref(), &[0]].concat();
    assert!(read(longer.into()).is_err(), "a byte too many");
}

fn same(left: &[RaftEntry], right: &[RaftEntry]) -> bool {
    let plain = |entries: &[RaftEntry]| entries.iter().cloned().map(encode_entry).collect::<Vec<_>>();
    plain(left) == plain(right)
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    #[test]
    fn a_vote_request_reads_back_as_written(envelope in envelopes(), vote in votes_of(false), last in maybe_log_ids(), transfer: bool) {
        let mut request = VoteRequest::new(vote, last);
        request.leadership_transfer_from = transfer.then_some(vote);
        let bytes = vote_request(envelope, MessageKind::PreVote, &request);
        assert_handles_corruption(&bytes, |bytes| decode_vote_request(bytes, MessageKind::PreVote));
        prop_assert_eq!(decode_vote_request(bytes, MessageKind::PreVote), Ok((envelope, request)));
    }

    #[test]
    fn a_transfer_request_reads_back_as_written(envelope in envelopes(), vote in votes_of(true), to: u64, last in maybe_log_ids()) {
        let request = TransferLeaderRequest::new(vote, to, last);
        let bytes = transfer_request(envelope, &request);
        assert_handles_corruption(&bytes, decode_transfer_request);
        prop_assert_eq!(decode_transfer_request(bytes), Ok((envelope, request)));
    }

    #[test]
    fn an_append_request_reads_back_as_written(envelope in envelopes(), request in append_requests()) {
        let bytes = append_request(envelope, KIND_APPEND, request.clone()).into_bytes();
        assert_handles_corruption(&bytes, |bytes| decode_append_request(bytes, KIND_APPEND));
        let (envelope_in, request_in) = decode_append_request(bytes, KIND_APPEND).expect("the encoding is valid");
        prop_assert_eq!(envelope_in, envelope);
        prop_assert_eq!(request_in.vote, request.vote);
        prop_assert_eq!(request_in.prev_log_id, request.prev_log_id);
        prop_assert_eq!(request_in.leader_commit, request.leader_commit);
        prop_assert!(same(&request_in.entries, &request.entries));
    }

    #[test]
    fn responses_read_back_as_written(vote in votes(), other in votes(), at in log_ids(), last in maybe_log_ids(), granted: bool) {
        let response = VoteResponse::new(vote, last, granted);
        let bytes = vote_response(MessageKind::Vote, &response);
        assert_handles_corruption(&bytes, |bytes| decode_vote_response(bytes, MessageKind::Vote));
        prop_assert_eq!(decode_vote_response(bytes, MessageKind::Vote), Ok(response));

        for response in [Ok(last), Err(AppendError::Conflict { log_id: at, hint: None }), Err(AppendError::HigherVote(vote))] {
            let bytes = append_response(KIND_APPEND, &response);
            assert_handles_corruption(&bytes, |bytes| decode_append_response(bytes, KIND_APPEND));
            prop_assert_eq!(decode_append_response(bytes, KIND_APPEND), Ok(response));
        }

        let changed = TransferLeaderError::VoteChanged { expected: vote, actual: other };
        let missing = TransferLeaderError::LogNotFlushed { expected: Some(at), actual: last };
        for response in [Ok(()), Err(changed), Err(missing)] {
            let bytes = transfer_response(&response);
            assert_handles_corruption(&bytes, decode_transfer_response);
            prop_assert_eq!(decode_transfer_response(bytes), Ok(response));
        }
    }

    #[test]
    fn decoding_arbitrary_bytes_does_not_panic(tail: Vec<u8>, kind in 1u8..6, honest: bool) {
        let bytes = if honest { [&[VERSION, kind], tail.as_slice()].concat() } else { tail };
        let bytes = Bytes::from(bytes);
        let _ = decode_append_request(bytes.clone(), kind);
        let _ = decode_append_response(bytes.clone(), kind);
        let _ = decode_transfer_request(bytes.clone());
        let _ = decode_transfer_response(bytes.clone());
        if let Some(kind) = MessageKind::from_code(kind) {
            let _ = decode_vote_request(bytes.clone(), kind);
            let _ = decode_vote_response(bytes, kind);
        }
    }
}

const ENVELOPE: Envelope = Envelope { group: GroupId(1), from: ReplicaId(2), to: ReplicaId(3) };

fn command(term: u64, index: u64, bytes: &'static [u8]) -> RaftEntry {
    let command = Command::from(Bytes::from_static(bytes));
    RaftEntry::new(to_raft_log_id(LogId { term, index }), EntryPayload::Normal(command))
}

fn with_entries(entries: Vec<RaftEntry>) -> AppendEntriesRequest<RaftTypes> {
    AppendEntriesRequest { vote: RaftVote::new_committed(5, 2), prev_log_id: None, entries, leader_commit: None }
}

#[test]
fn a_newer_message_is_rejected_with_both_versions() {
    let error = decode_transfer_request(Bytes::from_static(&[9, 4])).expect_err("version 9");
    assert_eq!(error.to_string(), "message has version 9, this build reads version 1");
}

#[test]
fn a_message_of_another_kind_is_rejected() {
    let bytes = append_request(ENVELOPE, KIND_APPEND, with_entries(Vec::new())).into_bytes();
    let heartbeat = MessageKind::Heartbeat.code();
    let error = decode_append_request(bytes, heartbeat).expect_err("it is an append request");
    assert_eq!(error, MessageError::Kind { found: 5, expected: 3 });
}

#[test]
fn entries_with_a_gap_or_a_decreasing_term_are_rejected() {
    for (second_term, second_index) in [(5, 2), (5, 0), (4, 1)] {
        let request = with_entries(vec![command(5, 0, b"a"), command(second_term, second_index, b"b")]);
        let bytes = append_request(ENVELOPE, KIND_APPEND, request).into_bytes();
        let error = decode_append_request(bytes, KIND_APPEND).expect_err("the entries are not contiguous");
        assert_eq!(error, MessageError::Malformed("entries with a gap"));
    }
}

#[test]
fn a_heartbeat_with_entries_is_rejected() {
    let heartbeat = MessageKind::Heartbeat.code();
    let bytes = append_request(ENVELOPE, heartbeat, with_entries(vec![command(5, 0, b"a")])).into_bytes();
    assert_eq!(
        decode_append_request(bytes, heartbeat).expect_err("entries"),
        MessageError::Malformed("a heartbeat with entries")
    );
}

#[test]
fn an_unknown_entry_kind_is_rejected_and_named() {
    let mut bytes = append_request(ENVELOPE, KIND_APPEND, with_entries(vec![command(5, 0, b"")])).into_bytes().to_vec();
    let row = bytes.len() - ENTRY_ROW_BYTES;
    bytes[row] = 9;
    let error = decode_append_request(bytes.into(), KIND_APPEND).expect_err("kind 9");
    assert!(error.to_string().contains("kind 9"), "{error}");
}

#[test]
fn bodies_are_neither_copied_into_a_message_nor_out_of_one() {
    let body = Bytes::from(vec![7; 100]);
    let entry =
        RaftEntry::new(to_raft_log_id(LogId { term: 5, index: 0 }), EntryPayload::Normal(Command::from(body.clone())));
    let message = append_request(ENVELOPE, KIND_APPEND, with_entries(vec![entry]));
    assert!(message.parts().any(|part| part.as_ptr() == body.as_ptr()), "the body is a separate part");
    let whole = message.into_bytes();
    let (_, request) = decode_append_request(whole.clone(), KIND_APPEND).expect("the encoding is valid");
    let EntryPayload::Normal(command) = &request.entries[0].payload else { panic!("a command") };
    assert!(whole.as_ptr_range().contains(&command.bytes.as_ptr()), "a slice of the message");
}
