//! One gRPC codec for all calls to the storage and metadata roles.
//!
//! The generated clients and servers compile tonic's whole path again for each method. This codec hides the message
//! types from tonic, so that path is compiled once.

use bytes::{Buf, Bytes};
use prost::Message;
use tonic::Status;
use tonic::codec::{Codec, DecodeBuf, Decoder, EncodeBuf, Encoder};

trait WriteMessage: Send + Sync {
    fn write_to_call(&self, buffer: &mut EncodeBuf<'_>);
    fn write_to_vec(&self) -> Vec<u8>;
}

impl<M: Message> WriteMessage for M {
    fn write_to_call(&self, buffer: &mut EncodeBuf<'_>) {
        self.encode_raw(buffer);
    }

    fn write_to_vec(&self) -> Vec<u8> {
        self.encode_to_vec()
    }
}

/// A message of any type. It is encoded directly into tonic's buffer, so that records are copied only once.
pub(super) struct AnyMessage {
    pub bytes: usize,
    content: Box<dyn WriteMessage>,
}

impl AnyMessage {
    pub fn new(message: impl Message + 'static) -> Self {
        AnyMessage { bytes: message.encoded_len(), content: Box::new(message) }
    }

    pub fn to_bytes(&self) -> Bytes {
        self.content.write_to_vec().into()
    }
}

/// Decodes a received message. It fails with the same status as tonic's own decoder.
pub(super) fn decode<M: Message + Default>(message: Bytes) -> Result<M, Status> {
    M::decode(message).map_err(|error| Status::internal(error.to_string()))
}

pub(super) struct UntypedCodec;

impl Codec for UntypedCodec {
    type Encode = AnyMessage;
    type Decode = Bytes;
    type Encoder = Self;
    type Decoder = Self;

    fn encoder(&mut self) -> Self {
        UntypedCodec
    }

    fn decoder(&mut self) -> Self {
        UntypedCodec
    }
}

impl Encoder for UntypedCodec {
    type Item = AnyMessage;
    type Error = Status;

    fn encode(&mut self, message: AnyMessage, buffer: &mut EncodeBuf<'_>) -> Result<(), Status> {
        buffer.reserve(message.bytes);
        message.content.write_to_call(buffer);
        Ok(())
    }
}

impl Decoder for UntypedCodec {
    type Item = Bytes;
    type Error = Status;

    fn decode(&mut self, buffer: &mut DecodeBuf<'_>) -> Result<Option<Bytes>, Status> {
        Ok(Some(buffer.copy_to_bytes(buffer.remaining())))
    }
}
