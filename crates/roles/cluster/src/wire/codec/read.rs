//! Reading records.

use super::{
    CodecError, Decoded, Reply, attempt_in, attempt_out, counter_in, error_in, error_out, needed, replies,
    shard_key_in, shard_key_out, span_in, span_out, uint128, uint128_in,
};
use crate::error::NodeError;
use crate::roles::storage::{ReadGrant, ReadReply, ReadRequest, SubscriptionRead};
use anabranch_consensus::Confirmation;
use anabranch_proto::peer::v1 as proto;
use anabranch_types::{ChunkList, Chunks, Counter, GroupId, MapVersion, RecordMark, ReplicaId, RequestId, Timestamp};
use bytes::Bytes;
use std::time::Duration;

replies! {
    Counter as LocateReply(locate_reply::Counter): |counter| counter.bits(), |bits| counter_in(bits, "counter")?;
}

pub(in crate::wire) fn read_out(request: ReadRequest) -> proto::ReadRequest {
    proto::ReadRequest {
        group: request.group.0,
        shard: Some(shard_key_out(request.shard)),
        from: request.from.bits(),
        records_max: request.records_max as u64,
        bytes_max: request.bytes_max,
        wait_max: (!request.wait_max.is_zero()).then(|| span_out(request.wait_max)),
        subscription: request.subscription.map(subscription_out),
        attempt: attempt_out(request.attempt),
        accepts_chunks: true,
        follower_node: None,
        confirmation: request.confirmation.map(|of| proto::Confirmation { replica: of.replica.0, term: of.term }),
    }
}

pub(in crate::wire) fn read_in(request: proto::ReadRequest) -> Result<ReadRequest, CodecError> {
    Ok(ReadRequest {
        group: GroupId(request.group),
        shard: shard_key_in(request.shard)?,
        from: counter_in(request.from, "from")?,
        records_max: usize::try_from(request.records_max)
            .map_err(|_| CodecError::invalid("records max", "does not fit in usize"))?,
        bytes_max: request.bytes_max,
        wait_max: match request.wait_max {
            Some(wait) => span_in(Some(wait), "wait max")?,
            None => Duration::ZERO,
        },
        subscription: request.subscription.map(subscription_in).transpose()?,
        attempt: attempt_in(request.attempt)?,
        confirmation: request.confirmation.map(|of| Confirmation { replica: ReplicaId(of.replica), term: of.term }),
    })
}

fn subscription_out(read: SubscriptionRead) -> proto::SubscriptionRead {
    proto::SubscriptionRead {
        consumer: read.consumer.0,
        subscription: Some(uint128(read.subscription.0)),
        begun_ms: read.begun.as_millis(),
        begins: read.begins,
    }
}

fn subscription_in(read: proto::SubscriptionRead) -> Result<SubscriptionRead, CodecError> {
    Ok(SubscriptionRead {
        consumer: MapVersion(read.consumer),
        subscription: RequestId(uint128_in(read.subscription, "subscription")?),
        begun: Timestamp::from_millis(read.begun_ms),
        begins: read.begins,
    })
}

pub(in crate::wire) fn read_reply_out(reply: Result<ReadReply, NodeError>) -> proto::ReadReply {
    use proto::read_reply::Outcome;
    let outcome = match reply {
        Ok(ReadReply { records, next, millis_behind_latest, ended, trimmed }) => {
            let chunks = records.into_lists().iter().map(|list| list.bytes().clone()).collect();
            let trimmed = trimmed
                .map(|last| proto::RecordMark { counter: last.counter.bits(), arrival_ms: last.arrival.as_millis() });
            Outcome::Records(proto::Records { next: next.bits(), millis_behind_latest, ended, chunks, trimmed })
        }
        Err(error) => Outcome::Error(error_out(error)),
    };
    proto::ReadReply { outcome: Some(outcome) }
}

pub(in crate::wire) fn read_reply_in(reply: proto::ReadReply) -> Result<Result<ReadReply, NodeError>, CodecError> {
    use proto::read_reply::Outcome;
    match needed(reply.outcome, "outcome")? {
        Outcome::Records(reply) => Ok(Ok(ReadReply {
            records: records_in(reply.chunks)?,
            next: counter_in(reply.next, "next")?,
            millis_behind_latest: reply.millis_behind_latest,
            ended: reply.ended,
            trimmed: reply.trimmed.map(mark_in).transpose()?,
        })),
        Outcome::Referral(_) => Err(CodecError::invalid("referral", "the read named no follower")),
        Outcome::Error(error) => error_in(error).map(Err),
    }
}

fn mark_in(mark: proto::RecordMark) -> Result<RecordMark, CodecError> {
    Ok(RecordMark { counter: counter_in(mark.counter, "counter")?, arrival: Timestamp::from_millis(mark.arrival_ms) })
}

fn records_in(lists: Vec<Bytes>) -> Result<Chunks, CodecError> {
    let lists = lists.into_iter().map(ChunkList::parse).collect::<Result<_, _>>();
    lists.map(Chunks::from_lists).map_err(|error| CodecError::invalid("chunks", error))
}

pub(super) fn grant_out(grant: ReadGrant) -> proto::ReadGrant {
    proto::ReadGrant {
        shard_no: grant.shard_no,
        newest: grant.newest.map(Counter::bits),
        published: grant.published.bits(),
        is_sealed: grant.is_sealed,
        visible_from_ms: grant.visible_from.as_millis(),
        now_ms: grant.now.as_millis(),
        is_metered: grant.is_metered,
    }
}

pub(super) fn grant_in(grant: proto::ReadGrant) -> Result<ReadGrant, CodecError> {
    Ok(ReadGrant {
        shard_no: grant.shard_no,
        newest: grant.newest.map(|bits| counter_in(bits, "newest")).transpose()?,
        published: counter_in(grant.published, "published")?,
        is_sealed: grant.is_sealed,
        visible_from: Timestamp::from_millis(grant.visible_from_ms),
        now: Timestamp::from_millis(grant.now_ms),
        is_metered: grant.is_metered,
    })
}

impl Reply for Option<ReadGrant> {
    type Message = proto::GrantReadReply;

    fn reply_out(reply: Result<Self, NodeError>) -> Self::Message {
        use proto::grant_read_reply::Outcome;
        let outcome = match reply {
            Ok(grant) => grant.map(grant_out).map(Outcome::Grant),
            Err(error) => Some(Outcome::Error(error_out(error))),
        };
        proto::GrantReadReply { outcome }
    }

    fn reply_in(reply: Self::Message) -> Decoded<Self> {
        use proto::grant_read_reply::Outcome;
        match reply.outcome {
            Some(Outcome::Grant(grant)) => Ok(Ok(Some(grant_in(grant)?))),
            Some(Outcome::Error(error)) => error_in(error).map(Err),
            None => Ok(Ok(None)),
        }
    }
}
