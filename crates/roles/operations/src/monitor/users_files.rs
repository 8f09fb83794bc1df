//! Finds the nodes whose users file is rejected or differs. A revoked key may still work on them.

use anabranch_cluster::UsersFileState;
use anabranch_types::NodeId;
use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::time::Duration;

/// How long a change may take to reach all nodes.
const DIFFERENT_AFTER: Duration = Duration::from_secs(10);

/// One sentence per faulty node. The reference is the version of most nodes, and the newest one in a tie.
pub(super) fn faults(files: &BTreeMap<NodeId, UsersFileState>) -> Vec<String> {
    let copies = |file: &UsersFileState| {
        let digest = file.digest;
        files.iter().filter(move |(_, other)| other.digest == digest && !other.is_rejected)
    };
    // A version is as old as its oldest copy, so that a restart of one node does not hide a difference.
    let age = |file: &UsersFileState| copies(file).map(|(_, copy)| copy.age).max();
    let reference = files.values().max_by_key(|file| (copies(file).count(), Reverse(age(file))));
    let fault = |(node, file): (&NodeId, &UsersFileState)| {
        if file.is_rejected {
            return Some(format!(
                "node {node} has rejected its users file and keeps the previous users, so revoked keys still work there: see its log"
            ));
        }
        let (other, reference) = copies(reference?).next()?;
        let stays_different = file.digest != reference.digest && age(file).min(age(reference))? >= DIFFERENT_AFTER;
        let remedy = "give every node the same file";
        stays_different.then(|| format!("the users file of node {node} differs from that of node {other}: {remedy}"))
    };
    files.iter().filter_map(fault).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each file is a digest, an age in seconds and whether a later version is rejected.
    fn found(files: &[(u64, u64, bool)]) -> String {
        let state =
            |&(digest, seconds, is_rejected)| UsersFileState { digest, age: Duration::from_secs(seconds), is_rejected };
        faults(&(1..).map(NodeId).zip(files.iter().map(state)).collect()).join("\n")
    }

    #[test]
    fn a_different_file_is_named_once_the_change_has_had_time_to_spread() {
        assert_eq!(found(&[(8, 9, false), (8, 9, false), (7, 500, false)]), "");
        assert_eq!(found(&[(8, 9, false), (7, 500, false), (7, 500, false)]), "");
        let third = "the users file of node 3 differs from that of node 1: give every node the same file";
        assert_eq!(found(&[(8, 10, false), (8, 1, false), (7, 500, false)]), third);
        assert!(found(&[(7, 500, false), (8, 10, false)]).starts_with("the users file of node 1 differs"));
    }

    #[test]
    fn a_rejected_file_is_named_at_once_and_is_no_reference() {
        assert!(found(&[(7, 0, true)]).starts_with("node 1 has rejected"));
        let faults = found(&[(7, 500, true), (7, 500, true), (8, 60, false)]);
        assert!(faults.lines().count() == 2 && !faults.contains("node 3"), "{faults}");
    }
}
