//! The origin of the records: a stream or an export.

use crate::archive::{Archive, FileReader};
use crate::reader::{Page, Position, Reader};
use crate::retry::found;
use crate::stream::{Shards, Stream, Summary};
use anyhow::bail;
use futures::future::LocalBoxFuture;
use serde_json::json;
use std::path::Path;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

const REGISTRATION_SECONDS_MAX: usize = 120;

pub struct Source(Kind);

enum Kind {
    Stream(Box<Stream>),
    Archive(Box<Archive>),
}

impl Source {
    pub async fn of_stream(stream: Stream) -> anyhow::Result<Self> {
        stream.describe().await?;
        Ok(Source(Kind::Stream(Box::new(stream))))
    }

    /// Reads the whole export, so that corruption is found before any record is imported.
    pub fn of_export(directory: &Path, allows_gaps: bool) -> LocalBoxFuture<'_, anyhow::Result<Self>> {
        Box::pin(async move { Ok(Source(Kind::Archive(Box::new(Archive::open(directory, allows_gaps).await?)))) })
    }

    pub fn name(&self) -> String {
        self.summary().identity.name
    }

    /// The time by the clock of the arrival times.
    pub fn now(&self) -> SystemTime {
        self.stream()
            .map_or_else(SystemTime::now, |stream| UNIX_EPOCH + Duration::from_millis(stream.endpoint.now_ms()))
    }

    pub(crate) fn stream(&self) -> Option<&Stream> {
        if let Kind::Stream(stream) = &self.0 { Some(stream) } else { None }
    }

    pub(crate) fn archive(&self) -> Option<&Archive> {
        if let Kind::Archive(archive) = &self.0 { Some(archive) } else { None }
    }

    pub(crate) fn summary(&self) -> Summary {
        match &self.0 {
            Kind::Stream(stream) => stream.summary.borrow().clone(),
            Kind::Archive(archive) => archive.summary(),
        }
    }

    pub(crate) async fn shards(&self) -> anyhow::Result<Shards> {
        match &self.0 {
            Kind::Stream(stream) => {
                // Described afterwards, so that the shards are not those of a re-created stream.
                let shards = stream.list().await;
                stream.describe().await?;
                shards
            }
            Kind::Archive(archive) => Ok(archive.shards()),
        }
    }

    pub(crate) fn read<'a>(&'a self, shard: &'a str, position: Position) -> Pages<'a> {
        match &self.0 {
            Kind::Stream(stream) => Pages::of_stream(stream, shard, position),
            Kind::Archive(archive) => Pages::File(archive.read(shard, position)),
        }
    }
}

pub(crate) enum Pages<'a> {
    Stream(Box<Reader<'a>>),
    File(FileReader<'a>),
}

impl<'a> Pages<'a> {
    pub fn of_stream(stream: &'a Stream, shard: &'a str, position: Position) -> Self {
        Pages::Stream(Box::new(Reader::new(stream, shard, position)))
    }

    pub async fn next(&mut self) -> anyhow::Result<Page<'a>> {
        match self {
            Pages::Stream(reader) => reader.next().await,
            Pages::File(reader) => reader.next().await,
        }
    }
}

/// Returns the ARN of a fan-out consumer, and registers it if needed.
pub(crate) async fn consumer_arn(stream: &Stream, name: &str) -> anyhow::Result<String> {
    let request = json!({"StreamARN": stream.summary.borrow().arn, "ConsumerName": name});
    for _ in 0..REGISTRATION_SECONDS_MAX {
        let Some(response) = found(stream.endpoint.call("DescribeStreamConsumer", &request).await)? else {
            stream.endpoint.call("RegisterStreamConsumer", &request).await?;
            tracing::info!(name, "registered a fan-out consumer; deregister it when the mirror is no longer needed");
            continue;
        };
        let consumer = &response["ConsumerDescription"];
        if let Some(arn) = consumer["ConsumerARN"].as_str().filter(|_| consumer["ConsumerStatus"] == "ACTIVE") {
            return Ok(arn.to_owned());
        }
        tokio::time::sleep(Duration::from_secs(1)).await;
    }
    bail!("the fan-out consumer {name} did not become ACTIVE; run the command again later")
}
