//! Reads a shard with unary calls when no streaming call is available for it.

use crate::proto::GetShardIteratorRequest;
use crate::proto::{FollowResponse, GetRecordsRequest, GetRecordsResponse, PackedRecords};
use crate::{Client, Error, ErrorKind, chunks};
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::{Instant, sleep_until, timeout};

/// A node allows 4,096 of these calls to all clients of one user together.
const FOLLOWS_MAX: usize = 1_000;
/// The polls in flight. With `POLL_BYTES_MAX`, it bounds the memory.
const POLLS_MAX: usize = 64;
const POLL_BYTES_MAX: u32 = 1 << 20;
/// A slower poll gives up its turn, so that unavailable shards do not stall the others.
const TURN_MAX: Duration = Duration::from_secs(1);
/// The pause at the tip of a shard, unless `PAUSE_PER_SHARD` gives a longer one.
const PAUSE_MIN: Duration = Duration::from_secs(1);
/// Limits the polls of an idle stream to 1,000 a second.
const PAUSE_PER_SHARD: Duration = Duration::from_millis(1);
/// A shard allows five reads a second.
const THROTTLE_PAUSE: Duration = Duration::from_millis(200);

/// The calls that the shards of one stream share. Each shard holds a reference.
#[derive(Debug)]
pub(crate) struct Calls {
    follows: Arc<Semaphore>,
    /// It is fair, so no shard starves.
    polls: Semaphore,
}

impl Default for Calls {
    fn default() -> Self {
        Calls { follows: Arc::new(Semaphore::new(FOLLOWS_MAX)), polls: Semaphore::new(POLLS_MAX) }
    }
}

#[derive(Debug)]
pub(crate) struct Poller {
    calls: Arc<Calls>,
    /// The shard's right to a streaming call. The shard is polled only without it.
    pub follow: Option<OwnedSemaphorePermit>,
    iterator: Option<String>,
    due: Instant,
    has_ended: bool,
}

impl Poller {
    pub fn new(calls: &Arc<Calls>) -> Self {
        let follow = Arc::clone(&calls.follows).try_acquire_owned().ok();
        Poller { calls: Arc::clone(calls), follow, iterator: None, due: Instant::now(), has_ended: false }
    }

    /// Returns what Follow would send, and empty messages at the tip. `start` applies to the first read, and after the
    /// iterator has expired. Cancel-safe.
    pub async fn receive(
        &mut self,
        client: &Client,
        start: &GetShardIteratorRequest,
    ) -> Result<Option<FollowResponse>, Error> {
        while !self.has_ended {
            sleep_until(self.due).await;
            match in_turn(&self.calls.polls, read(client, start, &mut self.iterator)).await {
                Ok(page) => return Ok(Some(self.accept(page))),
                Err(error) if error.kind() == ErrorKind::Throttled => {
                    self.due = Instant::now() + error.retry_after.unwrap_or(THROTTLE_PAUSE);
                }
                Err(error) if error.code() == Some("ExpiredIteratorException") => self.iterator = None,
                Err(error) => return Err(error),
            }
        }
        Ok(None)
    }

    /// Schedules the next poll, and gives `page` the form of a message of Follow.
    fn accept(&mut self, page: GetRecordsResponse) -> FollowResponse {
        let GetRecordsResponse { records, next_shard_iterator, millis_behind_latest, child_shards, trimmed, packed } =
            page;
        self.has_ended = next_shard_iterator.is_none();
        self.iterator = next_shard_iterator;
        if millis_behind_latest == 0 {
            let shards = Arc::strong_count(&self.calls) as u32;
            self.due = Instant::now() + PAUSE_MIN.max(PAUSE_PER_SHARD * shards);
        }

        let PackedRecords { chunks, sequence_number_base } = packed.unwrap_or_default();
        let chunks = chunks.concat().into();
        FollowResponse { records, millis_behind_latest, child_shards, trimmed, chunks, sequence_number_base }
    }
}

async fn in_turn<T>(turns: &Semaphore, work: impl Future<Output = T>) -> T {
    let turn = turns.acquire().await;
    let mut work = pin!(work);
    if let Ok(result) = timeout(TURN_MAX, &mut work).await {
        return result;
    }
    drop(turn);
    work.await
}

async fn read(
    client: &Client,
    start: &GetShardIteratorRequest,
    iterator: &mut Option<String>,
) -> Result<GetRecordsResponse, Error> {
    let connection = client.connect().await?;
    let failed = |status| client.failed(&connection, status);
    let shard_iterator = match iterator {
        Some(iterator) => iterator.clone(),
        None => {
            let mut records = connection.records();
            let call = records.get_shard_iterator(start.clone());
            let response = client.unless_crawling(&connection, call).await.map_err(failed)?;
            iterator.insert(response.into_inner().shard_iterator).clone()
        }
    };
    let request = GetRecordsRequest { shard_iterator, limit: None, max_bytes: Some(POLL_BYTES_MAX) };
    let mut records = connection.records();
    let call = records.get_records(chunks::request(request));
    let response = client.unless_crawling(&connection, call).await.map_err(failed)?;
    Ok(client.succeeded(&connection, response))
}
