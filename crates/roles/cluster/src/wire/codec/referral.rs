//! Reads whose records come from a follower.

use super::read::{grant_in, grant_out};
use super::{CodecError, counter_in, needed, read_in, read_out};
use crate::roles::referral::{GrantedRead, ReadOutline, Referral};
use anabranch_proto::peer::v1 as proto;
use anabranch_types::Counter;

pub(in crate::wire) fn referral_out(referral: Referral) -> proto::Referral {
    proto::Referral {
        grant: Some(grant_out(referral.grant)),
        awaited: referral.awaited.map(Counter::bits),
        outline: referral.outline.map(outline_out),
    }
}

pub(in crate::wire) fn referral_in(referral: proto::Referral) -> Result<Referral, CodecError> {
    Ok(Referral {
        grant: grant_in(needed(referral.grant, "grant")?)?,
        awaited: referral.awaited.map(|bits| counter_in(bits, "awaited")).transpose()?,
        outline: referral.outline.map(outline_in).transpose()?,
    })
}

fn outline_out(outline: ReadOutline) -> proto::ReadOutline {
    proto::ReadOutline {
        first: outline.first.bits(),
        last: outline.last.bits(),
        count: outline.count as u64,
        bytes: outline.bytes,
        next: outline.next.bits(),
        millis_behind_latest: outline.millis_behind_latest,
        ended: outline.ended,
    }
}

fn outline_in(outline: proto::ReadOutline) -> Result<ReadOutline, CodecError> {
    Ok(ReadOutline {
        first: counter_in(outline.first, "first")?,
        last: counter_in(outline.last, "last")?,
        count: usize::try_from(outline.count).map_err(|error| CodecError::invalid("count", error))?,
        bytes: outline.bytes,
        next: counter_in(outline.next, "next")?,
        millis_behind_latest: outline.millis_behind_latest,
        ended: outline.ended,
    })
}

pub(in crate::wire) fn granted_read_out(read: GrantedRead) -> proto::GrantedRead {
    proto::GrantedRead {
        read: Some(read_out(read.request)),
        grant: Some(grant_out(read.grant)),
        awaited: read.awaited.map(Counter::bits),
    }
}

pub(in crate::wire) fn granted_read_in(read: proto::GrantedRead) -> Result<GrantedRead, CodecError> {
    Ok(GrantedRead {
        request: read_in(needed(read.read, "read")?)?,
        grant: grant_in(needed(read.grant, "grant")?)?,
        awaited: read.awaited.map(|bits| counter_in(bits, "awaited")).transpose()?,
    })
}
