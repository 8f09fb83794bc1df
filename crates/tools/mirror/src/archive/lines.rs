//! A shard's file: JSON lines in gzip members, each of which has its own checksum.

use crate::reader::PAGE_BYTES;
use crate::record::{Record, millis, order, parse_time, rfc3339};
use anabranch_types::bytes_without_bom;
use anyhow::{Context, ensure};
use flate2::{Compression, bufread::GzDecoder, read::MultiGzDecoder, write::GzEncoder};
use serde::{Deserialize, Serialize};
use std::borrow::Cow;
use std::collections::VecDeque;
use std::fs::File;
use std::io::{self, BufRead, BufReader, Read, Seek, SeekFrom, Take, Write};
use std::ops::Range;
use std::path::{Path, PathBuf};

pub(super) const LINE_BYTES_MAX: usize = 14 << 20;
/// A flipped bit costs the lines of one member. This is four times gzip's window.
const MEMBER_BYTES: usize = 128 << 10;
const MEMBER_START: [u8; 3] = [0x1f, 0x8b, 8];

/// Byte ranges of a file that hold whole members.
pub(super) type Parts = VecDeque<Range<u64>>;

#[derive(Serialize, Deserialize)]
struct Line<'a> {
    shard_id: Cow<'a, str>,
    sequence_number: String,
    arrival: String,
    partition_key: Option<String>,
    data_base64: Cow<'a, str>,
}

pub(super) fn write_members(file: &File, shard: &str, records: Vec<Record>) -> anyhow::Result<()> {
    let mut records = records.into_iter();
    let mut text = Vec::new();
    loop {
        text.clear();
        while text.len() < MEMBER_BYTES
            && let Some(Record { number, arrival_ms, key, base64, .. }) = records.next()
        {
            let line = Line {
                shard_id: shard.into(),
                sequence_number: number,
                arrival: rfc3339(arrival_ms),
                partition_key: key,
                data_base64: std::str::from_utf8(&base64)?.into(),
            };
            serde_json::to_writer(&mut text, &line)?;
            text.push(b'\n');
        }

        let mut member = GzEncoder::new(file, Compression::new(2));
        member.write_all(&text)?;
        member.finish()?;
        if records.as_slice().is_empty() {
            return Ok(());
        }
    }
}

/// Finds the members in the first `length` bytes whose checksums match. Adjacent ones form one part.
pub(super) fn intact_parts(path: &Path, length: u64) -> io::Result<Parts> {
    let mut parts = Parts::new();
    let mut file = match File::open(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(parts),
        file => BufReader::new(file?),
    };
    let length = length.min(file.get_ref().metadata()?.len());

    let mut at = 0;
    while at < length {
        let may_start = file.fill_buf()?.iter().zip(MEMBER_START).all(|(byte, expected)| *byte == expected);
        if !may_start {
            file.consume(1);
            at += 1;
            continue;
        }

        let decoded = io::copy(&mut GzDecoder::new((&mut file).take(length - at)), &mut io::sink());
        match decoded {
            Ok(_) => {
                let start = parts.pop_back_if(|last| last.end == at).map_or(at, |last| last.start);
                at = file.stream_position()?;
                parts.push_back(start..at);
            }
            Err(error) if error.raw_os_error().is_some() => return Err(error),
            Err(_) => at = file.seek(SeekFrom::Start(at + 1))?,
        }
    }
    Ok(parts)
}

pub(super) struct Lines {
    path: PathBuf,
    unread: Parts,
    part: Option<BufReader<MultiGzDecoder<Take<File>>>>,
    pub count: u64,
    last: String,
}

impl Lines {
    pub fn new(path: &Path, parts: Parts) -> Self {
        Lines { path: path.to_owned(), unread: parts, part: None, count: 0, last: String::new() }
    }

    /// Returns the next records, and the length of their lines.
    pub fn page(&mut self) -> anyhow::Result<(Vec<Record>, usize)> {
        self.parse_page().with_context(|| format!("record {}", self.count + 1))
    }

    /// Returns false at the end.
    fn read_line(&mut self, text: &mut Vec<u8>) -> io::Result<bool> {
        loop {
            if let Some(part) = &mut self.part
                && part.take(LINE_BYTES_MAX as u64).read_until(b'\n', text)? > 0
            {
                return Ok(true);
            }
            let Some(next) = self.unread.pop_front() else { return Ok(false) };
            let mut file = File::open(&self.path)?;
            file.seek(SeekFrom::Start(next.start))?;
            self.part = Some(BufReader::new(MultiGzDecoder::new(file.take(next.end - next.start))));
        }
    }

    fn parse_page(&mut self) -> anyhow::Result<(Vec<Record>, usize)> {
        let mut records = Vec::new();
        let mut bytes = 0;
        let mut text = Vec::new();
        while bytes < PAGE_BYTES && self.read_line(&mut text)? {
            ensure!(text.len() < LINE_BYTES_MAX, "it is longer than 14 MiB");
            let json = bytes_without_bom(&text).trim_ascii_end();
            if json.is_empty() {
                text.clear();
                continue;
            }
            let line: Line<'_> = serde_json::from_slice(json).context("expected one JSON record per line")?;
            ensure!(base64_simd::STANDARD.check(line.data_base64.as_bytes()).is_ok(), "data_base64 is not base64");
            ensure!(order(&line.sequence_number, &self.last).is_gt(), "the sequence numbers do not increase");
            self.last.clone_from(&line.sequence_number);
            let arrival_ms = millis(parse_time(&line.arrival).context("invalid arrival")?);
            let base64 = line.data_base64.into_owned().into();
            records.push(Record {
                number: line.sequence_number,
                arrival_ms,
                key: line.partition_key,
                base64,
                is_encrypted: false,
            });
            self.count += 1;
            bytes += text.len();
            text.clear();
        }
        Ok((records, bytes))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use anabranch_runtime::{Random, SeededRandom};

    #[test]
    fn a_flipped_bit_costs_at_most_its_member_and_changes_no_record() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let record = |at: u64| Record {
            number: at.to_string(),
            arrival_ms: at,
            key: None,
            base64: "AAAA".into(),
            is_encrypted: false,
        };
        let records: Vec<Record> = (0..15).map(record).collect();
        let mut ends = Vec::new();
        for member in records.chunks(3) {
            write_members(file.as_file(), "shard", member.to_vec()).unwrap();
            ends.push(file.as_file().metadata().unwrap().len() as usize);
        }
        let whole = std::fs::read(&file).unwrap();
        for seed in 0..300 {
            let random = SeededRandom::new(seed);
            let at = random.u64() as usize % whole.len();
            let mut bytes = whole.clone();
            bytes[at] ^= 1 << (random.u64() % 8);
            std::fs::write(&file, bytes).unwrap();
            let parts = intact_parts(file.path(), whole.len() as u64).unwrap();
            let (read, _) = Lines::new(file.path(), parts).page().unwrap();
            let first = 3 * ends.partition_point(|end| *end <= at);
            assert!(read == records || read == [&records[..first], &records[first + 3..]].concat(), "{seed}");
        }
    }
}
