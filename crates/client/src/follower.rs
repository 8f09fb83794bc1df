//! Follows one shard across failures of nodes and renewals of the connection.

use crate::client::Pauses;
use crate::expiry::CachedRetention;
use crate::latest::{convert, follow_response};
use crate::poller::{Calls, Poller};
use crate::proto::starting_position::{Here, Start as At};
use crate::proto::{FollowRequest, FollowResponse, GetShardIteratorRequest, StartingPosition};
use crate::read_metrics::KeyWait;
use crate::{Client, Connection, Error, ErrorKind, TrimGap, chunks, stream_ref};
use anabranch_proto::latest;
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
            pool: Mutex::default(),
            calls: Arc::default(),
        }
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

#[derive(Debug)]
struct Call {
    connection: Connection,
    messages: Streaming<latest::FollowResponse>,
    /// Whether the call may end while it waits for a message. Behind the tip, that would discard a part of one, and a
    /// slow link might never deliver it.
    can_move: bool,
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
    pub async fn next(&mut self) -> Result<Option<FollowResponse>, Error> {
        loop {
            let started = SystemTime::now();
            // Records can expire during a failure, so the message after one is always delivered.
            match self.receive().await.inspect_err(|_| self.has_moved = false) {
                Ok(message) => {
                    self.pauses.reset();
                    self.key_wait = None;
                    let Some(message) = message else { return Ok(None) };
                    if let Some(last) = message.records.last() {
                        self.position = At::AfterSequenceNumber(last.sequence_number.clone());
                        self.is_estimate = false;
                    } else if matches!(self.position, At::Latest(_)) {
                        // A second call from "latest" would skip the records that arrive between the calls.
                        self.position = At::AtTimestamp(started.into());
                        self.is_estimate = true;
                    }
                    if self.track(&message) {
                        return Ok(Some(message));
                    }
                }
                // The node has reached its limit of streaming calls.
                Err(error) if error.kind() == ErrorKind::Throttled && error.code().is_none() => {
                    self.poller.follow = None
                }
                // Our clock is ahead of the server's.
                Err(error) if self.is_estimate && error.kind() == ErrorKind::InvalidArgument => {
                    self.position = At::Latest(Here {});
                    self.is_estimate = false;
                }
                Err(error) if error.is_retryable() => {
                    tracing::warn!(shard = &*self.shard_id, %error, "reading failed; retrying");
                    tokio::time::sleep(self.pauses.next()).await;
                }
                Err(error) if self.waits_for_keys && error.is_key_unavailable() => {
                    self.key_wait.get_or_insert_with(|| self.client.monitor.wait_for_key(&self.shard_id, &error));
                    tokio::time::sleep(KEY_PAUSE).await;
                }
                Err(error) => return Err(error),
            }
        }
    }

    /// Lets the call move if a new one would continue exactly after `message`. Returns false if the message only
    /// confirms a move. A reader would take that for an interruption, and warn that records may have expired.
    fn track(&mut self, message: &FollowResponse) -> bool {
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

    async fn receive(&mut self) -> Result<Option<FollowResponse>, Error> {
        let Some(mut message) = self.receive_packed().await? else { return Ok(None) };
        self.trimmed = message.trimmed.take().and_then(TrimGap::parse);
        chunks::unpack(follow_response(message)).map(Some).inspect_err(|_| self.call = None)
    }

    async fn receive_packed(&mut self) -> Result<Option<latest::FollowResponse>, Error> {
        if self.poller.follow.is_none() {
            let position = Some(StartingPosition { start: Some(self.position.clone()) });
            let stream = stream_ref(&self.stream);
            let shard_id = self.shard_id.to_string();
            return self.poller.receive(&self.client, &GetShardIteratorRequest { stream, shard_id, position }).await;
        }
        loop {
            let call = match &mut self.call {
                Some(call) => call,
                None => {
                    let position = Some(StartingPosition { start: Some(self.position.clone()) });
                    let stream = stream_ref(&self.stream);
                    let shard_id = self.shard_id.to_string();
                    let connection = self.client.connect().await?;
                    let request = chunks::request::<latest::FollowRequest>(convert(&FollowRequest {
                        stream,
                        shard_id,
                        position,
                    }));
                    let opened =
                        self.client.unless_crawling(&connection, connection.latest_records().follow(request)).await;
                    let opened = opened.map_err(|status| self.client.failed(&connection, status))?;
                    let messages = self.client.succeeded(&connection, opened);
                    self.call.insert(Box::new(Call { connection, messages, can_move: false }))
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
}
