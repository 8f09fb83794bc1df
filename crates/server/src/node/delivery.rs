//! Starts this node's share of the delivery of channels.

use super::roles::Roles;
use crate::config::NodeConfig;
use crate::endpoints::Render;
use anabranch_cluster::Rejection;
use anabranch_delivery::Delivery;
use anabranch_gateway::Gateway;
use anabranch_operations::Reporter;
use anabranch_runtime::{Env, OnFailure};
use anabranch_s3::Bucket;
use std::sync::Arc;
use tokio::sync::SetOnce;

/// Returns the function that renders the metrics of channels.
pub(super) fn start(config: &NodeConfig, gateway: &Gateway, reporter: &Reporter, roles: &Roles) -> Render {
    let down = Arc::clone(&reporter.down);
    let storage = Arc::clone(&reporter.storage);
    let store = config.channels.store.clone();
    let delivery = Delivery {
        node: reporter.node,
        gateway: gateway.clone(),
        open_bucket: Arc::new(move |bucket, kms_key| Ok(Box::new(Bucket::open(&store, bucket, kms_key)?))),
        is_down: Box::new(move |node| down.lock().contains(&node)),
        leads: Box::new(move |group| storage.hosted(group).is_some_and(|host| host.group().is_leader())),
        env: until_removed(&roles.env, Arc::clone(&roles.net.options.removed)),
    };
    Arc::new(delivery.start())
}

/// An environment whose tasks also stop once the cluster has removed this node. Its view then keeps the channels
/// permanently, and every call for them would fail and be logged.
fn until_removed(env: &Env, removed: Arc<SetOnce<Rejection>>) -> Env {
    let env = env.in_group("delivery");
    let stopping = env.tasks.stopping();
    env.tasks.spawn_until_stopped("delivery_removal", OnFailure::ShutDown, async move {
        removed.wait().await;
        stopping.cancel();
    });
    env
}

#[cfg(test)]
mod tests {
    use super::*;
    use anabranch_cluster::RejectedField;
    use anabranch_types::Timestamp;
    use std::time::Duration;
    use tokio::time::timeout;

    #[tokio::test(start_paused = true)]
    async fn a_removal_stops_the_tasks_of_delivery_and_no_others() {
        const HOUR: Duration = Duration::from_secs(3600);
        let node = Env::simulated(Timestamp::EPOCH, 1);
        let removed = Arc::new(SetOnce::new());
        let delivery = until_removed(&node, Arc::clone(&removed));
        let stopping = delivery.tasks.stopping();
        assert!(timeout(HOUR, stopping.cancelled()).await.is_err(), "a member delivers");

        let rejection = Rejection { field: RejectedField::Removed, text: "node 1 was removed".to_owned() };
        assert!(removed.set(rejection).is_ok());
        assert!(timeout(HOUR, stopping.cancelled()).await.is_ok(), "a removed node stops delivering");
        assert!(!node.tasks.is_stopping());
    }
}
