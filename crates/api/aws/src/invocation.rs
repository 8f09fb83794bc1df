//! Recognises the attempts of one SDK call (I13).
//!
//! An SDK sends the same invocation id and the same body with each attempt. The id alone is not trusted: some clients
//! do not sign it, and some fill only half of it.

use anabranch_http::{Call, writer_id};
use anabranch_service::Numbering;
use http::HeaderMap;

/// The second name is the PHP SDK's.
const HEADERS: [&str; 2] = ["amz-sdk-invocation-id", "aws-sdk-invocation-id"];
/// SDKs send 32 hexadecimal digits, with or without dashes. A short id is unlikely to be unique.
const ID_BYTES_MIN: usize = 16;

/// The identities of the records in a PutRecord or PutRecords call.
pub(crate) fn numbering(call: &Call<'_>) -> Numbering {
    let Some(id) = invocation_id(&call.head.headers) else { return Numbering::None };
    let caller = &call.context.principal;
    let numbering = if is_retry(&call.head.headers) { Numbering::ByPositionAgain } else { Numbering::ByPosition };
    numbering(match call.body_hash {
        Some(hash) => writer_id(caller, &[id, hash]),
        // Signatures are not verified, so there is no attacker to resist. Two CRCs are ten times as fast as SHA-256.
        None => {
            let checksums = [crc32fast::hash(&call.body), crc_fast::crc32_iscsi(&call.body)];
            writer_id(caller, &[id, checksums.map(u32::to_be_bytes).as_flattened()])
        }
    })
}

/// SDKs count their attempts in a header such as `attempt=2; max=3`.
fn is_retry(headers: &HeaderMap) -> bool {
    let fields = headers.get("amz-sdk-request").and_then(|value| value.to_str().ok()).unwrap_or_default();
    fields.split(';').filter_map(|field| field.trim().strip_prefix("attempt=")).any(|attempt| attempt != "1")
}

fn invocation_id(headers: &HeaderMap) -> Option<&[u8]> {
    let id = HEADERS.iter().find_map(|name| headers.get(*name))?.as_bytes();
    // The nil UUID is a placeholder. Taking it for an id would drop the second of two equal calls.
    (id.len() >= ID_BYTES_MIN && !id.iter().all(|byte| b"0-".contains(byte))).then_some(id)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_later_attempt_is_a_retry() {
        for (value, expected) in [("attempt=1; max=3", false), ("ttl=20260101T000000Z; attempt=10", true), ("", false)]
        {
            let headers = HeaderMap::from_iter([("amz-sdk-request".parse().unwrap(), value.parse().unwrap())]);
            assert_eq!(is_retry(&headers), expected, "{value}");
        }
    }

    #[test]
    fn only_an_id_that_can_be_unique_is_used() {
        for (name, id, is_used) in [
            ("amz-sdk-invocation-id", "7c9e6679-7425-40de-944b-e07fc1f90ae7", true),
            ("aws-sdk-invocation-id", "9e107d9d372bb6826bd81d3542a419d6", true),
            ("amz-sdk-invocation-id", "00000000-0000-0000-0000-000000000000", false),
            ("amz-sdk-invocation-id", "test", false),
            ("x-request-id", "7c9e6679-7425-40de-944b-e07fc1f90ae7", false),
        ] {
            let mut headers = HeaderMap::new();
            headers.insert(name, http::HeaderValue::from_static(id));
            assert_eq!(invocation_id(&headers).is_some(), is_used, "{name}: {id}");
        }
    }
}
