//! Warns when retention overtakes the reading of a shard, because a read passes over expired records silently.
//!
//! Nothing remains of such records, so a gap may be empty. A reader that is less than an hour behind makes no calls.

use crate::follower::Followers;
use crate::proto::starting_position::{Here, Start as At};
use crate::proto::{GetRecordsRequest, GetShardIteratorRequest, StartingPosition};
use crate::{Client, Error, Position, Record, TrimGap, stream_ref};
use anabranch_types::limits::{RETENTION_DEFAULT, RETENTION_MIN};
use anabranch_types::{Counter, SequenceNumber};
use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};
use tokio::sync::Mutex;
use tokio::task::JoinHandle;
use tokio::time::{Instant, timeout};

/// How long a retention is trusted, and how long one warning covers a shard that keeps losing records.
const RESULT_LIFE: Duration = Duration::from_secs(60);
/// Probes use the shard's read limit.
const PROBE_PAUSE: Duration = Duration::from_secs(1);
/// How long a call may delay the records.
const CALL_TIME: Duration = Duration::from_secs(3);

/// How far a shard has been read.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Mark {
    Record(SequenceNumber),
    /// Some parts of this aggregated record are unread.
    Inside(SequenceNumber),
    /// Nothing was missed before this time of the local clock.
    Current(SystemTime),
    /// Nothing has been read since the shard's creation, or since this time if it is later.
    Unread(SystemTime),
}

impl Mark {
    pub fn now() -> Self {
        Mark::Current(SystemTime::now())
    }

    pub fn after(sequence_number: &str) -> Self {
        let is_record = |number: &SequenceNumber| !number.is_between_records() && number.counter != Counter::ZERO;
        SequenceNumber::parse(sequence_number).ok().filter(is_record).map_or_else(Mark::now, Mark::Record)
    }

    pub fn at(checkpoint: &Position) -> Self {
        match Mark::after(&checkpoint.sequence_number) {
            Mark::Record(number) if checkpoint.sub_sequence_number.is_some() => Mark::Inside(number),
            mark => mark,
        }
    }
}

/// A stream's retention, and when it was looked up.
pub(crate) type CachedRetention = Arc<Mutex<Option<(Duration, Instant)>>>;

#[derive(Debug)]
pub(crate) struct ExpiryWatch {
    mark: Mark,
    /// The time of the last probe, and whether it found a gap.
    probed: Option<(Instant, bool)>,
    /// A task, because the caller may stop polling while a call holds a lock.
    running: Option<JoinHandle<Option<bool>>>,
}

impl ExpiryWatch {
    pub fn new(mark: Mark) -> Self {
        ExpiryWatch { mark, probed: None, running: None }
    }

    /// Reports any gap before `records`, which may be empty, and moves past them. Cancel-safe.
    pub async fn pass(&mut self, followers: &Followers, shard: &Arc<str>, records: &[Record]) {
        if self.running.is_none() {
            self.running = self.suspicion(followers, shard, records).map(|check| tokio::spawn(check.run()));
        }
        if let Some(running) = &mut self.running {
            if let Ok(Some(is_gap)) = running.await {
                self.probed = Some((Instant::now(), is_gap));
                if is_gap {
                    self.reset();
                }
            }
            self.running = None;
        }
        if let Some(last) = records.last() {
            self.mark = Mark::after(&last.sequence_number);
        }
    }

    /// Reports `gap`, unless the reader has had its records or never wanted them.
    pub fn pass_trimmed(&mut self, followers: &Followers, shard: &str, gap: TrimGap) {
        let is_missed = match self.mark {
            Mark::Record(last) => last.counter < gap.last.counter,
            Mark::Inside(last) => last.counter <= gap.last.counter,
            Mark::Current(since) | Mark::Unread(since) => since <= gap.last_arrival,
        };
        if is_missed {
            followers.client.monitor.trimmed(shard, &gap.last.to_string());
        }
        self.reset();
    }

