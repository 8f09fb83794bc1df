//! Makes `cluster.machine` the failure domain of a node without a zone.

use crate::config::NodeConfig;
use anabranch_catalog::{DescribeNode, InvalidZone, MACHINES_LEVEL, Zone};
use anabranch_cluster::{MetadataRouter, ViewWatch, propose};
use anabranch_runtime::Env;
use anabranch_sigv4::sha256_hex;
use std::time::Duration;

const RETRY_EVERY: Duration = Duration::from_secs(1);

/// The zone that this node has in a cluster at `level`.
pub(super) fn zone_at(level: u16, config: &NodeConfig) -> Result<Zone, InvalidZone> {
    if !config.zone.is_empty() || config.machine.is_empty() || level < MACHINES_LEVEL {
        return Zone::new(&config.zone);
    }
    zone_of_machine(&config.machine)
}

/// A Kubernetes node's name can have 253 characters.
fn zone_of_machine(name: &str) -> Result<Zone, InvalidZone> {
    let zone = |name: &str| Zone::new(&format!("{}{name}", Zone::MACHINE_PREFIX));
    zone(name).or_else(|InvalidZone| zone(&format!("{:.32}", sha256_hex(name.as_bytes()))))
}

/// Records the machine once the level allows it, and again if a slower announcement from the start has replaced it.
pub(super) async fn keep_recorded(command: DescribeNode, metadata: MetadataRouter, view: ViewWatch, env: Env) {
    loop {
        view.wait(|view| {
            view.feature_level >= MACHINES_LEVEL
                && view.map.node(command.node).is_some_and(|own| own.zone != command.zone)
        })
        .await;
        let outcome = propose(&metadata, &command).await;
        tracing::debug!(zone = command.zone.as_str(), ?outcome, "reported this node's machine");
        env.sleep(RETRY_EVERY).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn long_names_that_differ_only_at_their_end_are_different_machines() {
        let zones = ["a", "b"].map(|end| zone_of_machine(&("n".repeat(252) + end)).unwrap());
        assert!(zones[0] != zones[1] && zones.iter().all(Zone::is_machine));
        assert_eq!(zone_of_machine("node-1.example").unwrap().as_str(), "machine:node-1.example");
    }
}
