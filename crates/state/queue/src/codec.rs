//! Entries, rows and calls are a version byte, followed by a value in the `postcard` encoding.

use serde::Serialize;
use serde::de::DeserializeOwned;

const VERSION: u8 = 1;

#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum Malformed {
    #[error("queue data has version {0}, and this build reads version {VERSION}: upgrade this node")]
    Version(u8),
    #[error("queue data does not follow its layout")]
    Layout,
}

pub fn encode(value: &impl Serialize) -> Vec<u8> {
    postcard::to_vec(&(VERSION, value)).expect("serializing into a vector cannot fail")
}

/// # Errors
/// [`Malformed`] unless `bytes` hold exactly one `T`.
pub fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, Malformed> {
    let (value, rest) = decode_prefix(bytes)?;
    if rest.is_empty() { Ok(value) } else { Err(Malformed::Layout) }
}

pub(crate) fn decode_prefix<T: DeserializeOwned>(bytes: &[u8]) -> Result<(T, &[u8]), Malformed> {
    match bytes.split_first().ok_or(Malformed::Layout)? {
        (&VERSION, value) => postcard::take_from_bytes(value).map_err(|_| Malformed::Layout),
        (&other, _) => Err(Malformed::Version(other)),
    }
}
