//! A load of gRPC produce streams, one per connection, limited by credits or by the open loop's rate.
//!
//! It frames messages itself and decodes only the fields that it counts, to keep its CPU cost near that of the AWS JSON
//! client. It never resends a record. It uses the packed form if the server has it, unless `--packed false` is given.

mod batches;
mod credits;
mod in_flight;
mod response;
mod session;

use crate::args::Args;
use crate::cpu::CpuMeter;
use crate::events;
use crate::link::{self, Link, frame};
use crate::pace::Pace;
use crate::report::{Report, gather};
use crate::requests::{self, Batch};
use crate::window::Window;
use anabranch_client::{Connection, stream_ref};
use anabranch_proto::v1::produce_request::Step;
use anabranch_proto::v1::{ProduceOpen, ProduceRequest};
use anyhow::ensure;
use batches::Batches;
use bytes::Bytes;
use session::Session;
use tokio::task::LocalSet;

const PATH: &str = "/anabranch.v1.Records/Produce";
/// The pool of random records is far larger than the data in flight, so that compression finds no repeats.
const POOL_RECORDS: usize = 1 << 18;
const POOL_BYTES_MAX: usize = 256 << 20;
/// Batches are packed during the warm-up, which many small ones would outlast.
const POOL_BATCHES_MAX: usize = 1 << 15;

/// Runs the load and prints the report.
pub async fn run(args: &Args) -> anyhow::Result<()> {
    let addresses = args.addresses()?;
    let connections: usize = args.value("connections")?;
    let batch = Batch { records: args.value("records")?, record_bytes: args.record_bytes()? };
    let mut pool = pool(args, batch)?;
    let per_stream = pool.len() / connections.max(1);
    ensure!((1..=per_stream).contains(&batch.records), "--records must be from 1 to {per_stream}");
    let stream = args.text("stream")?;
    let packed = args.value_or("packed", true)?;
    let mut prepared = Vec::new();
    for address in addresses.iter().copied().cycle().take(connections) {
        let batches = Batches::prepare(&pool.split_off(pool.len() - per_stream), batch.records);
        prepared.push((open(&link::connect(address).await?, stream, packed).await?, batches));
    }
    let window = Window::open(args)?;
    let meter = CpuMeter::start(args, &window)?;
    let pace = Pace::open(args, &window, batch.records)?;
    let local = LocalSet::new();
    let tasks: Vec<_> = prepared
        .into_iter()
        .map(|(link, batches)| {
            let session = Session::new(batch, batches, window.clone(), pace.clone());
            local.spawn_local(session.run(link))
        })
        .collect();
    let mut counts = gather(local, tasks).await?;
    counts.push(pace.finish(&counts, batch.records));
    Report::new(window.measured(), counts, meter.finish()?).print()
}

/// Calls Produce as a new idempotent writer.
async fn open(connection: &Connection, stream: &str, packed: bool) -> anyhow::Result<Link> {
    let open = ProduceOpen {
        stream: stream_ref(stream),
        record_timeout: None,
        writer_id: requests::random_data(16),
        packed,
        unique_numbers: true,
        ..ProduceOpen::default()
    };
    Link::open(connection, PATH, frame(&ProduceRequest { step: Some(Step::Open(open)) })).await
}

/// The data of all distinct records.
fn pool(args: &Args, batch: Batch) -> anyhow::Result<Vec<Bytes>> {
    if let Ok(path) = args.text("events") {
        return events::read(path);
    }
    let count = POOL_RECORDS.min(POOL_BATCHES_MAX * batch.records).min(POOL_BYTES_MAX / batch.record_bytes.max(1));
    Ok((0..count).map(|_| requests::random_data(batch.record_bytes)).collect())
}
