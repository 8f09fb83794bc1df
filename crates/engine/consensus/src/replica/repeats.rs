//! Lets a follower confirm reads without waking openraft.
//!
//! The heartbeats of reads check no log id, and differ only in their commit index. One that repeats a recent heartbeat
//! has no news for openraft. It only has to show that this replica still follows the sender.

use crate::log::codec::encode_vote;
use crate::raft_types::{RaftLogId, RaftTypes, RaftVote};
use anabranch_walog::GroupLog;
use openraft::raft::AppendEntriesRequest;
use parking_lot::Mutex;
use std::time::Duration;
use tokio::time::Instant;

/// A heartbeat without a previous log id.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) struct BareHeartbeat {
    vote: RaftVote,
    commit: Option<RaftLogId>,
}

impl BareHeartbeat {
    pub fn of(request: &AppendEntriesRequest<RaftTypes>) -> Option<Self> {
        request.prev_log_id.is_none().then_some(BareHeartbeat { vote: request.vote, commit: request.leader_commit })
    }
}

pub(crate) struct Repeats {
    log: GroupLog,
    /// Shorter than the interval of the periodic heartbeats, which must restart openraft's election timer.
    window: Duration,
    accepted: Mutex<Option<(BareHeartbeat, Instant)>>,
}

impl Repeats {
    pub fn new(log: GroupLog, heartbeat_interval: Duration) -> Self {
        Repeats { log, window: heartbeat_interval / 2, accepted: Mutex::default() }
    }

    pub fn note_accepted(&self, heartbeat: BareHeartbeat) {
        *self.accepted.lock() = Some((heartbeat, Instant::now()));
    }

    /// Safety does not depend on the window: a newer vote is in the log before any other replica can count it.
    pub fn confirms(&self, heartbeat: BareHeartbeat) -> bool {
        let is_repeat = self.accepted.lock().is_some_and(|(last, at)| last == heartbeat && at.elapsed() < self.window);
        is_repeat && self.log.state().vote == Some(encode_vote(&heartbeat.vote))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::log::codec::to_raft_log_id;
    use anabranch_runtime::fs::StdFs;
    use anabranch_types::GroupId;
    use anabranch_walog::{LogId, Options, Walog};
    use std::sync::Arc;

    #[tokio::test(start_paused = true)]
    async fn only_a_prompt_repeat_from_the_leader_in_the_log_is_confirmed() {
        let dir = tempfile::tempdir().expect("temporary directory");
        let options = Options { segment_bytes: 256 << 10, entry_bytes_max: 16 << 10, ..Options::default() };
        let walog = Walog::open(Arc::new(StdFs), dir.path(), options).expect("the log opens");
        let log = walog.group(GroupId(1));
        let interval = Duration::from_millis(50);
        let repeats = Repeats::new(log.clone(), interval);
        let heartbeat = BareHeartbeat { vote: RaftVote::new_committed(3, 1), commit: None };

        log.save_vote(encode_vote(&heartbeat.vote), Box::new(drop));
        assert!(!repeats.confirms(heartbeat), "openraft has not seen it");
        repeats.note_accepted(heartbeat);
        assert!(repeats.confirms(heartbeat));
        let commit = Some(to_raft_log_id(LogId { term: 3, index: 9 }));
        assert!(!repeats.confirms(BareHeartbeat { commit, ..heartbeat }), "openraft must learn of a commit");

        tokio::time::advance(interval).await;
        assert!(!repeats.confirms(heartbeat), "a periodic heartbeat must restart the election timer");

        repeats.note_accepted(heartbeat);
        log.save_vote(encode_vote(&RaftVote::new(4, 2)), Box::new(drop));
        assert!(!repeats.confirms(heartbeat), "this replica has voted for another");
        walog.close();
    }
}
