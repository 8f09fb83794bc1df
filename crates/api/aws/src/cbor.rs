//! CBOR (RFC 8949) for serde, as Kinesis uses it. Blobs are byte strings, and timestamps are milliseconds with tag 1.
//!
//! cbor4ii reads and writes the items. This module maps them to serde and bounds lengths and nesting. It does not know
//! the API model.

mod decoder;
mod encoder;

pub(crate) use decoder::{Decoder, begins_list_or_map, from_slice};
pub(crate) use encoder::{TIMESTAMP, append};

#[cfg(test)]
mod tests;
