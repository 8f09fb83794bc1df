//! Splits the bytes of a file into records.
//!
//! The splitter buffers nothing. Its whole state is a [`Cursor`], so a checkpoint resumes it exactly, and an unfinished
//! record stays in the file instead of in memory.

use crate::convert::{Quotes, quotes, without_line_end};
use crate::java_regex::JavaRegex;
use anabranch_types::BOM;
use serde::{Deserialize, Serialize};

/// A CSV row with more lines than this is treated as a line with a stray quote.
const CSV_ROW_LINES_MAX: usize = 1_000;

/// What ends a record.
#[derive(Debug, Clone)]
pub(crate) enum Framing {
    /// A newline.
    Lines,
    /// The next line that matches this pattern.
    StartPattern(JavaRegex),
    /// A newline outside quotes, in CSV with this delimiter.
    Csv(u8),
}

/// What follows the input.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum End {
    /// More bytes may follow.
    Open,
    /// The writer has paused. This ends a multi-line record, but not a line.
    Paused,
    /// The writer has paused for long. This also ends the wait for a closing quote in CSV.
    Quiet,
    /// Nothing follows.
    Final,
}

/// A position in a file.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Cursor {
    pub offset: u64,
    /// The number of newlines before `offset`.
    pub lines: u64,
    pub state: State,
}

/// How the bytes at a cursor are treated.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum State {
    /// A record starts here.
    #[default]
    Record,
    /// An oversized line continues here.
    #[serde(rename = "skip_line")]
    InLine,
    /// An oversized multi-line record may continue with the line that starts here.
    #[serde(rename = "skip_record")]
    InRecord,
    /// The rest of the file is skipped.
    Finished,
}

/// One record of a file, or a part of an oversized one.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Record {
    /// The number of its first line, from 1.
    pub line: u64,
    pub data: Vec<u8>,
    /// Whether it ends at the size limit, so that another part follows.
    pub is_cut: bool,
    /// Whether it follows such a part.
    pub is_rest: bool,
}

/// The rules that split the files of one flow.
#[derive(Debug, Clone)]
pub(crate) struct Splitter {
    pub framing: Framing,
    pub header_lines: u64,
    pub footer: Option<JavaRegex>,
    /// An input of more than twice this size always advances the cursor.
    pub record_bytes_max: usize,
}

/// The length of a line or a record, and whether it was cut at the size limit.
#[derive(Clone, Copy)]
struct Span {
    len: usize,
    cut: bool,
}

enum Step {
    Skip(usize, State),
    Emit(Span),
}

impl Splitter {
    /// Returns the next record of `input`, which starts at `cursor`. The cursor also advances past skipped bytes when
    /// no complete record follows them.
    pub fn next(&self, cursor: &mut Cursor, mut input: &[u8], end: End) -> Option<Record> {
        loop {
            let (len, state, record) = match self.step(cursor, input, end)? {
                Step::Skip(len, state) => (len, state, None),
                Step::Emit(Span { len, cut }) => {
                    let state = match (cut, input[..len].ends_with(b"\n")) {
                        (false, _) => State::Record,
                        (true, false) => State::InLine,
                        (true, true) => State::InRecord,
                    };
                    let line = cursor.lines.saturating_add(1);
                    let is_rest = cursor.state != State::Record;
                    (len, state, Some(Record { line, data: input[..len].to_vec(), is_cut: cut, is_rest }))
                }
            };
            let (consumed, rest) = input.split_at(len);
            let lines = cursor.lines.saturating_add(count_lines(consumed));
            *cursor = Cursor { offset: cursor.offset + len as u64, lines, state };
            if record.is_some() {
                return record;
            }
            input = rest;
        }
    }

