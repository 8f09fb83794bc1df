//! Who holds a share of something that a node's clients have in common, such as its memory.

use crate::{MapVersion, StreamUid};
use std::net::IpAddr;
use std::sync::Arc;

/// The account that a share counts against. Memory itself is never divided by address, because a fleet would get hundreds
/// of accounts.
#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Holder {
    /// The node's own work. Only the capacity limits it.
    #[default]
    Node,
    /// The reads of a stream. They do not count against a user, because many clusters have only one key.
    Stream(StreamUid),
    /// The reads of a stream's registered consumer, which has this id.
    Consumer(StreamUid, MapVersion),
    /// An authenticated user or role, by name.
    User(Arc<str>),
    /// A client that names this user's key, and has not proved it yet. All of these together also count as one holder.
    /// The name must be that of a known user, so that clients cannot invent accounts.
    Claimed(Arc<str>),
    /// All clients without credentials.
    Anonymous,
    /// The clients of an account at one address, which usually share a link.
    Clients(Arc<(Holder, Option<IpAddr>)>),
}

impl Holder {
    /// The holder for a caller that has the name `user`, or is not authenticated.
    pub fn of_user(user: Option<Arc<str>>) -> Self {
        user.map_or(Holder::Anonymous, Holder::User)
    }

    pub fn is_claimed(&self) -> bool {
        matches!(self, Holder::Claimed(_))
    }
}
