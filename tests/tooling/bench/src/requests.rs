//! Random records, and put requests that are signed before the run so that sending is cheap.

use crate::sigv4::{INVOCATION_HEADER, Signer};
use bytes::Bytes;
use memchr::memmem;

/// The shape of one put request, or of one batch of a produce stream.
#[derive(Debug, Clone, Copy)]
pub struct Batch {
    /// Records per batch.
    pub records: usize,
    /// Bytes of each record's data.
    pub record_bytes: usize,
}

/// Distinct signed requests that are sent in rotation and signed again before their signatures expire.
pub struct PutRequests {
    signer: Signer,
    operation: &'static str,
    /// The signer's renewal count. Each request stores the count at which it was signed.
    renewed: u64,
    requests: Vec<(u64, Vec<u8>)>,
    next: usize,
    /// The random half of every invocation id. The other half counts the requests.
    invocations: Option<u64>,
}

impl PutRequests {
    /// Prepares `count` requests with incompressible data and a random partition key per record.
    pub fn prepare(signer: Signer, stream: &str, batch: Batch, count: usize) -> PutRequests {
        let operation = if batch.records == 1 { "PutRecord" } else { "PutRecords" };
        let requests = (0..count).map(|_| {
            let mut request = Vec::new();
            signer.sign(operation, body(stream, batch).as_bytes(), &mut request);
            (0, request)
        });
        let mut own = [0; 8];
        random(&mut own);
        let invocations = Some(u64::from_be_bytes(own));
        PutRequests { requests: requests.collect(), signer, operation, renewed: 0, next: 0, invocations }
    }

    /// Sends no invocation ids, so the server keeps no receipts.
    pub fn without_invocation_ids(self) -> PutRequests {
        PutRequests { invocations: None, ..self }
    }

    /// The next request, with a valid signature and a new invocation id.
    pub fn next(&mut self) -> &[u8] {
        self.renewed += u64::from(self.signer.renew());
        let at = self.next % self.requests.len();
        self.next += 1;
        let (signed_with, request) = &mut self.requests[at];
        if *signed_with != self.renewed {
            let head = memmem::find(request, b"\r\n\r\n").map_or(0, |end| end + 4);
            let body = request.split_off(head);
            self.signer.sign(self.operation, &body, request);
            *signed_with = self.renewed;
        }
        let Some(invocations) = self.invocations else { return request };
        let id = format!("{invocations:018x}{:018x}", self.next);
        let at =
            memmem::find(request, INVOCATION_HEADER.as_bytes()).expect("the signer adds it") + INVOCATION_HEADER.len();
        request[at..at + id.len()].copy_from_slice(id.as_bytes());
        request
    }
}

fn body(stream: &str, batch: Batch) -> String {
    let fields = || {
        let data = random_data(batch.record_bytes);
        format!(r#""Data":"{}","PartitionKey":"{}""#, base64_simd::STANDARD.encode_to_string(&data), random_key())
    };
    if batch.records == 1 {
        return format!(r#"{{{},"StreamName":"{stream}"}}"#, fields());
    }
    let records: Vec<String> = (0..batch.records).map(|_| format!("{{{}}}", fields())).collect();
    format!(r#"{{"Records":[{}],"StreamName":"{stream}"}}"#, records.join(","))
}

/// A partition key of 20 bytes.
pub fn random_key() -> String {
    let mut key = [0; 8];
    random(&mut key);
    format!("key-{:016x}", u64::from_le_bytes(key))
}

/// The data of an incompressible record.
pub fn random_data(bytes: usize) -> Bytes {
    let mut data = vec![0; bytes];
    random(&mut data);
    data.into()
}

/// Fills `bytes` with random data.
pub fn random(bytes: &mut [u8]) {
    aws_lc_rs::rand::fill(bytes).expect("the system has random bytes");
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn requests_are_sent_in_rotation_as_separate_invocations() {
        let batch = Batch { records: 1, record_bytes: 10 };
        let mut requests = PutRequests::prepare(Signer::new("127.0.0.1:1"), "s", batch, 2);
        let seen: Vec<Vec<u8>> = (0..3).map(|_| requests.next().to_vec()).collect();
        assert_ne!(without_id(&seen[0]), without_id(&seen[1]));
        assert_eq!(without_id(&seen[0]), without_id(&seen[2]));
        assert_ne!(seen[0], seen[2]);
    }

    fn without_id(request: &[u8]) -> &[u8] {
        &request[memmem::find(request, b"Host: ").expect("a host")..]
    }

    #[test]
    fn a_request_of_an_older_signer_is_signed_again_with_the_same_body() {
        let batch = Batch { records: 1, record_bytes: 10 };
        let mut requests = PutRequests::prepare(Signer::new("127.0.0.1:1"), "s", batch, 1);
        let body = |request: &[u8]| request[memmem::find(request, b"\r\n\r\n").expect("a head")..].to_vec();
        let before = requests.next().to_vec();
        requests.signer = Signer::new("127.0.0.1:2");
        requests.renewed = 1;
        let after = requests.next().to_vec();
        assert_ne!(without_id(&before), without_id(&after));
        assert_eq!(body(&before), body(&after));
        assert_eq!(without_id(requests.next()), without_id(&after));
    }

    #[test]
    fn a_single_record_is_sent_with_put_record() {
        let batch = Batch { records: 1, record_bytes: 10 };
        let mut requests = PutRequests::prepare(Signer::new("127.0.0.1:1"), "s", batch, 1);
        let request = String::from_utf8(requests.next().to_vec()).expect("text");
        let (head, body) = request.split_once("\r\n\r\n").expect("a head");
        assert!(head.contains("Kinesis_20131202.PutRecord\r\n"), "{head}");
        let parsed: serde_json::Value = serde_json::from_str(body).expect("JSON");
        assert!(parsed["Data"].is_string() && parsed["PartitionKey"].is_string() && parsed["StreamName"] == "s");
    }

    #[test]
    fn a_body_holds_the_batch() {
        let body = body("s", Batch { records: 3, record_bytes: 10 });
        let parsed: serde_json::Value = serde_json::from_str(&body).expect("JSON");
        let records = parsed["Records"].as_array().expect("a list");
        assert_eq!((records.len(), parsed["StreamName"].as_str()), (3, Some("s")));
        let data = records[0]["Data"].as_str().expect("text");
        assert_eq!(base64_simd::STANDARD.decode_to_vec(data).expect("base64").len(), 10);
        assert_ne!(records[0]["PartitionKey"], records[1]["PartitionKey"]);
    }
}
