//! A simulated operator who sets node states until the catalog shows them.

use crate::client::{RESPONSE_TIMEOUT, World};
use crate::network::peer_address;
use crate::node::Serving;
use anabranch_catalog::{Node, NodeState, SetNodeState, ShardMap};
use anabranch_cluster::propose;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// The desired state of each node, by node number. Clones share it.
pub type DesiredStates = Arc<Mutex<BTreeMap<usize, NodeState>>>;

/// Returns the member at a simulated node's address, unless there is none or it is lost.
pub fn member_at(map: &ShardMap, number: usize) -> Option<&Node> {
    let address = peer_address(number);
    map.nodes().find(|node| node.addresses.peer() == address && node.state != NodeState::Lost)
}

impl World {
    /// Repeatedly requests the desired states through random nodes.
    pub async fn operate(self, desired_states: DesiredStates) {
        let mut rng = self.plan.random_for("operator");
        loop {
            tokio::time::sleep(POLL_INTERVAL).await;
            let desired = desired_states.lock().clone();
            for (number, state) in desired {
                let request_state =
                    move |serving: Arc<Serving>| async move { request_state(&serving, number, state).await };
                let outcome = self.any_node(&mut rng).call(RESPONSE_TIMEOUT, request_state).await;
                tracing::debug!(number, ?state, ?outcome, "requested a node state");
            }
        }
    }
}

/// Proposes `state` unless the node already has it. Returns the outcome for the trace.
async fn request_state(serving: &Serving, number: usize, state: NodeState) -> String {
    let view = serving.metadata.view().load();
    let Some(node) = member_at(&view.map, number) else { return "no such node".to_owned() };
    if node.state == state {
        return "already set".to_owned();
    }
    let (node, incarnation) = (node.id, node.incarnation);
    format!("{:?}", propose(&serving.catalog, &SetNodeState { node, incarnation, state }).await)
}
