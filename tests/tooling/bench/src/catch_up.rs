//! Reads a backlog with GetRecords.

use crate::backlog::Shard;
use crate::http::Connection;
use crate::sigv4::Signer;
use anyhow::{Context, ensure};
use memchr::memmem;
use std::time::Duration;
use tokio::time::sleep;

/// The `Limit` of each GetRecords call, which is the API's maximum.
const RECORDS_MAX: u32 = 10_000;
/// The delay before retrying after a 503.
const RETRY_DELAY: Duration = Duration::from_millis(20);

/// Reads from the oldest record to the tip.
pub async fn read(shard: Shard) -> anyhow::Result<()> {
    let Shard { address, stream, id, received_tx } = shard;
    let mut connection = Connection::open(address).await?;
    let mut signer = Signer::new(address);
    let mut request = Vec::new();
    let body = format!(r#"{{"ShardId":"{id}","ShardIteratorType":"TRIM_HORIZON","StreamName":"{stream}"}}"#);
    signer.sign("GetShardIterator", body.as_bytes(), &mut request);
    let (status, response) = connection.exchange(&request).await?;
    let mut iterator = text_field(response, b"\"ShardIterator\"")
        .with_context(|| format!("GetShardIterator returned {status}: {}", String::from_utf8_lossy(response)))?;
    loop {
        let body = format!(r#"{{"Limit":{RECORDS_MAX},"ShardIterator":"{iterator}"}}"#);
        signer.renew();
        signer.sign("GetRecords", body.as_bytes(), &mut request);
        let (status, response) = connection.exchange(&request).await?;
        if status == 503 {
            sleep(RETRY_DELAY).await;
            continue;
        }
        ensure!(status == 200, "GetRecords returned {status}: {}", String::from_utf8_lossy(response));
        let records = memmem::find_iter(response, b"\"SequenceNumber\"").count() as u64;
        if records == 0 && number_is_zero(response, b"\"MillisBehindLatest\"") {
            return Ok(());
        }
        iterator = text_field(response, b"\"NextShardIterator\"").context("the shard was closed")?;
        received_tx.send(records).await?;
    }
}

/// The bytes after a field's name, colon and spaces.
fn value_after<'a>(body: &'a [u8], name: &[u8]) -> Option<&'a [u8]> {
    let rest = &body[memmem::rfind(body, name)? + name.len()..];
    let start = rest.iter().position(|byte| !matches!(byte, b':' | b' '))?;
    Some(&rest[start..])
}

/// The value of a string field without escapes, or `None` if it is missing or null.
fn text_field(body: &[u8], name: &[u8]) -> Option<String> {
    let text = value_after(body, name)?.strip_prefix(b"\"")?;
    let end = memchr::memchr(b'"', text)?;
    String::from_utf8(text[..end].to_vec()).ok()
}

fn number_is_zero(body: &[u8], name: &[u8]) -> bool {
    value_after(body, name).is_some_and(|rest| rest.first() == Some(&b'0'))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn fields_are_found_without_parsing_the_records() {
        let body = br#"{"MillisBehindLatest": 0,"NextShardIterator":"AAE=","Records":[]}"#;
        assert_eq!(text_field(body, b"\"NextShardIterator\""), Some("AAE=".to_owned()));
        assert!(number_is_zero(body, b"\"MillisBehindLatest\""));
        assert_eq!(text_field(br#"{"NextShardIterator":null}"#, b"\"NextShardIterator\""), None);
        assert!(!number_is_zero(br#"{"MillisBehindLatest":12}"#, b"\"MillisBehindLatest\""));
    }
}
