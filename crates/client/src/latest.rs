//! Converts between the frozen messages of [`proto`] and those of this build, which can have more fields.

use crate::connection::MESSAGE_BYTES_MAX;
use crate::{Connection, Error, proto};
use anabranch_proto::latest;
use anabranch_proto::latest::consumer_groups_client::ConsumerGroupsClient;
use anabranch_proto::latest::records_client::RecordsClient;
use prost::Message;

/// Converts a message to the other type of the same name.
pub(crate) fn convert<T: Message + Default>(message: &impl Message) -> T {
    T::decode(&*message.encode_to_vec()).expect("published fields keep their numbers and types")
}

/// Like [`convert`], without copying the packed records.
pub(crate) fn batch(mut batch: proto::ProduceBatch) -> latest::ProduceBatch {
    let packed_records = std::mem::take(&mut batch.packed_records);
    latest::ProduceBatch { packed_records, ..convert(&batch) }
}

pub(crate) fn error(error: &latest::Error) -> Error {
    convert::<proto::Error>(error).into()
}

/// Like [`convert`], without copying the data.
pub(crate) fn records(records: Vec<latest::Record>) -> Vec<proto::Record> {
    let freeze = |latest::Record { sequence_number, arrival, partition_key, data }| proto::Record {
        sequence_number,
        arrival,
        partition_key,
        data,
    };
    records.into_iter().map(freeze).collect()
}

/// Like [`convert`], without copying the data.
pub(crate) fn follow_response(message: latest::FollowResponse) -> proto::FollowResponse {
    proto::FollowResponse {
        records: records(message.records),
        millis_behind_latest: message.millis_behind_latest,
        child_shards: message.child_shards.iter().map(convert).collect(),
        chunks: message.chunks,
        sequence_number_base: message.sequence_number_base,
    }
}

impl Connection {
    pub(crate) fn latest_records(&self) -> RecordsClient<Self> {
        RecordsClient::new(self.clone()).max_decoding_message_size(MESSAGE_BYTES_MAX)
    }

    pub(crate) fn latest_groups(&self) -> ConsumerGroupsClient<Self> {
        ConsumerGroupsClient::new(self.clone()).max_decoding_message_size(MESSAGE_BYTES_MAX)
    }
}
