//! Balanced, sticky assignment: each worker gets an equal share, and only the surplus of a worker moves.

use crate::command::Change;
use crate::group::{Group, WorkerId};
use anabranch_types::ShardId;
use std::cmp::Reverse;
use std::collections::BTreeMap;

/// The grants and revocations that balance `readable` over the group's workers. A revoked lease is granted by a later
/// plan, after its release.
pub(crate) fn balance(group: &Group, readable: &[ShardId]) -> Vec<Change> {
    let mut held: BTreeMap<WorkerId, Vec<_>> = group.workers.keys().map(|worker| (*worker, Vec::new())).collect();
    let mut free = Vec::new();
    for shard in readable {
        match group.leases.get(shard).and_then(|lease| Some((lease.owner?, lease))) {
            None => free.push(*shard),
            Some((_, lease)) if lease.is_revoked => {}
            Some((owner, lease)) => held.entry(owner).or_default().push((*shard, lease.epoch)),
        }
    }
    // The workers that hold the most keep the remainder of the division.
    let mut held: Vec<_> = held.into_iter().collect();
    held.sort_by_key(|(_, leases)| Reverse(leases.len()));
    let mut changes = Vec::new();
    let mut vacancies = Vec::new();
    for (rank, (worker, leases)) in held.iter().enumerate() {
        let share = readable.len() / held.len() + usize::from(rank < readable.len() % held.len());
        changes.extend(leases.iter().skip(share).map(|(shard, epoch)| Change::Revoke(*shard, *epoch)));
        vacancies.extend((leases.len()..share).map(|load| (load, *worker)));
    }
    vacancies.sort();
    changes.extend(free.into_iter().zip(vacancies).map(|(shard, (_, worker))| Change::Grant(shard, worker)));
    changes
}
