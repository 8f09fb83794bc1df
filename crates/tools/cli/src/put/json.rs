//! `put --input json`: the lines that `tail --output json` prints.

use anyhow::{anyhow, bail};
use serde::Deserialize;
use serde::de::IgnoredAny;
use std::collections::BTreeMap;

/// The fields that `tail`, `queue receive` and `export` write. Most only describe where the record was stored.
const OWN_FIELDS: [&str; 10] = [
    "partition_key",
    "data",
    "data_base64",
    "shard_id",
    "sequence_number",
    "sub_sequence_number",
    "arrival",
    "record_id",
    "receipt_handle",
    "receive_count",
];
const NAME_CHARS_MAX: usize = 64;

#[derive(Deserialize)]
#[serde(expecting = "an object")]
struct JsonRecord {
    partition_key: Option<String>,
    data: Option<String>,
    data_base64: Option<String>,
}

/// The longest line for a record of `record_bytes`. A byte can take six characters, as in `\u0000`.
pub(super) fn line_bytes_max(record_bytes: usize) -> usize {
    6 * record_bytes + (16 << 10)
}

/// Returns the partition key and the data.
pub(super) fn parse(line: &[u8]) -> anyhow::Result<(Option<String>, Vec<u8>)> {
    let form = "--input json needs one object per line, with the strings partition_key and data";
    // Serde would read an array as the fields in their order.
    anyhow::ensure!(line.trim_ascii_start().starts_with(b"{"), "{form}");
    let record: JsonRecord = serde_json::from_slice(line).map_err(|error| anyhow!("{form}: {}", cause(&error)))?;
    let data = match (record.data, record.data_base64) {
        (Some(text), None) => text.into_bytes(),
        (None, Some(encoded)) => base64_simd::forgiving_decode_to_vec(encoded.as_bytes())
            .map_err(|_| anyhow!("the field data_base64 is not valid base64"))?,
        (Some(_), Some(_)) => bail!("the line has both data and data_base64; remove one"),
        (None, None) => {
            bail!("the line has no field data or data_base64; without --input, the line itself is the data")
        }
    };
    Ok((record.partition_key, data))
}

/// A field that none of our commands writes, so the line is probably the user's own event.
pub(super) fn foreign_field(line: &[u8]) -> Option<String> {
    let fields: BTreeMap<String, IgnoredAny> = serde_json::from_slice(line).ok()?;
    let name = fields.into_keys().find(|name| !OWN_FIELDS.contains(&name.as_str()))?;
    Some(name.chars().take(NAME_CHARS_MAX).collect())
}

/// The parser usually sees one line, so its line number would mislead.
pub(super) fn cause(error: &serde_json::Error) -> String {
    error.to_string().replace(" at line 1 column ", " at column ")
}
