//! Tracks the wire size of each message in a body.
//!
//! Re-encoding a decoded message could give a smaller size, because unknown fields are dropped. This module reads only
//! the length prefixes and validates nothing.

use std::collections::VecDeque;

/// A compression flag and a length. Source: gRPC over HTTP/2, Length-Prefixed-Message.
const PREFIX_BYTES: usize = 5;

/// The message sizes of one body.
#[derive(Debug, Default)]
pub(crate) struct MessageLengths {
    prefix: Vec<u8>,
    /// The bytes of the current message that have not arrived.
    missing: usize,
    /// The sizes of the messages that have begun and have not been taken.
    begun: VecDeque<usize>,
}

impl MessageLengths {
    /// Processes the next chunk of the body.
    pub fn pass(&mut self, mut piece: &[u8]) {
        while !piece.is_empty() {
            let passed = self.missing.min(piece.len());
            self.missing -= passed;
            piece = &piece[passed..];
            let (prefix, rest) = piece.split_at(piece.len().min(PREFIX_BYTES - self.prefix.len()));
            self.prefix.extend_from_slice(prefix);
            piece = rest;
            if let Ok([_, length @ ..]) = <[u8; PREFIX_BYTES]>::try_from(&self.prefix[..]) {
                self.missing = u32::from_be_bytes(length) as usize;
                self.begun.push_back(PREFIX_BYTES + self.missing);
                self.prefix.clear();
            }
        }
    }

    /// Takes the size of the next message, including its prefix, if one has begun.
    pub fn next(&mut self) -> Option<usize> {
        self.begun.pop_front()
    }

    /// Whether another message has begun.
    pub fn has_next(&self) -> bool {
        !self.begun.is_empty()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lengths_do_not_depend_on_chunk_boundaries() {
        let body = [&[0, 0, 0, 0, 3][..], b"abc", &[0, 0, 0, 0, 0], &[1, 0, 0, 1, 0], &[7; 256], &[0, 0]].concat();
        for size in [1, 2, 3, 5, 7, 100, body.len()] {
            let mut lengths = MessageLengths::default();
            body.chunks(size).for_each(|piece| lengths.pass(piece));
            let reported: Vec<usize> = std::iter::from_fn(|| lengths.next()).collect();
            assert_eq!(reported, [8, 5, 261], "in pieces of {size}");
        }
    }

    #[test]
    fn a_length_is_available_once_its_prefix_is_complete() {
        let mut lengths = MessageLengths::default();
        lengths.pass(&[0, 0, 0, 0]);
        assert_eq!((lengths.has_next(), lengths.next()), (false, None));
        lengths.pass(&[9, b'a']);
        assert_eq!((lengths.has_next(), lengths.next(), lengths.next()), (true, Some(14), None));
    }
}
