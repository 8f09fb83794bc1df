//! Converts a PutRecords body into the bytes to write and the response.

use aws_lc_rs::digest;
use md5::{Digest, Md5};
use serde::Deserialize;
use std::borrow::Cow;
use std::fmt::Write;

/// One request, parsed.
pub struct Parsed {
    /// The concatenated records, with checksums.
    pub frame: Vec<u8>,
    /// The response body.
    pub response: String,
}

#[derive(Deserialize)]
struct PutRecords<'a> {
    #[serde(rename = "Records", borrow)]
    records: Vec<Record<'a>>,
}

#[derive(Deserialize)]
struct Record<'a> {
    #[serde(rename = "Data", borrow)]
    data: Cow<'a, str>,
    #[serde(rename = "PartitionKey", borrow)]
    partition_key: Cow<'a, str>,
}

/// Hashes, parses, decodes and checksums `body`.
pub fn put_records(body: &[u8]) -> anyhow::Result<Parsed> {
    let hash = digest::digest(&digest::SHA256, body);
    let request: PutRecords<'_> = serde_json::from_slice(body)?;
    let mut frame = Vec::with_capacity(body.len());
    frame.extend_from_slice(hash.as_ref());
    let mut response = String::with_capacity(64 + request.records.len() * 120);
    response.push_str("{\"FailedRecordCount\":0,\"Records\":[");
    for (index, record) in request.records.iter().enumerate() {
        let start = frame.len();
        let hash_key = Md5::digest(record.partition_key.as_bytes());
        frame.extend_from_slice(&hash_key);
        frame.extend_from_slice(record.partition_key.as_bytes());
        base64_simd::STANDARD.decode_append(record.data.as_bytes(), &mut frame)?;
        let checksum = crc32c::crc32c(&frame[start..]);
        frame.extend_from_slice(&checksum.to_le_bytes());
        let comma = if index == 0 { "" } else { "," };
        let shard = hash_key[0] >> 2;
        write!(response, "{comma}{{\"SequenceNumber\":\"4966{checksum:052}\",\"ShardId\":\"shardId-{shard:012}\"}}")?;
    }
    response.push_str("]}");
    Ok(Parsed { frame, response })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn records_become_a_frame_and_an_answer() {
        let body = br#"{"Records":[{"Data":"aGk=","PartitionKey":"k"}],"StreamName":"s"}"#;
        let parsed = put_records(body).expect("a PutRecords");
        assert_eq!(parsed.frame.len(), 32 + 16 + 1 + 2 + 4);
        let response: serde_json::Value = serde_json::from_str(&parsed.response).expect("JSON");
        assert_eq!(response["Records"].as_array().map(Vec::len), Some(1));
    }

    #[test]
    fn bad_base64_is_an_error() {
        assert!(put_records(br#"{"Records":[{"Data":"!","PartitionKey":"k"}]}"#).is_err());
    }
}
