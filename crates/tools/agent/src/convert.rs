//! The `dataProcessingOptions`: converters that are applied to each record in order.

mod delimited;
mod log_format;

pub(crate) use delimited::{Delimited, Quotes, quotes};
pub(crate) use log_format::{LOG_FORMATS, LogParser};

use crate::java_regex::Abandoned;
use crate::splitter::{Record, character_start};
use anabranch_types::Timestamp;
use serde_json::Value;
use std::borrow::Cow;
use std::ops::Range;

/// A piece of this size can be too large only through its flow's options, so it is not cut further.
const PIECE_BYTES_MIN: usize = 1024;

/// Why a record is not sent as it was written, or as its converters should make it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub(crate) enum Problem {
    #[error("the record exceeds the stream's maximum record size, so it was sent in pieces")]
    TooLarge,
    #[error("the record does not match the logFormat or matchPattern")]
    NoMatch,
    #[error("the matchPattern or delimiter took too long on the record; simplify the pattern")]
    MatchAbandoned,
    #[error("the record is not valid CSV: {0}")]
    InvalidCsv(&'static str),
    #[error("the row's field count is {found} and that of customFieldNames is {expected}; check the delimiter")]
    FieldCount { found: usize, expected: usize },
    #[error("the record is not valid UTF-8, so some characters became U+FFFD")]
    InvalidUtf8,
    #[error("the record is not valid UTF-16, so some characters became U+FFFD")]
    InvalidUtf16,
    #[error(
        "the record contains NUL bytes; if the file is text, save it as UTF-8, or as UTF-16 with a byte order mark"
    )]
    NulBytes,
    #[error("the record continues a line that was taken to be complete and was already sent")]
    SplitLine,
    #[error("a rotated or deleted file ends without a newline; the rest of the line may start the next file")]
    UnfinishedLine,
    #[error(
        "skipHeaderLines applies to this file, but its first line is not the header of the log's earlier files; \
         if the writer does not repeat the header after a truncation, rotate the log by rename"
    )]
    OtherHeader,
}

impl From<Abandoned> for Problem {
    fn from(_: Abandoned) -> Self {
        Problem::MatchAbandoned
    }
}

impl Problem {
    /// The value of the `reason` label.
    pub fn label(self) -> &'static str {
        match self {
            Problem::TooLarge => "too_large",
            Problem::NoMatch => "no_match",
            Problem::MatchAbandoned => "match_abandoned",
            Problem::InvalidCsv(_) => "invalid_csv",
            Problem::FieldCount { .. } => "field_count",
            Problem::InvalidUtf8 => "invalid_utf8",
            Problem::InvalidUtf16 => "invalid_utf16",
            Problem::NulBytes => "nul_bytes",
            Problem::SplitLine => "split_line",
            Problem::UnfinishedLine => "unfinished_line",
            Problem::OtherHeader => "other_header",
        }
    }
}

/// One entry of `dataProcessingOptions`.
#[derive(Debug)]
pub(crate) enum Converter {
    SingleLine { trim: bool, separator: &'static str },
    Brackets,
    Json { source: JsonSource, pretty: bool },
}

/// The source of the fields of a JSON object.
#[derive(Debug)]
pub(crate) enum JsonSource {
    Csv(Box<Delimited>),
    Log(LogParser),
    Metadata { metadata: Value, timestamp: bool },
}

/// The members of a JSON object, in output order.
type Fields<'a> = Vec<(&'a str, Value)>;

/// The converters of one flow.
#[derive(Debug)]
pub(crate) struct Pipeline {
    pub converters: Vec<Converter>,
    pub skips_unmatched: bool,
}

/// The data of one stream record.
#[derive(Debug)]
pub(crate) struct Piece {
    pub data: Vec<u8>,
    /// Its part of the record's text. `None` if it has all of it.
    pub range: Option<Range<usize>>,
}

