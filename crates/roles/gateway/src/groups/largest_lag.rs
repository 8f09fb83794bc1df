//! The largest lag among a reader's shards, with few reads.
//!
//! A shard's lag is at most the age of its checkpoint, and at most the time since a read found nothing after that
//! checkpoint. Only the shards whose bound could change the result are read.

use super::backlog::CONCURRENT_READS;
use super::describe::{Unmeasured, lag};
use crate::gateway::Gateway;
use anabranch_catalog::StreamMap;
use anabranch_lease::Position;
use anabranch_service::RequestContext;
use anabranch_types::{Counter, ShardId, StreamUid, Timestamp};
use futures::future::join_all;
use std::collections::BTreeMap;
use std::time::Duration;

/// A smaller lag can come from a sample of the shards.
const EXACT_FROM: Duration = Duration::from_secs(300);
/// How far a larger lag can be below the true one.
const ERROR_MAX: Duration = Duration::from_secs(30);

/// A shard, and the last counter that a reader has processed in it.
type Place = (StreamUid, ShardId, Counter);

/// What follows a place.
#[derive(Clone, Copy)]
struct Unread {
    /// No unread record arrived earlier.
    since: Timestamp,
    /// Whether a read has found a record of that time.
    is_record: bool,
    /// Whether that read belongs to this round.
    is_fresh: bool,
}

/// The results of earlier reads. Readers at the same place share them.
#[derive(Default)]
pub(super) struct LagReads {
    this_round: BTreeMap<Place, Unread>,
    last_round: BTreeMap<Place, Unread>,
}

impl LagReads {
    /// Forgets the places that no reader had in the round that ends.
    pub fn end_round(&mut self) {
        self.last_round = std::mem::take(&mut self.this_round);
        for unread in self.last_round.values_mut() {
            unread.is_fresh = false;
        }
    }

    /// `None` if no shard has a known lag.
    pub async fn largest_lag(
        &mut self,
        gateway: &Gateway,
        context: &RequestContext,
        map: &StreamMap,
        shards: Vec<Unmeasured>,
    ) -> Option<Duration> {
        let deadline = gateway.deadline(context, gateway.options.read_timeout);
        let context = &RequestContext { account: map.stream.account, deadline, ..context.clone() };
        let now = gateway.now();
        let age = |unread: Unread| Duration::from_millis(now.millis_since(unread.since));

        let positions = shards.into_iter().filter_map(|(progress, position)| Some((progress.shard, position?)));
        let mut shards: Vec<_> =
            positions.map(|(shard, position)| (shard, position, self.recall(map, shard, position))).collect();
        shards.sort_by_key(|(.., unread)| unread.since);

        let mut largest: Option<Duration> = None;
        for some in shards.chunks(CONCURRENT_READS) {
            let bound = age(some[0].2).min(map.stream.retention);
            let is_settled = largest.is_some_and(|largest| bound <= EXACT_FROM.max(largest + ERROR_MAX));
            if is_settled || gateway.time_left(deadline).is_zero() {
                break;
            }

            let mut reads = Vec::new();
            for &(shard, position, known) in some {
                reads.push(lag(gateway, context, map, shard, (!known.is_fresh).then_some(position)));
            }
            for (&(shard, position, known), read) in some.iter().zip(join_all(reads).await) {
                if let Some((place, lag)) = place_of(map, shard, position).zip(read) {
                    let unread = Unread { since: now.minus(lag), is_record: !lag.is_zero(), is_fresh: true };
                    self.this_round.insert(place, unread);
                }
                // A record keeps aging while its shard cannot be read.
                let recalled = known.is_record.then(|| age(known)).or(known.is_fresh.then_some(Duration::ZERO));
                largest = largest.max(read.or(recalled));
            }
        }
        largest
    }

    fn recall(&mut self, map: &StreamMap, shard: ShardId, position: Position) -> Unread {
        if let Some(place) = place_of(map, shard, position)
            && let Some(&known) = self.this_round.get(&place).or(self.last_round.get(&place))
        {
            self.this_round.insert(place, known);
            return known;
        }
        let since = match position {
            Position::Checkpoint(checkpoint) => checkpoint.sequence_number.arrived_before(),
            Position::Timestamp(time) => Some(time),
            Position::Counter(_) | Position::End => None,
        };
        Unread { since: since.unwrap_or(Timestamp::EPOCH), is_record: false, is_fresh: false }
    }
}

fn place_of(map: &StreamMap, shard: ShardId, position: Position) -> Option<Place> {
    let processed = match position {
        Position::Checkpoint(checkpoint) => checkpoint.sequence_number.counter,
        Position::Counter(next) => next.previous(),
        Position::Timestamp(_) | Position::End => return None,
    };
    Some((map.stream.uid, shard, processed))
}
