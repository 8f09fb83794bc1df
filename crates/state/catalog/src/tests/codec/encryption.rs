//! The encoding of encryption commands and rows.

use super::*;
use crate::stream::encryption::EncryptionSetting;

fn key_id() -> impl Strategy<Value = KmsKeyId> {
    "\\PC{1,60}".prop_map(|text| KmsKeyId::new(&text).expect("valid"))
}

fn wrapped() -> impl Strategy<Value = WrappedKey> {
    let bytes = proptest::collection::vec(any::<u8>(), 0..90);
    ("[a-z0-9-]{1,64}", bytes).prop_map(|(id, bytes)| WrappedKey { master: KmsKeyId::new(&id).expect("valid"), bytes })
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(32))]

    #[test]
    fn every_row_of_encryption_reads_back(master in key_id(), wrapped in wrapped(), now in time(), key in any::<u32>(),
                                          is_encrypted: bool, recent in proptest::collection::vec(any::<u128>(), 0..4)) {
        let key = DataKeyId(key);
        row_reads_back(&StreamKey { id: key, wrapped: wrapped.clone(), created: now, origin: None });
        row_reads_back(&StreamKey { id: key, wrapped, created: now, origin: Some(StreamUid(7)) });
        let recent = recent.into_iter().map(RequestId).collect();
        let active_key = is_encrypted.then_some(ActiveKey { key, master });
        row_reads_back(&EncryptionSetting { active_key, switched: vec![now], recent });
    }

    #[test]
    fn every_command_of_encryption_reads_back(master in key_id(), wrapped in wrapped(), now in time(), uid: u64,
                                              key in any::<u32>(), wide in any::<u128>()) {
        let (uid, request) = (StreamUid(uid), RequestId(wide));
        command_reads_back(&StartStreamEncryption { uid, master, wrapped: wrapped.clone(), now, request });
        command_reads_back(&StopStreamEncryption { uid, now, request });
        command_reads_back(&RotateDataKey { uid, replaced: DataKeyId(key), wrapped, now });
    }

    #[test]
    fn every_outcome_of_encryption_reads_back(ids in any::<[u64; 2]>(), levels in any::<[u16; 2]>(), until in time(),
                                              limit in any::<u32>()) {
        let ([cluster, needed], uid, key) = (levels, StreamUid(ids[0]), DataKeyId(limit));
        let (recorded, status) = (Recorded { version: MapVersion(ids[1]) }, StreamStatus::Updating);
        outcome_reads_back::<StartStreamEncryption>(&Ok(recorded));
        for rejected in [StartStreamEncryptionError::NotBootstrapped,
                        StartStreamEncryptionError::FeatureLevel { cluster, needed },
                        StartStreamEncryptionError::NoStream { uid }, StartStreamEncryptionError::Status { status },
                        StartStreamEncryptionError::TooOften { until },
                        StartStreamEncryptionError::KeyLimit { limit }] {
            outcome_reads_back::<StartStreamEncryption>(&Err(rejected));
        }
        outcome_reads_back::<StopStreamEncryption>(&Ok(recorded));
        for rejected in [StopStreamEncryptionError::NotBootstrapped,
                        StopStreamEncryptionError::FeatureLevel { cluster, needed },
                        StopStreamEncryptionError::NoStream { uid }, StopStreamEncryptionError::Status { status },
                        StopStreamEncryptionError::TooOften { until }] {
            outcome_reads_back::<StopStreamEncryption>(&Err(rejected));
        }
        outcome_reads_back::<RotateDataKey>(&Ok(recorded));
        for rejected in [RotateDataKeyError::NotBootstrapped, RotateDataKeyError::FeatureLevel { cluster, needed },
                        RotateDataKeyError::NoStream { uid }, RotateDataKeyError::NotActiveKey { key },
                        RotateDataKeyError::KeyLimit { limit }] {
            outcome_reads_back::<RotateDataKey>(&Err(rejected));
        }
    }
}
