//! Parses requests.

use anabranch_service::{ApiError, ErrorCode};
use anabranch_types::StreamName;
use serde::de::{Deserialize, DeserializeOwned, Deserializer, Error};
use std::fmt::Display;

/// The largest request body.
pub(crate) const BODY_BYTES_MAX: usize = 64 << 10;

/// A stream name in a request.
pub(crate) struct Stream(pub StreamName);

impl<'de> Deserialize<'de> for Stream {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        StreamName::new(&String::deserialize(deserializer)?).map(Stream).map_err(D::Error::custom)
    }
}

/// A request that names only a stream.
#[derive(serde::Deserialize)]
pub(crate) struct OfStream {
    pub stream: Stream,
}

pub(crate) fn parse<T: DeserializeOwned>(body: &[u8]) -> Result<T, ApiError> {
    if body.len() > BODY_BYTES_MAX {
        let message = format!("The request body is larger than {BODY_BYTES_MAX} bytes.");
        return Err(ApiError::new(ErrorCode::RequestEntityTooLarge, message));
    }
    serde_json::from_slice(body).map_err(invalid)
}

pub(crate) fn invalid(reason: impl Display) -> ApiError {
    ApiError::new(ErrorCode::InvalidArgument, format!("The request is invalid: {reason}."))
}
