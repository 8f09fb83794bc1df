//! Wire format of the responses between replicas. The notation is that of `message.rs`.
//!
//! ```text
//! head             version u8 = 1 | kind u8, as in the message
//! vote, pre-vote   head | vote | granted u8 | optional log id: the voter's last
//! append,          head | 0: matched | optional log id
//! heartbeat             | 1: conflict | optional log id, always there
//!                       | 2: higher vote | vote
//! transfer leader  head | 0: accepted
//!                       | 1: the vote changed | expected vote | actual vote
//!                       | 2: entries are missing | optional log id expected | optional log id: actual
//! ```

use crate::message::{
    MessageError, TRUNCATED, VERSION, at_end, put_optional, put_vote, take_flag, take_optional, take_version_and_kind,
    take_vote,
};
use crate::raft_types::RaftTypes;
use crate::transport::MessageKind;
use bytes::{Buf, BufMut, Bytes, BytesMut};
use openraft::raft::{AppendError, AppendResult, TransferLeaderError, TransferLeaderResponse, VoteResponse};

const UNKNOWN_OUTCOME: MessageError = MessageError::Malformed("unknown outcome code");

pub(crate) fn vote_response(kind: MessageKind, response: &VoteResponse<RaftTypes>) -> Bytes {
    let mut out = head(kind.code());
    put_vote(&mut out, &response.vote);
    out.put_u8(u8::from(response.vote_granted));
    put_optional(&mut out, response.last_log_id.as_ref());
    out.freeze()
}

pub(crate) fn decode_vote_response(
    mut bytes: Bytes,
    kind: MessageKind,
) -> Result<VoteResponse<RaftTypes>, MessageError> {
    take_version_and_kind(&mut bytes, kind.code())?;
    let vote = take_vote(&mut bytes)?;
    let granted = take_flag(&mut bytes)?;
    let last_log_id = take_optional(&mut bytes)?;
    at_end(&bytes)?;
    Ok(VoteResponse::new(vote, last_log_id, granted))
}

pub(crate) fn append_response(kind: u8, response: &AppendResult<RaftTypes>) -> Bytes {
    let mut out = head(kind);
    match response {
        Ok(matched) => {
            out.put_u8(0);
            put_optional(&mut out, matched.as_ref());
        }
        Err(AppendError::Conflict { log_id: at, .. }) => {
            out.put_u8(1);
            put_optional(&mut out, Some(at));
        }
        Err(AppendError::HigherVote(vote)) => {
            out.put_u8(2);
            put_vote(&mut out, vote);
        }
    }
    out.freeze()
}

pub(crate) fn decode_append_response(mut bytes: Bytes, kind: u8) -> Result<AppendResult<RaftTypes>, MessageError> {
    take_version_and_kind(&mut bytes, kind)?;
    let response = match bytes.try_get_u8().map_err(|_| TRUNCATED)? {
        0 => Ok(take_optional(&mut bytes)?),
        1 => match take_optional(&mut bytes)? {
            Some(at) => Err(AppendError::Conflict { log_id: at, hint: None }),
            None => return Err(MessageError::Malformed("conflict without a log id")),
        },
        2 => Err(AppendError::HigherVote(take_vote(&mut bytes)?)),
        _ => return Err(UNKNOWN_OUTCOME),
    };
    at_end(&bytes)?;
    Ok(response)
}

pub(crate) fn transfer_response(response: &TransferLeaderResponse<RaftTypes>) -> Bytes {
    let mut out = head(MessageKind::TransferLeader.code());
    match response {
        Ok(()) => out.put_u8(0),
        Err(TransferLeaderError::VoteChanged { expected, actual }) => {
            out.put_u8(1);
            put_vote(&mut out, expected);
            put_vote(&mut out, actual);
        }
        Err(TransferLeaderError::LogNotFlushed { expected, actual }) => {
            out.put_u8(2);
            put_optional(&mut out, expected.as_ref());
            put_optional(&mut out, actual.as_ref());
        }
    }
    out.freeze()
}

pub(crate) fn decode_transfer_response(mut bytes: Bytes) -> Result<TransferLeaderResponse<RaftTypes>, MessageError> {
    take_version_and_kind(&mut bytes, MessageKind::TransferLeader.code())?;
    let response = match bytes.try_get_u8().map_err(|_| TRUNCATED)? {
        0 => Ok(()),
        1 => {
            let expected = take_vote(&mut bytes)?;
            Err(TransferLeaderError::VoteChanged { expected, actual: take_vote(&mut bytes)? })
        }
        2 => {
            let expected = take_optional(&mut bytes)?;
            Err(TransferLeaderError::LogNotFlushed { expected, actual: take_optional(&mut bytes)? })
        }
        _ => return Err(UNKNOWN_OUTCOME),
    };
    at_end(&bytes)?;
    Ok(response)
}

fn head(kind: u8) -> BytesMut {
    let mut out = BytesMut::with_capacity(64);
    out.put_u8(VERSION);
    out.put_u8(kind);
    out
}
