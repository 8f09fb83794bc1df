//! The frames of a link. Integers are little-endian.
//!
//! ```text
//! fragment   kind u8 | call u64 | bytes in this fragment u32 | bytes in later fragments u32 | the bytes
//! target     group u32 | replica u64
//! ```

use super::invalid;
use anabranch_consensus::Peer;
use bytes::{Buf, Bytes};
use std::io;

pub(in crate::wire) const HEAD_BYTES: usize = 1 + 8 + 4 + 4;
pub(in crate::wire) const TARGET_BYTES: usize = 4 + 8;

/// The numbers are part of the peer protocol.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::wire) enum Kind {
    Ping = 0,
    /// Starts a call with one response. The body is the target, the code of a `MessageKind` and the message.
    Request = 1,
    /// Starts an append stream. The body is the target.
    Open = 2,
    /// A message of an append stream. No other frame has more than one fragment.
    Message = 3,
    /// The sender has no more messages or responses on this append stream.
    End = 4,
    /// The caller has dropped the call, and with it a message that is partly sent.
    Cancel = 5,
    Response = 6,
    /// The last response of a call. The body is the reason, as text.
    Rejection = 7,
}

impl Kind {
    pub const ALL: [Kind; 8] = [
        Kind::Ping,
        Kind::Request,
        Kind::Open,
        Kind::Message,
        Kind::End,
        Kind::Cancel,
        Kind::Response,
        Kind::Rejection,
    ];
}

/// A frame whose fragments have all arrived.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(in crate::wire) struct Frame {
    pub kind: Kind,
    /// The caller numbers its calls, and never reuses a number.
    pub call: u64,
    pub body: Bytes,
}

impl Frame {
    /// Removes the group and the replica from the start of the body.
    pub fn take_target(&mut self) -> io::Result<(u32, u64)> {
        Ok((self.body.try_get_u32_le()?, self.body.try_get_u64_le()?))
    }

    pub fn unexpected(&self) -> io::Error {
        invalid(format!("unexpected frame of kind {:?}", self.kind))
    }
}

pub(in crate::wire) fn target(to: Peer) -> [u8; TARGET_BYTES] {
    let mut target = [0; TARGET_BYTES];
    target[..4].copy_from_slice(&to.group.0.to_le_bytes());
    target[4..].copy_from_slice(&to.replica.0.to_le_bytes());
    target
}
