//! Reads one leased shard from its checkpoint until the lease or the shard ends.

use super::session::{Message, RETRY_PAUSE, Shared};
use crate::consumers::ShardReader;
use crate::encryption;
use crate::gateway::Gateway;
use crate::monitoring::record_read;
use crate::records::get_shard_iterator::{first_counter, known_shard};
use crate::records::resume;
use crate::resolve::shard_read_failed;
use anabranch_api::{
    ApiError, Checkpoint, ErrorCode, GroupEvent, IteratorStart, LeaseId, ReadRecords, RequestContext, TrimGap,
};
use anabranch_catalog::{Shard, StreamMap};
use anabranch_cluster::{Attempt, Cause, ClusterView, NodeError, ReadRequest, ShardKey, SubscriptionRead};
use anabranch_lease::Position;
use anabranch_types::{Counter, Holder, MapVersion, RequestId, Timestamp};
use futures::SinkExt;
use futures::channel::mpsc;
use futures::future::{Either, select};
use std::pin::pin;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Weak};
use std::time::Duration;
use tokio::sync::{AcquireError, SemaphorePermit};

/// How long a read waits at the tip.
const READ_WAIT: Duration = Duration::from_secs(5);
/// How often a batch that waits for its turn checks for a shortage of memory.
const MEMORY_CHECK: Duration = Duration::from_millis(250);
/// A slower read gives up its turn, so that an unavailable shard does not stop the others.
const TURN_MAX: Duration = Duration::from_secs(1);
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
    pub reads: ShardReader,
    /// Set by a failed read. Readers that start together would otherwise all retry at once, and evict their connection.
    pub lacked_memory: bool,
    /// The number of records in the last read, if it reached the batch size.
    pub full_batch: Option<usize>,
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

impl Reader {
    pub async fn run(mut self, mut sender: mpsc::Sender<Message>) {
        // A start time can be slightly in the future, and then resolves to the tip.
        let not_before = if let Position::Timestamp(time) = self.position { time } else { Timestamp::EPOCH };
        let mut reported = None;
        let shared = Arc::clone(&self.shared);
        while self.is_wanted.strong_count() > 0 {
            let _turn;
            let message = match self.read_in_turn(&shared, not_before).await {
                Ok(None) => continue,
                Ok(Some((event, turn))) => {
                    _turn = turn;
                    reported = None;
                    Message::Read(self.lease, event)
                }
                // An unavailable shard must not stop the worker's other shards. An expired one soon loses its lease.
                Err(error) if matches!(error.code, ErrorCode::ServiceUnavailable | ErrorCode::ResourceNotFound) => {
                    self.shared.gateway.env.sleep(RETRY_PAUSE).await;
                    continue;
                }
                // The worker's other shards continue here too. A replica or a key may return, or the records may expire.
                Err(error) if UNREADABLE.contains(&error.code) => {
                    if reported.replace(error.clone()).as_ref() == Some(&error) {
                        self.shared.gateway.env.sleep(READ_WAIT).await;
                        continue;
                    }
                    Message::Read(self.lease, GroupEvent::Unreadable(self.lease, error))
                }
                Err(error) => Message::Failed(error),
            };

            let is_last = !matches!(
                message,
                Message::Read(_, GroupEvent::Records { .. } | GroupEvent::Unreadable(..) | GroupEvent::Trimmed(..))
            );
            if sender.send(message).await.is_err() || is_last {
                return;
            }

            // Count the batch only once it is sent, so that it enlarges only batches that the worker receives after it.
            if let Some(records) = self.full_batch.take() {
                shared.batch_size.count_full_batch(records);
            }
        }
    }

