//! The small puts that other nodes forward on a stream.

use super::call_streams::{CallStreams, Replies, StreamedCall};
use crate::error::NodeError;
use crate::roles::storage::PutReply;
use crate::wire::codec;
use anabranch_proto::peer::v1::storage_puts_server::StoragePuts;
use anabranch_proto::peer::v1::{ForwardedPut, ForwardedPutReply};
use bytes::Bytes;
use prost::Message;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::mpsc;
use tonic::{Request, Response, Status, Streaming};

/// The memory of a running put, without its records.
const PUT_OVERHEAD_BYTES: usize = 4 << 10;

#[tonic::async_trait]
impl StoragePuts for CallStreams {
    type ForwardStream = Replies<ForwardedPutReply>;

    async fn forward(&self, puts: Request<Streaming<ForwardedPut>>) -> Result<Response<Self::ForwardStream>, Status> {
        self.served.storage.get()?;
        self.open(puts)
    }
}

impl StreamedCall for ForwardedPut {
    const REPLIES_MAX: usize = 256;
    type Reply = ForwardedPutReply;

    /// A put may be writing the entry of other puts.
    fn cancellable_tag(&self) -> Option<u64> {
        None
    }

    async fn respond(self, node: &CallStreams, replies: &mpsc::Sender<Self::Reply>, is_accepted: bool, _: usize) {
        let tag = self.tag;
        let is_packed = self.put.as_ref().is_some_and(|put| !put.packed_items.is_empty());
        let reply = Some(codec::put_reply_out(node.put(self, is_accepted).await, is_packed));
        // The stream notices a broken connection.
        let _ = replies.send(ForwardedPutReply { tag, reply }).await;
    }
}

impl CallStreams {
    async fn put(&self, put: ForwardedPut, is_accepted: bool) -> Result<PutReply, NodeError> {
        let options = &self.options;
        let within = Duration::from_millis(put.timeout_ms.into()).min(options.transfer_max);
        // The records, and the command that copies them into the log (D16).
        let charge = options.memory.charge(2 * put.encoded_len() + PUT_OVERHEAD_BYTES);
        let _charge = charge?;
        let mut message = put.put.unwrap_or_default();
        // A slice would keep the stream's whole read buffer in memory while its group is stalled.
        for item in &mut message.packed_items {
            item.chunks = Bytes::copy_from_slice(&item.chunks);
        }
        let decoded = codec::put_in(message);
        let (request, attempt) = decoded.map_err(NodeError::unavailable)?;
        if !is_accepted {
            return Err(NodeError::NotLeader { group: request.group, leader: None });
        }

        let storage = self.served.storage.get().expect("the role had started when the stream opened");
        match tokio::time::timeout(within, storage.put(Arc::new(request), attempt)).await {
            Ok(reply) => reply,
            Err(_) => Err(NodeError::Unknown { reason: format!("the put exceeded its timeout of {within:?}") }),
        }
    }
}
