//! The response to a probe.

use crate::vitals::{
    LargePackets, NodeCondition, NodeProfile, NodeVitals, PeerPath, PoolShortage, SurveySummary, TierAccess,
    UsersFileState,
};
use anabranch_proto::peer::v1 as proto;
use anabranch_types::{GroupId, NodeId};
use std::time::Duration;

fn micros(time: Duration) -> u64 {
    u64::try_from(time.as_micros()).unwrap_or(u64::MAX)
}

impl From<NodeVitals> for proto::ProbeReply {
    fn from(NodeVitals { condition, paths, survey }: NodeVitals) -> Self {
        let paths = paths.into_iter().map(|(node, path)| proto::PeerPath {
            node: node.0,
            round_trip_micros: path.round_trip.map(micros),
            lasted_micros: micros(path.lasted),
            relay: path.relay.map(|relay| relay.0),
            large_packets: i32::from(match path.large_packets {
                LargePackets::Untested => proto::LargePackets::Unspecified,
                LargePackets::Pass => proto::LargePackets::Pass,
                LargePackets::Doubtful => proto::LargePackets::Doubtful,
                LargePackets::Lost => proto::LargePackets::Lost,
            }),
        });
        let survey = survey.map(|summary| proto::SurveySummary {
            down: summary.down.into_iter().map(|node| node.0).collect(),
            groups_under_replicated: summary.groups_under_replicated,
            replica_lag_entries: summary.replica_lag_entries,
            repairs: summary.repairs,
        });

        let tier_access = match condition.tier_access {
            None => proto::TierAccess::Unspecified,
            Some(TierAccess::Unproven) => proto::TierAccess::Unproven,
            Some(TierAccess::Full) => proto::TierAccess::Full,
            Some(TierAccess::Failing) => proto::TierAccess::Failing,
            Some(TierAccess::Copy) => proto::TierAccess::Copy,
        };

        let diverged = condition.diverged.into_iter();
        let shortages = condition.shortages.into_iter().map(|PoolShortage { pool, is_exhausted, largest_holder }| {
            proto::PoolShortage { pool, is_exhausted, largest_holder }
        });

        proto::ProbeReply {
            survey,
            padding: Default::default(),
            is_withdrawn: condition.is_withdrawn,
            faults: condition.faults,
            warnings: condition.warnings,
            profile: condition.profile.map(|NodeProfile { version, tls_address, requires_tls }| proto::NodeProfile {
                version,
                tls_address,
                requires_tls,
            }),
            diverged: diverged.map(|(group, node)| proto::DivergedReplica { group: group.0, node: node.0 }).collect(),
            paths: paths.collect(),
            sync_micros: condition.sync_latency.map(micros),
            is_disk_slow: condition.is_disk_slow,
            is_memory_exhausted: condition.is_memory_exhausted,
            shortages: shortages.collect(),
            tier_fault: condition.tier_fault,
            tier_access: tier_access.into(),
            stalled_groups: condition.stalled_groups.into_iter().map(|group| group.0).collect(),
            users_file: condition.users_file.map(|UsersFileState { digest, age, is_rejected }| proto::UsersFileState {
                digest,
                age_micros: micros(age),
                is_rejected,
            }),
        }
    }
}

