//! How much data a record of a stream can have. Only a long line causes a query.

use anabranch_client::{Client, ErrorKind};
use anabranch_types::limits::RECORD_BYTES_MAX;
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// The longest partition key of the agent.
const KEY_BYTES: usize = 32;
/// What a stream with the largest record size accepts.
pub(crate) const ANY_STREAM_BYTES_MAX: usize = RECORD_BYTES_MAX as usize - KEY_BYTES;
/// What every stream accepts.
const EVERY_STREAM_BYTES_MAX: usize = (1 << 20) - KEY_BYTES;
/// JSON makes a byte up to six times as long.
const GROWTH_MAX: usize = 8;
const VALIDITY: Duration = Duration::from_secs(60);
const RETRY_PAUSE: Duration = Duration::from_secs(2);

pub(crate) struct RecordSize<'a> {
    client: &'a Client,
    stream: &'a str,
    known: Option<(usize, Instant)>,
}

impl<'a> RecordSize<'a> {
    pub fn new(client: &'a Client, stream: &'a str) -> Self {
        RecordSize { client, stream, known: None }
    }

    /// The limit for lines of up to `longest` bytes. It waits while the cluster is unavailable or the stream is missing.
    pub async fn limit_for(&mut self, longest: usize) -> usize {
        if longest <= EVERY_STREAM_BYTES_MAX / GROWTH_MAX {
            return EVERY_STREAM_BYTES_MAX;
        }
        let (limit, at) = match self.known.filter(|(_, at)| at.elapsed() < VALIDITY) {
            Some(known) => known,
            None => (self.query().await, Instant::now()),
        };
        self.known = Some((limit, at));
        limit
    }

    async fn query(&self) -> usize {
        loop {
            match self.client.describe_stream(self.stream).await {
                Ok(summary) => {
                    return (summary.max_record_bytes as usize).clamp(EVERY_STREAM_BYTES_MAX, ANY_STREAM_BYTES_MAX);
                }
                // The agent needs only the right to put.
                Err(error) if error.kind() == ErrorKind::Denied => return EVERY_STREAM_BYTES_MAX,
                Err(error) => tracing::warn!(stream = self.stream, %error, "cannot query the record size; retrying"),
            }
            sleep(RETRY_PAUSE).await;
        }
    }
}
