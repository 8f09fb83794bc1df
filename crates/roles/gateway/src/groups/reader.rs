//! Reads one leased shard from its checkpoint until the lease or the shard ends.

use super::session::{Message, Shared};
use crate::consumers::{self, Batch, Cursor, Failure};
use crate::gateway::Gateway;
use crate::records::get_shard_iterator::{first_counter, known_shard};
use crate::records::resume;
use anabranch_catalog::{Shard, StreamMap};
use anabranch_cluster::{NodeError, SubscriptionRead};
use anabranch_lease::Position;
use anabranch_memory::Grant;
use anabranch_runtime::{MOMENT, SLOW_AFTER, STALLED_AFTER};
use anabranch_service::{
    ApiError, Checkpoint, ErrorCode, GroupEvent, IteratorStart, LeaseId, RequestContext, messages,
};
use anabranch_types::{Counter, MapVersion, RequestId, Timestamp};
use futures::future::{OptionFuture, maybe_done};
use std::ops::ControlFlow;
use std::pin::pin;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Weak};
use tokio::sync::{OwnedMutexGuard, mpsc};
use tokio::time::timeout;

/// The errors that stop only the shard that has them.
const UNREADABLE: [ErrorCode; 6] = [
    ErrorCode::CorruptRecords,
    ErrorCode::InternalFailure,
    ErrorCode::KmsAccessDenied,
    ErrorCode::KmsDisabled,
    ErrorCode::KmsInvalidState,
    ErrorCode::KmsNotFound,
];

pub(super) struct Reader {
    pub shared: Arc<Shared>,
    pub group_id: u64,
    pub lease: LeaseId,
    pub position: Position,
    /// Opened at `position` by the first read.
    pub cursor: Option<Cursor>,
    pub is_new: bool,
    /// Set when the shard's leader no longer responds. This node may be the cause, so the call ends and the worker tries
    /// another. A shard that is down for all nodes ends only one call, because it never responds to the next.
    pub is_cut_off: bool,
    /// The reader ends after its current read once the session drops this token. Cancelling instead would reset one peer
    /// stream per lease at once.
    pub is_wanted: Weak<()>,
}

/// Gives each group the read budget of a registered consumer, which the shard's leader tracks by consumer id. Catalog
/// versions never have the highest bit. The leader prefers the higher subscription id, which is the later epoch.
pub(crate) fn read_budget(group_id: u64, epoch: u64) -> SubscriptionRead {
    let consumer = MapVersion(1 << 63 | group_id);
    let subscription = RequestId(epoch.into());
    SubscriptionRead { consumer, subscription, begun: Timestamp::EPOCH, begins: false }
}

/// The counter of the first record that is not completely processed.
pub(super) async fn next_counter(
    gateway: &Gateway,
    context: &RequestContext,
    map: &StreamMap,
    shard: &Shard,
    position: Position,
) -> Result<Counter, ApiError> {
    Ok(match position {
        Position::Counter(counter) => counter,
        Position::Timestamp(time) => {
            first_counter(gateway, context, map, shard, IteratorStart::AtTimestamp(time)).await?
        }
        Position::Checkpoint(Checkpoint { sequence_number: number, sub_sequence_number }) => {
            let next = if sub_sequence_number.is_some() { number.counter } else { number.counter.next() };
            resume::from_number(gateway, context, map, shard, number, next).await?
        }
        Position::End => Counter::END,
    })
}

/// The right to pass the next batch to the session. Leases get it in the order in which they have asked.
type Turn<'a> = (OwnedMutexGuard<()>, mpsc::Permit<'a, Message>);

/// `None` if the session has ended.
async fn turn<'a>(shared: &Shared, sender: &'a mpsc::Sender<Message>) -> Option<Turn<'a>> {
    Some((Arc::clone(&shared.turn).lock_owned().await, sender.reserve().await.ok()?))
}

impl Reader {
    pub async fn run(mut self, sender: mpsc::Sender<Message>) {
        let shared = Arc::clone(&self.shared);
        let mut reported = None;
        while self.is_wanted.strong_count() > 0 {
            let error = match self.pass_batch(&shared, &sender).await {
                Ok(ControlFlow::Continue(has_passed)) => {
                    reported.take_if(|_| has_passed);
                    continue;
                }
                Ok(ControlFlow::Break(())) => return,
                Err(error) => error,
            };

            if matches!(error.code, ErrorCode::ServiceUnavailable | ErrorCode::ResourceNotFound) && !self.is_cut_off {
                // An unavailable shard must not stop the worker's other shards. An expired one soon loses its lease.
                shared.gateway.env.sleep(MOMENT).await;
            } else if !UNREADABLE.contains(&error.code) {
                return drop(sender.send(Message::Failed(error)).await);
            } else if reported.replace(error.clone()).as_ref() == Some(&error) {
                // The worker's other shards continue here too. A replica or a key may return, or the records may expire.
                shared.gateway.env.sleep(STALLED_AFTER).await;
            } else {
                drop(sender.send(Message::Read(self.lease, GroupEvent::Unreadable(self.lease, error))).await);
            }
        }
    }

