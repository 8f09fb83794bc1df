//! Collects the server's outcome for each entry of a round, and settles the round once it has them all.

use super::Batcher;
use crate::producer::lane::{Entry, Location, Number, Outcome, Pending, Round};
use crate::proto::{ProduceFailed, ProduceResponse, ProduceStoredRange};
use crate::{Error, ErrorKind};
use anabranch_types::{Monotonic, SequenceNumber};
use std::sync::Arc;

/// The code with which the server rejects a number that its writer has settled.
const NUMBER_SETTLED: &str = "NumberSettledException";
/// The code with which it rejects an aggregate whose keys are in several shards.
const OUTSIDE_SHARD: &str = "OutsideShardException";

/// What becomes of the records of one entry.
enum Verdict {
    Stored {
        shard_id: Arc<str>,
        number: Number,
    },
    /// They fail permanently.
    Failed(Error),
    /// The entry is sent again after a pause.
    Retry(Error),
    /// The entry only waited behind a failed one, and is sent again with it.
    Blocked,
    /// The entry is sent again under a new identity. The server has forgotten whether it has the old one, and storing a
    /// record twice is better than losing it.
    Renumber,
    /// A reshard has divided the aggregate's keys, so its records are packed again.
    Misrouted,
}

/// The records of settled rounds that must be sent again.
struct Unwritten<T> {
    resends: Vec<Vec<Pending<T>>>,
    misrouted: Vec<Pending<T>>,
    /// When the first of those rounds with a failure was sent.
    failing_since: Option<Monotonic>,
}

impl<T> Batcher<T> {
    /// Applies a message of the server. Returns the numbers of the failures to acknowledge before the next batch.
    pub fn receive(&mut self, response: ProduceResponse) -> Vec<u64> {
        if let Some(granted) = response.credits {
            self.credits.add(granted.records, granted.bytes);
            self.is_starved = false;
        }
        self.follow_shards(&response.shard_starts);

        for stored in response.stored {
            let number = Number::Text(stored.sequence_number.into());
            self.set_outcome(stored.number, Outcome::Stored(stored.shard_id.into(), number));
        }
        for range in response.stored_ranges {
            self.receive_range(range);
        }

        let mut to_acknowledge = Vec::new();
        for failed in response.failed {
            if failed.blocked_by.is_none() {
                to_acknowledge.push(failed.number);
            }
            self.set_outcome(failed.number, outcome_of(failed));
        }
        to_acknowledge
    }

    /// The entries of a range have consecutive counters in one shard.
    fn receive_range(&mut self, range: ProduceStoredRange) {
        let shard_id = Arc::<str>::from(range.shard_id);
        let mut next = SequenceNumber::parse(&range.first_sequence_number);
        for number in range.numbers {
            let outcome = match &next {
                Ok(own) => Outcome::Stored(Arc::clone(&shard_id), Number::Parsed(*own)),
                Err(_) => {
                    Outcome::Failed(Error::new(ErrorKind::Other, "the server returned an invalid sequence number"))
                }
            };
            self.set_outcome(number, outcome);
            next = next.map(|own| SequenceNumber { counter: own.counter.next(), ..own });
        }
    }

    /// Ignores a number that is not in flight, or has an outcome already.
    fn set_outcome(&mut self, number: u64, outcome: Outcome) {
        let Some((&first_number, &start)) = self.rounds.range(..=number).next_back() else { return };
        let index = self.lane_of(start);
        let lane = &mut self.lanes[index];
        let Some(round) = lane.rounds.iter_mut().find(|round| round.first_number == first_number) else { return };
        if let Some(entry) = round.entries.get_mut((number - first_number) as usize)
            && entry.outcome.is_none()
        {
            lane.has_failure |= !matches!(outcome, Outcome::Stored(..));
            entry.outcome = Some(outcome);
            round.outcomes_missing -= 1;
        }
    }

