//! Presents UTF-16 and CR line ends to the splitter as UTF-8 and LF, and maps its positions back to the file.

use super::saved::Position;
use crate::convert::{Problem, Quotes, quotes, without_line_end};
use crate::splitter::{End, Framing, Record, Splitter};
use std::borrow::Cow;

const BATCH_RECORDS_MAX: usize = 500;

/// A record and its identity.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Entry {
    pub record: Record,
    pub writer: u128,
    /// The offset of its last byte.
    pub number: u64,
    pub problem: Option<Problem>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Encoding {
    /// UTF-8, or any other encoding in which a newline is one byte.
    Bytes,
    Utf16Le,
    Utf16Be,
}

impl Encoding {
    /// UTF-16 starts with a byte order mark, or with two ASCII characters. A truncated file has no mark.
    pub fn of(head: &[u8]) -> Self {
        match head {
            // The mark of UTF-32.
            [0xff, 0xfe, 0, 0, ..] => Encoding::Bytes,
            [0xff, 0xfe, ..] | [b'\t'..=b'~', 0, b'\t'..=b'~', 0, ..] => Encoding::Utf16Le,
            [0xfe, 0xff, ..] | [0, b'\t'..=b'~', 0, b'\t'..=b'~', ..] => Encoding::Utf16Be,
            _ => Encoding::Bytes,
        }
    }

    /// Returns the text, and whether invalid units became U+FFFD. An incomplete last character is left for the next
    /// read, unless the input is `complete`.
    pub fn decode(self, raw: &[u8], complete: bool) -> (Cow<'_, [u8]>, bool) {
        let mut decoder = match self {
            Encoding::Bytes => return (Cow::Borrowed(raw), false),
            Encoding::Utf16Le => encoding_rs::UTF_16LE.new_decoder_without_bom_handling(),
            Encoding::Utf16Be => encoding_rs::UTF_16BE.new_decoder_without_bom_handling(),
        };
        let mut text = String::with_capacity(decoder.max_utf8_buffer_length(raw.len()).expect("it is in memory"));
        let (_, _, lossy) = decoder.decode_to_string(raw, &mut text, complete);
        (text.into_bytes().into(), lossy)
    }

    /// The bytes that decoded `text` has in the file. A character counts with its first byte.
    pub fn width(self, text: &[u8]) -> u64 {
        let width = |byte: &u8| match byte {
            0x80..=0xbf => 0,
            0xf0.. => 4,
            _ => 2,
        };
        if self == Encoding::Bytes { text.len() as u64 } else { text.iter().map(width).sum() }
    }
}

/// Splits `raw`, which starts at `from`. The caller sets the tail of the new position, and the writers.
pub(super) fn split(
    splitter: &Splitter,
    encoding: Encoding,
    from: Position,
    raw: &[u8],
    end: End,
) -> (Position, Vec<Entry>) {
    let mut position = from;
    let mut entries = Vec::new();
    // A checkpoint of version 1 can point into a code unit.
    let misaligned = usize::from(encoding != Encoding::Bytes && from.cursor.offset % 2 == 1).min(raw.len());
    let (mut text, lossy) = encoding.decode(&raw[misaligned..], end == End::Final);
    let mut offset = from.cursor.offset + misaligned as u64;
    let limit = from.cursor.offset + raw.len() as u64;
    position.cr_line_ends |= from.cursor.lines == 0 && has_cr_line_ends(splitter, &text, end);
    if position.cr_line_ends {
        end_lines_with_lf(text.to_mut(), end);
    }
    let mut cursor = from.cursor;
    let mut rest = &text[..];
    while entries.len() < BATCH_RECORDS_MAX {
        let before = cursor.offset;
        let record = splitter.next(&mut cursor, rest, end);
        let consumed;
        (consumed, rest) = rest.split_at((cursor.offset - before) as usize);
        // The end of a file can have one U+FFFD for three bytes.
        offset =
            if rest.is_empty() && end == End::Final { limit } else { limit.min(offset + encoding.width(consumed)) };
        let Some(record) = record else { break };
        let continues = position.unterminated;
        position.unterminated = !record.is_cut && !record.data.ends_with(b"\n");
        let problem = match continues {
            true if without_line_end(&record.data).is_empty() => continue,
            true => Some(Problem::SplitLine),
            false if lossy && memchr::memmem::find(&record.data, "\u{fffd}".as_bytes()).is_some() => {
                Some(Problem::InvalidUtf16)
            }
            false => memchr::memchr(0, &record.data).map(|_| Problem::NulBytes),
        };
        entries.push(Entry { record, writer: 0, number: offset - 1, problem });
    }
    position.cursor = cursor;
    position.cursor.offset = offset;
    (position, entries)
}

