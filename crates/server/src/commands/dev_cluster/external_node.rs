//! A node that was already running when the parent started. The parent waits for it but never stops it.

use super::child::Event;
use super::node::{NodePlan, Ready};
use crate::data_dir::is_held;
use anabranch_admin_api::NodeStatus;
use anabranch_cli::{CallError, fetch_status};
use anabranch_runtime::{Env, OnFailure};
use anabranch_types::NodeId;
use std::path::Path;
use std::time::Duration;
use tokio::sync::mpsc;

/// How often to poll the node's status.
const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// How long a process may hold the directory without responding. A node normally serves `/status` much sooner.
const UNRESPONSIVE_MAX: Duration = Duration::from_secs(20);

/// Sends an event once the node of `plan` is ready, has exited or is unresponsive.
pub(super) fn watch(plan: &NodePlan, events: &mpsc::Sender<Event>, env: &Env) {
    let plan = plan.clone();
    let events = events.clone();
    let task_env = env.clone();
    env.tasks.spawn("external-node", OnFailure::Log, async move {
        let event = wait(&plan, &task_env).await;
        // The receiver is gone if the parent is exiting.
        let _sent = events.send(event).await;
    });
}

async fn wait(plan: &NodePlan, env: &Env) -> Event {
    let number = plan.number;
    let polling_since = env.clock.monotonic();
    let mut has_responded = false;
    loop {
        match fetch_status(plan.local_api()).await {
            Ok(status) if status.ready => {
                if let Some((pid, ready)) = ready_of(&status) {
                    return Event::Ready { number, pid, ready };
                }
            }
            Err(CallError::Unreachable(_)) => {
                // Probing briefly takes the lock, so only probe a node that does not respond.
                if !is_held(Path::new(&plan.directory)).unwrap_or(true) {
                    return Event::Left { number };
                }
                if !has_responded && env.clock.monotonic().saturating_sub(polling_since) > UNRESPONSIVE_MAX {
                    return Event::Unresponsive { number };
                }
            }
            _ => has_responded = true,
        }
        env.sleep(POLL_INTERVAL).await;
    }
}

/// Extracts the responding node's pid and addresses.
fn ready_of(status: &NodeStatus) -> Option<(u32, Ready)> {
    let own = status.nodes.iter().find(|node| node.id == status.node)?;
    let address = |scheme: &str| own.addresses.iter().find(|address| address.starts_with(scheme)).cloned();
    let ready = Ready { id: NodeId(status.node), api: address("http://")?, tls: address("https://")? };
    Some((own.pid?, ready))
}
