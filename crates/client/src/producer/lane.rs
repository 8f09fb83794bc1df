//! The records of one range of hash keys: waiting, in flight, or to be sent again.

use super::batcher::Identity;
use super::{Retry, UserRecord};
use crate::Error;
use crate::aggregation::{hash_key, part_bytes};
use anabranch_types::{HashKey, Monotonic};
use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

/// The deduplication window of a busy cluster, two minutes, less the time that a resend may take.
const RESEND_WINDOW: Duration = Duration::from_secs(100);

pub(super) struct Pending<T> {
    /// Increases with each record.
    pub id: u64,
    pub record: UserRecord,
    /// The caller's, or else set on the first record of an entry when that is first sent.
    pub identity: Option<Identity>,
    pub hash: HashKey,
    pub put_at: Monotonic,
    /// The start of its first failed attempt.
    pub failing_since: Option<Monotonic>,
    /// The start of its first attempt with an unknown outcome. Set on the first record of an entry.
    pub unconfirmed_since: Option<Monotonic>,
    pub waiter: T,
}

impl<T> Pending<T> {
    /// An aggregate has one identity, and consumers need the key of each of its parts.
    pub fn can_aggregate(&self) -> bool {
        self.identity.is_none() && !self.record.partition_key.is_empty()
    }

    /// The record stays behind the earlier ones with its hash key, and those with its partition key.
    pub fn keys(&self) -> impl Iterator<Item = HashKey> + use<T> {
        let of_partition_key = self.record.explicit_hash_key.map(|_| hash_key(&self.record.partition_key));
        std::iter::once(self.hash).chain(of_partition_key)
    }

    /// From when a resend could store the record twice. A longer retry time is the caller's choice of that risk.
    pub fn resends_end_at(&self, retry: Retry) -> Monotonic {
        match (self.unconfirmed_since, retry) {
            (Some(since), Retry::For(limit)) => since.plus(limit.max(RESEND_WINDOW)),
            _ => Monotonic::MAX,
        }
    }
}

pub(super) enum Outcome {
    Stored(Arc<str>, Arc<str>),
    Failed(Error),
    /// It may have been written.
    Unknown(Error),
    /// Not written, because an earlier entry with its key failed.
    Blocked,
}

pub(super) struct Round<T> {
    /// The number of the first entry. The others follow without gaps.
    pub first_number: u64,
    pub records: Vec<Pending<T>>,
    /// Each entry's number of records, and its outcome.
    pub entries: Vec<(usize, Option<Outcome>)>,
    pub outcomes_missing: usize,
    pub sent_at: Monotonic,
    /// When its last outcome arrived.
    pub completed_at: Option<Monotonic>,
}

pub(super) struct Lane<T> {
    pub start: HashKey,
    pub waiting: VecDeque<Pending<T>>,
    pub waiting_bytes: usize,
    pub round: Option<Round<T>>,
    /// The records of each entry that must be sent again.
    pub resends: VecDeque<Vec<Pending<T>>>,
    /// No entry of `round` or `resends` has a lower number of the producer's own writer.
    pub numbered_from: u64,
    pub failed_rounds: u32,
    pub paused_until: Monotonic,
    /// When a round last stored a record.
    pub stored_at: Monotonic,
    /// The shard that last throttled it, until it has nothing to resend.
    pub throttled_by: Option<String>,
}

impl<T> Lane<T> {
    pub fn new(start: HashKey) -> Self {
        Lane {
            start,
            waiting: VecDeque::new(),
            waiting_bytes: 0,
            round: None,
            resends: VecDeque::new(),
            numbered_from: 0,
            failed_rounds: 0,
            paused_until: Monotonic::ZERO,
            stored_at: Monotonic::ZERO,
            throttled_by: None,
        }
    }

    pub fn pop(&mut self) -> Option<Pending<T>> {
        self.waiting.pop_front().inspect(|pending| self.waiting_bytes -= part_bytes(&pending.record))
    }

    /// The record to send next.
    pub fn first(&self) -> Option<&Pending<T>> {
        self.resends.front().map_or(self.waiting.front(), |entry| entry.first())
    }

    /// Removes that record, with the others of its entry.
    pub fn pop_first(&mut self) -> Option<Vec<Pending<T>>> {
        self.resends.pop_front().or_else(|| self.pop().map(|pending| vec![pending]))
    }

    /// Whether an entry was sent and has no final result.
    pub fn has_entries(&self) -> bool {
        self.round.is_some() || !self.resends.is_empty()
    }

    /// Takes back the unwritten part of a round.
    pub fn requeue(&mut self, resends: Vec<Vec<Pending<T>>>, misrouted: Vec<Pending<T>>) {
        resends.into_iter().rev().for_each(|entry| self.resends.push_front(entry));
        if !misrouted.is_empty() {
            self.waiting_bytes += misrouted.iter().map(|pending| part_bytes(&pending.record)).sum::<usize>();
            self.waiting.extend(misrouted.into_iter().map(|pending| Pending {
                identity: None,
                unconfirmed_since: None,
                ..pending
            }));
            self.waiting.make_contiguous().sort_by_key(|pending| pending.id);
        }
    }
}
