//! The log on a real file system, and in `crashes` on a simulated one. This file holds the shared helpers.

mod corruption;
mod crash_harness;
mod crashes;
mod disk_failures;
mod holes;
mod requests;
mod space;
mod writes;

use std::path::Path;
use std::sync::{Arc, mpsc};

use anabranch_runtime::fs::StdFs;
use anabranch_walog::{Done, Entry, GroupLog, LogError, LogId, Options, Walog};
use bytes::Bytes;

fn options() -> Options {
    Options {
        segment_bytes: 64 << 10,
        entry_bytes_max: 16 << 10,
        batch_bytes_max: 16 << 10,
        cache_bytes: 8 << 10,
        quota_bytes: 1 << 20,
        salt: 0x5eed,
        ..Options::default()
    }
}

fn open(dir: &Path) -> Walog {
    Walog::open(Arc::new(StdFs), dir, options()).expect("the log opens")
}

fn id(index: u64) -> LogId {
    LogId { term: 1 + index / 100, index }
}

fn entry(index: u64) -> Entry {
    Entry { id: id(index), kind: 3, body: Bytes::from(vec![index as u8; 1000]) }
}

/// A completion callback and the receiver of its result.
fn done() -> (Done, mpsc::Receiver<Result<(), LogError>>) {
    let (sender, receiver) = mpsc::sync_channel(1);
    let done = Box::new(move |result| sender.send(result).expect("the test waits"));
    (done, receiver)
}

fn append(log: &GroupLog, index: u64) -> Result<(), LogError> {
    let (done, result_rx) = done();
    log.append(vec![entry(index)], done);
    result_rx.recv().expect("the replica responds")
}

fn append_reserved(log: &GroupLog, index: u64) -> Result<(), LogError> {
    let (done, result_rx) = done();
    log.append_reserved(vec![entry(index)], done);
    result_rx.recv().expect("the replica responds")
}

fn purge(log: &GroupLog, index: u64) -> Result<(), LogError> {
    let (done, result_rx) = done();
    log.purge(id(index), done);
    result_rx.recv().expect("the replica responds")
}