    /// Notes that every record that has expired so far was read or reported.
    pub fn reset(&mut self) {
        self.mark = Mark::now();
    }

    fn suspicion(&self, followers: &Followers, shard: &Arc<str>, records: &[Record]) -> Option<Check> {
        let newest = records.last().and_then(|record| SequenceNumber::parse(&record.sequence_number).ok());
        // The local clock may be behind the server's.
        let now = SystemTime::now().max(time(newest.map_or(0, |number| number.arrival_s)));
        let since = match self.mark {
            Mark::Record(number) | Mark::Inside(number) => time(number.arrival_s),
            Mark::Current(at) => now - at.elapsed().unwrap_or_default(),
            Mark::Unread(start) => start.max(time(newest?.epoch.created_s)),
        };

        let age = now.duration_since(since).ok().filter(|age| *age > RETENTION_MIN)?;
        if self.probed.is_some_and(|(at, is_gap)| at.elapsed() < if is_gap { RESULT_LIFE } else { PROBE_PAUSE }) {
            return None;
        }

        let last = if let Mark::Record(number) | Mark::Inside(number) = self.mark { Some(number) } else { None };
        Some(Check {
            client: followers.client.clone(),
            stream: followers.stream.clone(),
            retention: Arc::clone(&followers.retention),
            shard: Arc::clone(shard),
            trusts_retention: last.is_none() || self.probed.is_some_and(|(at, _)| at.elapsed() < RESULT_LIFE),
            last,
            since,
            age,
        })
    }
}

struct Check {
    client: Client,
    stream: String,
    retention: CachedRetention,
    shard: Arc<str>,
    /// The retention may have been raised after records expired, so the shard is also probed from time to time.
    trusts_retention: bool,
    last: Option<SequenceNumber>,
    /// No unread record arrived earlier.
    since: SystemTime,
    age: Duration,
}

impl Check {
    /// Returns whether it reported a gap, or `None` if no probe was needed.
    async fn run(self) -> Option<bool> {
        let is_overdue = self.age > self.retention().await;
        if !is_overdue && self.trusts_retention {
            return None;
        }
        let is_gap = match timeout(CALL_TIME, self.oldest()).await {
            Ok(Ok(Some(oldest))) => self.last.map_or(time(oldest.arrival_s) >= self.since, |last| oldest > last),
            Ok(Ok(None)) => true,
            _ => is_overdue,
        };
        if is_gap {
            self.client.monitor.gap(&self.shard, self.last.map(|last| last.to_string()).as_deref());
        }
        Some(is_gap)
    }

    async fn retention(&self) -> Duration {
        let mut cached = self.retention.lock().await;
        if let Some((retention, _)) = cached.filter(|(_, at)| at.elapsed() < RESULT_LIFE) {
            return retention;
        }
        let stream = timeout(CALL_TIME, self.client.describe_stream(&self.stream)).await.ok().and_then(Result::ok);
        let retention = stream.and_then(|stream| Duration::try_from(stream.retention?).ok());
        let retention = retention.or(cached.map(|(known, _)| known)).unwrap_or(RETENTION_DEFAULT);
        *cached = Some((retention, Instant::now()));
        retention
    }

    async fn oldest(&self) -> Result<Option<SequenceNumber>, Error> {
        let position = Some(StartingPosition { start: Some(At::TrimHorizon(Here {})) });
        let request =
            GetShardIteratorRequest { stream: stream_ref(&self.stream), shard_id: self.shard.to_string(), position };
        let page = self.client.call(request, |c, request| async move {
            let shard_iterator = c.records().get_shard_iterator(request).await?.into_inner().shard_iterator;
            c.records().get_records(GetRecordsRequest { shard_iterator, limit: Some(1), max_bytes: None }).await
        });
        Ok(page.await?.records.first().and_then(|record| SequenceNumber::parse(&record.sequence_number).ok()))
    }
}

fn time(seconds: u64) -> SystemTime {
    UNIX_EPOCH + Duration::from_secs(seconds)
}
