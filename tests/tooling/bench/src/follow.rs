//! A closed loop of gRPC Follow. Each connection repeatedly reads its share of the shards from start to end.

use crate::args::Args;
use crate::cpu::CpuMeter;
use crate::link::{Responses, frame};
use crate::report::{Counts, Report, gather};
use crate::window::Window;
use anabranch_proto::v1::starting_position::{Here, Start};
use anabranch_proto::v1::{FollowRequest, StartingPosition, StreamRef, stream_ref};
use anabranch_types::{ChunkList, Chunks};
use anyhow::Context;
use bytes::Bytes;
use std::net::SocketAddr;
use std::time::Duration;
use tokio::task::LocalSet;
use tokio::time::{timeout, timeout_at};

const PATH: &str = "/anabranch.v1.Records/Follow";
/// A reader moves to its next shard after this long without a message.
const SILENCE_MAX: Duration = Duration::from_secs(1);

/// Runs the load and prints the report.
pub async fn run(args: &Args) -> anyhow::Result<()> {
    let addresses = args.addresses()?;
    let shards: usize = args.value("shards")?;
    let connections = args.value::<usize>("connections")?.min(shards);
    // A server without the packed form ignores the request for it.
    let flags: &[&str] = if args.value_or("packed", true)? { &["anabranch-packed"] } else { &[] };
    let window = Window::open(args)?;
    let meter = CpuMeter::start(args, &window)?;
    let local = LocalSet::new();
    let mut tasks = Vec::new();
    for (index, address) in addresses.iter().copied().cycle().take(connections).enumerate() {
        let own = (index..shards).step_by(connections).collect();
        let reader = Reader { address, stream: args.text("stream")?.to_owned(), flags, window: window.clone() };
        tasks.push(local.spawn_local(reader.read(own)));
    }
    let counts = gather(local, tasks).await?;
    Report::new(window.measured(), counts, meter.finish()?).print()
}

struct Reader {
    address: SocketAddr,
    stream: String,
    flags: &'static [&'static str],
    window: Window,
}

/// A `FollowResponse` whose records are only counted. The field numbers are those of `anabranch/v1/records.proto`.
#[derive(Clone, PartialEq, prost::Message)]
struct Followed {
    #[prost(message, repeated, tag = "1")]
    records: Vec<Skipped>,
    #[prost(uint64, tag = "2")]
    millis_behind_latest: u64,
    #[prost(bytes = "bytes", tag = "4")]
    chunks: Bytes,
}

impl Followed {
    /// Visits every record, in either form.
    fn count(self) -> anyhow::Result<u64> {
        let lists = if self.chunks.is_empty() { Vec::new() } else { vec![ChunkList::parse(self.chunks)?] };
        Ok((self.records.len() + Chunks::from_lists(lists).len()) as u64)
    }
}

/// A `Record` whose fields are skipped.
#[derive(Clone, Copy, PartialEq, prost::Message)]
struct Skipped {}

impl Reader {
    async fn read(self, shards: Vec<usize>) -> anyhow::Result<Counts> {
        let mut counts = Counts::default();
        let ends_at = self.window.ends_at().into();
        match timeout_at(ends_at, self.read_all(&shards, &mut counts)).await {
            Ok(read) => read.map(|()| counts),
            Err(_over) => Ok(counts),
        }
    }

    async fn read_all(&self, shards: &[usize], counts: &mut Counts) -> anyhow::Result<()> {
        for shard in shards.iter().cycle() {
            self.read_shard(*shard, counts).await?;
        }
        Ok(())
    }

    async fn read_shard(&self, shard: usize, counts: &mut Counts) -> anyhow::Result<()> {
        let mut responses = Responses::of_one_message(self.address, PATH, self.flags, self.request(shard)).await?;
        let mut is_first = true;
        loop {
            let Ok(response) = timeout(SILENCE_MAX, responses.message::<Followed>()).await else {
                // Report the wait, because it lowers the rate.
                counts.errors += 1;
                counts.first_error.get_or_insert_with(|| format!("shard {shard} was silent for {SILENCE_MAX:?}"));
                return Ok(());
            };
            let followed = response?.context("the shard was closed while it was followed")?;
            let (is_at_tip, read) = (followed.millis_behind_latest == 0, followed.count()?);
            if self.window.counts() {
                counts.requests += 1;
                counts.records += read;
            }
            // The first message may be empty and only confirm that the call has started.
            if is_at_tip && (read > 0 || !is_first) {
                return Ok(());
            }
            is_first = false;
        }
    }

    fn request(&self, shard: usize) -> Bytes {
        frame(&FollowRequest {
            stream: Some(StreamRef { by: Some(stream_ref::By::Name(self.stream.clone())) }),
            shard_id: format!("shardId-{shard:012}"),
            position: Some(StartingPosition { start: Some(Start::TrimHorizon(Here {})) }),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use anabranch_proto::v1;
    use anabranch_types::{Counter, RecordOut, Timestamp};
    use prost::Message;

    #[test]
    fn it_decodes_the_servers_message() {
        let record = v1::Record { partition_key: "key".to_owned(), data: "data".into(), ..v1::Record::default() };
        let sent = v1::FollowResponse { records: vec![record; 2], millis_behind_latest: 9, ..Default::default() };
        let decoded = Followed::decode(&*sent.encode_to_vec()).expect("the same fields");
        assert_eq!((decoded.records.len(), decoded.millis_behind_latest), (2, 9));
        let (counter, arrival) = (Counter::ZERO, Timestamp::EPOCH);
        let record = RecordOut { counter, arrival, partition_key: Some("key".into()), data: "data".into() };
        let chunks = Chunks::from_iter([record]).into_lists()[0].bytes().repeat(3).into();
        let sent = v1::FollowResponse { chunks, ..Default::default() };
        assert_eq!(Followed::decode(&*sent.encode_to_vec()).expect("the same fields").count().expect("valid"), 3);
    }
}
