//! The codec of the generated clients and servers.
//!
//! tonic's own encoder doubles its buffer from 8 KiB while it writes, which copies a large message again and leaves up to
//! twice its size allocated. This one reserves the size first.

use crate::Inbox;
use prost::Message;
use std::marker::PhantomData;
use tonic::Status;
use tonic::codec::{Codec, DecodeBuf, Decoder, EncodeBuf, Encoder};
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
    type Decoder = InboxDecoder<Received>;

    fn encoder(&mut self) -> Self::Encoder {
        Self::default()
    }

    fn decoder(&mut self) -> Self::Decoder {
        InboxDecoder { inbox: Inbox::claim(), of_buffer: ProstDecoder::default() }
    }
}

impl<Sent: Message, Received> Encoder for ReservingCodec<Sent, Received> {
    type Item = Sent;
    type Error = Status;

    fn encode(&mut self, message: Sent, buffer: &mut EncodeBuf<'_>) -> Result<(), Status> {
        buffer.reserve(message.encoded_len());
        // `encode` would measure every record again.
        message.encode_raw(buffer);
        Ok(())
    }
}

/// Decodes the messages of the call's [`Inbox`], or those in tonic's buffer if the call has none.
pub(crate) struct InboxDecoder<Received> {
    inbox: Option<Inbox>,
    of_buffer: ProstDecoder<Received>,
}

impl<Received: Message + Default> Decoder for InboxDecoder<Received> {
    type Item = Received;
    type Error = Status;

    fn decode(&mut self, buffer: &mut DecodeBuf<'_>) -> Result<Option<Received>, Status> {
        let Some(message) = self.inbox.as_ref().and_then(Inbox::take) else { return self.of_buffer.decode(buffer) };
        Received::decode(message).map(Some).map_err(|error| Status::internal(error.to_string()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::v1::PutEntry;
    use bytes::Bytes;
    use tonic::Streaming;

    fn decoder() -> InboxDecoder<PutEntry> {
        ReservingCodec::<PutEntry, PutEntry>::default().decoder()
    }

    #[tokio::test]
    async fn a_delivered_message_is_decoded_without_a_copy() {
        let entry = PutEntry { data: vec![7; 100].into(), ..PutEntry::default() };
        let (inbox, message) = (Inbox::default(), Bytes::from(entry.encode_to_vec()));
        let body = String::from_utf8(inbox.deliver(message.clone()).into()).expect("five zeros");
        let mut requests = Streaming::new_request(inbox.scope(async { decoder() }).await, body, None, None);
        let decoded = requests.message().await.expect("it is valid").expect("one message");
        assert!(message.as_ptr_range().contains(&decoded.data.as_ptr()));
        assert_eq!((decoded, requests.message().await.expect("the body ends")), (entry, None));
    }

    #[tokio::test]
    async fn only_the_first_decoder_of_a_scope_gets_the_inbox() {
        let has_inbox = || decoder().inbox.is_some();
        assert_eq!(Inbox::default().scope(async { [has_inbox(), has_inbox()] }).await, [true, false]);
        assert!(!has_inbox());
    }
}
