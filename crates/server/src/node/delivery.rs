//! Starts this node's share of the delivery of channels.

use super::admin::Reporter;
use crate::config::NodeConfig;
use crate::endpoints::Render;
use anabranch_delivery::Delivery;
use anabranch_gateway::Gateway;
use anabranch_runtime::Env;
use anabranch_s3::Bucket;
use std::sync::Arc;

/// Returns the function that renders the metrics of channels.
pub(super) fn start(config: &NodeConfig, gateway: &Gateway, reporter: &Reporter, env: &Env) -> Render {
    let down = Arc::clone(&reporter.down);
    let storage = Arc::clone(&reporter.storage);
    let store = config.channels.store.clone();
    let delivery = Delivery {
        node: reporter.identity.node,
        gateway: gateway.clone(),
        open_bucket: Arc::new(move |bucket, kms_key| Ok(Box::new(Bucket::open(&store, bucket, kms_key)?))),
        is_down: Box::new(move |node| down.lock().contains(&node)),
        leads: Box::new(move |group| storage.hosted(group).is_some_and(|host| host.group().is_leader())),
        env: env.clone(),
    };
    Arc::new(delivery.start())
}