    fn step(&self, cursor: &Cursor, input: &[u8], end: End) -> Option<Step> {
        let first = *input.first()?;
        let in_header = cursor.lines < self.header_lines;
        let is_multi_line = matches!(self.framing, Framing::StartPattern(_));
        Some(match cursor.state {
            State::Finished => return None,
            State::InLine if in_header => match memchr::memchr(b'\n', input) {
                None => Step::Skip(input.len(), State::InLine),
                Some(at) => Step::Skip(at + 1, State::Record),
            },
            State::InRecord if !is_multi_line => Step::Skip(0, State::Record),
            State::InLine | State::InRecord => match self.line(input, end)? {
                line if cursor.state == State::InRecord && self.ends_record(&input[..line.len]) => {
                    Step::Skip(0, State::Record)
                }
                line if is_multi_line && !line.cut => Step::Emit(self.multi_line(line, input, end)?),
                line => Step::Emit(line),
            },
            State::Record if cursor.offset == 0 && input.starts_with(BOM.as_bytes()) => {
                Step::Skip(BOM.len(), State::Record)
            }
            // After a truncation, a writer without O_APPEND leaves a hole at the start of the file.
            State::Record if cursor.lines == 0 && first == 0 => {
                Step::Skip(input.iter().take_while(|byte| **byte == 0).count(), State::Record)
            }
            State::Record => match self.line(input, end)? {
                line if in_header => Step::Skip(line.len, if line.cut { State::InLine } else { State::Record }),
                line if self.is_footer(&input[..line.len]) => Step::Skip(line.len, State::Finished),
                line if line.cut => Step::Emit(line),
                line => Step::Emit(match self.framing {
                    Framing::Lines => line,
                    Framing::StartPattern(_) => self.multi_line(line, input, end)?,
                    Framing::Csv(delimiter) => self.csv_row(line, input, end, delimiter)?,
                }),
            },
        })
    }

    fn line(&self, input: &[u8], end: End) -> Option<Span> {
        let max = self.record_bytes_max;
        match memchr::memchr(b'\n', &input[..input.len().min(max)]) {
            Some(at) => Some(Span { len: at + 1, cut: false }),
            None if input.len() > max => Some(self.cut(input)),
            None if end == End::Final && !input.is_empty() => Some(Span { len: input.len(), cut: false }),
            None => None,
        }
    }

    /// The first part of an input that exceeds the size limit.
    fn cut(&self, input: &[u8]) -> Span {
        Span { len: character_start(input, self.record_bytes_max), cut: true }
    }

    fn multi_line(&self, first: Span, input: &[u8], end: End) -> Option<Span> {
        let mut len = first.len;
        while len < input.len() || end == End::Open {
            let line = self.line(&input[len..], end)?;
            if self.ends_record(&input[len..len + line.len]) {
                break;
            }
            len += line.len;
            if line.cut || len > self.record_bytes_max {
                return Some(self.cut(input));
            }
        }
        Some(Span { len, cut: false })
    }

    /// Extends `first` over the newlines in its quoted fields. If its quote is never closed properly, returns `first`
    /// alone, so that one bad line does not take the following rows with it.
    fn csv_row(&self, first: Span, input: &[u8], end: End, delimiter: u8) -> Option<Span> {
        let mut len = first.len;
        let mut state = quotes(&input[..len], delimiter, false);
        for _ in 1..CSV_ROW_LINES_MAX {
            if state != Quotes::Open || (len == input.len() && end == End::Final) {
                break;
            }
            let line = match self.line(&input[len..], end) {
                // A row that lacks only its newline keeps waiting.
                None if end == End::Quiet && quotes(&input[len..], delimiter, true) != Quotes::Closed => break,
                line => line?,
            };
            if line.cut || len + line.len > self.record_bytes_max {
                break;
            }
            state = quotes(&input[len..len + line.len], delimiter, true);
            len += line.len;
        }
        Some(if state == Quotes::Closed { Span { len, cut: false } } else { first })
    }

    fn ends_record(&self, line: &[u8]) -> bool {
        matches!(&self.framing, Framing::StartPattern(start) if start.is_match(line)) || self.is_footer(line)
    }

    fn is_footer(&self, line: &[u8]) -> bool {
        self.footer.as_ref().is_some_and(|footer| footer.is_match(without_line_end(line)))
    }
}

/// The start of the UTF-8 character that has the byte at `at`. In other encodings, it is at most three bytes earlier.
pub(crate) fn character_start(text: &[u8], at: usize) -> usize {
    (at.saturating_sub(3)..=at).rfind(|index| !matches!(text[*index], 0x80..=0xbf)).unwrap_or(at)
}

/// The number of newlines in `bytes`.
pub(crate) fn count_lines(bytes: &[u8]) -> u64 {
    memchr::memchr_iter(b'\n', bytes).count() as u64
}

#[cfg(test)]
mod tests;
