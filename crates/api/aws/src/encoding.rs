//! The encodings of requests, responses and errors.

use bytes::Bytes;

/// The encoding of a request. Its response or error uses the same one.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Encoding {
    /// JSON 1.1, used by all SDKs except those for Java.
    Json,
    /// CBOR 1.1, used by the SDKs for Java.
    Cbor,
}

impl Encoding {
    pub const ALL: [Encoding; 2] = [Encoding::Json, Encoding::Cbor];

    pub const fn media_type(self) -> &'static str {
        match self {
            Encoding::Json => "application/x-amz-json-1.1",
            Encoding::Cbor => "application/x-amz-cbor-1.1",
        }
    }
}

/// A request or response body with its encoding.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Encoded {
    pub encoding: Encoding,
    /// The body as it is on the wire.
    pub bytes: Bytes,
}
