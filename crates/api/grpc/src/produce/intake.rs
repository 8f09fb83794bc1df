//! Reads the records of a batch, in either of its forms.

use super::session::BATCH_RECORDS_MAX;
use crate::errors::CallError;
use crate::wire;
use anabranch_proto::packed_batch::{PackedRecord, unpack};
use anabranch_proto::v1::ProduceRecord;
use anabranch_service::PutEntry;
use anabranch_types::{HashKey, PartitionKey};
use bytes::Bytes;
use prost::Message;

/// A record as the client sent it.
pub(super) struct SentRecord {
    pub number: u64,
    pub writer_number: Option<u64>,
    pub writer_index: Option<u32>,
    /// The hash of its partition key, which need not be valid.
    pub key: HashKey,
    /// Data and key bytes, as credits count them.
    pub bytes: u64,
    pub entry: Result<PutEntry, CallError>,
}

impl From<ProduceRecord> for SentRecord {
    fn from(ProduceRecord { number, entry, writer_number, writer_index }: ProduceRecord) -> Self {
        let (key, data) = entry.as_ref().map_or(("", 0), |entry| (&entry.partition_key, entry.data.len()));
        let bytes = (key.len() + data) as u64;
        let key = PartitionKey::hash_key_of(key.as_bytes());
        SentRecord { number, writer_number, writer_index, key, bytes, entry: wire::entry_in(entry) }
    }
}

/// The records of a packed batch. An error is a protocol violation.
pub(super) fn packed(records: &Bytes, first_number: u64) -> impl Iterator<Item = Result<SentRecord, CallError>> {
    (0..).zip(unpack(records)).map(move |(at, record)| {
        let malformed = || CallError::field(format!("batch.packed_records[{at}]"), "is truncated or has unknown flags");
        let PackedRecord { explicit_hash_key, writer_number, writer_index, partition_key, data } =
            record.ok_or_else(malformed)?;
        let too_high = || CallError::field("batch.first_number", "must leave a number for each record");
        let number = first_number.checked_add(at).ok_or_else(too_high)?;
        let key = PartitionKey::hash_key_of(&partition_key);
        let bytes = (partition_key.len() + data.len()) as u64;
        let entry = match PartitionKey::from_utf8(partition_key) {
            Some(partition_key) => {
                Ok(PutEntry { data, partition_key, explicit_hash_key: explicit_hash_key.map(HashKey) })
            }
            None => Err(CallError::field("partition_key", "must have 1 to 256 characters in UTF-8")),
        };
        Ok(SentRecord { number, writer_number, writer_index, key, bytes, entry })
    })
}

/// A `ProduceRequest` of which only the packed records are decoded.
#[derive(Message)]
struct PackedRequest {
    #[prost(message, optional, tag = "2")]
    batch: Option<PackedBatch>,
}

#[derive(Message)]
struct PackedBatch {
    #[prost(bytes = "bytes", tag = "5")]
    packed_records: Bytes,
}

/// The number of packed records in an encoded `ProduceRequest`, up to the limit of a batch. 0 if it is malformed.
pub(crate) fn count_packed(request: &Bytes) -> usize {
    let Ok(PackedRequest { batch: Some(batch) }) = PackedRequest::decode(request.clone()) else { return 0 };
    unpack(&batch.packed_records).take(BATCH_RECORDS_MAX).count()
}

#[cfg(test)]
mod tests {
    use super::*;
    use anabranch_proto::packed_batch::pack;
    use anabranch_proto::v1::{self as proto, ProduceBatch};
    use proptest::option;
    use proptest::prelude::*;
    use proptest::test_runner::RngSeed;
    use prost::Message;

    fn batch() -> impl Strategy<Value = ProduceBatch> {
        let entry = ("[a-zä€]{0,70}", option::of(any::<u128>()), prop::collection::vec(any::<u8>(), 0..200));
        let record = (entry, any::<Option<u64>>(), any::<Option<u32>>());
        (0..u64::MAX - 9, prop::collection::vec(record, 1..9)).prop_map(|(first, records)| {
            let mut batch = ProduceBatch::default();
            for (number, ((partition_key, hash_key, data), writer_number, writer_index)) in (first..).zip(records) {
                let explicit_hash_key = hash_key.map(|key| key.to_string());
                let entry = Some(proto::PutEntry { partition_key, explicit_hash_key, data: data.into() });
                batch.records.push(proto::ProduceRecord { number, entry, writer_number, writer_index });
            }
            batch
        })
    }

    fn describe(SentRecord { number, writer_number, writer_index, key, bytes, entry }: SentRecord) -> String {
        format!("{:?}", (number, writer_number, writer_index, key, bytes, entry))
    }

    #[test]
    fn the_documented_example_is_two_records() {
        let example = Bytes::from_static(b"\x00\x01a\x02hi\x02\xac\x02\x01b\x00");
        let read: Vec<_> = packed(&example, 7).map(|record| record.expect("valid")).collect();
        let fields = |record: &SentRecord| (record.number, record.writer_number, record.bytes);
        assert_eq!(read.iter().map(fields).collect::<Vec<_>>(), [(7, None, 3), (8, Some(300), 1)]);
    }

    proptest! {
        #![proptest_config(ProptestConfig { cases: 256, rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

        #[test]
        fn both_forms_of_a_batch_have_the_same_records(mut batch in batch()) {
            let received = batch.records.iter().map(|record| ProduceRecord::decode(&*record.encode_to_vec()).unwrap());
            let expected: Vec<_> = received.map(|record| describe(record.into())).collect();
            pack(&mut batch);
            prop_assert!(batch.records.is_empty());
            let read: Result<Vec<_>, _> = packed(&batch.packed_records, batch.first_number).map(|it| it.map(describe)).collect();
            prop_assert_eq!(read, Ok(expected));
        }

        #[test]
        fn a_truncated_batch_has_fewer_records(mut batch in batch(), at: prop::sample::Index) {
            let count = batch.records.len();
            pack(&mut batch);
            let cut = batch.packed_records.slice(..at.index(batch.packed_records.len()));
            prop_assert!(packed(&cut, 0).flatten().count() < count);
        }

        #[test]
        fn a_batch_with_a_gap_is_not_packed(mut batch in batch()) {
            batch.records.push(batch.records[0].clone());
            let before = batch.clone();
            pack(&mut batch);
            prop_assert_eq!(batch, before);
        }

        #[test]
        fn any_bytes_yield_records_within_them(bytes in prop::collection::vec(prop_oneof![0..9_u8, any::<u8>()], 0..60)) {
            let (length, bytes) = (bytes.len() as u64, Bytes::from(bytes));
            prop_assert!(packed(&bytes, u64::MAX - 2).flatten().map(|record| record.bytes + 3).sum::<u64>() <= length);
        }
    }
}
