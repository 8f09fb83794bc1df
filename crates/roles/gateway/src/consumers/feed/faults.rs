//! Loses and repeats replies in the simulator, whose network rarely breaks at that moment.

use anabranch_cluster::{FeedReply, NodeError, ReadReply};
use anabranch_runtime::Env;

/// Each fault hits one in this many replies with records.
const ONE_IN: u64 = 32;

type Reply = FeedReply<ReadReply>;

fn hits(env: &Env, reply: &Reply) -> bool {
    !reply.pages.is_empty() && env.random.u64().is_multiple_of(ONE_IN)
}

/// The router then repeats the poll.
pub(super) fn lose_some(env: &Env, reply: Option<Reply>) -> Result<Option<Reply>, NodeError> {
    if reply.as_ref().is_some_and(|reply| hits(env, reply)) {
        tracing::info!("a feed's reply is lost");
        return Err(NodeError::Unknown { reason: "the simulator has dropped the reply".to_owned() });
    }
    Ok(reply)
}

/// The reply that will arrive again, instead of the next one.
#[derive(Default)]
pub(super) struct Repeats(Option<Reply>);

impl Repeats {
    pub fn repeat_some(&mut self, env: &Env, reply: Reply) -> Reply {
        if let Some(earlier) = self.0.take() {
            tracing::info!("a feed's reply is repeated");
            return earlier;
        }
        self.0 = hits(env, &reply).then(|| reply.clone());
        reply
    }
}