    /// Ends the lane's oldest rounds that have all their outcomes. After a failure it waits for all rounds, so that the
    /// resends keep their order.
    pub(super) fn settle(&mut self, index: usize, now: Monotonic) {
        let lane = &mut self.lanes[index];
        let complete = lane.rounds.iter().take_while(|round| round.outcomes_missing == 0).count();
        if complete == 0 || (lane.has_failure && complete < lane.rounds.len()) {
            return;
        }
        lane.has_failure = false;
        let rounds: Vec<_> = lane.rounds.drain(..complete).collect();
        // Only new records follow another round, and their numbers are their identities.
        lane.numbered_from = lane.rounds.front().map_or(lane.numbered_from, |round| round.first_number);

        let mut unwritten = Unwritten { resends: Vec::new(), misrouted: Vec::new(), failing_since: None };
        for round in rounds {
            self.rounds.remove(&round.first_number);
            self.settle_round(index, round, &mut unwritten, now);
        }

        let Unwritten { mut resends, mut misrouted, failing_since } = unwritten;
        for pending in resends.iter_mut().flatten().chain(&mut misrouted) {
            pending.failing_since = pending.failing_since.or(failing_since);
            self.metrics.records_retried += 1;
        }
        self.lanes[index].requeue(resends, misrouted);
        self.lanes[index].pause_after_round(failing_since.is_some(), now);
    }

    /// Gives each record of a complete round its result, or adds it to `unwritten`.
    fn settle_round(&mut self, index: usize, round: Round<T>, unwritten: &mut Unwritten<T>, now: Monotonic) {
        let mut records = round.records.into_iter();
        for Entry { count, outcome } in round.entries {
            if matches!(outcome, Some(Outcome::Unknown(_))) {
                records.as_mut_slice()[0].unconfirmed_since.get_or_insert(round.sent_at);
            }
            let entry = records.by_ref().take(count);
            match self.verdict(outcome) {
                Verdict::Stored { shard_id, number } => {
                    self.lanes[index].stored_at = now;
                    self.metrics.last_error.take_if(|_| unwritten.failing_since.is_none());
                    // The parts of an aggregate share the digits.
                    let number = if count > 1 { Number::Text(number.into_text()) } else { number };
                    self.finish_stored(entry, &shard_id, &number, now);
                }
                Verdict::Failed(error) => entry.for_each(|pending| self.finish(pending, Err(error.clone()))),
                Verdict::Retry(error) => {
                    self.metrics.last_error = Some(error);
                    unwritten.failing_since.get_or_insert(round.sent_at);
                    unwritten.resends.push(entry.collect());
                }
                Verdict::Blocked => unwritten.resends.push(entry.collect()),
                Verdict::Renumber => {
                    let mut entry: Vec<_> = entry.collect();
                    entry[0].identity = None;
                    unwritten.resends.push(entry);
                }
                Verdict::Misrouted => {
                    self.metrics.aggregates_misrouted += 1;
                    unwritten.failing_since.get_or_insert(round.sent_at);
                    unwritten.misrouted.extend(entry);
                }
            }
        }
    }

    fn verdict(&self, outcome: Option<Outcome>) -> Verdict {
        match outcome {
            Some(Outcome::Stored(shard_id, number)) => Verdict::Stored { shard_id, number },
            Some(Outcome::Failed(error)) if error.code() == Some(NUMBER_SETTLED) => Verdict::Renumber,
            Some(Outcome::Failed(error)) if error.code() == Some(OUTSIDE_SHARD) => Verdict::Misrouted,
            Some(Outcome::Failed(error) | Outcome::Unknown(error)) => {
                if self.config.retry.applies_to(&error) {
                    Verdict::Retry(error)
                } else {
                    Verdict::Failed(error)
                }
            }
            Some(Outcome::Blocked) | None => Verdict::Blocked,
        }
    }

    fn finish_stored(
        &mut self,
        entry: impl Iterator<Item = Pending<T>>,
        shard_id: &Arc<str>,
        number: &Number,
        now: Monotonic,
    ) {
        self.stored_at = now;
        self.metrics.kinesis_records_stored += 1;
        for (sub_sequence_number, pending) in (0..).zip(entry) {
            let shard_id = Arc::clone(shard_id);
            self.finish(pending, Ok(Location { shard_id, number: number.clone(), sub_sequence_number }));
        }
    }
}

fn outcome_of(failed: ProduceFailed) -> Outcome {
    if failed.blocked_by.is_some() {
        return Outcome::Blocked;
    }
    let error = Error::from(failed.error.unwrap_or_default());
    if error.kind() == ErrorKind::UnknownOutcome { Outcome::Unknown(error) } else { Outcome::Failed(error) }
}
