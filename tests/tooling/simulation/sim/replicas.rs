//! Replicas that have applied the same have stored the same, down to the bytes of each record (I9).
//!
//! The hashes that nodes answer leave the records out; `look.rs` compares them all the time.

use crate::disk::SimulatedDisk;
use crate::parts::Directory;
use anabranch_cluster::StateHash;
use anabranch_consensus::AppliedState;
use anabranch_store::{Batch, Family};
use anabranch_types::GroupId;
use anabranch_walog::LogId;
use anyhow::ensure;
use std::collections::BTreeMap;

/// Says which replicas have applied the same entry and have not stored the same. Each directory comes with the number
/// of its node.
pub fn differences<'a>(directories: impl IntoIterator<Item = (usize, &'a Directory)>) -> Vec<String> {
    let mut first = BTreeMap::new();
    let mut findings = Vec::new();
    for (node, directory) in directories {
        for group in directory.groups() {
            let Some(StateHash { applied, hash }) = directory.stored(group) else { continue };
            let (known, other) = *first.entry((group, applied)).or_insert((hash, node));
            if known != hash {
                findings.push(format!("I9: nodes {other} and {node} differ in group {group} at entry {applied}"));
            }
        }
    }
    findings
}

/// A replica that lacks a record, and one in which a record has changed, are told from one that is whole.
///
/// # Errors
/// One of them is not.
pub fn other_records_are_found() -> anyhow::Result<()> {
    let [whole, alike, changed, lacking] = [Some("record"), Some("record"), Some("recorD"), None].map(directory_with);
    ensure!(differences([(1, &whole), (2, &alike)]).is_empty(), "replicas with the same records are told apart");
    for other in [&changed, &lacking] {
        ensure!(differences([(1, &whole), (2, other)]).len() == 1, "replicas with other records are taken for alike");
    }
    Ok(())
}

/// With a replica that has applied one entry.
fn directory_with(record: Option<&str>) -> Directory {
    let applied = AppliedState { last: Some(LogId { term: 1, index: 1 }), membership: None };
    let mut batch = Batch::new();
    batch.put(Family::Meta, AppliedState::ROW_KEY, &applied.to_row());
    batch.create_bucket(0);
    if let Some(record) = record {
        batch.put(Family::Bucket(0), b"key", record.as_bytes());
    }
    let directory = Directory::new(SimulatedDisk::new(0));
    let (store, _) = directory.store(GroupId(1));
    store.write(batch).expect("memory takes it");
    directory
}
