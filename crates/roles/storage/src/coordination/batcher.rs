//! Group commit for coordination writes: waiting requests share an entry, which starts when the [`Pipeline`] allows it.
//!
//! An expensive request needs a [`Turn`] and gets an entry of its own, so a cheap one waits for at most one of them.

use super::turns::Turn;
use crate::error::{corrupt, unknown};
use crate::hosted_group::HostedGroup;
use anabranch_cluster::NodeError;
use anabranch_consensus::Pipeline;
use anabranch_coordination::{Claim, Entry, EntryVersion, Executed, Request, State, Unapplied, decode};
use bytes::Bytes;
use futures::stream::FuturesUnordered;
use futures::{FutureExt, StreamExt};
use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{mpsc, oneshot};

/// Further requests wait in their callers, which hold their memory and have deadlines.
const QUEUE_MAX: usize = 128;
/// A batch ends with the request that passes this size.
const BATCH_BYTES: usize = 1 << 20;

struct Waiting {
    request: Bytes,
    turn: Option<Turn>,
    reply: oneshot::Sender<Result<Option<Executed>, NodeError>>,
}

pub(super) struct Batcher(mpsc::Sender<Waiting>);

impl Batcher {
    /// Returns the batcher and the future that proposes its batches.
    pub fn new(host: Arc<HostedGroup>) -> (Batcher, impl Future<Output = ()>) {
        let (sender, queue) = mpsc::channel(QUEUE_MAX);
        (Batcher(sender), propose_batches(host, queue))
    }

    /// Returns once the request is durable on a majority and applied here. Dropping the future leaves the outcome unknown.
    ///
    /// `request` must be a valid encoded request, because an entry that cannot be decoded stops every replica.
    /// An expensive request without a `turn` is not proposed, and gets `None`.
    pub async fn submit(&self, request: Bytes, turn: Option<Turn>) -> Result<Option<Executed>, NodeError> {
        let (reply, result) = oneshot::channel();
        // A failed send drops `reply`, which the next line reports.
        drop(self.0.send(Waiting { request, turn, reply }).await);
        result.await.unwrap_or_else(|_| Err(unknown("the replica is stopping")))
    }
}

async fn propose_batches(host: Arc<HostedGroup>, mut queue: mpsc::Receiver<Waiting>) {
    let mut batches = Batches::default();
    let mut entries = FuturesUnordered::new();
    loop {
        tokio::select! {
            biased;
            Some(claims) = entries.next() => batches.finish(claims),
            Some(first) = queue.recv(), if batches.has_space() => batches.push(first),
            else => return,
        }
        while batches.has_space()
            && let Ok(next) = queue.try_recv()
        {
            batches.push(next);
        }
        if batches.is_due(host.group().round_trip()) {
            let Some((batch, claims)) = take_batch(&host, &mut batches).await else {
                // The trial run has failed, and its requests and counts are lost.
                entries.clear();
                continue;
            };
            entries.push(commit(&host, batch).map(|()| claims));
        }
    }
}

/// Table requests are tried on the blocking pool.
async fn take_batch(host: &HostedGroup, batches: &mut Batches) -> Option<Batch> {
    let shared = host.shared();
    if !batches.cheap.iter().any(|waiting| Request::is_table(&waiting.request)) {
        return Some(shared.coordination.with(|state| batches.take(state)).await);
    }
    let mut moved = std::mem::take(batches);
    let trial = anabranch_runtime::blocking(move || (moved.take(&shared.coordination.read()), moved));
    let (batch, moved) = trial.await.ok()?;
    *batches = moved;
    Some(batch)
}

/// The requests of one entry, and the claims of the cheap ones.
type Batch = (Vec<Waiting>, Vec<Claim>);

/// The requests that wait for an entry, and the entries in flight.
#[derive(Default)]
struct Batches {
    cheap: VecDeque<Waiting>,
    cheap_bytes: usize,
    /// There is one turn, so at most one such request waits.
    expensive: Option<Waiting>,
    phase: Phase,
    in_flight: Pipeline,
    unapplied: Unapplied,
}

/// An expensive entry is in flight alone, because it can change the cost of other entries.
#[derive(Default, Clone, Copy, PartialEq, Eq)]
enum Phase {
    #[default]
    Cheap,
    /// The expensive request is next.
    Draining,
    Expensive,
}

impl Batches {
    fn has_space(&self) -> bool {
        self.cheap_bytes < BATCH_BYTES
    }

    fn push(&mut self, waiting: Waiting) {
        if waiting.turn.is_some() {
            self.expensive = Some(waiting);
        } else {
            self.cheap_bytes += waiting.request.len();
            self.cheap.push_back(waiting);
        }
    }

    /// Always true if a request waits and no entry is in flight.
    fn is_due(&self, round_trip: Duration) -> bool {
        if self.in_flight.rounds() == 0 {
            return !self.cheap.is_empty() || self.expensive.is_some();
        }
        self.phase == Phase::Cheap && self.unapplied.has_space() && self.in_flight.is_due(self.cheap.len(), round_trip)
    }

