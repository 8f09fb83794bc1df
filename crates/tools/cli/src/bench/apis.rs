//! The writer and the reader of each API. Both use the clients of the other commands, with their retries.

use super::load::Load;
use super::records::Stamp;
use super::{Api, Rate};
use anabranch_client::{
    Client, ClientConfig, Error, ErrorKind, Producer, ProducerConfig, Reader, Receipt, Start, UserRecord,
};
use anabranch_mirror::{Endpoint, EndpointConfig, Stream};
use futures::future::LocalBoxFuture;
use futures::{FutureExt, StreamExt};
use std::cell::RefCell;
use std::convert::Infallible;
use std::rc::Rc;
use std::time::Duration;

/// The records that the producer is given at a time.
const PRODUCER_BATCH: u64 = 100;
const CALLS_IN_FLIGHT: u64 = 16;
const CALL_RECORDS_MAX: u64 = 500;
const CALL_BYTES_MAX: u64 = 2 << 20;

/// Ends when every record has its result.
type Writing = LocalBoxFuture<'static, ()>;
/// Starts the load once every shard is being read, and ends only with an error.
type Reading = LocalBoxFuture<'static, anyhow::Error>;

/// The two have separate connections, as two applications would.
pub(super) fn open(load: &Rc<Load>, config: &ClientConfig, stream: &str) -> anyhow::Result<(Writing, Reading)> {
    let for_writer = Rc::clone(load);
    let for_reader = Rc::clone(load);
    if load.plan.api == Api::Grpc {
        let write = produce(for_writer, Client::new(config.clone())?, stream.to_owned());
        let read = follow(for_reader, Client::new(config.clone())?, stream.to_owned());
        return Ok((write.boxed_local(), read.map(|Err(error)| error).boxed_local()));
    }

    let client = config.clone();
    let config = EndpointConfig { side: "cluster", client, login: None, uses_proxy: false, retry_time: Duration::MAX };
    let write = put_records(for_writer, Stream::new(Endpoint::new(config.clone())?, stream.to_owned()));
    let source = Stream::new(Endpoint::new(config)?, stream.to_owned());
    let read = async move { source.read_all(|| for_reader.start(), |id, data| for_reader.deliver(id, data)).await };
    Ok((write.boxed_local(), read.boxed_local()))
}

async fn produce(load: Rc<Load>, client: Client, stream: String) {
    let mut config = ProducerConfig::new(stream);
    // The latencies should be the cluster's, without the wait for a fuller batch.
    if load.plan.rate != Rate::Max {
        config.max_buffer_time = Duration::ZERO;
    }
    let producer = Producer::new(&client, config);
    let load = &*load;
    let keys = load.ledger.borrow().keys();

    let put = async |stamp: Stamp| {
        let record = UserRecord::new((stamp.number % keys).to_string(), load.records.data(stamp));
        (stamp, producer.put(record).await)
    };
    let settle = async |(stamp, receipt): (Stamp, Result<Receipt, Error>)| match async { receipt?.unhurried().await }
        .await
    {
        Ok(_) => load.acknowledge(stamp),
        Err(error) => load.fail(stamp, matches!(error.kind(), ErrorKind::TimedOut | ErrorKind::UnknownOutcome), &error),
    };
    let receipts = load.batches(PRODUCER_BATCH).flat_map(futures::stream::iter).then(&put);
    receipts.for_each_concurrent(None, &settle).await;
}

async fn follow(load: Rc<Load>, client: Client, stream: String) -> anyhow::Result<Infallible> {
    // A start at the tip could skip records if a node failed before the first of them.
    let mut reader = Reader::open(&client, &stream, Start::Oldest).await?;
    load.start();
    loop {
        let batch = reader.next().await?;
        batch.records.iter().for_each(|record| load.deliver(&batch.shard_id, &record.data));
    }
}

async fn put_records(load: Rc<Load>, stream: Stream) {
    let keys = load.ledger.borrow().keys();
    let put = async |batch: Vec<Stamp>| {
        let records: Vec<_> = batch.iter().map(|stamp| (stamp.number % keys, load.records.data(*stamp))).collect();
        let unsettled = RefCell::new(batch.into_iter().map(Some).collect::<Vec<_>>());
        let acknowledge = |index: usize| unsettled.borrow_mut()[index].take().map_or((), |it| load.acknowledge(it));
        if let Err(failure) = stream.put_all(&records, acknowledge).await {
            for stamp in unsettled.take().into_iter().flatten() {
                load.fail(stamp, failure.may_be_stored, &failure.message);
            }
        }
    };

    // PutRecords keeps a key's order only if no two of its records are in flight. The calls in flight are consecutive,
    // and have no more records than there are keys.
    let count_max = CALL_RECORDS_MAX.min(keys / CALLS_IN_FLIGHT).min(CALL_BYTES_MAX / load.plan.size as u64);
    load.batches(count_max).map(&put).buffered(CALLS_IN_FLIGHT as usize).count().await;
}
