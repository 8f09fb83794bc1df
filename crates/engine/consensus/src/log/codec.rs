//! Converts between openraft's types and the bytes in the shared log.
//!
//! Entry kinds: 0 blank, 1 command, 2 membership. Integers are little-endian.
//!
//! ```text
//! vote        version u8 = 1 | term u64 | voted for u64 | committed u8
//! membership  version u8 = 1 | configs u16 | per config: voters u16, replica u64 …
//!             | replicas u16 | per replica: replica u64, node u64
//! ```

use crate::raft_types::{Command, CommittedLeader, Member, RaftEntry, RaftLogId, RaftMembership, RaftVote};
use anabranch_types::NodeId;
use anabranch_walog::{Entry, LogId};
use bytes::{Buf, BufMut, Bytes, BytesMut};
use openraft::EntryPayload;
use openraft::entry::RaftEntry as _;
use std::collections::{BTreeMap, BTreeSet};
use std::io;

const KIND_BLANK: u8 = 0;
pub(crate) const KIND_COMMAND: u8 = 1;
const KIND_MEMBERSHIP: u8 = 2;
const VERSION: u8 = 1;

pub(crate) fn from_raft_log_id(id: &RaftLogId) -> LogId {
    LogId { term: id.leader_id.term, index: id.index }
}

pub(crate) fn to_raft_log_id(id: LogId) -> RaftLogId {
    RaftLogId { leader_id: CommittedLeader::new(id.term), index: id.index }
}

pub(crate) fn encode_entry(entry: RaftEntry) -> Entry {
    let id = from_raft_log_id(&entry.log_id);
    let (kind, body) = match entry.payload {
        EntryPayload::Blank => (KIND_BLANK, Bytes::new()),
        EntryPayload::Normal(command) => (KIND_COMMAND, command.bytes),
        EntryPayload::Membership(membership) => (KIND_MEMBERSHIP, encode_membership(&membership)),
    };
    Entry { id, kind, body }
}

pub(crate) fn decode_entry(entry: Entry) -> io::Result<RaftEntry> {
    let payload = match entry.kind {
        KIND_BLANK if entry.body.is_empty() => EntryPayload::Blank,
        KIND_BLANK => return Err(malformed("blank entry: it has a body")),
        KIND_COMMAND => EntryPayload::Normal(Command::from(entry.body)),
        KIND_MEMBERSHIP => EntryPayload::Membership(decode_membership(entry.body)?),
        kind => return Err(malformed(&format!("entry of unknown kind {kind}"))),
    };
    Ok(RaftEntry::new(to_raft_log_id(entry.id), payload))
}

pub(crate) fn encode_vote(vote: &RaftVote) -> Bytes {
    let mut out = BytesMut::with_capacity(18);
    out.put_u8(VERSION);
    out.put_u64_le(vote.leader_id.term);
    out.put_u64_le(vote.leader_id.voted_for);
    out.put_u8(u8::from(vote.committed));
    out.freeze()
}

pub(crate) fn decode_vote(mut bytes: Bytes) -> io::Result<RaftVote> {
    if bytes.len() != 18 || bytes.get_u8() != VERSION {
        return Err(malformed("vote"));
    }
    let term = bytes.get_u64_le();
    let voted_for = bytes.get_u64_le();
    match bytes.get_u8() {
        0 => Ok(RaftVote::new(term, voted_for)),
        1 => Ok(RaftVote::new_committed(term, voted_for)),
        _ => Err(malformed("vote")),
    }
}

pub(crate) fn encode_membership(membership: &RaftMembership) -> Bytes {
    let mut out = BytesMut::new();
    out.put_u8(VERSION);
    let configs = membership.get_joint_config();
    out.put_u16_le(count(configs.len()));
    for config in configs {
        out.put_u16_le(count(config.len()));
        config.iter().for_each(|replica| out.put_u64_le(*replica));
    }
    let members: Vec<_> = membership.nodes().collect();
    out.put_u16_le(count(members.len()));
    for (replica, member) in members {
        out.put_u64_le(*replica);
        out.put_u64_le(member.node.0);
    }
    out.freeze()
}

