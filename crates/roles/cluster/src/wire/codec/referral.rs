//! Reads whose records come from a follower.

use super::read::{grant_in, grant_out};
use super::{CodecError, Decoded, counter_in, needed, read_in, read_out, read_reply_in, read_reply_out};
use crate::error::NodeError;
use crate::roles::referral::{GrantedRead, LeaderRead, ReadOutline, Referral};
use anabranch_proto::peer::v1 as proto;
use anabranch_proto::peer::v1::read_reply::Outcome;
use anabranch_types::Counter;

pub(in crate::wire) fn leader_read_out(read: Result<LeaderRead, NodeError>) -> proto::ReadReply {
    match read {
        Ok(LeaderRead::Referred(referral)) => {
            proto::ReadReply { outcome: Some(Outcome::Referral(referral_out(referral))) }
        }
        Ok(LeaderRead::Served(reply)) => read_reply_out(Ok(reply)),
        Err(error) => read_reply_out(Err(error)),
    }
}

pub(in crate::wire) fn leader_read_in(reply: proto::ReadReply) -> Decoded<LeaderRead> {
    match reply.outcome {
        Some(Outcome::Referral(referral)) => Ok(Ok(LeaderRead::Referred(referral_in(referral)?))),
        _ => Ok(read_reply_in(reply)?.map(LeaderRead::Served)),
    }
}

pub(super) fn referral_out(referral: Referral) -> proto::Referral {
    proto::Referral {
        grant: Some(grant_out(referral.grant)),
        awaited: referral.awaited.map(Counter::bits),
        outline: referral.outline.map(outline_out),
    }
}

pub(super) fn referral_in(referral: proto::Referral) -> Result<Referral, CodecError> {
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
        is_for_feed: read.is_for_feed,
    }
}

pub(in crate::wire) fn granted_read_in(read: proto::GrantedRead) -> Result<GrantedRead, CodecError> {
    Ok(GrantedRead {
        request: read_in(needed(read.read, "read")?)?,
        grant: grant_in(needed(read.grant, "grant")?)?,
        awaited: read.awaited.map(|bits| counter_in(bits, "awaited")).transpose()?,
        is_for_feed: read.is_for_feed,
    })
}
