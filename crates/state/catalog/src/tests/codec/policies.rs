//! The encoding of policy commands and rows.

use super::*;
use crate::stream::policy::PolicyRow;

proptest! {
    #![proptest_config(ProptestConfig::with_cases(32))]

    #[test]
    fn commands_rows_and_outcomes_of_policies_read_back(ids in any::<[u64; 4]>(), levels in any::<[u16; 2]>(),
                                                        numbers in any::<[u32; 2]>(), wide in any::<u128>(),
                                                        text in "\\PC{0,80}", is_streams in any::<bool>(),
                                                        recent in proptest::collection::vec(any::<u128>(), 0..4)) {
        let ([cluster, needed], [bytes, limit], request) = (levels, numbers, RequestId(wide));
        let (uid, id) = (StreamUid(ids[0]), MapVersion(ids[1]));
        let consumer = if is_streams { None } else { Some(id) };
        let policy = (!text.is_empty()).then(|| ResourcePolicy { id: MapVersion(ids[2]), text: text.clone() });
        row_reads_back(&PolicyRow { policy, recent: recent.into_iter().map(RequestId).collect() });
        let key = RowKey::Policy(uid, consumer);
        prop_assert_eq!(RowKey::decode(&key.encode()), Ok(key));
        command_reads_back(&SetPolicy { uid, consumer, text, request });
        command_reads_back(&RemovePolicy { uid, consumer, request });
        let recorded = Recorded { version: MapVersion(ids[3]) };
        outcome_reads_back::<SetPolicy>(&Ok(recorded));
        for rejected in [SetPolicyError::NotBootstrapped, SetPolicyError::FeatureLevel { cluster, needed },
                        SetPolicyError::NoStream { uid }, SetPolicyError::Deleting { uid },
                        SetPolicyError::NoConsumer { id }, SetPolicyError::Size { bytes, limit }] {
            outcome_reads_back::<SetPolicy>(&Err(rejected));
        }
        outcome_reads_back::<RemovePolicy>(&Ok(recorded));
        for rejected in [RemovePolicyError::NotBootstrapped, RemovePolicyError::FeatureLevel { cluster, needed },
                        RemovePolicyError::NoStream { uid }, RemovePolicyError::Deleting { uid },
                        RemovePolicyError::NoPolicy { consumer }] {
            outcome_reads_back::<RemovePolicy>(&Err(rejected));
        }
    }
}
