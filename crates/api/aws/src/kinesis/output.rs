//! Response encoding that several operations share.

use crate::cbor;
use crate::encoding::Encoding;
use anabranch_service::WarmThroughput;
use anabranch_types::{KmsKeyId, StreamMode, Timestamp};
use bytes::Bytes;
use serde::ser::{Error, Serialize, Serializer};
use serde_json::value::RawValue;
use std::fmt::Display;

pub(super) fn encode<T: Serialize>(encoding: Encoding, response: &T) -> Bytes {
    let bytes = match encoding {
        Encoding::Json => serde_json::to_vec(response).expect("a response always serializes"),
        Encoding::Cbor => {
            let mut bytes = Vec::new();
            cbor::append(response, &mut bytes);
            bytes
        }
    };
    Bytes::from(bytes)
}

/// Serializes as seconds in JSON (`1742000000.045`) and as integer milliseconds in CBOR, the only form that the Java
/// SDKs read. Source: recorded responses; `SdkCborGenerator` in the AWS SDKs for Java.
pub(super) fn timestamp<S: Serializer>(timestamp: &Timestamp, serializer: S) -> Result<S::Ok, S::Error> {
    if serializer.is_human_readable() {
        RawValue::from_string(timestamp.to_string()).map_err(S::Error::custom)?.serialize(serializer)
    } else {
        serializer.serialize_newtype_struct(cbor::TIMESTAMP, &timestamp.as_millis())
    }
}

pub(super) fn text<T: Display, S: Serializer>(value: &T, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.collect_str(value)
}

pub(super) fn optional_text<T: Display, S: Serializer>(value: &Option<T>, serializer: S) -> Result<S::Ok, S::Error> {
    match value {
        Some(value) => serializer.collect_str(value),
        None => serializer.serialize_none(),
    }
}

pub(super) fn optional_timestamp<S: Serializer>(value: &Option<Timestamp>, serializer: S) -> Result<S::Ok, S::Error> {
    match value {
        Some(value) => timestamp(value, serializer),
        None => serializer.serialize_none(),
    }
}

/// `{"StreamMode":"PROVISIONED"}`
#[derive(Debug, serde::Serialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct StreamModeDetails {
    stream_mode: &'static str,
}

impl From<StreamMode> for StreamModeDetails {
    fn from(mode: StreamMode) -> Self {
        StreamModeDetails { stream_mode: mode.as_str() }
    }
}

/// `{"TargetMiBps":20,"CurrentMiBps":10}`
#[derive(Debug, serde::Serialize)]
pub(super) struct WireWarmThroughput {
    #[serde(rename = "TargetMiBps")]
    target_mibps: u32,
    #[serde(rename = "CurrentMiBps")]
    current_mibps: u32,
}

impl From<WarmThroughput> for WireWarmThroughput {
    fn from(throughput: WarmThroughput) -> Self {
        WireWarmThroughput { target_mibps: throughput.target_mibps, current_mibps: throughput.current_mibps }
    }
}

pub(super) const fn encryption_type(key: Option<&KmsKeyId>) -> &'static str {
    if key.is_some() { "KMS" } else { "NONE" }
}

/// The `EncryptionType` of a record. AWS omits it for unencrypted records.
pub(super) fn encryption_of(is_encrypted: bool) -> Option<&'static str> {
    is_encrypted.then_some("KMS")
}

/// A retention period in whole hours.
pub(super) fn hours(retention: std::time::Duration) -> u64 {
    retention.as_secs() / 3_600
}
