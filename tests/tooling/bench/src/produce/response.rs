//! The fields of a `ProduceResponse` that the load generator needs.

use super::credits::Grant;

/// Skips shard ids and sequence numbers to avoid copying them. The field numbers are those of
/// `anabranch/v1/records.proto`.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Response {
    /// `ProduceResponse.stored`.
    #[prost(message, repeated, tag = "1")]
    pub stored: Vec<Stored>,
    /// `ProduceResponse.failed`.
    #[prost(message, repeated, tag = "2")]
    pub failed: Vec<Failed>,
    /// `ProduceResponse.credits`.
    #[prost(message, optional, tag = "4")]
    pub credits: Option<Grant>,
    /// `ProduceResponse.packed`.
    #[prost(bool, tag = "5")]
    pub packed: bool,
    /// `ProduceResponse.stored_ranges`.
    #[prost(message, repeated, tag = "6")]
    pub stored_ranges: Vec<StoredRange>,
}

/// Part of a `ProduceStoredRange`.
#[derive(Clone, PartialEq, prost::Message)]
pub struct StoredRange {
    #[prost(uint64, repeated, tag = "3")]
    pub numbers: Vec<u64>,
}

/// Part of a `ProduceStored`.
#[derive(Clone, Copy, PartialEq, prost::Message)]
pub struct Stored {
    #[prost(uint64, tag = "1")]
    pub number: u64,
}

/// Part of a `ProduceFailed`.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Failed {
    #[prost(uint64, tag = "1")]
    pub number: u64,
    #[prost(message, optional, tag = "2")]
    pub error: Option<anabranch_proto::v1::Error>,
    /// The earlier failed record that must be acknowledged instead of this one.
    #[prost(uint64, optional, tag = "3")]
    pub blocked_by: Option<u64>,
}

#[cfg(test)]
mod tests {
    use super::*;
    use anabranch_proto::v1;
    use prost::Message;

    #[test]
    fn it_decodes_the_servers_message() {
        let stored =
            v1::ProduceStored { number: 7, shard_id: "shardId-0".to_owned(), sequence_number: "49".to_owned() };
        let error = v1::Error { code: "InternalFailure".to_owned(), ..v1::Error::default() };
        let sent = v1::ProduceResponse {
            stored: vec![stored],
            failed: vec![v1::ProduceFailed { number: 8, error: Some(error.clone()), blocked_by: Some(3) }],
            finished_batches: vec![1, 2],
            credits: Some(v1::ProduceCredits { records: 2, bytes: 300 }),
            packed: true,
            stored_ranges: vec![v1::ProduceStoredRange { numbers: vec![4, 9], ..Default::default() }],
            ..v1::ProduceResponse::default()
        };
        let decoded = Response::decode(&*sent.encode_to_vec()).expect("the same fields");
        assert_eq!(decoded.stored, [Stored { number: 7 }]);
        assert_eq!((decoded.packed, decoded.stored_ranges), (true, vec![StoredRange { numbers: vec![4, 9] }]));
        assert_eq!(decoded.failed, [Failed { number: 8, error: Some(error), blocked_by: Some(3) }]);
        assert_eq!(decoded.credits, Some(Grant { records: 2, bytes: 300 }));
    }
}