    /// Takes the batch that is due. Requests that turn out to be expensive return to their callers.
    fn take(&mut self, state: &State) -> Batch {
        let mut batch = Vec::new();
        let mut claims = Vec::new();
        if self.phase == Phase::Draining || self.cheap.is_empty() {
            debug_assert_eq!(self.in_flight.rounds(), 0, "an expensive entry is in flight alone");
            self.phase = Phase::Expensive;
            self.in_flight.begin(0);
            return (Vec::from_iter(self.expensive.take()), claims);
        }

        while let Some(waiting) = self.cheap.pop_front_if(|_| self.unapplied.has_space()) {
            self.cheap_bytes -= waiting.request.len();
            debug_assert!(!self.cheap.is_empty() || self.cheap_bytes == 0, "the byte count follows the queue");
            if !waiting.reply.is_closed()
                && let Some(claim) = self.unapplied.claim(state, &waiting.request)
            {
                claims.push(claim);
                batch.push(waiting);
            } else {
                drop(waiting.reply.send(Ok(None)));
            }
        }

        if self.expensive.is_some() {
            self.phase = Phase::Draining;
        }
        self.in_flight.begin(claims.len());
        (batch, claims)
    }

    /// Ends the entry that has these `claims`.
    fn finish(&mut self, claims: Vec<Claim>) {
        self.in_flight.end(claims.len());
        claims.into_iter().for_each(|claim| self.unapplied.release(claim));
        if self.phase == Phase::Expensive {
            self.phase = Phase::Cheap;
        }
    }
}

/// Proposes the requests that still have a caller as one entry, and holds their turns until it is applied.
async fn commit(host: &HostedGroup, mut batch: Vec<Waiting>) {
    batch.retain(|waiting| !waiting.reply.is_closed());
    if batch.is_empty() {
        return;
    }
    let requests = batch.iter_mut().map(|waiting| std::mem::take(&mut waiting.request)).collect();
    // A caller may have timed out meanwhile.
    match propose(host, requests).await {
        Ok(results) => batch.into_iter().zip(results).for_each(|(own, result)| drop(own.reply.send(Ok(Some(result))))),
        Err(error) => batch.into_iter().for_each(|own| drop(own.reply.send(Err(error.clone())))),
    }
}

async fn propose(host: &HostedGroup, requests: Vec<Bytes>) -> Result<Vec<Executed>, NodeError> {
    let entry = Entry::encode(EntryVersion::BoundedMemory, host.env().now(), &requests);
    drop(requests);
    let proposed = host.group().propose(entry).await.map_err(|error| host.propose_failed(error))?;
    let results = if proposed.outcome.len() <= super::INLINE_BYTES {
        decode(&proposed.outcome)
    } else {
        super::holding((), move || decode(&proposed.outcome)).await?.0
    };
    results.map_err(corrupt)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::coordination::turns::Turns;
    use anabranch_coordination::{Command, encode};

    const FAR: Duration = Duration::from_millis(60);

    #[derive(Default)]
    struct Leader {
        batches: Batches,
        callers: Vec<oneshot::Receiver<Result<Option<Executed>, NodeError>>>,
        entries: VecDeque<Batch>,
    }

    impl Leader {
        fn submit(&mut self, turn: Option<Turn>, round_trip: Duration) {
            let (reply, caller) = oneshot::channel();
            self.callers.push(caller);
            self.batches.push(Waiting {
                request: Request::encode(1, 0, &encode(&Command::FenceWorkers(1))),
                turn,
                reply,
            });
            self.propose(round_trip);
        }

        fn apply(&mut self, round_trip: Duration) {
            self.batches.finish(self.entries.pop_front().unwrap().1);
            self.propose(round_trip);
        }

        fn propose(&mut self, round_trip: Duration) {
            if self.batches.is_due(round_trip) {
                self.entries.push_back(self.batches.take(&State::default()));
            }
        }

        fn in_flight(&self) -> Vec<usize> {
            self.entries.iter().map(|(batch, _)| batch.len()).collect()
        }
    }

    #[test]
    fn a_thousand_requests_share_the_next_entry_between_nearby_nodes() {
        let mut leader = Leader::default();
        (0..1_001).for_each(|_| leader.submit(None, Duration::ZERO));
        assert_eq!(leader.in_flight(), [1]);
        leader.apply(Duration::ZERO);
        assert_eq!(leader.in_flight(), [1_000]);
    }

    #[tokio::test]
    async fn distant_entries_overlap_but_an_expensive_one_runs_alone() {
        let mut leader = Leader::default();
        (0..7).for_each(|_| leader.submit(None, FAR));
        leader.submit(Some(Turns::default().take("table").await.unwrap()), FAR);
        (0..21).for_each(|_| leader.submit(None, FAR));
        assert_eq!(leader.in_flight(), [1; 8], "one more batch may pass the expensive request");
        (0..8).for_each(|_| leader.apply(FAR));
        leader.submit(None, FAR);
        assert_eq!(leader.in_flight(), [1]);
        assert!(leader.entries[0].0[0].turn.is_some());
        leader.apply(FAR);
        assert_eq!(leader.in_flight(), [21]);
    }
}
