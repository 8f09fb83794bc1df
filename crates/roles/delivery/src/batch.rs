//! Turns records into the two objects of a range.

use crate::limits::{OBJECT_BYTES, RANGE_BYTES};
use anabranch_channel::Object;
use anabranch_client::Ancestry;
use anabranch_service::Record;
use anabranch_types::{ChannelCompression, RecordFormat, Timestamp, without_bom};
use bytes::Bytes;
use flate2::write::GzEncoder;
use serde::de::IgnoredAny;
use std::io::Write;

const IN_MEMORY: &str = "compressing into a vector cannot fail";
/// Consumers skip such a part. As a dead letter, it is neither a duplicate nor lost.
const MISROUTED: &str = "misrouted: a reshard put the aggregate into the wrong shard, and its producer sent it again";

/// How the records of one shard are written.
#[derive(Clone)]
pub(crate) struct Layout {
    pub format: RecordFormat,
    pub compression: ChannelCompression,
    pub ancestry: Ancestry,
}

pub(crate) struct Batch {
    layout: Layout,
    bodies: [Body; 2],
    record_bytes: usize,
    /// The number of records in each [`Object`].
    pub counts: [u64; 2],
    /// Of the first and the last record.
    pub arrivals: Option<(Timestamp, Timestamp)>,
    /// If unreadable records were left out, a lower bound of their number.
    pub skipped: Option<u64>,
}

enum Body {
    Plain(Vec<u8>),
    Gzip(Box<GzEncoder<Vec<u8>>>),
    Zstd(zstd::Encoder<'static, Vec<u8>>),
}

impl Batch {
    pub fn new(layout: Layout) -> Self {
        // Dead letters are always compressed, because a line can be 50 times as long as a part of an aggregate.
        let bodies = [layout.compression, ChannelCompression::Gzip].map(Body::new);
        Batch { layout, bodies, record_bytes: 0, counts: [0; 2], arrivals: None, skipped: None }
    }

    /// Whether `record` belongs in the next range. A range stays within an hour, so that its key's hour is exact.
    pub fn ends_before(&self, record: &Record) -> bool {
        self.record_bytes >= RANGE_BYTES
            || self.bodies.iter().map(Body::bytes).sum::<usize>() >= OBJECT_BYTES
            || self.arrivals.is_some_and(|(first, _)| first.as_secs() / 3600 != record.arrival.as_secs() / 3600)
    }

    /// Returns false if `record` has more than `invalid_parts_max` invalid parts. The batch is then unusable.
    #[must_use]
    pub fn push(&mut self, record: &Record, invalid_parts_max: u64) -> bool {
        self.record_bytes += record.data.len() + record.partition_key.len();
        self.arrivals = Some((self.arrivals.map_or(record.arrival, |(first, _)| first), record.arrival));
        let is_misrouted = self.layout.ancestry.is_resent(record.sequence_number, &record.data);
        let earlier = self.counts[Object::DeadLetters as usize];
        let fits = |batch: &Batch| batch.counts[Object::DeadLetters as usize] - earlier <= invalid_parts_max;
        let push = |index: u64, data: &[u8]| {
            if fits(self) {
                self.push_part(record, Some(index), data, is_misrouted);
            }
        };
        if anabranch_client::visit_aggregate(&record.data, push).is_none() {
            self.push_part(record, None, &record.data, false);
        }
        fits(self)
    }

    pub fn finish(self) -> [Bytes; 2] {
        self.bodies.map(Body::finish)
    }

    fn push_part(&mut self, record: &Record, part: Option<u64>, data: &[u8], is_misrouted: bool) {
        let line = if is_misrouted { Err(MISROUTED.to_owned()) } else { formatted(self.layout.format, data) };
        let (object, bytes) = match line {
            Ok(bytes) => (Object::Records, bytes),
            Err(error) => (Object::DeadLetters, dead_letter(record, part, data, &error)),
        };
        self.record_bytes += bytes.len().saturating_sub(data.len());
        self.counts[object as usize] += 1;
        self.bodies[object as usize].write(&bytes);
    }
}

/// The bytes of a record in an object, or why it does not have the format.
fn formatted(format: RecordFormat, data: &[u8]) -> Result<Vec<u8>, String> {
    let text = || str::from_utf8(data).map_err(|error| format!("not UTF-8: {error}"));
    let line = match format {
        RecordFormat::ByteArray => return Ok(data.to_vec()),
        RecordFormat::String => text().map(|text| text.strip_suffix('\n').unwrap_or(text).to_owned())?,
        RecordFormat::Json => {
            let text = without_bom(text()?);
            serde_json::from_str::<IgnoredAny>(text).map_err(|error| format!("not JSON: {error}"))?;
            // Valid JSON has line breaks only between its tokens.
            text.trim_ascii().replace(['\n', '\r'], " ")
        }
    };
    Ok([line.as_bytes(), b"\n"].concat())
}

fn dead_letter(record: &Record, part: Option<u64>, data: &[u8], error: &str) -> Vec<u8> {
    let letter = serde_json::json!({
        "shard_id": record.sequence_number.epoch.shard.to_string(),
        "sequence_number": record.sequence_number.to_string(),
        "sub_sequence_number": part,
        "partition_key": String::from_utf8_lossy(&record.partition_key),
        "arrival": anabranch_channel::utc(record.arrival),
        "error": error,
        "data_base64": base64_simd::STANDARD.encode_to_string(data),
    });
    format!("{letter}\n").into_bytes()
}

impl Body {
    fn new(compression: ChannelCompression) -> Self {
        match compression {
            ChannelCompression::None => Body::Plain(Vec::new()),
            ChannelCompression::Gzip => {
                Body::Gzip(Box::new(GzEncoder::new(Vec::new(), flate2::Compression::default())))
            }
            ChannelCompression::Zstd => {
                Body::Zstd(zstd::Encoder::new(Vec::new(), zstd::DEFAULT_COMPRESSION_LEVEL).expect(IN_MEMORY))
            }
        }
    }

    fn bytes(&self) -> usize {
        match self {
            Body::Plain(bytes) => bytes.len(),
            Body::Gzip(encoder) => encoder.get_ref().len(),
            Body::Zstd(encoder) => encoder.get_ref().len(),
        }
    }

    fn write(&mut self, more: &[u8]) {
        match self {
            Body::Plain(bytes) => bytes.extend_from_slice(more),
            Body::Gzip(encoder) => encoder.write_all(more).expect(IN_MEMORY),
            Body::Zstd(encoder) => encoder.write_all(more).expect(IN_MEMORY),
        }
    }

    fn finish(self) -> Bytes {
        let bytes = match self {
            Body::Plain(bytes) => bytes,
            Body::Gzip(encoder) => encoder.finish().expect(IN_MEMORY),
            Body::Zstd(encoder) => encoder.finish().expect(IN_MEMORY),
        };
        // An upload reserves memory only for the length.
        Bytes::from(bytes.into_boxed_slice())
    }
}
