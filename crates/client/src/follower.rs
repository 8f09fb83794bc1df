//! Follows one shard across failures of nodes and renewals of the connection.

use crate::aggregation::ShardListing;
use crate::client::Pauses;
use crate::expiry::CachedRetention;
use crate::poller::{Calls, Poller};
use crate::proto;
use crate::proto::starting_position::{Here, Start as At};
use crate::proto::{ChildShard, FollowRequest, GetShardIteratorRequest, StartingPosition};
use crate::read_metrics::KeyWait;
use crate::{Client, Connection, Error, ErrorKind, Record, TrimGap, chunks, stream_ref};
use parking_lot::Mutex;
use std::sync::Arc;
use std::time::{Duration, SystemTime};
use tonic::Streaming;

/// A node allows 256 calls per connection.
const CALLS_PER_CONNECTION: usize = 200;
/// The pause between reads under an unavailable master key.
pub(crate) const KEY_PAUSE: Duration = Duration::from_secs(5);

/// Spreads the followers of a stream over enough connections.
#[derive(Debug)]
pub(crate) struct Followers {
    pub client: Client,
    pub stream: String,
    pub retention: CachedRetention,
    listing: ShardListing,
    /// Each follower holds a reference to its client.
    pool: Mutex<Vec<Arc<Client>>>,
    calls: Arc<Calls>,
}

impl Followers {
    pub fn new(client: &Client, stream: &str) -> Self {
        Followers {
            client: client.clone(),
            stream: stream.to_owned(),
            retention: Arc::default(),
            listing: ShardListing::default(),
            pool: Mutex::default(),
            calls: Arc::default(),
        }
    }

    /// Removes the aggregates whose parts follow again. Cancel-safe.
    pub async fn remove_resent(&self, shard_id: &str, records: &mut Vec<Record>) {
        self.listing.remove_resent(&self.client, &self.stream, shard_id, records).await;
    }

    pub fn follow(&self, shard_id: &str, position: At) -> Follower {
        let mut pool = self.pool.lock();
        let client = pool.iter().find(|client| Arc::strong_count(client) <= CALLS_PER_CONNECTION).cloned();
        let client = client.unwrap_or_else(|| {
            let client = Arc::new(self.client.detached());
            pool.push(Arc::clone(&client));
            client
        });
        let poller = Poller::new(&self.calls);
        Follower {
            client,
            stream: self.stream.clone(),
            shard_id: shard_id.into(),
            position,
            poller,
            is_estimate: false,
            call: None,
            has_moved: false,
            waits_for_keys: true,
            key_wait: None,
            trimmed: None,
            pauses: Pauses::default(),
        }
    }
}

/// A message of Follow, with its chunks expanded.
#[derive(Debug, Default)]
pub(crate) struct Message {
    /// Not de-aggregated.
    pub records: Vec<Record>,
    pub millis_behind_latest: u64,
    /// Set at the end of a closed shard.
    pub child_shards: Vec<ChildShard>,
}

#[derive(Debug)]
struct Call {
    connection: Connection,
    messages: Streaming<proto::FollowResponse>,
    /// Whether the call may end while it waits for a message. Behind the tip, that would discard a part of one, and a
    /// slow link might never deliver it.
    can_move: bool,
}

impl Call {
    async fn open(client: &Client, request: FollowRequest) -> Result<Call, Error> {
        let connection = client.connect().await?;
        let request = chunks::request(request);
        let opened = client.unless_crawling(&connection, connection.records().follow(request)).await;
        let opened = opened.map_err(|status| client.failed(&connection, status))?;
        let messages = client.succeeded(&connection, opened);
        Ok(Call { connection, messages, can_move: false })
    }
}

#[derive(Debug)]
pub(crate) struct Follower {
    client: Arc<Client>,
    stream: String,
    pub shard_id: Arc<str>,
    /// Where the next call starts.
    position: At,
    /// Whether `position` is a time from our clock that replaces "latest".
    is_estimate: bool,
    call: Option<Box<Call>>,
    /// Whether the next message is the first after a move at the tip.
    has_moved: bool,
    poller: Poller,
    pauses: Pauses,
    /// If not, an unavailable master key is an error.
    pub waits_for_keys: bool,
    key_wait: Option<KeyWait>,
    /// The gap before the last message.
    pub trimmed: Option<TrimGap>,
}

