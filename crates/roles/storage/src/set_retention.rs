//! Changes how long a group keeps a stream's records.

use crate::local_replica::LocalReplica;
use crate::queues::expiry::Undelivered;
use anabranch_cluster::{NewRetention, NodeError};
use anabranch_shard::{Outcome, Rejection, SetRetention, Stream};
use anabranch_types::Timestamp;
use std::time::Duration;

/// How long a change waits for the count of the records that it expires before a queue has delivered them. It is well
/// within the caller's timeout.
const COUNT_TIME: Duration = Duration::from_secs(1);

/// Also works on a full disk: a shorter retention frees space, and a longer one must apply before records expire (I11).
/// Succeeds without effect if the group does not have the stream.
pub(crate) async fn set_retention(replica: &LocalReplica, new: NewRetention) -> Result<(), NodeError> {
    let NewRetention { stream, retention, change } = new;
    replica.check_leader()?;

    let hidden_before = {
        let shared = replica.shared();
        let state = shared.state.read();
        state.time_for(retention, Duration::ZERO, state.stream(stream)).minus(retention)
    };
    let is_changed = |own: &Stream| own.uid == stream && own.retention_change < change.0;
    let horizon = |own: &Stream| if is_changed(own) { hidden_before } else { Timestamp::EPOCH };
    let undelivered = Undelivered::count(replica.for_queues(), horizon, COUNT_TIME).await;

    match replica.propose(SetRetention { stream, retention, change: change.0 }.encode()).await? {
        Outcome::RetentionSet { .. } | Outcome::Rejected(Rejection::NotFound) => {
            undelivered.report(replica.for_queues());
            Ok(())
        }
        other => Err(NodeError::unavailable(format!("failed to set retention: {other:?}"))),
    }
}
