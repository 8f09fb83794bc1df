//! On a full disk, puts are rejected with the right error and no acknowledged record is lost. The node recovers on its
//! own once space is freed (D3).

use crate::harness::load::{self, Ledger, Outcome, Writer};
use crate::harness::node::{self, Node};
use crate::harness::small_disk::SmallDisk;
use crate::harness::{deadline, settings, streams};
use anabranch_runtime::{Random, SeededRandom};
use serde_json::json;
use std::path::Path;
use std::process::Command;
use std::sync::atomic::{AtomicUsize, Ordering};

const STREAM: &str = "filling";
const CONNECTIONS: usize = 3;
const KEYS_PER_CONNECTION: usize = 20;
const DATA_BYTES: usize = 10_000;
const DISK_MEBIBYTES: u32 = 1_024;
const NO_MOUNT: &str = "cannot mount a disk: run the tests as root, and in a container with --privileged";
/// The number of calls that must succeed while there is space.
const CALLS_WITH_SPACE: usize = 100;
/// The number of rejected calls to wait for, so that one lucky moment cannot pass the test.
const REJECTIONS: usize = 30;

#[test]
fn a_disk_filled_by_records_rejects_puts_until_space_is_freed() {
    let folder = tempfile::tempdir().expect("a temporary directory");
    let Some(disk) = small_disk(folder.path()) else { return };
    let mut filling = Filling::begin(folder.path(), &disk);
    // Leave a sixteenth. The node stops at a twentieth, so its own records cross the threshold.
    disk.leave(u64::from(DISK_MEBIBYTES) << 20 >> 4);
    let rejected = filling.write_until_rejected();
    assert!(rejected >= REJECTIONS, "only {rejected} puts rejected; the log:\n{}", filling.node.log());
    let (pid, acknowledged) = (filling.node.pid(), filling.ledger.len());
    filling.ledger.check(&filling.node, STREAM);
    disk.drop_ballast();
    filling.write_again();
    assert_eq!(filling.node.pid(), pid, "the node recovers without a restart");
    assert!(filling.ledger.len() > acknowledged);
    filling.kill_and_check();
}

#[test]
fn a_disk_filled_by_others_to_the_last_byte_loses_nothing() {
    let folder = tempfile::tempdir().expect("a temporary directory");
    let Some(disk) = small_disk(folder.path()) else { return };
    let mut filling = Filling::begin(folder.path(), &disk);
    disk.fill();
    filling.write_until_rejected();
    disk.drop_ballast();
    filling.write_again();
    filling.kill_and_check();
}

#[test]
fn a_node_with_a_full_disk_stays_ready_for_reads_and_deletions() {
    let folder = tempfile::tempdir().expect("a temporary directory");
    let Some(disk) = small_disk(folder.path()) else { return };
    let mut filling = Filling::begin(folder.path(), &disk);
    disk.leave(u64::from(DISK_MEBIBYTES) << 20 >> 4);
    filling.write_until_rejected();
    let (host, mut client) = (("host".to_owned(), "node".to_owned()), filling.node.client());
    let ready = client.send("GET /health/ready HTTP/1.1", &[host], &[]).expect("a response");
    assert_eq!(ready.status, 200, "{}", ready.text());
    filling.ledger.check(&filling.node, STREAM);
    client.must("DeleteStream", &json!({"StreamName": STREAM}));
}

#[test]
fn dev_takes_little_of_a_small_disk_and_accepts_the_largest_put() {
    let folder = tempfile::tempdir().expect("a temporary directory");
    let Some(disk) = small_disk(folder.path()) else { return };
    disk.leave(256 << 20);
    let node = Node::serving(&mut node::dev(&disk.path().join("data"), &["--no-limits"]));
    let mut client = node.client();
    streams::create(&mut client, STREAM, 1);
    assert!(disk.free_bytes() >= (256 - 32) << 20, "{} bytes are free", disk.free_bytes());

    let random = SeededRandom::new(1);
    let record = |_| {
        let mut data = vec![0; (1 << 20) - 1];
        random.fill(&mut data);
        json!({"PartitionKey": "k", "Data": base64_simd::STANDARD.encode_to_string(&data)})
    };
    let put = json!({"StreamName": STREAM, "Records": (0..10).map(record).collect::<Vec<_>>()});
    assert_eq!(client.must("PutRecords", &put)["FailedRecordCount"], 0);
}

#[test]
fn dev_deletes_a_stream_on_a_full_disk_before_its_log_has_spares() {
    let folder = tempfile::tempdir().expect("a temporary directory");
    let Some(disk) = small_disk(folder.path()) else { return };
    let mut node = Node::serving(&mut node::dev(&disk.path().join("data"), &[]));
    streams::create(&mut node.client(), STREAM, 1);
    disk.leave(1 << 20);
    node.logged("rejecting puts");
    node.client().must("DeleteStream", &json!({"StreamName": STREAM}));
}

