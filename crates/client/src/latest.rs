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

impl Connection {
    pub(crate) fn latest_records(&self) -> RecordsClient<Self> {
        RecordsClient::new(self.clone()).max_decoding_message_size(MESSAGE_BYTES_MAX)
    }

    pub(crate) fn latest_groups(&self) -> ConsumerGroupsClient<Self> {
        ConsumerGroupsClient::new(self.clone()).max_decoding_message_size(MESSAGE_BYTES_MAX)
    }
}
