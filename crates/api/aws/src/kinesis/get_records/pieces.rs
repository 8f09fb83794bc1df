//! A large JSON response whose data is base64-encoded while it is sent.
//!
//! A piece is still in the CPU's cache when the connection takes it, and the allocator reuses its buffer. Everything
//! else is encoded first, so the length is known and nothing can fail after the status line.

use anabranch_http::Reply;
use anabranch_runtime::{Charge, ClientWait, MemoryBudget};
use base64_simd::STANDARD;
use bytes::Bytes;
use futures::stream::{self, StreamExt};
use http::header::CONTENT_LENGTH;
use http_body_util::StreamBody;
use hyper::body::Frame;
use std::collections::VecDeque;
use std::convert::Infallible;
use std::sync::Arc;
use tokio_util::sync::CancellationToken;

pub(super) const PIECE_BYTES: usize = 256 << 10;
/// The pieces that a connection takes before it has sent the first.
const BUFFERED_BYTES: usize = 3 * PIECE_BYTES;

/// The rest of a response.
#[derive(Debug)]
pub struct Pieces {
    /// The response without the records' data.
    text: Vec<u8>,
    /// The bytes of `text` in earlier pieces.
    written: usize,
    /// The data of each record, and its offset in `text`. It holds the memory charge of the read.
    data: VecDeque<(usize, Bytes)>,
    remaining_bytes: usize,
}

impl Pieces {
    pub(super) fn new(text: Vec<u8>, data: Vec<(usize, Bytes)>) -> Self {
        let data_bytes: usize = data.iter().map(|(_, data)| STANDARD.encoded_length(data.len())).sum();
        Pieces { remaining_bytes: text.len() + data_bytes, text, written: 0, data: data.into() }
    }

    /// The response in one buffer.
    pub fn into_bytes(mut self) -> Bytes {
        let bytes = self.remaining_bytes;
        self.next_piece(bytes).into()
    }

    /// `connection` is cancelled if a slow client holds memory that others need (D16).
    pub(crate) fn into_reply(
        mut self,
        media_type: &'static str,
        memory: &MemoryBudget,
        connection: CancellationToken,
    ) -> Reply {
        let own_bytes = self.text.len() + self.data.len() * size_of::<(usize, Bytes)>() + BUFFERED_BYTES;
        // One buffer needs no more memory than the records release.
        let charge = if own_bytes <= memory.free_bytes() / 2 { memory.charge(own_bytes).ok() } else { None };
        let Some(charge) = charge else { return Reply::ok(media_type, self.into_bytes()) };

        let length = self.remaining_bytes;
        let held = Arc::new((charge, memory.wait_for_client(own_bytes + length, connection)));
        let frames = std::iter::from_fn(move || {
            if self.remaining_bytes == 0 {
                return None;
            }
            let piece = Piece { bytes: self.next_piece(PIECE_BYTES), _held: Arc::clone(&held) };
            held.1.set_bytes(own_bytes + self.remaining_bytes);
            Some(Ok::<_, Infallible>(Frame::data(Bytes::from_owner(piece))))
        });
        Reply::streaming(media_type, StreamBody::new(stream::iter(frames).boxed()))
            .with_header(CONTENT_LENGTH, length.into())
    }

    /// Encodes up to `bytes_max`, which must be at least 4 or cover the rest.
    fn next_piece(&mut self, bytes_max: usize) -> Vec<u8> {
        let mut piece = Vec::with_capacity(bytes_max.min(self.remaining_bytes));
        loop {
            let data_at = self.data.front().map_or(self.text.len(), |(at, _)| *at);
            let end = data_at.min(self.written + bytes_max - piece.len());
            piece.extend_from_slice(&self.text[self.written..end]);
            self.written = end;

            let Some((_, data)) = self.data.front_mut().filter(|_| end == data_at) else { break };
            // Base64 adds no padding to a multiple of three bytes.
            let fitting = (bytes_max - piece.len()) / 4 * 3;
            if data.len() > fitting {
                STANDARD.encode_append(data.split_to(fitting), &mut piece);
                break;
            }
            STANDARD.encode_append(&data[..], &mut piece);
            self.data.pop_front();
        }
        self.remaining_bytes -= piece.len();
        piece
    }
}

/// Keeps the response charged until the connection has sent its last piece.
struct Piece {
    bytes: Vec<u8>,
    _held: Arc<(Charge, ClientWait)>,
}

impl AsRef<[u8]> for Piece {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::collection::vec;
    use proptest::prelude::*;
    use proptest::test_runner::RngSeed;

    proptest! {
        #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

        #[test]
        fn pieces_of_any_size_form_the_whole_response(
            records in vec((vec(any::<u8>(), 0..50), "[a-z]{0,30}"), 0..8),
            bytes_max in 4..100_usize,
        ) {
            let mut text = b"[".to_vec();
            let mut expected = text.clone();
            let mut data = Vec::new();
            for (bytes, after) in records {
                STANDARD.encode_append(&bytes, &mut expected);
                expected.extend_from_slice(after.as_bytes());
                data.push((text.len(), Bytes::from(bytes)));
                text.extend_from_slice(after.as_bytes());
            }
            prop_assert_eq!(Pieces::new(text.clone(), data.clone()).into_bytes().to_vec(), expected.clone());

            let mut pieces = Pieces::new(text, data);
            let mut sent: Vec<u8> = Vec::new();
            while pieces.remaining_bytes > 0 {
                let piece = pieces.next_piece(bytes_max);
                prop_assert!((1..=bytes_max).contains(&piece.len()));
                sent.extend(piece);
            }
            prop_assert_eq!(sent, expected);
        }
    }
}
