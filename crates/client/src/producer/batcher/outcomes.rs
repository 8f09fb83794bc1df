//! Collects the server's outcome for each entry of a round, and settles the round once it has them all.

use super::Batcher;
use crate::producer::Stored;
use crate::producer::lane::{Entry, Outcome, Pending};
use crate::producer::progress::throttling_shard;
use crate::{Error, ErrorKind, latest};
use anabranch_proto::latest::{ProduceFailed, ProduceResponse, ProduceStoredRange};
use anabranch_types::{Monotonic, SequenceNumber};
use std::sync::Arc;

/// The code with which the server rejects a number that its writer has settled.
const NUMBER_SETTLED: &str = "NumberSettledException";

/// What becomes of the records of one entry.
enum Verdict {
    Stored {
        shard_id: Arc<str>,
        sequence_number: Arc<str>,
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
    /// A reshard put the aggregate into a shard that does not cover all its keys. Consumers drop it, so its records are
    /// packed again.
    Misrouted,
}

impl<T> Batcher<T> {
    /// Applies a message of the server. Returns the numbers of the failures to acknowledge before the next batch.
    pub fn receive(&mut self, response: ProduceResponse) -> Vec<u64> {
        if let Some(granted) = response.credits {
            self.credits.add(granted.records, granted.bytes);
            self.is_starved = false;
        }

        for stored in response.stored {
            self.set_outcome(stored.number, Outcome::Stored(stored.shard_id.into(), stored.sequence_number.into()));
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
                Ok(own) => Outcome::Stored(Arc::clone(&shard_id), (*own).into()),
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
        if let Outcome::Stored(shard_id, _) = &outcome {
            self.progress.note_stored(shard_id);
        }

        let Some((_, lane)) = self.rounds.range(..=number).next_back() else { return };
        let Some(round) = &mut self.lanes[*lane].round else { return };
        if let Some(entry) = round.entries.get_mut((number - round.first_number) as usize)
            && entry.outcome.is_none()
        {
            entry.outcome = Some(outcome);
            round.outcomes_missing -= 1;
        }
    }

    /// Settles the lane's round if it has all its outcomes. A round with an aggregate in an unknown shard first waits
    /// for a new list of shards, until its records time out.
    pub(super) fn settle_if_complete(&mut self, index: usize, now: Monotonic) {
        let Some(round) = self.lanes[index].round.as_mut().filter(|round| round.outcomes_missing == 0) else { return };
        round.completed_at.get_or_insert(now);

        let is_resolved = round.entries.iter().all(|entry| match &entry.outcome {
            Some(Outcome::Stored(shard_id, _)) if entry.count > 1 => self.shards.contains_key(&**shard_id),
            _ => true,
        });
        if is_resolved || self.has_expired(index, now) {
            self.settle(index, &self.timed_out(), now);
        }
    }

    /// Ends a lane's complete round. Each record gets its result, or returns to the lane. An aggregate in an unknown
    /// shard fails with `unresolved`.
    pub(super) fn settle(&mut self, index: usize, unresolved: &Error, now: Monotonic) {
        let Some(round) = self.lanes[index].round.take() else { return };
        self.rounds.remove(&round.first_number);

        let mut records = round.records.into_iter();
        let mut resends: Vec<Vec<Pending<T>>> = Vec::new();
        let mut misrouted = Vec::new();
        let mut has_failed = false;
        for Entry { count, outcome } in round.entries {
            if matches!(outcome, Some(Outcome::Unknown(_))) {
                records.as_mut_slice()[0].unconfirmed_since.get_or_insert(round.sent_at);
            }
            let verdict = self.verdict(outcome, &records.as_slice()[..count], unresolved);
            let entry = records.by_ref().take(count);
            match verdict {
                Verdict::Stored { shard_id, sequence_number } => {
                    self.lanes[index].stored_at = now;
                    self.metrics.last_error.take_if(|_| !has_failed);
                    self.finish_stored(entry, &shard_id, &sequence_number, now);
                }
                Verdict::Failed(error) => entry.for_each(|pending| self.finish(pending, Err(error.clone()))),
                Verdict::Retry(error) => {
                    if let Some(shard_id) = throttling_shard(&error) {
                        self.lanes[index].throttled_by = Some(shard_id);
                    }
                    self.metrics.last_error = Some(error);
                    has_failed = true;
                    resends.push(entry.collect());
                }
                Verdict::Blocked => resends.push(entry.collect()),
                Verdict::Renumber => {
                    let mut entry: Vec<_> = entry.collect();
                    entry[0].identity = None;
                    resends.push(entry);
                }
                Verdict::Misrouted => {
                    self.metrics.aggregates_misrouted += 1;
                    has_failed = true;
                    misrouted.extend(entry);
                }
            }
        }

        for pending in resends.iter_mut().flatten().chain(&mut misrouted) {
            pending.failing_since = pending.failing_since.or(has_failed.then_some(round.sent_at));
            self.metrics.records_retried += 1;
        }
        let lane = &mut self.lanes[index];
        lane.requeue(resends, misrouted);
        lane.throttled_by.take_if(|_| lane.resends.is_empty());
        lane.pause_after_round(has_failed, now);
    }

    fn verdict(&self, outcome: Option<Outcome>, records: &[Pending<T>], unresolved: &Error) -> Verdict {
        match outcome {
            Some(Outcome::Stored(shard_id, sequence_number)) if records.len() == 1 => {
                Verdict::Stored { shard_id, sequence_number }
            }
            Some(Outcome::Stored(shard_id, sequence_number)) => match self.shards.get(&*shard_id) {
                Some(range) if records.iter().all(|record| range.contains(record.hash)) => {
                    Verdict::Stored { shard_id, sequence_number }
                }
                Some(_) => Verdict::Misrouted,
                None => Verdict::Failed(unresolved.clone()),
            },
            Some(Outcome::Failed(error)) if error.code() == Some(NUMBER_SETTLED) => Verdict::Renumber,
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
        sequence_number: &Arc<str>,
        now: Monotonic,
    ) {
        self.stored_at = now;
        self.metrics.kinesis_records_stored += 1;
        for (sub_sequence_number, pending) in (0..).zip(entry) {
            let shard_id = Arc::clone(shard_id);
            let sequence_number = Arc::clone(sequence_number);
            self.finish(pending, Ok(Stored { shard_id, sequence_number, sub_sequence_number }));
        }
    }
}

fn outcome_of(failed: ProduceFailed) -> Outcome {
    if failed.blocked_by.is_some() {
        return Outcome::Blocked;
    }
    let error = latest::error(&failed.error.unwrap_or_default());
    if error.kind() == ErrorKind::UnknownOutcome { Outcome::Unknown(error) } else { Outcome::Failed(error) }
}
