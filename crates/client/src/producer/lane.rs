//! The records of one range of hash keys: waiting, in flight, or to be sent again.

use super::batcher::Identity;
use super::{Retry, Stored, UserRecord};
use crate::Error;
use crate::aggregation::{has_magic, hash_key, part_bytes};
use anabranch_types::{HashKey, Monotonic, SequenceNumber};
use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

/// The deduplication window of a busy cluster, two minutes, less the time that a resend may take.
const RESEND_WINDOW: Duration = Duration::from_secs(100);
/// The pause after a failed round. It doubles up to five times.
const PAUSE: Duration = Duration::from_millis(50);

/// A record without a result.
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
    /// Records with a caller's identity stay single, because an aggregate has only one. So do records without a key,
    /// because consumers need the key of each part, and aggregates, because consumers unpack only once.
    pub fn can_aggregate(&self) -> bool {
        self.identity.is_none() && !self.record.partition_key.is_empty() && !has_magic(&self.record.data)
    }

    /// The keys by which it is ordered: its hash key and, if that is explicit, also the hash of its partition key.
    pub fn keys(&self) -> impl Iterator<Item = HashKey> + use<T> {
        let of_partition_key = self.record.explicit_hash_key.map(|_| hash_key(&self.record.partition_key));
        std::iter::once(self.hash).chain(of_partition_key)
    }

    /// When its resends must stop, because the cluster may have forgotten the first attempt and would store it twice. A
    /// caller that sets a longer retry time accepts that risk.
    pub fn resends_end_at(&self, retry: Retry) -> Monotonic {
        match (self.unconfirmed_since, retry) {
            (Some(since), Retry::For(limit)) => since.plus(limit.max(RESEND_WINDOW)),
            _ => Monotonic::MAX,
        }
    }
}

/// A sequence number. Most are never read, and their digits cost more than the rest of a result.
#[derive(Debug, Clone)]
pub(super) enum Number {
    Text(Arc<str>),
    Parsed(SequenceNumber),
}

impl Number {
    pub fn into_text(self) -> Arc<str> {
        match self {
            Number::Text(text) => text,
            Number::Parsed(number) => number.into(),
        }
    }
}

/// A [`Stored`] that no caller has asked for yet.
#[derive(Debug, Clone)]
pub(super) struct Location {
    pub shard_id: Arc<str>,
    pub number: Number,
    pub sub_sequence_number: u64,
}

impl Location {
    pub fn into_stored(self) -> Stored {
        let Location { shard_id, number, sub_sequence_number } = self;
        Stored { shard_id, sequence_number: number.into_text(), sub_sequence_number }
    }
}

/// The server's response to one entry.
pub(super) enum Outcome {
    Stored(Arc<str>, Number),
    Failed(Error),
    /// It may have been written.
    Unknown(Error),
    /// Not written, because an earlier entry with its key failed.
    Blocked,
}

/// What the server stores as one record: a single record, or an aggregate of several.
pub(super) struct Entry {
    /// How many of the round's records it holds.
    pub count: usize,
    pub outcome: Option<Outcome>,
}

/// Entries that a lane has sent together.
pub(super) struct Round<T> {
    /// The number of the first entry. The others follow without gaps.
    pub first_number: u64,
    /// In the order of their entries.
    pub records: Vec<Pending<T>>,
    pub entries: Vec<Entry>,
    pub outcomes_missing: usize,
    pub sent_at: Monotonic,
}

pub(super) struct Lane<T> {
    /// Its first hash key.
    pub start: HashKey,
    /// Whether a reshard has moved its boundaries. It then starts only resends.
    pub is_retiring: bool,
    pub waiting: VecDeque<Pending<T>>,
    pub waiting_bytes: usize,
    /// The rounds in flight, oldest first.
    pub rounds: VecDeque<Round<T>>,
    /// Whether an entry of those rounds was not stored.
    pub has_failure: bool,
    /// The records of each entry that must be sent again.
    pub resends: VecDeque<Vec<Pending<T>>>,
    /// A lower bound of the numbers that the producer's own writer has given to `rounds` and `resends`.
    pub numbered_from: u64,
    pub failed_rounds: u32,
    pub paused_until: Monotonic,
    /// When a round last stored a record.
    pub stored_at: Monotonic,
}

impl<T> Lane<T> {
    pub fn new(start: HashKey) -> Self {
        Lane {
            start,
            is_retiring: false,
            waiting: VecDeque::new(),
            waiting_bytes: 0,
            rounds: VecDeque::new(),
            has_failure: false,
            resends: VecDeque::new(),
            numbered_from: 0,
            failed_rounds: 0,
            paused_until: Monotonic::ZERO,
            stored_at: Monotonic::ZERO,
        }
    }

    pub fn pop(&mut self) -> Option<Pending<T>> {
        self.waiting.pop_front().inspect(|pending| self.waiting_bytes -= part_bytes(&pending.record))
    }

    /// The record to send next.
    pub fn first(&self) -> Option<&Pending<T>> {
        self.resends.front().map_or(self.waiting.front(), |entry| entry.first())
    }

    /// Removes the record to send next, with the others of its entry.
    pub fn pop_first(&mut self) -> Option<Vec<Pending<T>>> {
        self.resends.pop_front().or_else(|| self.pop().map(|pending| vec![pending]))
    }

    /// Whether an entry was sent and has no final result.
    pub fn has_entries(&self) -> bool {
        !self.rounds.is_empty() || !self.resends.is_empty()
    }

    /// Sets when the next round may start.
    pub fn pause_after_round(&mut self, has_failed: bool, now: Monotonic) {
        if has_failed {
            self.paused_until = now + PAUSE * (1 << self.failed_rounds.min(5));
            self.failed_rounds = self.failed_rounds.saturating_add(1);
        } else {
            self.paused_until = now;
            self.failed_rounds = 0;
        }
    }

    /// Lets the records of the aggregates among the resends wait as new ones. Those that were written will repeat.
    pub fn unpack_resends(&mut self) {
        let (aggregates, single): (Vec<_>, _) = self.resends.drain(..).partition(|entry| entry.len() > 1);
        self.requeue(single, aggregates.into_iter().flatten().collect());
    }

    /// Takes back the unwritten part of a round. Resends keep their entries and identities. Misrouted records wait
    /// again as new ones, in their original order.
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
