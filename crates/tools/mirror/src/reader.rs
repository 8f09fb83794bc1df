//! Reads one shard of a stream in pages, by polling or with enhanced fan-out.

mod events;

use crate::endpoint::{RESPONSE_BYTES_MAX, TOO_LARGE};
use crate::record::Record;
use crate::retry::{CallError, IN_USE, Kind, NOT_FOUND, Retry};
use crate::stream::Stream;
use bytes::Bytes;
use events::Subscription;
use serde::Deserialize;
use serde::de::IgnoredAny;
use serde_json::{Value, json};
use std::borrow::Cow;
use std::time::Duration;
use tokio::sync::{Semaphore, SemaphorePermit};
use tokio::time::{Instant, timeout};

/// About what a shard accepts in a second, so that a throttled twin does not hold memory for long.
pub(crate) const PAGE_BYTES: usize = 1600 << 10;
/// AWS's read limits of a shard.
const CALL_INTERVAL: Duration = Duration::from_millis(200);
const BYTES_PER_SECOND: f64 = 2e6;
/// A node's limits are configurable, so AWS's are assumed only for this long after it has throttled a read.
const PACED_TIME: Duration = Duration::from_secs(10);

/// An event that takes longer than this was not waiting in a buffer.
const ARRIVED_WITHIN: Duration = Duration::from_millis(1);
/// The longest that a steady flow of events delays the first of them.
const JOIN_TIME_MAX: Duration = Duration::from_millis(50);
const DOUBTFUL_END: &str = "incomplete page";
/// Keeps one short fault of the source from cutting both a page and its repeat.
const DOUBTFUL_END_PAUSE: Duration = Duration::from_millis(500);

/// Bounds the calls in flight and the bytes of the pages in memory, over all shards.
pub(crate) struct Lane {
    calls: Semaphore,
    bytes: Semaphore,
}

impl Lane {
    pub fn for_copies() -> Self {
        Lane { calls: Semaphore::new(32), bytes: Semaphore::new(32 << 20) }
    }

    pub fn for_probes() -> Self {
        Lane { calls: Semaphore::new(16), bytes: Semaphore::new(RESPONSE_BYTES_MAX) }
    }

    pub async fn reserve(&self, bytes: usize) -> SemaphorePermit<'_> {
        self.bytes.acquire_many(bytes.min(RESPONSE_BYTES_MAX) as u32).await.expect("it is never closed")
    }
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Position {
    Oldest,
    Time(u64),
    At(String),
    After(String),
}

impl Position {
    /// After `number`, or else at the start of the copy.
    pub fn resume(number: Option<&String>, from_ms: Option<u64>) -> Self {
        number.cloned().map(Position::After).or(from_ms.map(Position::Time)).unwrap_or(Position::Oldest)
    }

    fn json(&self, kind: &str, number: &str) -> Value {
        match self {
            Position::Oldest => json!({kind: "TRIM_HORIZON"}),
            Position::Time(ms) => json!({kind: "AT_TIMESTAMP", "Timestamp": *ms as f64 / 1000.0}),
            Position::At(at) => json!({kind: "AT_SEQUENCE_NUMBER", number: at}),
            Position::After(after) => json!({kind: "AFTER_SEQUENCE_NUMBER", number: after}),
        }
    }
}

#[derive(Default)]
pub(crate) struct Page<'a> {
    pub records: Vec<Record>,
    /// The shard is closed, and no record follows.
    pub is_last: bool,
    /// The shard is open, and no record follows yet.
    pub is_tip: bool,
    /// Later pages have no record that arrived before this time. 0 if that is unknown.
    pub covered_ms: u64,
    /// The arrival of the last trimmed record, if the read has passed over it.
    pub trimmed_ms: Option<u64>,
    pub _memory: Option<SemaphorePermit<'a>>,
}

impl<'a> Page<'a> {
    fn bytes(&self) -> usize {
        self._memory.as_ref().map_or(0, SemaphorePermit::num_permits)
    }

