//! Words the shortages of a node's shared pools.

use crate::REQUEST_MEMORY;
use anabranch_admin_api::{Finding, Names, Writes};
use anabranch_cluster::{NodeCondition, PoolShortage};
use anabranch_types::NodeId;

const RUNBOOK: &str = "see docs/operations/runbook.md#anabranchpoolshort";

/// One finding per exhausted pool.
pub(super) fn faults(node: NodeId, condition: &NodeCondition) -> Vec<Finding> {
    let is_memory = |shortage: &&PoolShortage| shortage.pool == REQUEST_MEMORY;

    let mut faults = Vec::new();
    if condition.is_memory_exhausted {
        let state = format!("the request memory of node {node} stays exhausted");
        let remedy = format!("check the clients that hold it before you raise memory.budget_bytes; {RUNBOOK}");
        faults.push(finding(&state, condition.shortages.iter().find(is_memory), &remedy, Writes::MayFail));
    }
    for shortage in condition.shortages.iter().filter(|shortage| shortage.is_exhausted && !is_memory(shortage)) {
        let state = format!("the pool {} of node {node} stays exhausted", shortage.pool);
        faults.push(finding(&state, Some(shortage), RUNBOOK, Writes::MayFail));
    }
    faults
}

/// One finding per pool that is short but not exhausted.
pub(super) fn warnings(node: NodeId, condition: &NodeCondition) -> impl Iterator<Item = Finding> {
    condition.shortages.iter().filter(|shortage| !shortage.is_exhausted).map(move |shortage| {
        let state = format!("the pool {} of node {node} stays short", shortage.pool);
        finding(&state, Some(shortage), RUNBOOK, Writes::Slow)
    })
}

/// Names the pool's largest holder, which can be a user.
fn finding(state: &str, shortage: Option<&PoolShortage>, remedy: &str, writes: Writes) -> Finding {
    let public = format!("{state}: {remedy}");
    match shortage.and_then(|shortage| shortage.largest_holder.as_deref()) {
        Some(holder) => Finding::new(format!("{state}, and its largest holder is {holder}: {remedy}"), writes)
            .naming(Names::Client, public),
        None => Finding::new(public, writes),
    }
}