#[test]
fn a_first_start_without_space_creates_nothing_and_names_an_amount_that_suffices() {
    let folder = tempfile::tempdir().expect("a temporary directory");
    let Some(disk) = small_disk(folder.path()) else { return };
    let [of_dev, of_server] = ["dev", "server"].map(|name| disk.path().join(name));
    for (mut command, data) in
        [(node::dev(&of_dev, &[]), &of_dev), (node::server(folder.path(), &of_server), &of_server)]
    {
        disk.leave(100 << 20);
        let end = Node::start_by(&mut command).end();
        assert_eq!((end.code, data.exists()), (Some(1), false), "{}", end.stderr);

        let (_, rest) = end.stderr.split_once("a new node needs ").expect("the amount");
        let needed: u64 = rest.split(' ').next().and_then(|text| text.parse().ok()).expect("a number");
        disk.leave(needed << 20);
        let node = Node::serving(&mut command);
        streams::create(&mut node.client(), STREAM, 1);
    }
}

#[test]
fn a_local_cluster_needs_space_for_all_of_its_nodes() {
    let folder = tempfile::tempdir().expect("a temporary directory");
    let Some(disk) = small_disk(folder.path()) else { return };
    disk.leave(300 << 20);
    let data = disk.path().join("data");
    let end = Node::start_by(&mut node::dev(&data, &["--nodes", "3"])).end();
    assert!(end.stderr.contains("3 new nodes need 593 MiB"), "{}", end.stderr);
    assert_eq!((end.code, data.exists()), (Some(1), false));
}

/// Mounts the disk, or reports that the test is skipped.
fn small_disk(folder: &Path) -> Option<SmallDisk> {
    let disk = SmallDisk::mount(&folder.join("disk"), DISK_MEBIBYTES);
    disk.map_err(|why| settings::skip(NO_MOUNT, &why)).ok()
}

/// A node on a small disk, its writers and their ledger.
struct Filling {
    command: Command,
    node: Node,
    writers: Vec<Writer>,
    ledger: Ledger,
}

impl Filling {
    /// Starts a node and writes while there is space.
    fn begin(folder: &Path, disk: &SmallDisk) -> Self {
        let mut command = node::server(folder, &disk.path().join("data"));
        let node = Node::serving(&mut command);
        streams::create(&mut node.client(), STREAM, 2);
        let writer = |name| Writer::new(name, KEYS_PER_CONNECTION, DATA_BYTES);
        let writers = (0..CONNECTIONS).map(writer).collect();
        let mut filling = Filling { command, node, writers, ledger: Ledger::default() };
        filling.write_with_space();
        filling
    }

    fn write(&mut self, keep_going: impl Fn(&Outcome) -> bool + Sync) {
        self.ledger.merge(load::run(self.node.address(), STREAM, &mut self.writers, keep_going));
    }

    /// Writes, and asserts that every call is acknowledged.
    fn write_with_space(&mut self) {
        let calls = AtomicUsize::new(0);
        self.write(|outcome| {
            assert!(matches!(outcome, Outcome::Acknowledged), "with free space: {outcome:?}");
            calls.fetch_add(1, Ordering::Relaxed) < CALLS_WITH_SPACE
        });
        let calls = calls.into_inner();
        assert!(calls > CALLS_WITH_SPACE, "a connection broke after {calls} calls; the log:\n{}", self.node.log());
    }

    /// Writes until enough puts are rejected or the node exits. Returns the number of rejections.
    fn write_until_rejected(&mut self) -> usize {
        let (rejected, failed) = (AtomicUsize::new(0), AtomicUsize::new(0));
        self.write(|outcome| {
            match outcome {
                Outcome::Acknowledged => {}
                // These records were in flight when the disk filled up. Their outcome is unknown.
                Outcome::Rejected(500, code) => {
                    assert_eq!(code, "InternalFailure");
                    failed.fetch_add(1, Ordering::Relaxed);
                }
                Outcome::Rejected(status, code) => {
                    assert_eq!((*status, code.as_str()), (503, "ServiceUnavailable"));
                    rejected.fetch_add(1, Ordering::Relaxed);
                }
                Outcome::Partly(codes) => {
                    assert!(codes.iter().all(|code| code == "InternalFailure"), "{codes:?}");
                    failed.fetch_add(1, Ordering::Relaxed);
                }
            }
            rejected.load(Ordering::Relaxed) < REJECTIONS
        });
        let (rejected, failed) = (rejected.into_inner(), failed.into_inner());
        settings::report(&format!(
            "{} records acknowledged, then {rejected} puts rejected, {failed} of unknown outcome",
            self.ledger.len()
        ));
        rejected
    }

    /// Waits until the node accepts puts again, then checks that it accepts all. A node that could not write its state
    /// may have exited. That is equivalent to a crash, so it is restarted.
    fn write_again(&mut self) {
        deadline::until("an acknowledged put once the disk has space", || {
            if !self.node.is_alive() {
                self.node = Node::serving(&mut self.command);
            }
            let outcome = self.writers[0].put(&mut self.node.client(), STREAM, &mut self.ledger);
            matches!(outcome, Ok(Outcome::Acknowledged)).then_some(())
        });
        self.write_with_space();
    }

    fn kill_and_check(mut self) {
        self.node.kill();
        let node = Node::serving(&mut self.command);
        let read = self.ledger.check(&node, STREAM);
        settings::report(&format!("after kill -9: {} records acknowledged, {read} read", self.ledger.len()));
        node.stop();
    }
}