    fn append(&mut self, later: Page<'a>) {
        self.records.extend(later.records);
        self.is_last = later.is_last;
        self.is_tip = later.is_tip;
        self.covered_ms = self.covered_ms.max(later.covered_ms);
        if let Some((memory, more)) = self._memory.as_mut().zip(later._memory) {
            memory.merge(more);
        }
    }
}

/// A response of GetRecords, or an event of SubscribeToShard.
#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Response<'a> {
    #[serde(borrow)]
    records: Vec<WireRecord<'a>>,
    #[serde(rename = "NextShardIterator", alias = "ContinuationSequenceNumber")]
    next: Option<String>,
    millis_behind_latest: Option<u64>,
    child_shards: Option<Vec<IgnoredAny>>,
    anabranch_trimmed_through_millis: Option<u64>,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct WireRecord<'a> {
    sequence_number: String,
    approximate_arrival_timestamp: f64,
    partition_key: Option<String>,
    encryption_type: Option<String>,
    #[serde(borrow)]
    data: Cow<'a, str>,
}

impl WireRecord<'_> {
    fn into_record(self, body: &Bytes) -> Result<Record, CallError> {
        let base64 = match self.data {
            Cow::Borrowed(text) => body.slice_ref(text.as_bytes()),
            Cow::Owned(text) if base64_simd::STANDARD.check(text.as_bytes()).is_ok() => text.into(),
            Cow::Owned(_) => return Err(CallError::new(400, "invalid record", "its data is not base64")),
        };
        let arrival_ms = (self.approximate_arrival_timestamp * 1000.0).round() as u64;
        let is_encrypted = self.encryption_type.is_some_and(|kind| kind == "KMS");
        Ok(Record { number: self.sequence_number, arrival_ms, key: self.partition_key, base64, is_encrypted })
    }
}

/// The JSON of a page, its memory, and a time before the server read it.
type Fetched<'a> = (Bytes, Option<SemaphorePermit<'a>>, u64);

pub(crate) struct Reader<'a> {
    stream: &'a Stream,
    shard: &'a str,
    position: Position,
    pub lane: &'a Lane,
    /// The ARN of a fan-out consumer.
    pub consumer: Option<&'a str>,
    pub poll_interval: Duration,
    iterator: Option<String>,
    subscription: Option<Subscription<'a>>,
    /// The result that ended a join.
    ahead: Option<Result<Page<'a>, CallError>>,
    /// Whether the last page looked like the end, and the shard was then listed as closed.
    expects_end: bool,
    pub limit: usize,
    due: Instant,
    throttled: Option<Instant>,
}

impl<'a> Reader<'a> {
    pub fn new(stream: &'a Stream, shard: &'a str, position: Position) -> Self {
        Reader {
            stream,
            shard,
            position,
            lane: &stream.probes,
            consumer: None,
            poll_interval: Duration::ZERO,
            iterator: None,
            subscription: None,
            ahead: None,
            expects_end: false,
            limit: 100,
            due: Instant::now(),
            throttled: None,
        }
    }

    pub async fn first(mut self) -> anyhow::Result<Option<Record>> {
        self.limit = 1;
        loop {
            let page = self.next().await?;
            if page.is_last || page.is_tip || !page.records.is_empty() {
                return Ok(page.records.into_iter().next());
            }
        }
    }

