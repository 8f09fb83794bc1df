//! Entry points for fuzzing the decoders. Each function decodes its input and returns it encoded again.

use crate::log::codec::{decode_entry, decode_membership, decode_vote, encode_entry, encode_membership, encode_vote};
use crate::message::positions::{decode_positions_request, positions_request};
use crate::message::response::{
    append_response, decode_append_response, decode_transfer_response, decode_vote_response, transfer_response,
    vote_response,
};
use crate::message::{
    KIND_APPEND, MessageError, append_request, decode_append_request, decode_transfer_request, decode_vote_request,
    transfer_request, vote_request,
};
use crate::snapshot::{
    reencode_fetch, reencode_manifest, reencode_offer, reencode_offer_response, reencode_page_fetch,
};
use crate::transport::MessageKind;
use anabranch_walog::Entry;
use bytes::Bytes;

/// A group's vote.
#[must_use]
pub fn vote(bytes: Bytes) -> Option<Bytes> {
    decode_vote(bytes).ok().map(|vote| encode_vote(&vote))
}

/// A membership.
#[must_use]
pub fn membership(bytes: Bytes) -> Option<Bytes> {
    decode_membership(bytes).ok().map(|membership| encode_membership(&membership))
}

/// A log entry.
#[must_use]
pub fn entry(entry: Entry) -> Option<Entry> {
    decode_entry(entry).ok().map(encode_entry)
}

/// A snapshot manifest.
#[must_use]
pub fn manifest(bytes: &Bytes) -> Option<Bytes> {
    reencode_manifest(bytes)
}

/// Every request and response that `bytes` decodes as. Fetch responses are left out because any bytes are valid.
#[must_use]
pub fn messages(bytes: &Bytes) -> Vec<Bytes> {
    let votes = [MessageKind::Vote, MessageKind::PreVote].into_iter().flat_map(|kind| {
        let request = decode_vote_request(bytes.clone(), kind);
        let request = request.map(|(envelope, request)| vote_request(envelope, kind, &request));
        [request, decode_vote_response(bytes.clone(), kind).map(|response| vote_response(kind, &response))]
    });
    let appends = [KIND_APPEND, MessageKind::Heartbeat.code()].into_iter().flat_map(|kind| {
        let request = decode_append_request(bytes.clone(), kind);
        let request = request.map(|(envelope, request)| append_request(envelope, kind, request).into_bytes());
        [request, decode_append_response(bytes.clone(), kind).map(|response| append_response(kind, &response))]
    });

    let transfer = decode_transfer_request(bytes.clone());
    let others = [
        transfer.map(|(envelope, request)| transfer_request(envelope, &request)),
        decode_transfer_response(bytes.clone()).map(|response| transfer_response(&response)),
        reencode_offer(bytes),
        reencode_offer_response(bytes),
        reencode_fetch(bytes),
        reencode_page_fetch(bytes),
        decode_positions_request(bytes.clone()).map(|(envelope, positions)| positions_request(envelope, &positions)),
    ];

    let all: Vec<Result<Bytes, MessageError>> = votes.chain(appends).chain(others).collect();
    all.into_iter().flatten().collect()
}
