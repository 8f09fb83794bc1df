//! The codec of the generated clients and servers.
//!
//! tonic's own encoder doubles its buffer from 8 KiB while it writes, which copies a large message again and leaves up to
//! twice its size allocated. This one reserves the size first.

use prost::Message;
use std::marker::PhantomData;
use tonic::Status;
use tonic::codec::{Codec, EncodeBuf, Encoder};
use tonic_prost::ProstDecoder;

/// Encodes `Sent` and decodes `Received`.
pub(crate) struct ReservingCodec<Sent, Received>(PhantomData<(Sent, Received)>);

impl<Sent, Received> Default for ReservingCodec<Sent, Received> {
    fn default() -> Self {
        ReservingCodec(PhantomData)
    }
}

impl<Sent, Received> Codec for ReservingCodec<Sent, Received>
where
    Sent: Message + 'static,
    Received: Message + Default + 'static,
{
    type Encode = Sent;
    type Decode = Received;
    type Encoder = Self;
    type Decoder = ProstDecoder<Received>;

    fn encoder(&mut self) -> Self::Encoder {
        Self::default()
    }

    fn decoder(&mut self) -> Self::Decoder {
        ProstDecoder::default()
    }
}

impl<Sent: Message, Received> Encoder for ReservingCodec<Sent, Received> {
    type Item = Sent;
    type Error = Status;

    fn encode(&mut self, message: Sent, buffer: &mut EncodeBuf<'_>) -> Result<(), Status> {
        buffer.reserve(message.encoded_len());
        message.encode(buffer).map_err(|error| Status::internal(error.to_string()))
    }
}
