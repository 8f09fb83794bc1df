//! The polls of a feed.

use super::{
    CodecError, Decoded, Field, Reply, counter_in, error_in, error_out, leader_read_in, leader_read_out, needed,
};
use crate::{FeedId, FeedPage, FeedPoll, FeedReply, MemberId, NodeError};
use anabranch_proto::peer::v1 as proto;
use anabranch_proto::peer::v1::feed_reply::Outcome;
use anabranch_types::{Counter, NodeId};

impl Field for FeedPoll {
    type Wire = Option<proto::FeedPoll>;

    fn field_out(self) -> Self::Wire {
        let joined = self.joined.into_iter().map(|(id, read)| proto::FeedJoin { member: id.0, read: read.field_out() });
        Some(proto::FeedPoll {
            feed: self.feed.0,
            round: self.round,
            joined: joined.collect(),
            left: members_out(self.left),
            waits: self.waits,
            follower_node: self.follower.map(|node| node.0),
        })
    }

    fn field_in(poll: Self::Wire) -> Result<Self, CodecError> {
        let poll = needed(poll, "poll")?;
        let joined = poll.joined.into_iter().map(|join| Ok((MemberId(join.member), Field::field_in(join.read)?)));
        Ok(FeedPoll {
            feed: FeedId(poll.feed),
            round: poll.round,
            joined: joined.collect::<Result<_, CodecError>>()?,
            left: members_in(poll.left),
            waits: poll.waits,
            follower: poll.follower_node.map(NodeId),
        })
    }
}

impl Reply for Option<FeedReply> {
    type Message = proto::FeedReply;

    fn reply_out(reply: Result<Self, NodeError>) -> Self::Message {
        let outcome = match reply {
            Ok(reply) => reply.map(round_out).map(Outcome::Round),
            Err(error) => Some(Outcome::Error(error_out(error))),
        };
        proto::FeedReply { outcome }
    }

    fn reply_in(reply: Self::Message) -> Decoded<Self> {
        match reply.outcome {
            Some(Outcome::Round(round)) => Ok(Ok(Some(round_in(round)?))),
            Some(Outcome::Error(error)) => error_in(error).map(Err),
            None => Ok(Ok(None)),
        }
    }
}

fn round_out(reply: FeedReply) -> proto::FeedRound {
    let page_out = |page: FeedPage| proto::FeedPage {
        members: members_out(page.members),
        read: Some(leader_read_out(Ok(page.read))),
    };
    proto::FeedRound {
        round: reply.round,
        pages: reply.pages.into_iter().map(page_out).collect(),
        dismissed: members_out(reply.dismissed),
        tip: reply.tip.map(Counter::bits),
        has_more: reply.has_more,
    }
}

fn round_in(reply: proto::FeedRound) -> Result<FeedReply, CodecError> {
    Ok(FeedReply {
        round: reply.round,
        pages: reply.pages.into_iter().map(page_in).collect::<Result<_, _>>()?,
        dismissed: members_in(reply.dismissed),
        tip: reply.tip.map(|bits| counter_in(bits, "tip")).transpose()?,
        has_more: reply.has_more,
    })
}

fn page_in(page: proto::FeedPage) -> Result<FeedPage, CodecError> {
    let read = leader_read_in(needed(page.read, "read")?)?.map_err(|error| CodecError::invalid("page", error))?;
    Ok(FeedPage { members: members_in(page.members), read })
}

fn members_out(members: Vec<MemberId>) -> Vec<u64> {
    members.into_iter().map(|id| id.0).collect()
}

fn members_in(members: Vec<u64>) -> Vec<MemberId> {
    members.into_iter().map(MemberId).collect()
}
