//! The `dataProcessingOptions`: converters that are applied to each record in order.

mod delimited;
mod log_format;

pub(crate) use delimited::{Delimited, Quotes, quotes};
pub(crate) use log_format::{LOG_FORMATS, LogParser};

use crate::java_regex::Abandoned;
use crate::splitter::Record;
use anabranch_types::Timestamp;
use serde_json::Value;
use std::borrow::Cow;

/// The largest record that every stream accepts: 1 MiB, less the partition key.
pub(crate) const RECORD_BYTES_MAX: usize = (1 << 20) - 32;

/// Why a record is not sent, or not sent in full.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub(crate) enum Problem {
    #[error("the record exceeds 1 MiB")]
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
    /// Ends a truncated record. It is shorter than [`RECORD_BYTES_MAX`].
    pub terminator: Vec<u8>,
}

impl Pipeline {
    /// Returns the data to send, or `None` for a blank CSV line. Adds to `notes` what was altered on the way.
    ///
    /// # Errors
    /// The reason why the record cannot be sent.
    pub fn convert(
        &mut self,
        record: Record,
        now: Timestamp,
        notes: &mut Vec<Problem>,
    ) -> Result<Option<Vec<u8>>, Problem> {
        // Truncated JSON is useless, and the fields of a truncated line are misleading.
        let produces_json = self.converters.iter().any(|converter| matches!(converter, Converter::Json { .. }));
        let mut data = record.data;
        if record.truncated && produces_json {
            return Err(Problem::TooLarge);
        } else if !record.truncated && !data.ends_with(b"\n") {
            data.push(b'\n');
        }
        for converter in &mut self.converters {
            let Some(converted) = converter.convert(&data, now, notes)? else { return Ok(None) };
            data = converted;
        }
        if record.truncated || data.len() > RECORD_BYTES_MAX {
            if produces_json {
                return Err(Problem::TooLarge);
            }
            data.truncate(RECORD_BYTES_MAX - self.terminator.len());
            data.extend(&self.terminator);
            notes.push(Problem::TooLarge);
        }
        Ok(Some(data))
    }
}

impl Converter {
    fn convert(&mut self, data: &[u8], now: Timestamp, notes: &mut Vec<Problem>) -> Result<Option<Vec<u8>>, Problem> {
        let content = without_line_end(data);
        Ok(match self {
            Converter::SingleLine { trim, separator } => Some(single_line(content, *trim, separator)),
            Converter::Brackets => Some([b"{", data, b"}"].concat()),
            Converter::Json { source: JsonSource::Csv(_), .. } if content.is_empty() => None,
            Converter::Json { source, pretty } => {
                let text = String::from_utf8_lossy(content);
                if matches!(text, Cow::Owned(_)) {
                    notes.push(Problem::InvalidUtf8);
                }
                let fields = match source {
                    JsonSource::Csv(csv) => csv.parse(&text, notes)?,
                    JsonSource::Log(parser) => parser.parse(&text)?,
                    JsonSource::Metadata { metadata, timestamp } => {
                        let stamp = timestamp.then(|| ("ts", Value::from(now.to_rfc3339())));
                        stamp.into_iter().chain([("metadata", metadata.clone()), ("data", text.into())]).collect()
                    }
                };
                Some(json_line(fields, *pretty))
            }
        })
    }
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
