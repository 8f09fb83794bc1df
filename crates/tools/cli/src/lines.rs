//! Splits a file into lines in bounded memory, so that the same text gives the same lines however it was saved.

use anabranch_types::BOM;
use bytes::{Bytes, BytesMut};
use encoding_rs::{Decoder, DecoderResult, UTF_16BE, UTF_16LE};
use memchr::{memchr, memrchr};
use std::collections::VecDeque;
use std::io::{self, BufRead, Read};

/// A line's byte order mark and line ending.
const FRAMING_BYTES: usize = 5;

/// The lines of one input, without line endings and byte order marks. UTF-16 with a byte order mark becomes UTF-8.
pub(crate) struct Lines<R> {
    input: io::Chain<io::Cursor<Vec<u8>>, R>,
    utf16: Option<Utf16>,
    /// The size limit of a record, and that of the line that holds it.
    record_bytes_max: usize,
    pub bytes_max: usize,
    is_first: bool,
    /// The remaining lines of an input that ends its lines with CR alone.
    split: VecDeque<Bytes>,
    /// Whole lines that were read together. They share one allocation.
    ready: Bytes,
}

fn invalid(message: impl Into<String>) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, message.into())
}

impl<R> Lines<io::BufReader<R>> {
    /// Whether the next [`Lines::read`] certainly waits for no input.
    pub fn is_ready(&self) -> bool {
        !self.ready.is_empty() || (self.utf16.is_none() && self.input.get_ref().1.buffer().contains(&b'\n'))
    }
}

impl<R: BufRead> Lines<R> {
    /// Reads the first bytes to find the encoding.
    pub fn new(mut input: R, bytes_max: usize) -> io::Result<Self> {
        let mut head = Vec::new();
        input.by_ref().take(2).read_until(b'\n', &mut head)?;
        let encoding = match head[..] {
            [0xff, 0xfe] => Some(UTF_16LE),
            [0xfe, 0xff] => Some(UTF_16BE),
            [0x1f, 0x8b] => return Err(invalid("this is a gzip file; pipe it through zcat")),
            _ => None,
        };
        Ok(Lines {
            input: io::Cursor::new(head).chain(input),
            utf16: encoding.map(|it| Utf16 {
                decoder: it.new_decoder_without_bom_handling(),
                text: BytesMut::new(),
                is_over: false,
                is_malformed: false,
            }),
            record_bytes_max: bytes_max,
            bytes_max,
            is_first: true,
            split: VecDeque::new(),
            ready: Bytes::new(),
        })
    }

    /// The next line, or `None` at the end.
    pub fn read(&mut self) -> io::Result<Option<Bytes>> {
        if let Some(line) = self.split.pop_front() {
            return Ok(Some(line));
        }
        let limit = self.bytes_max + FRAMING_BYTES + 1;
        let mut line = match &mut self.utf16 {
            Some(utf16) => utf16.read_line(&mut self.input, limit)?,
            None => self.read_bytes(limit)?,
        };
        if line.is_empty() {
            return Ok(None);
        }
        let is_cut = line.len() >= limit;
        let has_line_feed = line.ends_with(b"\n");
        line.truncate(line.len() - usize::from(has_line_feed));
        line.truncate(line.len() - usize::from(line.ends_with(b"\r")));
        // Concatenated files have a mark at the start of a later line.
        if line.starts_with(BOM.as_bytes()) {
            line = line.slice(BOM.len()..);
        }
        if is_cut || line.len() > self.bytes_max {
            let limit = self.record_bytes_max;
            return Err(invalid(format!("the line is longer than the stream's maximum record size of {limit} bytes")));
        }
        if std::mem::take(&mut self.is_first) && !has_line_feed {
            self.split = line.split(|byte| *byte == b'\r').map(|part| line.slice_ref(part)).collect();
            return Ok(self.split.pop_front());
        }
        Ok(Some(line))
    }