impl Pipeline {
    /// Returns the pieces of at most `bytes_max` to send: normally one, and none for a blank CSV line. Adds to `notes`
    /// what was altered on the way.
    ///
    /// # Errors
    /// The reason why the configuration skips the record.
    pub fn convert(
        &mut self,
        record: Record,
        bytes_max: usize,
        now: Timestamp,
        notes: &mut Vec<Problem>,
    ) -> Result<Vec<Piece>, Problem> {
        let mut text = record.data;
        if !record.is_cut && !text.ends_with(b"\n") {
            text.push(b'\n');
        }

        // A piece of JSON would be invalid, so the text is cut before it becomes JSON.
        let plain = self.converters.iter().take_while(|converter| !matches!(converter, Converter::Json { .. })).count();
        let (before, after) = self.converters.split_at_mut(plain);
        let Some(text) = apply(before, text.into(), false, now, notes) else { return Ok(Vec::new()) };

        let mut pieces = Vec::new();
        let mut ranges = Vec::from_iter(Some(0..text.len()));
        while let Some(range) = ranges.pop() {
            let is_whole = range.len() == text.len();
            let is_piece = !is_whole || record.is_cut || record.is_rest;
            let mut found = Vec::from_iter(is_piece.then_some(Problem::TooLarge));
            let Some(data) = apply(after, text[range.clone()].into(), is_piece, now, &mut found) else { continue };
            if self.skips_unmatched && found.contains(&Problem::NoMatch) {
                return Err(Problem::NoMatch);
            }
            if data.len() > bytes_max && range.len() > PIECE_BYTES_MIN {
                let middle = character_start(&text, range.start.midpoint(range.end));
                ranges.extend([middle..range.end, range.start..middle]);
                continue;
            }

            found.retain(|problem| !notes.contains(problem));
            notes.extend(found);
            pieces.push(Piece { data: data.into_owned(), range: (!is_whole).then_some(range) });
        }
        Ok(pieces)
    }
}

/// Returns `None` for a blank CSV line.
fn apply<'a>(
    converters: &mut [Converter],
    mut data: Cow<'a, [u8]>,
    mut is_piece: bool,
    now: Timestamp,
    notes: &mut Vec<Problem>,
) -> Option<Cow<'a, [u8]>> {
    for converter in converters {
        data = converter.convert(&data, std::mem::take(&mut is_piece), now, notes)?.into();
    }
    Some(data)
}

impl Converter {
    fn convert(&mut self, data: &[u8], is_piece: bool, now: Timestamp, notes: &mut Vec<Problem>) -> Option<Vec<u8>> {
        // The line end marks the last piece.
        let content = if is_piece { data } else { without_line_end(data) };
        match self {
            Converter::SingleLine { trim, separator } => Some(single_line(content, *trim, separator)),
            Converter::Brackets => Some([b"{", data, b"}"].concat()),
            Converter::Json { source: JsonSource::Csv(_), .. } if content.is_empty() => None,
            Converter::Json { source, pretty } => {
                let text = String::from_utf8_lossy(content);
                if matches!(text, Cow::Owned(_)) {
                    notes.push(Problem::InvalidUtf8);
                }
                let parsed = match source {
                    JsonSource::Metadata { metadata, timestamp } => {
                        let stamp = timestamp.then(|| ("ts", Value::from(now.to_rfc3339())));
                        Ok(stamp
                            .into_iter()
                            .chain([("metadata", metadata.clone()), ("data", (*text).into())])
                            .collect())
                    }
                    // The fields of a piece would be misleading.
                    _ if is_piece => return Some(json_line(unparsed(&text, Problem::TooLarge), *pretty)),
                    JsonSource::Csv(csv) => csv.parse(&text, notes),
                    JsonSource::Log(parser) => parser.parse(&text),
                };
                let fields = parsed.inspect_err(|problem| notes.push(*problem));
                Some(json_line(fields.unwrap_or_else(|problem| unparsed(&text, problem)), *pretty))
            }
        }
    }
}

fn unparsed(text: &str, problem: Problem) -> Fields<'static> {
    vec![("_unparsed", text.into()), ("_reason", problem.label().into())]
}

/// Removes one trailing LF or CRLF.
pub(crate) fn without_line_end(line: &[u8]) -> &[u8] {
    line.strip_suffix(b"\n").map_or(line, |line| line.strip_suffix(b"\r").unwrap_or(line))
}

fn single_line(content: &[u8], trim: bool, separator: &str) -> Vec<u8> {
    let mut joined = Vec::with_capacity(content.len() + 1);
    for (index, line) in content.split_inclusive(|byte| *byte == b'\n').map(without_line_end).enumerate() {
        if index > 0 {
            joined.extend(separator.bytes());
        }
        joined.extend(if trim { line.trim_ascii() } else { line });
    }
    joined.push(b'\n');
    joined
}

/// Writes the object by hand, because `serde_json::Map` would sort the fields.
fn json_line(fields: Fields<'_>, pretty: bool) -> Vec<u8> {
    let (open, colon, comma, close) = if pretty { ("{\n  ", " : ", ",\n  ", "\n}") } else { ("{", ":", ",", "}") };
    let members: Vec<_> = fields.iter().map(|(name, value)| format!("{}{colon}{value}", Value::from(*name))).collect();
    format!("{open}{}{close}\n", members.join(comma)).into_bytes()
}

#[cfg(test)]
mod tests;
