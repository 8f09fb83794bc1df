//! Checks that replicas at the same log index have identical state, including every record's bytes (I9).
//!
//! The hashes that nodes report omit the records. `observe.rs` compares those throughout the run.

use crate::directory::Directory;
use crate::disk::SimulatedDisk;
use anabranch_cluster::StateHash;
use anabranch_consensus::AppliedState;
use anabranch_store::{Batch, Family};
use anabranch_types::GroupId;
use anabranch_walog::LogId;
use anyhow::ensure;
use std::collections::BTreeMap;

/// Reports replicas that are at the same index but have different state. Takes pairs of node number and directory.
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

/// Tests that [`differences`] detects a missing record and a changed record.
///
/// # Errors
/// It missed one, or reported identical replicas.
pub fn different_records_are_detected() -> anyhow::Result<()> {
    let [whole, alike, changed, lacking] = [Some("record"), Some("record"), Some("recorD"), None].map(directory_with);
    ensure!(differences([(1, &whole), (2, &alike)]).is_empty(), "identical replicas were reported as different");
    for other in [&changed, &lacking] {
        ensure!(differences([(1, &whole), (2, other)]).len() == 1, "a difference in records was not reported");
    }
    Ok(())
}

/// Returns a directory with a replica that has applied one entry.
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
    store.write(batch).expect("a memory store cannot fail");
    directory
}
