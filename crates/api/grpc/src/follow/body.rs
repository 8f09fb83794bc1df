//! The response body of Follow. It frames the messages itself, because tonic's encoder would copy their chunks.

use crate::charged_body::{CallMemory, no_memory};
use crate::framing::PREFIX_BYTES;
use crate::streaming::ResponseStream;
use anabranch_proto::latest::FollowResponse;
use anabranch_runtime::{BudgetExhausted, ClientWait, Turn};
use bytes::{BufMut, Bytes};
use futures::{StreamExt, stream};
use http::HeaderMap;
use http_body_util::StreamBody;
use hyper::body::Frame;
use parking_lot::Mutex;
use prost::Message as _;
use prost::encoding::{WireType, encode_key, encode_varint};
use std::sync::Arc;
use tonic::body::Body;
use tonic::{Response, Status};

/// The number of the field `FollowResponse.chunks`.
const CHUNKS_FIELD: u32 = 4;
/// The key and the length of that field.
const FIELD_HEAD_BYTES_MAX: usize = 6;
/// A message with fewer bytes of chunks is copied into one frame. That costs less than a write for each list.
const COPIED_BYTES_MAX: usize = 16 << 10;

/// A `FollowResponse` whose `chunks` are still in separate buffers.
pub(crate) struct Message {
    pub fields: FollowResponse,
    /// They are already charged to the memory budget.
    pub lists: Vec<Bytes>,
    pub turn: Option<Turn>,
}

impl Message {
    /// The prefix and the encoded message, in pieces that wait for the client.
    fn into_frames(self, memory: &CallMemory) -> Result<Vec<Bytes>, BudgetExhausted> {
        let Message { fields, mut lists, turn } = self;
        let chunks_bytes: usize = lists.iter().map(Bytes::len).sum();
        let copied_bytes = if chunks_bytes <= COPIED_BYTES_MAX { chunks_bytes } else { 0 };
        let mut head = Vec::with_capacity(PREFIX_BYTES + fields.encoded_len() + FIELD_HEAD_BYTES_MAX + copied_bytes);
        head.put_bytes(0, PREFIX_BYTES);
        fields.encode(&mut head).expect("a vector grows");
        // The charge of its records makes room for that of their copy.
        drop(fields);
        if chunks_bytes > 0 {
            encode_key(CHUNKS_FIELD, WireType::LengthDelimited, &mut head);
            encode_varint(chunks_bytes as u64, &mut head);
        }
        let length = u32::try_from(head.len() - PREFIX_BYTES + chunks_bytes).expect("a read is far below 4 GiB");
        head[1..PREFIX_BYTES].copy_from_slice(&length.to_be_bytes());
        if copied_bytes > 0 {
            lists.drain(..).for_each(|list| head.put_slice(&list));
        }
        let unread = |bytes: Bytes| Bytes::from_owner(Unread { _wait: memory.wait_for_client(bytes.len()), bytes });
        let frames = [memory.outgoing(head.into())?].into_iter().chain(lists.into_iter().map(unread));
        Ok(frames.map(|frame| Turn::hold(turn.clone(), frame)).collect())
    }
}

/// Bytes that can be evicted until the connection has written them.
struct Unread {
    bytes: Bytes,
    _wait: ClientWait,
}

impl AsRef<[u8]> for Unread {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

/// Carries the body through the generated server, as an extension of the response.
#[derive(Clone)]
pub(crate) struct FollowBody(Arc<Mutex<Body>>);

impl FollowBody {
    /// A response without messages, which [`FollowBody::install`] completes.
    pub fn response(messages: ResponseStream<Message>, memory: CallMemory) -> Response<ResponseStream<FollowResponse>> {
        let frames = stream::unfold(Some((messages, memory)), |state| async {
            let (mut messages, memory) = state?;
            let status = match messages.next().await.map(|next| next.map(|message| message.into_frames(&memory))) {
                Some(Ok(Ok(frames))) => {
                    let frames: Vec<_> = frames.into_iter().map(Frame::data).map(Ok).collect();
                    return Some((frames, Some((messages, memory))));
                }
                Some(Ok(Err(BudgetExhausted))) => no_memory(),
                Some(Err(status)) => status,
                None => Status::ok(""),
            };
            let mut trailers = HeaderMap::new();
            Some((vec![status.add_header(&mut trailers).map(|()| Frame::trailers(trailers))], None))
        });
        let body = Body::new(StreamBody::new(frames.flat_map(stream::iter)));
        let mut response = Response::new(stream::empty().boxed());
        response.extensions_mut().insert(FollowBody(Arc::new(Mutex::new(body))));
        response
    }

    /// Gives a response of Follow its body. Returns whether it was one. Such a body charges its own memory.
    pub fn install(response: &mut http::Response<Body>) -> bool {
        let Some(FollowBody(body)) = response.extensions_mut().remove() else { return false };
        *response.body_mut() = std::mem::take(&mut *body.lock());
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use anabranch_runtime::{MemoryBudget, SLOW_AFTER};
    use proptest::prelude::*;
    use proptest::test_runner::RngSeed;
    use tokio_util::sync::CancellationToken;

    #[tokio::test(start_paused = true)]
    async fn a_large_list_is_neither_copied_nor_charged_again_and_can_be_evicted() {
        let (budget, evict) = (MemoryBudget::new(100_000), CancellationToken::new());
        let list = budget.charge(90_000).expect("it fits").hold(vec![7; 60_000].into());
        let message = Message { fields: FollowResponse::default(), lists: vec![list.clone()], turn: None };
        let frames = message.into_frames(&CallMemory::new(budget.clone(), evict.clone())).expect("it needs no memory");
        assert_eq!((frames[1].as_ptr(), budget.free_bytes()), (list.as_ptr(), 10_000));
        tokio::time::advance(SLOW_AFTER).await;
        assert!(budget.charge(50_000).is_err() && evict.is_cancelled());
    }

    proptest! {
        #![proptest_config(ProptestConfig { cases: 64, rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

        #[test]
        fn the_frames_are_the_encoded_message(
            sizes in prop::collection::vec(prop_oneof![1..200_usize, 5_000..20_000_usize], 0..4),
            millis_behind_latest: u64,
        ) {
            let lists: Vec<Bytes> = (0..).zip(sizes).map(|(byte, size)| vec![byte; size].into()).collect();
            let fields = FollowResponse { millis_behind_latest, ..FollowResponse::default() };
            let expected = FollowResponse { chunks: lists.concat().into(), ..fields.clone() }.encode_to_vec();
            let memory = CallMemory::new(MemoryBudget::unbounded(), CancellationToken::new());
            let frames = Message { fields, lists, turn: None }.into_frames(&memory)?;
            prop_assert_eq!(frames.concat(), [&[0][..], &(expected.len() as u32).to_be_bytes(), &expected].concat());
        }
    }
}
