//! The encoding of shard-level metrics and account settings.

use super::*;
use crate::stream::monitoring::{MetricsCall, Monitoring};

fn metrics() -> impl Strategy<Value = ShardMetrics> {
    (0u8..128).prop_map(|bits| ShardMetrics::from_bits(bits).expect("seven bits"))
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(32))]

    #[test]
    fn everything_about_metrics_reads_back(uid in any::<u64>(), wide in any::<u128>(), sets in [metrics(), metrics()],
                                           levels in any::<[u16; 2]>(), status in status()) {
        let (uid, request, [before, after], [cluster, needed]) = (StreamUid(uid), RequestId(wide), sets, levels);
        row_reads_back(&Monitoring { metrics: after, recent: vec![MetricsCall { request, before, after }] });
        for direction in [MetricsChange::Enable, MetricsChange::Disable] {
            command_reads_back(&SetShardMetrics { uid, metrics: before, direction, request });
        }
        outcome_reads_back::<SetShardMetrics>(&Ok(ShardMetricsSet { version: MapVersion(uid.0), before, after }));
        for rejected in [SetShardMetricsError::NotBootstrapped, SetShardMetricsError::FeatureLevel { cluster, needed },
                        SetShardMetricsError::NoStream { uid }, SetShardMetricsError::Status { status }] {
            outcome_reads_back::<SetShardMetrics>(&Err(rejected));
        }
    }

    #[test]
    fn everything_about_accounts_reads_back(account in account(), started in time(), now in time(), wide in any::<u128>(),
                                            ends in proptest::option::of(time()), levels in any::<[u16; 2]>()) {
        let (request, [cluster, needed]) = (RequestId(wide), levels);
        for commitment in [None, Some(Commitment { started, ends })] {
            row_reads_back(&Account { id: account, commitment, calls: vec![request] });
        }
        for commitment in [CommitmentChange::Begin, CommitmentChange::End] {
            command_reads_back(&UpdateAccountSettings { account, commitment, now, request });
        }
        outcome_reads_back::<UpdateAccountSettings>(&Ok(Recorded { version: MapVersion(1) }));
        for rejected in [UpdateAccountSettingsError::NotBootstrapped,
                        UpdateAccountSettingsError::FeatureLevel { cluster, needed }] {
            outcome_reads_back::<UpdateAccountSettings>(&Err(rejected));
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(32))]

    #[test]
    fn a_scaling_with_rules_reads_back(uid in any::<u64>(), target in 1u32.., numbers in any::<[u32; 5]>(),
                                         now in time(), wide in any::<u128>()) {
        let [shard_limit, calls_per_day, growth_max, shrinking_max, target_max] = numbers;
        let rules = ScalingRules { calls_per_day, growth_max, shrinking_max, target_max };
        let target = std::num::NonZeroU32::new(target).expect("from 1");
        let call = UpdateShardCount { uid: StreamUid(uid), target, now, shard_limit, request: RequestId(wide) };
        command_reads_back(&ScaleStream { call, rules });
        outcome_reads_back::<ScaleStream>(&Err(UpdateShardCountError::TooOften { until: now }));
    }
}

#[test]
fn a_bit_that_stands_for_no_metric_is_rejected() {
    let fields = [&[0; 8][..], &[0x80, 1], &[0; 16]].concat();
    let reason = DecodeError::Invalid { what: "metrics of shards" };
    let rejected = UnknownCommand::Malformed { version: 1, kind: CommandKind::SetShardMetrics, reason };
    assert_eq!(decode::<SetShardMetrics>(&fields), Err(rejected));
}
