//! The response to a probe.

use crate::vitals::{NodeCondition, NodeVitals, PeerPath};
use anabranch_proto::peer::v1 as proto;
use anabranch_types::{GroupId, NodeId};
use std::time::Duration;

fn micros(time: Duration) -> u64 {
    u64::try_from(time.as_micros()).unwrap_or(u64::MAX)
}

impl From<NodeVitals> for proto::ProbeReply {
    fn from(NodeVitals { condition, paths }: NodeVitals) -> Self {
        let paths = paths.into_iter().map(|(node, path)| proto::PeerPath {
            node: node.0,
            round_trip_micros: path.round_trip.map(micros),
            lasted_micros: micros(path.lasted),
            relay: path.relay.map(|relay| relay.0),
        });
        proto::ProbeReply {
            paths: paths.collect(),
            sync_micros: condition.sync_latency.map(micros),
            is_disk_slow: condition.is_disk_slow,
            is_memory_exhausted: condition.is_memory_exhausted,
            stalled_groups: condition.stalled_groups.into_iter().map(|group| group.0).collect(),
        }
    }
}

impl From<proto::ProbeReply> for NodeVitals {
    fn from(reply: proto::ProbeReply) -> Self {
        let paths = reply.paths.into_iter().map(|path| {
            let round_trip = path.round_trip_micros.map(Duration::from_micros);
            let lasted = Duration::from_micros(path.lasted_micros);
            (NodeId(path.node), PeerPath { round_trip, lasted, relay: path.relay.map(NodeId) })
        });
        let condition = NodeCondition {
            sync_latency: reply.sync_micros.map(Duration::from_micros),
            is_disk_slow: reply.is_disk_slow,
            is_memory_exhausted: reply.is_memory_exhausted,
            stalled_groups: reply.stalled_groups.into_iter().map(GroupId).collect(),
        };
        NodeVitals { condition, paths: paths.collect() }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use proptest::test_runner::RngSeed;
    use std::collections::{BTreeMap, BTreeSet};

    proptest! {
        #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

        #[test]
        fn vitals_read_back(
            paths: BTreeMap<u64, (Option<u64>, u64, Option<u64>)>,
            sync_micros: Option<u64>,
            is_disk_slow: bool,
            is_memory_exhausted: bool,
            stalled: BTreeSet<u32>,
        ) {
            let paths = paths.into_iter().map(|(node, (round_trip_micros, lasted_micros, relay))| {
                proto::PeerPath { node, round_trip_micros, lasted_micros, relay }
            });
            let paths = paths.collect();
            let stalled_groups = stalled.into_iter().collect();
            let reply = proto::ProbeReply { paths, sync_micros, is_disk_slow, is_memory_exhausted, stalled_groups };
            prop_assert_eq!(proto::ProbeReply::from(NodeVitals::from(reply.clone())), reply);
        }
    }
}
