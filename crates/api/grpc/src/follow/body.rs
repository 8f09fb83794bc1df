//! The response body of Follow. It frames the messages itself, because tonic's encoder would copy their chunks.

use crate::framing::PREFIX_BYTES;
use crate::streaming::ResponseStream;
use anabranch_memory::{Grant, PAGE_BYTES_MIN};
use anabranch_proto::v1::FollowResponse;
use bytes::{BufMut, Bytes};
use futures::{StreamExt, stream};
use http::HeaderMap;
use http_body_util::StreamBody;
use hyper::body::Frame;
use parking_lot::Mutex;
use prost::Message as _;
use prost::encoding::{WireType, encode_key, encode_varint, encoded_len_varint, key_len};
use std::sync::Arc;
use tonic::body::Body;
use tonic::{Response, Status};

/// The number of the field `FollowResponse.chunks`.
const CHUNKS_FIELD: u32 = 4;

/// A `FollowResponse` whose `chunks` are still in separate buffers.
pub(crate) struct Message {
    pub fields: FollowResponse,
    pub lists: Vec<Bytes>,
    /// That of its whole page.
    pub grant: Option<Grant>,
}

impl Message {
    /// The prefix and the encoded message, in pieces that keep the grant.
    fn into_frames(self) -> Vec<Bytes> {
        let Message { fields, mut lists, grant } = self;
        let chunks_bytes: usize = lists.iter().map(Bytes::len).sum();
        // Copying a small message into one frame costs less than a write for each list.
        let copied_bytes = if chunks_bytes <= PAGE_BYTES_MIN { chunks_bytes } else { 0 };
        let field_head_bytes = key_len(CHUNKS_FIELD) + encoded_len_varint(chunks_bytes as u64);
        let mut head = Vec::with_capacity(PREFIX_BYTES + fields.encoded_len() + field_head_bytes + copied_bytes);
        head.put_bytes(0, PREFIX_BYTES);
        fields.encode(&mut head).expect("a vector grows");
        if chunks_bytes > 0 {
            encode_key(CHUNKS_FIELD, WireType::LengthDelimited, &mut head);
            encode_varint(chunks_bytes as u64, &mut head);
        }
        let length = u32::try_from(head.len() - PREFIX_BYTES + chunks_bytes).expect("a read is far below 4 GiB");
        head[1..PREFIX_BYTES].copy_from_slice(&length.to_be_bytes());
        if copied_bytes > 0 {
            lists.drain(..).for_each(|list| head.put_slice(&list));
        }
        [head.into()].into_iter().chain(lists).map(|frame| Grant::share(grant.as_ref(), frame)).collect()
    }
}

/// Carries the body through the generated server, as an extension of the response.
#[derive(Clone)]
pub(crate) struct FollowBody(Arc<Mutex<Body>>);

impl FollowBody {
    /// A response without messages, which [`FollowBody::install`] completes.
    pub fn response(messages: ResponseStream<Message>) -> Response<ResponseStream<FollowResponse>> {
        let frames = stream::unfold(Some(messages), |messages| async {
            let mut messages = messages?;
            let status = match messages.next().await {
                Some(Ok(message)) => {
                    let frames: Vec<_> = message.into_frames().into_iter().map(Frame::data).map(Ok).collect();
                    return Some((frames, Some(messages)));
                }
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
    use anabranch_memory::MemoryBudget;
    use proptest::prelude::*;
    use proptest::test_runner::RngSeed;

    #[test]
    fn a_large_list_is_not_copied_and_keeps_its_grant() {
        let budget = MemoryBudget::new(100_000);
        let list = Bytes::from(vec![7; 60_000]);
        let message =
            Message { fields: FollowResponse::default(), lists: vec![list.clone()], grant: budget.try_grant(60_000) };
        let frames = message.into_frames();
        assert_eq!((frames[1].as_ptr(), budget.free_bytes()), (list.as_ptr(), 10_000));
        drop(frames);
        assert_eq!(budget.free_bytes(), 100_000);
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
            let frames = Message { fields, lists, grant: None }.into_frames();
            prop_assert_eq!(frames.concat(), [&[0][..], &(expected.len() as u32).to_be_bytes(), &expected].concat());
        }
    }
}