/// Whether the first line of a file shows that CR ends its lines. A progress bar also prints CR, so outside CSV the
/// LF must be overdue.
fn has_cr_line_ends(splitter: &Splitter, text: &[u8], end: End) -> bool {
    let start = &text[..text.len().min(splitter.record_bytes_max)];
    let Some(at) = memchr::memchr2(b'\r', b'\n', start) else { return false };
    if start[at] == b'\n' || start.get(at + 1).is_none_or(|next| *next == b'\n') {
        return false;
    }
    let overdue = text.len() > start.len() || matches!(end, End::Quiet | End::Final);
    matches!(splitter.framing, Framing::Csv(delimiter) if quotes(&start[..at], delimiter, false) == Quotes::Closed)
        || (overdue && memchr::memchr(b'\n', start).is_none())
}

fn end_lines_with_lf(text: &mut Vec<u8>, end: End) {
    // The last CR may be the start of a CRLF.
    text.pop_if(|last| *last == b'\r' && end == End::Open);
    for at in 0..text.len() {
        if text[at] == b'\r' && text.get(at + 1) != Some(&b'\n') {
            text[at] = b'\n';
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::collection::vec;
    use proptest::prelude::*;

    fn lines(framing: Framing) -> Splitter {
        Splitter { framing, header_lines: 0, footer: None, record_bytes_max: 100 }
    }

    fn texts(entries: &[Entry]) -> Vec<&str> {
        entries.iter().map(|entry| str::from_utf8(&entry.record.data).unwrap()).collect()
    }

    proptest! {
        #![proptest_config(crate::seeded(300))]

        #[test]
        fn utf_16_becomes_the_same_lines_however_the_file_grew(
            written in vec("[a\u{a0d}上😀]{0,4}\r?\n", 1..6), steps in vec(1..9usize, 0..30), big in any::<bool>(),
        ) {
            let unit = if big { u16::to_be_bytes } else { u16::to_le_bytes };
            let file: Vec<u8> = format!("\u{feff}{}", written.concat()).encode_utf16().flat_map(unit).collect();
            let (mut position, mut len, mut entries) = (Position::default(), 0, Vec::new());
            for step in steps.into_iter().chain([file.len()]) {
                len = file.len().min(len + step);
                let raw = &file[position.cursor.offset as usize..len];
                let (next, more) = split(&lines(Framing::Lines), Encoding::of(&file[..len]), position, raw, End::Open);
                position = next;
                entries.extend(more);
            }
            prop_assert_eq!(texts(&entries), written);
            prop_assert_eq!(position.cursor.offset, file.len() as u64);
        }

        #[test]
        fn any_bytes_are_consumed_to_their_end(file in vec(prop::sample::select(&b"\0\r\na\xd8\xdc"[..]), 0..300)) {
            for encoding in [Encoding::Bytes, Encoding::Utf16Le, Encoding::Utf16Be] {
                let (position, _) = split(&lines(Framing::Csv(b',')), encoding, Position::default(), &file, End::Final);
                prop_assert_eq!(position.cursor.offset, file.len() as u64);
            }
        }
    }

    #[test]
    fn cr_ends_lines_at_once_in_csv_and_otherwise_only_if_no_lf_comes() {
        let run = |framing, file: &[u8], end| split(&lines(framing), Encoding::Bytes, Position::default(), file, end).1;
        assert_eq!(texts(&run(Framing::Csv(b','), b"a\rb\r\nc\r", End::Open)), ["a\n", "b\r\n"]);
        assert_eq!(texts(&run(Framing::Csv(b','), b"\"a\rb\"\n", End::Quiet)), ["\"a\rb\"\n"]);
        assert!(run(Framing::Lines, b"a\rb\r", End::Paused).is_empty());
        assert_eq!(texts(&run(Framing::Lines, b"a\rb\r", End::Quiet)), ["a\n", "b\n"]);
        assert_eq!(texts(&run(Framing::Lines, b"1%\r2%\n", End::Quiet)), ["1%\r2%\n"]);
    }

    #[test]
    fn invalid_utf_16_and_unknown_wide_encodings_are_reported() {
        for (file, problem) in
            [(&b"\xff\xfe\0\xdc\n\0"[..], Problem::InvalidUtf16), (b"\xff\xfe\0\0a\0\0\0\n\0\0\0", Problem::NulBytes)]
        {
            let (_, entries) = split(&lines(Framing::Lines), Encoding::of(file), Position::default(), file, End::Open);
            assert_eq!(entries[0].problem, Some(problem));
        }
    }
}