    /// Reads ahead, and passes the batch on in its turn. Continues with whether it has passed one.
    async fn pass_batch(
        &mut self,
        shared: &Shared,
        sender: &mpsc::Sender<Message>,
    ) -> Result<ControlFlow<(), bool>, ApiError> {
        let shard = self.lease.shard;
        let kept_from = || shared.gateway.current_map(&shared.group.map).stream.kept_from(shard);
        let mut waiting = pin!(maybe_done(turn(shared, sender)));
        // The first read keeps its place meanwhile. The quickest leases would otherwise fill a slow worker's buffers.
        let mut is_in_line = std::mem::take(&mut self.is_new);
        if is_in_line {
            let _is_its_turn = futures::poll!(&mut waiting);
        }

        let (event, is_large) = loop {
            let kept_at_read = kept_from();
            let read = {
                let mut read = pin!(self.read(shared));
                // A slow read gives up its turn, so that an unavailable shard does not stop the others.
                match OptionFuture::from(is_in_line.then(|| timeout(SLOW_AFTER, &mut read))).await {
                    Some(Ok(read)) => read,
                    late => {
                        late.iter().for_each(|_| waiting.set(maybe_done(turn(shared, sender))));
                        read.await
                    }
                }
            };
            let Some((event, is_large, from)) = read? else { return Ok(ControlFlow::Continue(false)) };

            let grant = if let GroupEvent::Records { grant, .. } = &event { grant.as_ref() } else { None };
            let has_turn = tokio::select! {
                biased;
                () = &mut waiting => true,
                Some(()) = OptionFuture::from(grant.map(Grant::wanted_back)) => false,
            };
            if has_turn && kept_from() == kept_at_read {
                break (event, is_large);
            }

            // Others lack the memory, or the batch may have been trimmed. Read it again in its turn.
            drop(event);
            self.cursor.iter_mut().for_each(|cursor| cursor.next = from);
            (&mut waiting).await;
            is_in_line = true;
            if self.is_wanted.strong_count() == 0 {
                return Ok(ControlFlow::Break(()));
            }
        };

        let Some(Some((turn, permit))) = waiting.take_output() else { return Ok(ControlFlow::Break(())) };
        let is_last = matches!(event, GroupEvent::ShardEnded(_));
        if let GroupEvent::Records { records, grant, .. } = &event {
            // Counted only now, so that it enlarges only batches that the worker receives after it.
            if self.cursor.as_ref().is_some_and(|cursor| records.len() >= cursor.records_max) {
                shared.batch_size.count_full_batch(records.len());
            }
            if let Some((grant, outflow)) = grant.as_ref().zip(shared.context.outflow.as_ref()) {
                grant.await_client(outflow);
                if is_large {
                    grant.keep(turn);
                }
            }
        }
        permit.send(Message::Read(self.lease, event));
        Ok(if is_last { ControlFlow::Break(()) } else { ControlFlow::Continue(true) })
    }

    /// One read. Returns its event, whether that is a large record, and the position before it.
    async fn read(&mut self, shared: &Shared) -> Result<Option<(GroupEvent, bool, Counter)>, ApiError> {
        let Shared { gateway, context, group, batch_bytes_max, batch_size, .. } = shared;
        let lease = self.lease;
        let cursor = match &mut self.cursor {
            Some(cursor) => cursor,
            none => {
                let (map, shard) = known_shard(gateway, context, gateway.current_map(&group.map), lease.shard).await?;
                let from = next_counter(gateway, context, &map, &shard, self.position).await?;
                let reader = consumers::Reader::Lease(read_budget(self.group_id, lease.epoch.0));
                none.insert(Cursor::new(gateway, context, (map, shard), from, reader))
            }
        };

        let from = cursor.next;
        cursor.records_max = batch_size.records_max();
        cursor.bytes_max = batch_bytes_max.load(Ordering::Relaxed);
        let batch = match cursor.step(gateway.env.clock.monotonic() + STALLED_AFTER).await {
            Ok(batch) => batch,
            // `ServiceUnavailable` would be retried without telling the worker.
            Err(Failure::Read(error)) if error.is_unreadable_object() => {
                return Err(ApiError::new(ErrorCode::InternalFailure, error.to_string()));
            }
            Err(
                failure @ (Failure::Read(NodeError::Corrupt { .. } | NodeError::CorruptRecords { .. })
                | Failure::Decode(_)),
            ) => {
                return Err(cursor.explain(failure));
            }
            // The router reports these only at the deadline, which leaves time for an election.
            Err(Failure::Read(NodeError::NotLeader { .. } | NodeError::Unknown { .. })) if cursor.has_read => {
                self.is_cut_off = true;
                return Err(messages::not_yet(format!("this node cannot reach the leader of {}", lease.shard)));
            }
            Err(Failure::Read(error)) => return Err(messages::not_yet(error)),
        };
        let Some(Batch { mut records, trimmed, children, grant, is_large, .. }) = batch else { return Ok(None) };

        if let Some(gap) = trimmed {
            // An event is either a gap or records.
            cursor.next = records.first().map_or(cursor.next, |first| first.counter);
            return Ok(Some((GroupEvent::Trimmed(lease, gap), false, from)));
        }
        // A start time can be slightly in the future, and then resolves to the tip.
        if let Position::Timestamp(not_before) = self.position
            && records.first().is_some_and(|first| first.arrival < not_before)
        {
            records.chunks = records.chunks.into_records()?.filter(|one| one.arrival >= not_before).collect();
        }
        if records.is_empty() {
            return Ok(children.map(|_| (GroupEvent::ShardEnded(lease), false, from)));
        }
        let millis_behind_latest = cursor.millis_behind_latest;
        Ok(Some((GroupEvent::Records { lease, records, millis_behind_latest, grant }, is_large, from)))
    }
}