impl From<proto::ProbeReply> for NodeVitals {
    fn from(reply: proto::ProbeReply) -> Self {
        let tier_access = match reply.tier_access() {
            proto::TierAccess::Unspecified => None,
            proto::TierAccess::Unproven => Some(TierAccess::Unproven),
            proto::TierAccess::Full => Some(TierAccess::Full),
            proto::TierAccess::Failing => Some(TierAccess::Failing),
            proto::TierAccess::Copy => Some(TierAccess::Copy),
        };

        let paths = reply.paths.into_iter().map(|path| {
            let round_trip = path.round_trip_micros.map(Duration::from_micros);
            let lasted = Duration::from_micros(path.lasted_micros);
            let large_packets = match path.large_packets() {
                proto::LargePackets::Unspecified => LargePackets::Untested,
                proto::LargePackets::Pass => LargePackets::Pass,
                proto::LargePackets::Doubtful => LargePackets::Doubtful,
                proto::LargePackets::Lost => LargePackets::Lost,
            };
            (NodeId(path.node), PeerPath { round_trip, lasted, relay: path.relay.map(NodeId), large_packets })
        });

        let shortages =
            reply.shortages.into_iter().map(|proto::PoolShortage { pool, is_exhausted, largest_holder }| {
                PoolShortage { pool, is_exhausted, largest_holder }
            });
        let condition = NodeCondition {
            sync_latency: reply.sync_micros.map(Duration::from_micros),
            is_disk_slow: reply.is_disk_slow,
            is_memory_exhausted: reply.is_memory_exhausted,
            shortages: shortages.collect(),
            is_withdrawn: reply.is_withdrawn,
            faults: reply.faults,
            warnings: reply.warnings,
            profile: reply.profile.map(|proto::NodeProfile { version, tls_address, requires_tls }| NodeProfile {
                version,
                tls_address,
                requires_tls,
            }),
            tier_fault: reply.tier_fault,
            tier_access,
            stalled_groups: reply.stalled_groups.into_iter().map(GroupId).collect(),
            diverged: reply.diverged.iter().map(|replica| (GroupId(replica.group), NodeId(replica.node))).collect(),
            users_file: reply.users_file.map(|proto::UsersFileState { digest, age_micros, is_rejected }| {
                UsersFileState { digest, age: Duration::from_micros(age_micros), is_rejected }
            }),
        };

        let survey = reply.survey.map(|summary| SurveySummary {
            down: summary.down.into_iter().map(NodeId).collect(),
            groups_under_replicated: summary.groups_under_replicated,
            replica_lag_entries: summary.replica_lag_entries,
            repairs: summary.repairs,
        });
        NodeVitals { condition, paths: paths.collect(), survey }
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
            (is_disk_slow, is_withdrawn, faults, warnings) in any::<(bool, bool, Vec<String>, Vec<String>)>(),
            (is_memory_exhausted, shortages) in any::<(bool, Vec<(String, bool, Option<String>)>)>(),
            stalled: BTreeSet<u32>,
            diverged: BTreeSet<(u32, u64)>,
            survey: Option<(BTreeSet<u64>, u64, u64, Vec<String>)>,
            users: Option<(u64, u64, bool)>,
            (tier_fault, profile) in any::<(Option<String>, Option<(String, Option<String>, bool)>)>(),
            tier_access in 0..=4,
        ) {
            let paths = paths.into_iter().map(|(node, (round_trip_micros, lasted_micros, relay))| {
                proto::PeerPath { node, round_trip_micros, lasted_micros, relay, large_packets: (node % 4) as i32 }
            });
            let paths = paths.collect();
            let stalled_groups = stalled.into_iter().collect();
            let users_file =
                users.map(|(digest, age_micros, is_rejected)| proto::UsersFileState { digest, age_micros, is_rejected });
            let survey = survey.map(|(down, groups_under_replicated, replica_lag_entries, repairs)| {
                let down = down.into_iter().collect();
                proto::SurveySummary { down, groups_under_replicated, replica_lag_entries, repairs }
            });
            let shortages = shortages.into_iter().map(|(pool, is_exhausted, largest_holder)| {
                proto::PoolShortage { pool, is_exhausted, largest_holder }
            });
            let profile = profile.map(|(version, tls_address, requires_tls)| {
                proto::NodeProfile { version, tls_address, requires_tls }
            });
            let reply = proto::ProbeReply {
                paths, sync_micros, is_disk_slow, is_memory_exhausted, stalled_groups, users_file, survey, tier_fault,
                diverged: diverged.into_iter().map(|(group, node)| proto::DivergedReplica { group, node }).collect(),
                tier_access, is_withdrawn, faults, warnings, profile,
                shortages: shortages.collect(),
                padding: Default::default(),
            };
            prop_assert_eq!(proto::ProbeReply::from(NodeVitals::from(reply.clone())), reply);
        }
    }
}