    fn read_bytes(&mut self, limit: usize) -> io::Result<Bytes> {
        if self.ready.is_empty() {
            let buffered = self.input.fill_buf()?;
            // A terminal reports its end only once.
            if buffered.is_empty() {
                return Ok(Bytes::new());
            }
            self.ready = Bytes::copy_from_slice(&buffered[..memrchr(b'\n', buffered).map_or(0, |last| last + 1)]);
            self.input.consume(self.ready.len());
        }
        if let Some(end) = memchr(b'\n', &self.ready) {
            return Ok(self.ready.split_to(end + 1));
        }
        let mut line = Vec::new();
        self.input.by_ref().take(limit as u64).read_until(b'\n', &mut line)?;
        Ok(line.into())
    }
}

struct Utf16 {
    decoder: Decoder,
    /// Decoded, and not yet returned.
    text: BytesMut,
    is_over: bool,
    /// Reported after the lines before the fault.
    is_malformed: bool,
}

impl Utf16 {
    fn read_line(&mut self, input: &mut impl BufRead, limit: usize) -> io::Result<Bytes> {
        let mut searched = 0;
        loop {
            if let Some(end) = memchr(b'\n', &self.text[searched..]) {
                return Ok(self.text.split_to(searched + end + 1).freeze());
            }
            searched = self.text.len();
            if self.is_malformed {
                return Err(invalid("the file starts like UTF-16, but is not valid UTF-16"));
            }
            if self.is_over || searched >= limit {
                return Ok(self.text.split().freeze());
            }

            let raw = input.fill_buf()?;
            self.is_over = raw.is_empty();
            let mut text = String::with_capacity(2 * raw.len() + 8);
            let (result, read) = self.decoder.decode_to_string_without_replacement(raw, &mut text, self.is_over);
            input.consume(read);
            self.text.extend_from_slice(text.as_bytes());
            self.is_malformed = matches!(result, DecoderResult::Malformed(..));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use anabranch_runtime::{Random, SeededRandom};

    fn all(input: impl Read, bytes_max: usize) -> io::Result<Vec<Bytes>> {
        all_in_reads_of(3, input, bytes_max)
    }

    fn all_in_reads_of(bytes: usize, input: impl Read, bytes_max: usize) -> io::Result<Vec<Bytes>> {
        let mut lines = Lines::new(io::BufReader::with_capacity(bytes, input), bytes_max)?;
        std::iter::from_fn(|| lines.read().transpose()).collect()
    }

    #[test]
    fn every_encoding_and_line_ending_gives_the_same_lines() {
        for seed in 0..300 {
            let random = SeededRandom::new(seed);
            let pick = |count: u64| (random.u64() % count) as usize;
            let line = |_| (0..=pick(5)).map(|_| ["a", " ", "é", "🌊", "\u{a0a}"][pick(5)]).collect::<String>();
            let lines: Vec<String> = (0..=pick(6)).map(line).collect();
            let ending = ["\n", "\r\n", "\r"][pick(3)];
            let text = lines.join(ending) + ["", ending][pick(2)];
            let marked = format!("\u{feff}{text}");
            let bytes = match pick(4) {
                0 => text.into_bytes(),
                1 => marked.into_bytes(),
                2 => marked.encode_utf16().flat_map(u16::to_le_bytes).collect(),
                _ => marked.encode_utf16().flat_map(u16::to_be_bytes).collect(),
            };
            let expected: Vec<_> = lines.into_iter().map(String::into_bytes).collect();
            assert_eq!(all_in_reads_of(1 + pick(40), &bytes[..], 1_000).expect("valid text"), expected, "seed {seed}");
        }
    }

    #[test]
    fn the_limit_applies_to_the_content_and_ends_an_endless_line() {
        assert_eq!(all(&b"\xef\xbb\xbfabcd\r\n"[..], 4).expect("it fits"), ["abcd"]);
        assert!(all(&b"abcde\n"[..], 4).is_err());
        assert!(all_in_reads_of(100, &b"a\nabcde\nb\n"[..], 4).is_err());
        assert!(all(io::repeat(b'x'), 4).is_err());
        assert!(all(b"\xff\xfe".chain(io::repeat(b'x')), 4).is_err());
    }
}
