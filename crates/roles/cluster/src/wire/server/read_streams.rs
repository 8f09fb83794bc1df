//! The reads that other nodes send on a stream. Each runs the handler of its unary call.

use super::call_streams::{CallStreams, Replies, StreamedCall};
use super::role_calls::{read_holder, storage_handler};
use crate::wire::config::{REPLY_PIECE_BYTES_MAX, STREAMED_READS};
use anabranch_memory::leaves_room;
use anabranch_proto::peer::v1::storage_reads_server::StorageReads;
use anabranch_proto::peer::v1::{ForwardedRead, ReadOutcome, ReplyPiece};
use bytes::Bytes;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::mpsc;
use tonic::{Request, Response, Status, Streaming};

/// The memory of a running read, without its records.
const READ_OVERHEAD_BYTES: usize = 8 << 10;

#[tonic::async_trait]
impl StorageReads for CallStreams {
    type ForwardStream = Replies<ReplyPiece>;

    async fn forward(&self, reads: Request<Streaming<ForwardedRead>>) -> Result<Response<Self::ForwardStream>, Status> {
        self.open(reads)
    }
}

impl StreamedCall for ForwardedRead {
    const REPLIES_MAX: usize = 64;
    type Reply = ReplyPiece;

    fn cancellable_tag(&self) -> Option<u64> {
        Some(self.tag)
    }

    /// Replies take turns piece by piece, so that a large one does not hold up the others.
    async fn respond(self, node: &CallStreams, pieces: &mpsc::Sender<ReplyPiece>, is_accepted: bool, running: usize) {
        let is_cancellation = self.method.is_empty();
        if is_cancellation {
            return;
        }

        let tag = self.tag;
        // Waiting reads must not take the memory of puts. A declined read becomes a unary call.
        let fits = leaves_room(running * READ_OVERHEAD_BYTES, node.options.memory.free_bytes());
        let (outcome, mut rest) = match node.read(self, is_accepted && fits).await {
            Ok(reply) => (ReadOutcome::Replied, reply),
            Err(outcome) => (outcome, Bytes::new()),
        };
        loop {
            let data = rest.split_to(rest.len().min(REPLY_PIECE_BYTES_MAX));
            let piece = ReplyPiece { tag, outcome: outcome.into(), data, remaining_bytes: rest.len() as u64 };
            if pieces.send(piece).await.is_err() || rest.is_empty() {
                return;
            }
        }
    }
}

impl CallStreams {
    /// The encoded reply, which is charged until it is sent (D16).
    async fn read(&self, read: ForwardedRead, is_accepted: bool) -> Result<Bytes, ReadOutcome> {
        if !is_accepted || !STREAMED_READS.contains(&read.method.as_str()) {
            return Err(ReadOutcome::Declined);
        }
        let options = &self.options;
        let handler = storage_handler(&read.method).ok_or(ReadOutcome::Declined)?;
        let mut charge = options.memory.charge(READ_OVERHEAD_BYTES).map_err(|_| ReadOutcome::Declined)?;

        let within = Duration::from_millis(read.timeout_ms.into()).min(options.transfer_max);
        let replied = tokio::time::timeout(within, handler(Arc::clone(&self.served), read.request.clone())).await;
        // A handler fails only before it calls the role.
        let reply = replied.map_err(|_| ReadOutcome::Late)?.map_err(|_| ReadOutcome::Declined)?.to_bytes();
        if reply.len() > READ_OVERHEAD_BYTES {
            charge.transfer(read_holder(&read.method, read.request).unwrap_or_default());
        }
        charge.grow_to(reply.len()).map_err(|_| ReadOutcome::NoMemory)?;
        Ok(charge.hold(reply))
    }
}
