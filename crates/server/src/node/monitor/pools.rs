//! Words the shortages of a node's shared pools.

use crate::node::memory::REQUEST_MEMORY;
use anabranch_cluster::{NodeCondition, PoolShortage};
use anabranch_types::NodeId;

const RUNBOOK: &str = "see docs/operations/runbook.md#anabranchpoolshort";

/// Whether a sentence names a pool's largest holder, which can be a user.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Holders {
    Hidden,
    Named,
}

/// One sentence per exhausted pool.
pub(super) fn faults(node: NodeId, condition: &NodeCondition, holders: Holders) -> Vec<String> {
    let is_memory = |shortage: &&PoolShortage| shortage.pool == REQUEST_MEMORY;
    let holder = |shortage: Option<&PoolShortage>| held_by(shortage.filter(|_| holders == Holders::Named));

    let mut faults = Vec::new();
    if condition.is_memory_exhausted {
        let holder = holder(condition.shortages.iter().find(is_memory));
        let remedy = format!("check the clients that hold it before you raise memory.budget_bytes; {RUNBOOK}");
        faults.push(format!("the request memory of node {node} stays exhausted{holder}: {remedy}"));
    }
    for shortage in condition.shortages.iter().filter(|shortage| shortage.is_exhausted && !is_memory(shortage)) {
        let holder = holder(Some(shortage));
        faults.push(format!("the pool {} of node {node} stays exhausted{holder}: {RUNBOOK}", shortage.pool));
    }
    faults
}

/// One sentence per pool that is short but not exhausted. They name its largest holder.
pub(super) fn warnings(node: NodeId, condition: &NodeCondition) -> impl Iterator<Item = String> {
    condition.shortages.iter().filter(|shortage| !shortage.is_exhausted).map(move |shortage| {
        format!("the pool {} of node {node} stays short{}: {RUNBOOK}", shortage.pool, held_by(Some(shortage)))
    })
}

fn held_by(shortage: Option<&PoolShortage>) -> String {
    let holder = shortage.and_then(|shortage| shortage.largest_holder.as_deref());
    holder.map(|holder| format!(", and its largest holder is {holder}")).unwrap_or_default()
}
