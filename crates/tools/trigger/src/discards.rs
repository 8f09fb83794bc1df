//! Records discarded batches, in the format of Lambda's on-failure destinations.

use crate::backlog::{Failures, Outcome};
use crate::event::{Item, Names, encode, fitting};
use crate::handler::request_id;
use crate::metrics;
use anabranch_client::{Client, Error, ErrorKind, Position, Producer, ProducerConfig, Retry, UserRecord};
use anabranch_types::Timestamp;
use serde::Serialize;
use serde_json::{Value, json};
use std::io::{self, Write};
use std::ops::Range;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

/// Escaping at most doubles an event, so its document fits in the 1 MiB that every stream accepts.
const EVENT_BYTES_MAX: usize = 500 << 10;
/// After this time, the failure is logged and other batches get their turn.
const PUT_TIME: Duration = Duration::from_secs(5);

#[derive(Debug, Clone, Copy, Serialize)]
pub(crate) enum Condition {
    RetryAttemptsExhausted,
    RecordAgeExceeded,
}

pub(crate) struct Discards {
    names: Names,
    producer: Option<Producer>,
}

impl Discards {
    pub fn new(client: &Client, stream: Option<&str>, names: Names) -> Self {
        let producer = stream.map(|stream| {
            let mut config = ProducerConfig::new(stream);
            config.retry = Retry::For(PUT_TIME);
            config.max_buffer_time = Duration::ZERO;
            // Batches wait while the stream is missing, so creating it again must release them.
            config.reopen_by_name = true;
            Producer::new(client, config)
        });
        Discards { names, producer }
    }

    /// Writes one document, for as many of the first items as fit in it.
    pub async fn record(&self, shard: &str, items: &[Arc<Item>], failures: &Failures, condition: Condition) -> Outcome {
        let items = fitting(items.iter(), EVENT_BYTES_MAX);
        let first = &*items[0].position.sequence_number;
        let records = items.len();
        let document = self.document(shard, &items, failures, condition);
        let written = match &self.producer {
            Some(producer) => store(producer, first, &document, &items).await.map_err(io::Error::other),
            None => print(format!("{document}\n")).await,
        };
        if let Err(error) = written {
            metrics::discard_failures().increment(1);
            tracing::error!(shard, %error, "a batch waits until its discarding is recorded; check --on-failure-stream");
            return Outcome::Postponed;
        }
        let result = match condition {
            Condition::RetryAttemptsExhausted => "exhausted",
            Condition::RecordAgeExceeded => "expired",
        };
        metrics::records(result).increment(records as u64);
        tracing::warn!(shard, first, records, ?condition, "discarded a batch");
        Outcome::Discarded(records)
    }

    /// Writes a document for a period whose records may have expired unread. Returns whether that succeeded.
    pub async fn record_gap(&self, shard: &str, last: Option<&Position>, arrivals: Range<SystemTime>) -> bool {
        let from = text(arrivals.start);
        let until = text(arrivals.end);
        let document = json!({
            "version": "1.0",
            "timestamp": text(SystemTime::now()),
            "requestContext": {
                "requestId": request_id(),
                "functionArn": self.names.function_arn,
                "condition": "RecordsMayHaveExpired",
                "approximateInvokeCount": 0,
            },
            "responseContext": null,
            "KinesisBatchInfo": {
                "streamArn": self.names.stream_arn,
                "shardId": shard,
                "afterSequenceNumber": last.map(|last| &*last.sequence_number),
                "approximateArrivalOfFirstRecord": from,
                "approximateArrivalOfLastRecord": until,
            },
        });
        let written = match &self.producer {
            Some(producer) => put(producer, shard, &document).await.map_err(io::Error::other),
            None => print(format!("{document}\n")).await,
        };
        if let Err(error) = written {
            metrics::discard_failures().increment(1);
            tracing::error!(shard, %error, "a shard waits until its gap is recorded; check --on-failure-stream");
            return false;
        }
        metrics::gaps().increment(1);
        tracing::warn!(shard, %from, %until, "any records of this period may have expired unread");
        true
    }

    fn document(&self, shard: &str, items: &[Arc<Item>], failures: &Failures, condition: Condition) -> Value {
        let first = &items[0];
        let last = &items[items.len() - 1];
        let response = failures.last.as_ref().map(|error| {
            json!({"statusCode": 200, "executedVersion": "$LATEST", "functionError": "Unhandled", "error": error})
        });
        json!({
            "version": "1.0",
            "timestamp": text(SystemTime::now()),
            "requestContext": {
                "requestId": request_id(),
                "functionArn": self.names.function_arn,
                "condition": condition,
                "approximateInvokeCount": failures.count,
            },
            "responseContext": response,
            "KinesisBatchInfo": {
                "streamArn": self.names.stream_arn,
                "shardId": shard,
                "startSequenceNumber": &*first.position.sequence_number,
                "endSequenceNumber": &*last.position.sequence_number,
                "approximateArrivalOfFirstRecord": text(first.arrival),
                "approximateArrivalOfLastRecord": text(last.arrival),
                "batchSize": items.len(),
            },
        })
    }
}

fn text(time: SystemTime) -> String {
    Timestamp::from(time).to_rfc3339()
}

async fn store(producer: &Producer, key: &str, document: &Value, items: &[Arc<Item>]) -> Result<(), Error> {
    let mut whole = document.clone();
    whole["payload"] = encode(items).into();
    match put(producer, key, &whole).await {
        // A single record can be too large for the stream. The document still locates it.
        Err(error) if error.kind() == ErrorKind::InvalidArgument && items.len() == 1 => {
            put(producer, key, document).await
        }
        result => result,
    }
}

async fn put(producer: &Producer, key: &str, document: &Value) -> Result<(), Error> {
    producer.put(UserRecord::new(key, document.to_string())).await?.await.map(drop)
}

/// The log is no substitute, because it drops lines under load and at a crash.
async fn print(line: String) -> io::Result<()> {
    tokio::task::spawn_blocking(move || io::stdout().write_all(line.as_bytes()).and_then(|()| io::stdout().flush()))
        .await?
}
