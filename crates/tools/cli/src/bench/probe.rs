//! Finds out why a put waits. The server and the clients retry a rejected put for minutes before they report it.

use super::load::Load;
use anabranch_client::proto::{PutEntry, PutRecordsRequest, put_result};
use anabranch_client::{Client, Error, ErrorKind, stream_ref};
use std::time::Duration;
use tokio::time::{sleep, timeout};

/// The data of a probe. It is shorter than any record of the load.
pub(super) const DATA: &[u8] = b"probe";
const INTERVAL: Duration = Duration::from_secs(1);
const TIMEOUT: Duration = Duration::from_secs(5);
/// A cluster outlasts one full node, because the others take its shards over within this many intervals.
const FULL_PROBES_MAX: u32 = 3;

/// Keeps [`Load::rejection`] current. Returns it once a full disk keeps rejecting puts, and so those of other streams.
pub(super) async fn until_disk_is_full(load: &Load, client: &Client, stream: &str) -> Error {
    let mut full_probes = 0;
    load.started().await;
    loop {
        let sent = load.ledger.borrow().counts.sent;
        sleep(INTERVAL).await;
        let waiting = load.ledger.borrow().oldest_pending().filter(|number| *number < sent);
        let Some(number) = waiting else {
            load.rejection.take();
            continue;
        };

        let key = number % load.ledger.borrow().keys();
        let error = timeout(TIMEOUT, put(client, stream, key)).await.ok().and_then(Result::err);
        let rejection = error.filter(|error| error.kind() == ErrorKind::Throttled || is_full(error));
        load.rejection.replace(rejection.clone());
        if let Some(error) = rejection.filter(is_full) {
            full_probes += 1;
            if full_probes == FULL_PROBES_MAX {
                return error;
            }
        }
    }
}

/// One attempt, without retries.
async fn put(client: &Client, stream: &str, key: u64) -> Result<(), Error> {
    let entry = PutEntry { partition_key: key.to_string(), explicit_hash_key: None, data: DATA.into() };
    let request = PutRecordsRequest { stream: stream_ref(stream), entries: vec![entry] };
    let mut response = client.connect().await?.records().put_records(request).await?.into_inner();
    match response.results.pop().and_then(|entry| entry.result) {
        Some(put_result::Result::Error(error)) => Err(error.into()),
        _ => Ok(()),
    }
}

/// An election has the same error code.
fn is_full(error: &Error) -> bool {
    error.reason() == Some(anabranch_client::Reason::DiskFull)
}
