//! `CSVTOJSON`.

use super::{Fields, Problem};
use crate::java_regex::{Anchors, JavaRegex};
use csv::{ByteRecord, Position, Reader, ReaderBuilder};
use serde_json::Value;
use std::io::{Cursor, SeekFrom};

/// Splits a row into named fields.
#[derive(Debug)]
pub(crate) struct Delimited {
    names: Vec<String>,
    syntax: Syntax,
}

#[derive(Debug)]
enum Syntax {
    /// CSV with quoting. The reader is reused, because building one costs more than parsing a row.
    Csv(u8, Box<Reader<Cursor<Vec<u8>>>>),
    /// Fields between the matches of a pattern, without quoting.
    Pattern(JavaRegex),
}

impl Delimited {
    /// `delimiter` is one character, or else a regular expression.
    pub fn new(names: Vec<String>, delimiter: &str) -> Result<Self, String> {
        let byte = match delimiter.as_bytes() {
            b"\\t" => Some(b'\t'),
            [b'\\', byte] if !byte.is_ascii_alphanumeric() => Some(*byte),
            [byte] => Some(*byte),
            _ => None,
        };
        let syntax = match byte.filter(|byte| !b"\"\r\n".contains(byte)) {
            Some(byte) => {
                let mut builder = ReaderBuilder::new();
                builder.delimiter(byte).has_headers(false).flexible(true);
                let mut reader = builder.from_reader(Cursor::new(Vec::new()));
                // Otherwise the first seek would read a header.
                reader.set_byte_headers(ByteRecord::new());
                Syntax::Csv(byte, Box::new(reader))
            }
            None => Syntax::Pattern(JavaRegex::new(delimiter, Anchors::None)?),
        };
        Ok(Delimited { names, syntax })
    }

    /// The warning about the delimiter, if it is a pattern.
    pub fn warning(&self) -> Option<&str> {
        if let Syntax::Pattern(pattern) = &self.syntax { pattern.warning() } else { None }
    }

    /// The delimiter, if rows follow the CSV quoting rules.
    pub fn csv_delimiter(&self) -> Option<u8> {
        if let Syntax::Csv(delimiter, _) = self.syntax { Some(delimiter) } else { None }
    }

    /// As in the Kinesis Agent, missing fields and empty trailing fields are null. Extra fields go into a list.
    pub(super) fn parse(&mut self, row: &str, notes: &mut Vec<Problem>) -> Result<Fields<'_>, Problem> {
        if row.contains('\0') {
            return Err(Problem::InvalidCsv("it contains NUL bytes; save the file as UTF-8"));
        }
        let values = match &mut self.syntax {
            Syntax::Csv(delimiter, reader) => read_row(reader, row.as_bytes(), *delimiter)?,
            Syntax::Pattern(pattern) => ByteRecord::from(pattern.split(row)?),
        };
        let found = values.len();
        let expected = self.names.len();
        let filled = (0..found).rfind(|index| !values[*index].is_empty()).map_or(0, |last| last + 1);
        if found < expected || filled > expected {
            notes.push(Problem::FieldCount { found, expected });
        }
        let mut values = values.iter().take(filled).map(|value| Value::from(String::from_utf8_lossy(value)));
        let named = self.names.iter().map(|name| (name.as_str(), values.next().unwrap_or(Value::Null)));
        let mut fields: Fields<'_> = named.collect();
        if filled > expected {
            fields.push(("_extra", values.collect()));
        }
        Ok(fields)
    }
}

fn read_row(reader: &mut Reader<Cursor<Vec<u8>>>, row: &[u8], delimiter: u8) -> Result<ByteRecord, Problem> {
    // The `csv` crate accepts any input, so malformed quotes are detected here.
    match quotes(row, delimiter, false) {
        Quotes::Closed => {}
        Quotes::Open => return Err(Problem::InvalidCsv("a quoted field is not closed")),
        Quotes::Malformed => return Err(Problem::InvalidCsv("text follows the closing quote of a field")),
    }
    *reader.get_mut() = Cursor::new(row.to_vec());
    let mut values = ByteRecord::new();
    let mut next = ByteRecord::new();
    let read = reader.seek_raw(SeekFrom::Start(0), Position::new()).and_then(|()| reader.read_byte_record(&mut values));
    let more = read.and_then(|_| reader.read_byte_record(&mut next));
    *reader.get_mut() = Cursor::default();
    match more {
        Ok(false) => Ok(values),
        _ => Err(Problem::InvalidCsv("it has several rows; end lines with LF or CRLF, or apply SINGLELINE first")),
    }
}

/// The quoting state at the end of some CSV text.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Quotes {
    Closed,
    /// The text ends inside a quoted field.
    Open,
    /// A closing quote is followed by something other than a delimiter or a line end.
    Malformed,
}

/// Follows the quotes of `text`, which starts a row or, with `inside`, continues a quoted field.
pub(crate) fn quotes(text: &[u8], delimiter: u8, mut inside: bool) -> Quotes {
    let mut positions = memchr::memchr_iter(b'"', text);
    while let Some(at) = positions.next() {
        if !inside {
            inside = at == 0 || text[at - 1] == delimiter;
            continue;
        }
        match text.get(at + 1) {
            Some(b'"') => _ = positions.next(),
            Some(next) if ![delimiter, b'\r', b'\n'].contains(next) => return Quotes::Malformed,
            _ => inside = false,
        }
    }
    if inside { Quotes::Open } else { Quotes::Closed }
}
