//! Notices when retention overtakes the reading of a shard, because a read passes over expired records silently.
//!
//! Nothing remains of such records, so a gap is recorded whenever it cannot be ruled out.

use crate::delivery::Delivery;
use anabranch_client::proto::starting_position::{Here, Start as At};
use anabranch_client::{Client, Error, Event, Lease, Position, Start, TrimGap, proto, stream_ref};
use anabranch_types::SequenceNumber;
use anabranch_types::limits::{RETENTION_DEFAULT, RETENTION_MIN};
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

/// How often a shard without events is checked.
pub(crate) const CHECK_INTERVAL: Duration = Duration::from_secs(300);
/// A gap extends this far ahead, so that a shard that keeps losing records does not write a document for each read.
const GAP_MARGIN: Duration = Duration::from_secs(60);
/// How long the age of the oldest record is trusted. The retention may be lowered.
const PROBE_LIFE: Duration = Duration::from_secs(1);
const RETRY_PAUSE: Duration = Duration::from_secs(5);

pub(crate) struct Source {
    client: Client,
    stream: String,
    retention: Duration,
    /// The shortest retention seen, in seconds. It starts at the minimum of the Kinesis API.
    shortest_seconds: AtomicU64,
    /// The minute since the Unix epoch in which the retention was last looked up.
    checked_minute: AtomicU64,
    /// Since when the group may have left a shard without a checkpoint unread.
    unread_since: SystemTime,
}

impl Source {
    /// Call it before joining. Only a new group has missed nothing: another worker may hold expired records unfinished.
    pub async fn new(
        client: &Client,
        stream: proto::DescribeStreamSummaryResponse,
        group: &str,
        now: SystemTime,
    ) -> Self {
        let request = proto::ListConsumerGroupsRequest { stream: stream_ref(&stream.arn) };
        let listed = client.call(request, |c, request| async move { c.groups().list_consumer_groups(request).await });
        let exists = match listed.await {
            Ok(list) => list.groups.iter().any(|other| other.name == group),
            Err(_) => true,
        };
        let created = stream.created.and_then(|time| SystemTime::try_from(time).ok()).unwrap_or(UNIX_EPOCH);
        let retention = stream.retention.and_then(|time| Duration::try_from(time).ok()).unwrap_or(RETENTION_DEFAULT);
        let unread_since = if exists { created } else { now };
        let shortest_seconds = AtomicU64::new(retention.min(RETENTION_DEFAULT).as_secs());
        Source {
            client: client.clone(),
            shortest_seconds,
            checked_minute: AtomicU64::new(0),
            stream: stream.arn,
            retention,
            unread_since,
        }
    }

    async fn current_retention(&self) -> Duration {
        let stream = self.client.describe_stream(&self.stream).await.ok();
        stream.and_then(|stream| Duration::try_from(stream.retention?).ok()).unwrap_or(self.retention)
    }

    /// Records that arrived later have not expired. The current retention proves nothing, because it may have been
    /// raised after the expiry. It is looked up once a minute, while `unread_from` is old enough for it to matter.
    async fn horizon(&self, unread_from: SystemTime, now: SystemTime) -> SystemTime {
        let minute = now.duration_since(UNIX_EPOCH).unwrap_or_default().as_secs() / 60;
        if unread_from + RETENTION_MIN < now && self.checked_minute.load(Ordering::Relaxed) != minute {
            let retention = Box::pin(self.current_retention()).await;
            self.shortest_seconds.fetch_min(retention.as_secs(), Ordering::Relaxed);
            self.checked_minute.store(minute, Ordering::Relaxed);
        }
        now - Duration::from_secs(self.shortest_seconds.load(Ordering::Relaxed))
    }

    /// Where a gap would begin in a shard without a checkpoint. `None` if nothing can have expired.
    async fn overdue_start(&self, shard: &str, start: Start, now: SystemTime) -> Option<SystemTime> {
        let horizon = self.horizon(self.unread_since, now).await;
        let is_overdue = |time: &SystemTime| *time < horizon;
        let start = if let Start::At(time) = start { time } else { UNIX_EPOCH };
        let start = Some(start.max(self.unread_since)).filter(is_overdue)?;
        let shards = self.client.list_shards(&self.stream).await.unwrap_or_default();
        let listed = shards.iter().find(|other| other.shard_id == shard);
        let first = listed.and_then(|shard| SequenceNumber::parse(&shard.starting_sequence_number).ok());
        let created = UNIX_EPOCH + Duration::from_secs(first.map_or(0, |number| number.epoch.created_s));
        Some(start.max(created)).filter(is_overdue)
    }

    async fn first(&self, shard: &str, start: At) -> Result<Option<(Position, SystemTime)>, Error> {
        let stream = stream_ref(&self.stream);
        let position = Some(proto::StartingPosition { start: Some(start) });
        let request = proto::GetShardIteratorRequest { stream, shard_id: shard.to_owned(), position };
        let page = self.client.call(request, |c, request| async move {
            let iterator = c.records().get_shard_iterator(request).await?;
            let shard_iterator = iterator.into_inner().shard_iterator;
            c.records().get_records(proto::GetRecordsRequest { shard_iterator, limit: Some(1), max_bytes: None }).await
        });
        Ok(page.await?.records.into_iter().next().and_then(|record| {
            Some((Position::new(record.sequence_number, Some(0)), SystemTime::try_from(record.arrival?).ok()?))
        }))
    }
}