    /// Reads ahead, and waits for a turn. If memory is or gets short, it waits without a batch and reads once it has the
    /// turn. After a trim it discards the batch and returns `None`.
    async fn read_in_turn<'s>(
        &mut self,
        shared: &'s Shared,
        not_before: Timestamp,
    ) -> Result<Option<(GroupEvent, Option<SemaphorePermit<'s>>)>, ApiError> {
        if std::mem::take(&mut self.lacked_memory) {
            return self.read_after(shared.turns.acquire(), not_before).await;
        }

        let env = &shared.gateway.env;
        let start = self.position;
        let shard = self.lease.shard;
        let kept_from = || shared.gateway.current_map(&shared.group.map).stream.kept_from(shard);
        let kept_at_read = kept_from();
        let Some(event) = self.read(not_before).await? else { return Ok(None) };

        let mut waiting = pin!(shared.turns.acquire());
        loop {
            if let Either::Left((turn, _)) = select(&mut waiting, pin!(env.sleep(MEMORY_CHECK))).await {
                if kept_from() != kept_at_read {
                    self.position = start;
                    return Ok(None);
                }
                return Ok(Some((event, turn.ok())));
            }
            if shared.gateway.options.memory.of(self.holder()).is_short() {
                break;
            }
        }

        drop(event);
        self.position = start;
        self.read_after(waiting, not_before).await
    }

    /// Reads once `waiting` has got the turn.
    async fn read_after<'s>(
        &mut self,
        waiting: impl Future<Output = Result<SemaphorePermit<'s>, AcquireError>>,
        not_before: Timestamp,
    ) -> Result<Option<(GroupEvent, Option<SemaphorePermit<'s>>)>, ApiError> {
        let env = self.shared.gateway.env.clone();
        let mut turn = waiting.await.ok();
        if self.is_wanted.strong_count() == 0 {
            return Ok(None);
        }

        let event = match select(pin!(self.read(not_before)), pin!(env.sleep(TURN_MAX))).await {
            Either::Left((event, _)) => event,
            Either::Right(((), reading)) => {
                drop(turn.take());
                reading.await
            }
        };
        Ok(event?.map(|event| (event, turn)))
    }

    fn holder(&self) -> Holder {
        Holder::Consumer(self.shared.group.key.stream, read_budget(self.group_id, self.lease.epoch.0).consumer)
    }

    /// One read. The position moves only once its records can be delivered.
    async fn read(&mut self, not_before: Timestamp) -> Result<Option<GroupEvent>, ApiError> {
        let Shared { gateway, context, group, batch_bytes_max, batch_size, .. } = &*self.shared;
        let stream = group.key.stream;
        let map = gateway.current_map(&group.map);
        let (map, shard) = known_shard(gateway, context, map, self.lease.shard).await?;
        let from = next_counter(gateway, context, &map, &shard, self.position).await?;

        let read = gateway.as_batch(ReadRequest {
            group: shard.group,
            shard: ShardKey { stream, shard: shard.id },
            from,
            records_max: batch_size.records_max(),
            bytes_max: batch_bytes_max.load(Ordering::Relaxed),
            wait_max: READ_WAIT,
            subscription: Some(read_budget(self.group_id, self.lease.epoch.0)),
            attempt: Attempt::First,
            confirmation: None,
        });
        let deadline = gateway.deadline(context, READ_WAIT + gateway.options.read_timeout);
        let reply = self.reads.read(gateway, read, deadline).await.map(|page| page.into_reply());

        // Throttling only paces a group. Its workers never see that as an error.
        if !matches!(reply, Err(NodeError::Throttled { .. })) {
            record_read(gateway, &map, shard.id, &reply, None);
        }
        let mut reply = match reply {
            Ok(reply) => reply,
            Err(error @ (NodeError::Corrupt { .. } | NodeError::CorruptRecords { .. })) => {
                return Err(shard_read_failed(&error, &map.stream.name, &shard, from));
            }
            // `ServiceUnavailable` would be retried without telling the worker.
            Err(error) if error.is_unreadable_object() => {
                return Err(ApiError::new(ErrorCode::InternalFailure, error.to_string()));
            }
            Err(error) => {
                self.lacked_memory = matches!(error, NodeError::Unavailable(Cause::NoMemory));
                let pause =
                    if let NodeError::Throttled { retry_after, .. } = error { retry_after } else { RETRY_PAUSE };
                gateway.env.sleep(pause).await;
                return Ok(None);
            }
        };

        if let Some(last) = reply.trimmed {
            self.position = Position::Counter(last.counter.next());
            return Ok(Some(GroupEvent::Trimmed(self.lease, TrimGap::new(shard.epoch(), last))));
        }

        self.full_batch = Some(reply.records.len()).filter(|count| *count >= read.records_max);
        let has_early = reply.records.first().is_some_and(|first| first.arrival < not_before);
        let mut records = encryption::decrypt_records(gateway, stream, &shard, read.holder(), &mut reply).await?;
        if has_early {
            let due = records.unpack()?.into_iter().filter(|record| record.arrival >= not_before);
            records = ReadRecords::Unpacked(due.collect());
        }

        assert!(reply.next >= from, "I5: a group's reader went back from {from:?} to {:?}", reply.next);
        self.position = Position::Counter(reply.next);
        if records.last().is_some() {
            let lease = self.lease;
            let millis_behind_latest = reply.millis_behind_latest;
            return Ok(Some(GroupEvent::Records { lease, records, millis_behind_latest, holder: read.holder() }));
        }

        // A shard is sealed before the catalog closes it, and only a closed shard can be finished.
        let is_closed = |view: &ClusterView| {
            view.map.stream(stream).and_then(|map| map.shard(shard.id)).is_none_or(|shard| !shard.is_open())
        };
        let has_ended = reply.ended && gateway.view.wait_within(READ_WAIT, is_closed).await.is_some();
        Ok(has_ended.then_some(GroupEvent::ShardEnded(self.lease)))
    }
}