pub(crate) fn decode_membership(mut bytes: Bytes) -> io::Result<RaftMembership> {
    let short = || malformed("membership");
    let version = bytes.try_get_u8().map_err(|_| short())?;
    if version != VERSION {
        return Err(io::Error::new(
            io::ErrorKind::InvalidData,
            format!("membership has version {version}, this build reads version {VERSION}"),
        ));
    }

    let mut configs = Vec::new();
    for _ in 0..bytes.try_get_u16_le().map_err(|_| short())? {
        let mut config = BTreeSet::new();
        for _ in 0..bytes.try_get_u16_le().map_err(|_| short())? {
            let replica = bytes.try_get_u64_le().map_err(|_| short())?;
            // Strict order rules out duplicates and gives each membership one encoding.
            if config.last().is_some_and(|last| *last >= replica) {
                return Err(malformed("membership: voters out of order"));
            }
            config.insert(replica);
        }
        configs.push(config);
    }

    let mut members = BTreeMap::new();
    for _ in 0..bytes.try_get_u16_le().map_err(|_| short())? {
        let replica = bytes.try_get_u64_le().map_err(|_| short())?;
        let node = NodeId(bytes.try_get_u64_le().map_err(|_| short())?);
        if members.last_key_value().is_some_and(|(last, _)| *last >= replica) {
            return Err(malformed("membership: replicas out of order"));
        }
        members.insert(replica, Member { node });
    }

    if bytes.has_remaining() {
        return Err(short());
    }
    if configs.is_empty() && members.is_empty() {
        return Ok(RaftMembership::default());
    }
    if configs.iter().any(BTreeSet::is_empty) {
        return Err(malformed("membership: no voters"));
    }
    RaftMembership::new(configs, members).map_err(|error| malformed(&error.to_string()))
}

fn count(n: usize) -> u16 {
    u16::try_from(n).expect("a group has few replicas")
}

fn malformed(what: &str) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, format!("malformed {what}"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn a_blank_entry_with_a_body_is_rejected() {
        let entry = |body| Entry { id: LogId { term: 1, index: 2 }, kind: KIND_BLANK, body };
        assert!(decode_entry(entry(Bytes::new())).is_ok());
        assert!(decode_entry(entry(Bytes::from_static(b"x"))).is_err());
    }

    #[test]
    fn a_membership_with_an_empty_set_of_voters_is_rejected() {
        let error = decode_membership(Bytes::from_static(&[1, 1, 0, 0, 0, 0, 0])).expect_err("no voters");
        assert_eq!(error.to_string(), "malformed membership: no voters");
    }

    proptest! {
        #[test]
        fn a_vote_reads_back_as_written(term: u64, replica: u64, committed: bool) {
            let vote = if committed { RaftVote::new_committed(term, replica) } else { RaftVote::new(term, replica) };
            prop_assert_eq!(decode_vote(encode_vote(&vote)).expect("the encoding is valid"), vote);
        }

        #[test]
        fn a_membership_reads_back_as_written(voters in prop::collection::btree_set(1u64..99, 1..6), joint: bool) {
            let members: BTreeMap<u64, Member> = voters.iter().map(|r| (*r, Member { node: NodeId(r + 7) })).collect();
            let configs = if joint { vec![voters.clone(), voters.clone()] } else { vec![voters.clone()] };
            let membership = RaftMembership::new(configs, members).expect("valid");
            let bytes = encode_membership(&membership);
            for cut in 0..bytes.len() {
                prop_assert!(decode_membership(bytes.slice(..cut)).is_err());
            }
            prop_assert_eq!(decode_membership(bytes).expect("the encoding is valid"), membership);
        }

        #[test]
        fn a_membership_with_a_duplicate_replica_is_rejected(voters in prop::collection::btree_set(1u64..99, 2..6)) {
            let members = voters.iter().map(|r| (*r, Member { node: NodeId(r + 7) })).collect::<BTreeMap<_, _>>();
            let bytes = encode_membership(&RaftMembership::new(vec![voters.clone()], members).expect("valid"));
            let members_at = 1 + 2 + 2 + 8 * voters.len() + 2;
            for (first, step) in [(1 + 2 + 2, 8), (members_at, 16)] {
                let mut bytes = bytes.to_vec();
                bytes.copy_within(first..first + 8, first + step);
                prop_assert!(decode_membership(bytes.into()).is_err());
            }
        }

        #[test]
        fn decoding_arbitrary_bytes_does_not_panic(bytes: Vec<u8>) {
            let _ = decode_membership(Bytes::from(bytes.clone()));
            let _ = decode_vote(Bytes::from(bytes));
        }
    }
}