/// How far one shard has been read.
pub(crate) struct Watch {
    last: Option<Position>,
    /// The start of a shard without a checkpoint, until a read of it succeeds.
    start: Option<Start>,
    /// No unread record arrived earlier, unless `start` is set.
    read_until: SystemTime,
    /// The end of the last recorded gap.
    recorded_until: SystemTime,
    /// When the oldest record was looked up, and its arrival.
    probe: Option<(SystemTime, SystemTime)>,
}

impl Watch {
    pub fn new(lease: &Lease, now: SystemTime) -> Self {
        let last = lease.initial_checkpoint().cloned();
        let (start, read_until) = match last.as_ref().and_then(|last| SequenceNumber::parse(&last.sequence_number).ok())
        {
            Some(number) if !number.is_between_records() => (None, UNIX_EPOCH + Duration::from_secs(number.arrival_s)),
            _ => (lease.start().or(Some(Start::Oldest)), now),
        };
        Watch { last, start, read_until, recorded_until: UNIX_EPOCH, probe: None }
    }

    /// Returns `event` once any gap before it is recorded, so that no checkpoint passes an unrecorded gap. `is_idle`
    /// means that the lease has waited for records for a whole [`CHECK_INTERVAL`].
    pub async fn check(
        mut self,
        delivery: &Delivery,
        shard: &str,
        event: Option<Event>,
        is_idle: bool,
        trimmed: Option<TrimGap>,
    ) -> (Self, Option<Event>) {
        if let Some(gap) = trimmed {
            Box::pin(self.record_trim(delivery, shard, gap)).await;
        }
        let idle_since = delivery.now() - CHECK_INTERVAL;
        // This precedes the search for a gap, because expiry also leaves nothing to read.
        let is_at_tip = is_idle && self.is_at_tip(&delivery.source, shard).await;
        let overdue = match self.start {
            Some(start) => Box::pin(delivery.source.overdue_start(shard, start, delivery.now())).await,
            None => None,
        };
        let from = overdue.unwrap_or(self.read_until).max(self.recorded_until);
        if let Some(until) = self.gap_end(delivery, shard, from, event.is_some() || is_at_tip).await {
            while !delivery.discards.record_gap(shard, self.last.as_ref(), from..until).await {
                tokio::time::sleep(RETRY_PAUSE).await;
            }
            self.recorded_until = until;
        }
        if let Some(Event::Records(batch)) = &event
            && let Some(record) = batch.records.last()
        {
            self.last = Some(record.position());
            self.start = None;
            self.read_until = record.arrival;
        } else if is_at_tip {
            tracing::debug!(shard, "an idle shard has no unread records");
            self.start = None;
            self.read_until = idle_since;
        }
        (self, event)
    }

    async fn record_trim(&mut self, delivery: &Delivery, shard: &str, gap: TrimGap) {
        let from = if self.start.is_some() { delivery.source.unread_since } else { self.read_until };
        let is_missed = self.last.as_ref().map_or(from <= gap.last_arrival, |last| gap.is_after(last));
        while is_missed && !delivery.discards.record_gap(shard, self.last.as_ref(), from..gap.last_arrival).await {
            tokio::time::sleep(RETRY_PAUSE).await;
        }
        self.recorded_until = self.recorded_until.max(gap.last_arrival);
    }

    /// The lease of an unavailable shard is as silent as that of an idle one, so only a read can distinguish them.
    async fn is_at_tip(&self, source: &Source, shard: &str) -> bool {
        let start = match &self.last {
            Some(last) => At::AfterSequenceNumber(last.sequence_number.to_string()),
            None => At::AtTimestamp(self.read_until.into()),
        };
        matches!(source.first(shard, start).await, Ok(None))
    }

    /// Asks the shard, because the retention may have been raised after records expired.
    async fn gap_end(
        &mut self,
        delivery: &Delivery,
        shard: &str,
        from: SystemTime,
        advances: bool,
    ) -> Option<SystemTime> {
        let now = delivery.now();
        let horizon = delivery.source.horizon(from, now).await;
        if from >= horizon || self.probe.is_some_and(|(at, oldest)| now < at + PROBE_LIFE && oldest + GAP_MARGIN < from)
        {
            return None;
        }
        let oldest = delivery.source.first(shard, At::TrimHorizon(Here {})).await;
        if let Err(error) = &oldest {
            tracing::warn!(shard, %error, "cannot check whether unread records have expired");
            // The shard is asked again before the reading advances, so the retention is enough until then.
            if !advances {
                let horizon = now - Box::pin(delivery.source.current_retention()).await;
                return (from < horizon).then(|| horizon + GAP_MARGIN);
            }
        }
        let Ok(Some((position, arrival))) = oldest else { return Some(horizon + GAP_MARGIN) };
        self.probe = Some((now, arrival));
        (arrival > from && Some(position) > self.last).then(|| arrival.min(horizon) + GAP_MARGIN)
    }
}
