//! Gives a stopped replica a membership that no majority has agreed on.

use crate::log::codec::{decode_entry, encode_entry, encode_vote, to_raft_log_id};
use crate::machine::replay::BATCH_BYTES;
use crate::raft_types::{Member, RaftEntry, RaftMembership, RaftVote};
use anabranch_types::{NodeId, ReplicaId};
use anabranch_walog::{Done, GroupLog, LogId};
use bytes::Bytes;
use openraft::EntryPayload;
use openraft::entry::RaftEntry as _;
use std::collections::BTreeMap;
use std::io;
use tokio::sync::oneshot;

/// Above the unknown terms of the lost replicas: at two elections a second, one generation's terms last for 15 years.
pub fn first_term_of(generation: u8) -> u64 {
    u64::from(generation) * 1_000_000_000
}

pub(crate) fn sole_member(replica: ReplicaId, node: NodeId) -> io::Result<RaftMembership> {
    let members = BTreeMap::from([(replica.0, Member { node })]);
    RaftMembership::new(vec![[replica.0].into()], members).map_err(io::Error::other)
}

/// Appends an entry that makes `replica` the group's only member. When it starts, it commits every entry in the log.
///
/// `term` must exceed every term of the old group. A log that has reached it is left unchanged, so the call can be
/// repeated. `flushed` is the last entry in the replica's store.
///
/// # Errors
/// The log is full, quarantined or has failed.
pub async fn force_membership(
    log: &GroupLog,
    flushed: Option<LogId>,
    term: u64,
    (replica, node): (ReplicaId, NodeId),
) -> io::Result<()> {
    let state = log.state();
    let logged = state.last.or(state.purged);
    let last = logged.max(flushed);
    if last.is_some_and(|last| last.term >= term) {
        return Ok(());
    }

    if let Some(flushed) = flushed.filter(|_| flushed > logged) {
        // The replica stopped after it had installed a snapshot, and before it had purged its log.
        durable(log, move |log, done| log.truncate_after(state.purged, done)).await?;
        durable(log, move |log, done| log.purge(flushed, done)).await?;
    }

    let vote = encode_vote(&RaftVote::new(term, replica.0));
    durable(log, |log, done| log.save_vote(vote, done)).await?;
    let membership = sole_member(replica, node)?;
    let id = LogId { term, index: last.map_or(0, |last| last.index + 1) };
    let entry = encode_entry(RaftEntry::new(to_raft_log_id(id), EntryPayload::Membership(membership)));
    durable(log, |log, done| log.append_reserved(vec![entry], done)).await
}

/// Cuts the log before the first command that `is_overruled`, among those that are not known to be committed. Call it
/// before [`force_membership`], which would commit that command.
///
/// # Errors
/// The log is unreadable, full or has failed.
pub async fn discard_overruled(
    log: &GroupLog,
    flushed: Option<LogId>,
    is_overruled: impl Fn(&Bytes) -> bool,
) -> io::Result<()> {
    let state = log.state();
    let mut kept = flushed.max(state.committed).max(state.purged);
    while kept < state.last {
        let source = log.clone();
        let next = kept.map_or(0, |kept| kept.index + 1);
        let entries = anabranch_runtime::blocking(move || source.read(next..u64::MAX, BATCH_BYTES)).await;
        let entries = entries.map_err(io::Error::other)?.map_err(io::Error::other)?;
        if entries.is_empty() {
            break;
        }

        for entry in entries {
            let id = entry.id;
            if matches!(decode_entry(entry)?.payload, EntryPayload::Normal(command) if is_overruled(&command.bytes)) {
                return durable(log, move |log, done| log.truncate_after(kept, done)).await;
            }
            kept = Some(id);
        }
    }
    Ok(())
}

async fn durable(log: &GroupLog, request: impl FnOnce(&GroupLog, Done) + Send + 'static) -> io::Result<()> {
    let (done, outcome) = oneshot::channel();
    let log = log.clone();
    let submit = move || request(&log, Box::new(move |result| drop(done.send(result))));
    anabranch_runtime::blocking(submit).await.map_err(io::Error::other)?;
    outcome.await.map_err(io::Error::other)?.map_err(io::Error::other)
}