impl Follower {
    /// The next message, or `None` at the end of a closed shard. It retries transient errors without limit. Cancel-safe.
    pub async fn next(&mut self) -> Result<Option<Message>, Error> {
        loop {
            let started = SystemTime::now();
            let received = match self.receive().await {
                Ok(received) => received,
                Err(error) => {
                    // Records can expire during a failure, so the message after one is always delivered.
                    self.has_moved = false;
                    self.prepare_retry(error).await?;
                    continue;
                }
            };

            self.pauses.reset();
            self.key_wait = None;
            let Some(message) = received else { return Ok(None) };
            self.move_past(&message, started);
            if self.track(&message) {
                return Ok(Some(message));
            }
        }
    }

    /// Returns when the next attempt may start, or with `error` if none can succeed.
    async fn prepare_retry(&mut self, error: Error) -> Result<(), Error> {
        if error.kind() == ErrorKind::Throttled && error.code().is_none() {
            // The node has reached its limit of streaming calls.
            self.poller.follow = None;
        } else if self.is_estimate && error.kind() == ErrorKind::InvalidArgument {
            // Our clock is ahead of the server's.
            self.position = At::Latest(Here {});
            self.is_estimate = false;
        } else if error.is_retryable() {
            tracing::warn!(shard = &*self.shard_id, %error, "reading failed; retrying");
            tokio::time::sleep(self.pauses.next()).await;
        } else if self.waits_for_keys && error.is_key_unavailable() {
            self.key_wait.get_or_insert_with(|| self.client.monitor.wait_for_key(&self.shard_id, &error));
            tokio::time::sleep(KEY_PAUSE).await;
        } else {
            return Err(error);
        }
        Ok(())
    }

    /// Lets the next call start after `message`, whose read began at `started`.
    fn move_past(&mut self, message: &Message, started: SystemTime) {
        if let Some(last) = message.records.last() {
            self.position = At::AfterSequenceNumber(last.sequence_number.as_ref().to_owned());
            self.is_estimate = false;
        } else if matches!(self.position, At::Latest(_)) {
            // A second call from "latest" would skip the records that arrive between the calls.
            self.position = At::AtTimestamp(started.into());
            self.is_estimate = true;
        }
    }

    /// Lets the call move if a new one would continue exactly after `message`. Returns false if the message only
    /// confirms a move. A reader would take that for an interruption, and warn that records may have expired.
    fn track(&mut self, message: &Message) -> bool {
        let has_records = !message.records.is_empty();
        // `position` cannot pass a gap or the end of the shard.
        let would_repeat = !message.child_shards.is_empty() || (self.trimmed.is_some() && !has_records);
        let is_exact = !self.is_estimate && !would_repeat;
        self.call.take_if(|call| is_exact && has_records && call.connection.identity.replaced.is_cancelled());
        if let Some(call) = &mut self.call {
            call.can_move = is_exact && message.millis_behind_latest == 0;
        }
        !std::mem::take(&mut self.has_moved) || has_records || would_repeat
    }

    /// Ends the current call, so that the next message is read from the shard and not from a buffer.
    pub fn restart(&mut self) {
        self.call = None;
        self.has_moved = false;
    }

    async fn receive(&mut self) -> Result<Option<Message>, Error> {
        let received = if self.poller.follow.is_some() { self.receive_streamed().await? } else { self.poll().await? };
        let Some(mut packed) = received else { return Ok(None) };

        self.trimmed = packed.trimmed.take().and_then(TrimGap::parse);
        let records = chunks::take_records(&mut packed).inspect_err(|_| self.call = None)?;
        let child_shards = std::mem::take(&mut packed.child_shards);
        Ok(Some(Message { records, millis_behind_latest: packed.millis_behind_latest, child_shards }))
    }

    async fn poll(&mut self) -> Result<Option<proto::FollowResponse>, Error> {
        let FollowRequest { stream, shard_id, position } = self.request();
        self.poller.receive(&self.client, &GetShardIteratorRequest { stream, shard_id, position }).await
    }

    async fn receive_streamed(&mut self) -> Result<Option<proto::FollowResponse>, Error> {
        loop {
            let call = match &mut self.call {
                Some(call) => call,
                None => {
                    let call = Call::open(&self.client, self.request()).await?;
                    self.call.insert(Box::new(call))
                }
            };
            let received = tokio::select! {
                biased;
                received = self.client.unless_crawling(&call.connection, call.messages.message()) => received,
                () = call.connection.identity.replaced.cancelled(), if call.can_move => {
                    self.call = None;
                    self.has_moved = true;
                    continue;
                }
            };

            let received = received.map_err(|status| self.client.failed(&call.connection, status));
            return received.inspect_err(|_| self.call = None);
        }
    }

    fn request(&self) -> FollowRequest {
        FollowRequest {
            stream: stream_ref(&self.stream),
            shard_id: self.shard_id.to_string(),
            position: Some(StartingPosition { start: Some(self.position.clone()) }),
        }
    }
}