    /// A shard that has expired ends without records.
    pub async fn next(&mut self) -> anyhow::Result<Page<'a>> {
        let stream = self.stream;
        let operation = if self.consumer.is_some() { "SubscribeToShard" } else { "GetRecords" };
        let mut retry = Retry::new(&stream.endpoint, operation);
        tokio::time::sleep_until(self.due).await;
        loop {
            let mut error = match self.attempt().await {
                Ok(page) => return Ok(page),
                Err(error) => error,
            };

            // Errors that a changed request can avoid count as throttling, which is retried without a limit.
            self.subscription = None;
            match error.code.as_str() {
                "ExpiredIteratorException" => {
                    self.iterator = None;
                    error.kind = Kind::Throttled;
                }
                // The previous subscription blocks a new one for five seconds.
                IN_USE => error.kind = Kind::Throttled,
                // Emulators do not limit the bytes of a response.
                TOO_LARGE if self.limit > 1 => {
                    self.limit = 1;
                    error.kind = Kind::Throttled;
                }
                NOT_FOUND => {
                    stream.describe().await?;
                    if stream.has_expired(self.shard) || stream.list().await.map(|_| stream.has_expired(self.shard))? {
                        return Ok(Page { is_last: true, ..Page::default() });
                    }
                }
                // The listing alone would not do, because a closed shard can get such a page within its backlog.
                DOUBTFUL_END => {
                    let is_closed = || stream.ending(self.shard).is_some() || stream.has_expired(self.shard);
                    self.expects_end = is_closed() || stream.list().await.map(|_| is_closed())?;
                    if self.expects_end {
                        tokio::time::sleep(DOUBTFUL_END_PAUSE).await;
                        continue;
                    }
                }
                _ if error.kind == Kind::Throttled => self.throttled = Some(Instant::now()),
                _ => {}
            }
            retry.pause(error).await?;
        }
    }

    async fn attempt(&mut self) -> Result<Page<'a>, CallError> {
        if let Some(result) = self.ahead.take() {
            return result;
        }
        let ending = self.stream.ending(self.shard);
        let started = Instant::now();
        let fetched = match self.consumer {
            Some(consumer) => self.receive(consumer).await?,
            None => self.poll().await?,
        };
        let mut page = self.accept(fetched, ending.as_deref(), started)?;
        if self.consumer.is_some() && !page.records.is_empty() {
            Box::pin(self.join_arrived(&mut page, ending.as_deref())).await;
        }
        Ok(page)
    }

    /// A node sends an event for each write. Written one by one, they would outrun a distant target.
    async fn join_arrived(&mut self, page: &mut Page<'a>, ending: Option<&str>) {
        let started = Instant::now();
        while !page.is_last && page.bytes() < PAGE_BYTES && started.elapsed() < JOIN_TIME_MAX {
            let Some(subscription) = &mut self.subscription else { return };
            let Ok(event) = timeout(ARRIVED_WITHIN, subscription.next(&self.stream.endpoint, self.lane)).await else {
                return;
            };
            let Some(event) = event.transpose() else {
                self.subscription = None;
                return;
            };
            match event.and_then(|fetched| self.accept(fetched, ending, started)) {
                Ok(later) if later.trimmed_ms.is_none() => page.append(later),
                // The records before a gap or an error are still copied.
                result => {
                    self.ahead = Some(result);
                    return;
                }
            }
        }
    }

    /// Moves past a response. `ending` is from a listing before `started`, the time of its request.
    fn accept(&mut self, fetched: Fetched<'a>, ending: Option<&str>, started: Instant) -> Result<Page<'a>, CallError> {
        let (body, memory, read_ms) = fetched;
        let response: Response<'_> = serde_json::from_slice(&body).map_err(CallError::lost)?;
        let has_children = response.child_shards.is_some_and(|children| !children.is_empty());
        // AWS has omitted the next position for an open shard. Some emulators end every shard that way. If the page has
        // records, a new iterator continues after them.
        let has_no_rest = response.next.is_none() && response.records.is_empty();
        if has_no_rest && !has_children && !self.expects_end {
            let message = format!("it has no next position, although {} is open", self.shard);
            return Err(CallError::new(500, DOUBTFUL_END, &message));
        }
        self.expects_end = false;

        let records = response.records.into_iter().map(|record| record.into_record(&body));
        let records = records.collect::<Result<Vec<_>, _>>()?;
        let behind_ms = response.millis_behind_latest.unwrap_or(0);
        let is_drained = records.is_empty() && behind_ms == 0;
        // moto counts its records from 1, and never ends an iterator.
        let is_last =
            has_no_rest || has_children || (is_drained && ending.is_some_and(|number| number.parse::<u64>().is_ok()));
        let is_tip = is_drained && !is_last && ending.is_none();
        // AWS returns empty pages while it passes a time without records.
        let is_passing = records.is_empty() && behind_ms > 0 && !self.stream.endpoint.is_anabranch.get();
        let covered_ms = if is_tip || is_passing { read_ms.saturating_sub(behind_ms) } else { 0 };
        if let Some(last) = records.last() {
            self.position = Position::After(last.number.clone());
        }
        if self.consumer.is_none() {
            self.iterator = response.next;
            self.due = started + self.pause(&records, behind_ms);
            if let Some(average) = body.len().checked_div(records.len()) {
                self.limit = (PAGE_BYTES / average).clamp(1, 10_000);
            }
        } else if let Some(continuation) = response.next.filter(|_| records.is_empty()) {
            self.position = Position::After(continuation);
        }
        Ok(Page {
            records,
            is_last,
            is_tip,
            covered_ms,
            trimmed_ms: response.anabranch_trimmed_through_millis,
            _memory: memory,
        })
    }

    fn pause(&self, records: &[Record], behind_ms: u64) -> Duration {
        // The end of a closed shard can follow its last records on a page of its own.
        let is_ending = !records.is_empty() && self.stream.ending(self.shard).is_some();
        let has_more = behind_ms > 0 || records.len() >= self.limit || is_ending;
        let pause = if has_more { Duration::ZERO } else { self.poll_interval };
        let is_paced = self.throttled.is_some_and(|at| at.elapsed() < PACED_TIME);
        if self.stream.endpoint.is_anabranch.get() && !is_paced && !records.is_empty() {
            return pause;
        }
        let bytes: usize = records.iter().map(Record::data_bytes).sum();
        pause.max(CALL_INTERVAL).max(Duration::from_secs_f64(bytes as f64 / BYTES_PER_SECOND))
    }

    async fn poll(&mut self) -> Result<Fetched<'a>, CallError> {
        let stream = self.stream;
        let lane = self.lane;
        let _call = lane.calls.acquire().await;
        // A response that waits for our memory holds the server's.
        drop(lane.reserve(1).await);
        if self.iterator.is_none() {
            let mut request = self.position.json("ShardIteratorType", "StartingSequenceNumber");
            request["StreamName"] = json!(stream.name);
            request["ShardId"] = json!(self.shard);
            let response: Value = stream.endpoint.attempt("GetShardIterator", request.to_string().into(), None).await?;
            self.iterator = response["ShardIterator"].as_str().map(str::to_owned);
        }
        let request = json!({"ShardIterator": self.iterator, "Limit": self.limit});
        let read_ms = stream.endpoint.now_ms();
        let body = stream.endpoint.send("GetRecords", request.to_string().into(), None).await?.into_body();
        let mut memory = lane.reserve(body.length().map_or(usize::MAX, |bytes| bytes as usize)).await;
        let body = body.read(&stream.endpoint).await?;
        let memory = memory.split(body.len());
        Ok((body, memory, read_ms))
    }

    async fn receive(&mut self, consumer: &str) -> Result<Fetched<'a>, CallError> {
        let stream = self.stream;
        let lane = self.lane;
        if let Some(subscription) = &mut self.subscription
            && let Some(event) = subscription.next(&stream.endpoint, lane).await?
        {
            return Ok(event);
        }
        let start = self.position.json("Type", "SequenceNumber");
        let request = json!({"ConsumerARN": consumer, "ShardId": self.shard, "StartingPosition": start});
        let call = lane.calls.acquire().await;
        let read_ms = stream.endpoint.now_ms();
        let body = stream.endpoint.send("SubscribeToShard", request.to_string().into(), None).await?.into_body();
        drop(call);
        let event = self.subscription.insert(Subscription::new(body, read_ms)).next(&stream.endpoint, lane).await?;
        event.ok_or_else(|| CallError::new(500, "no event", "the subscription ended at once"))
    }
}

impl Stream {
    pub(crate) async fn has_record(&self, shard: &str, number: &str) -> anyhow::Result<bool> {
        match Reader::new(self, shard, Position::At(number.to_owned())).first().await {
            Err(error) if crate::retry::has_code(&error, "InvalidArgumentException") => Ok(false),
            first => Ok(first?.is_some_and(|record| record.number == number)),
        }
    }
}
