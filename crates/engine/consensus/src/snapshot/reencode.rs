//! Decodes and re-encodes snapshot messages, for `fuzzing.rs`.

use super::message::{decode_fetch, decode_offer, decode_offer_response, fetch, offer, offer_response};
use super::page_message::{decode_page_fetch, page_fetch};
use crate::message::MessageError;
use bytes::Bytes;

pub(crate) fn reencode_offer(bytes: &Bytes) -> Result<Bytes, MessageError> {
    decode_offer(bytes.clone()).map(|(envelope, decoded)| offer(envelope, &decoded))
}

pub(crate) fn reencode_offer_response(bytes: &Bytes) -> Result<Bytes, MessageError> {
    decode_offer_response(bytes.clone()).map(|response| offer_response(&response))
}

pub(crate) fn reencode_fetch(bytes: &Bytes) -> Result<Bytes, MessageError> {
    decode_fetch(bytes.clone()).map(|(envelope, decoded)| fetch(envelope, &decoded))
}

pub(crate) fn reencode_page_fetch(bytes: &Bytes) -> Result<Bytes, MessageError> {
    decode_page_fetch(bytes.clone()).map(|(envelope, decoded)| page_fetch(envelope, &decoded))
}
