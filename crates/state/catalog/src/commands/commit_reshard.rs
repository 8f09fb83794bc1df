//! Closes the parents of a round and opens its children, at one map version.

use crate::commands::checks::{Gated, find_stream};
use crate::commands::declare::{command, command_errors, encoded};
use crate::commands::seal_parents::round_in_progress;
use crate::edit::Edit;
use crate::limits::CREATED_SECONDS_MAX;
use crate::recorded::Recorded;
use crate::stream::reshard::{Round, RoundStage};
use crate::stream::shard::{Closed, Shard};
use crate::stream::{Stream, StreamMap, StreamStatus};
use anabranch_types::{MapVersion, SequenceNumber, ShardEpoch, ShardId, StreamUid, Timestamp};
use std::collections::BTreeMap;

encoded! {
    /// The result of sealing a parent.
    #[derive(Copy)]
    pub struct Ending {
        /// The shard that was sealed.
        pub epoch: ShardEpoch,
        /// The group's time of the seal. No record of the shard arrived later.
        pub closed: Timestamp,
    }
}

command! {
    /// Proposed by the reshard controller once every parent is sealed. The stream becomes active, unless it is being
    /// scaled. In that case another round or `FinishScaling` follows.
    pub struct CommitReshard -> Result<Recorded, CommitReshardError> {
        pub uid: StreamUid,
        pub round: MapVersion,
        /// One for each parent, in any order.
        pub endings: Vec<Ending>,
        /// The proposer's time.
        pub now: Timestamp,
    }
}

command_errors! {
    CommitReshardError {
        1 => NotBootstrapped,
        2 => FeatureLevel,
        3 => NoStream,
        /// The round is committed or aborted, or the stream is being deleted.
        #[error("round {round} is not in progress")]
        4 => NotInProgress {
            round: MapVersion,
        },
        /// Sealing has not started.
        #[error("round {round} is in preparation")]
        5 => Preparing {
            round: MapVersion,
        },
        /// A parent may still be open.
        #[error("the ending of {shard} is missing")]
        6 => Missing {
            shard: ShardId,
        },
        /// An ending is repeated, or is not a parent's.
        #[error("shard {shard} is not a parent of the round, or ends twice")]
        7 => NotAParent {
            /// The shard of that ending.
            shard: ShardId,
        },
        /// The time does not fit a sequence number, so a clock is centuries off.
        #[error("the time {at} does not fit a sequence number")]
        8 => Time {
            /// When the children would open.
            at: Timestamp,
        },
    }
}

impl CommitReshard {
    /// Checks that there is exactly one ending per parent, and indexes them.
    fn endings(&self, stream: &StreamMap, round: &Round) -> Result<BTreeMap<ShardId, Ending>, CommitReshardError> {
        let parents = round.parents();
        let mut endings = BTreeMap::new();
        for ending in &self.endings {
            let shard = ending.epoch.shard;
            let of_parent = parents.contains(&shard);
            let same = stream.shard(shard).is_some_and(|parent| parent.epoch() == ending.epoch);
            if !of_parent || !same || endings.insert(shard, *ending).is_some() {
                return Err(CommitReshardError::NotAParent { shard });
            }
        }
        match parents.into_iter().find(|parent| !endings.contains_key(parent)) {
            Some(shard) => Err(CommitReshardError::Missing { shard }),
            None => Ok(endings),
        }
    }

    /// When the children open. This is not before any parent was sealed (I4), and not before any older shard opened.
    fn commit_time(&self, stream: &StreamMap) -> Timestamp {
        let opened = stream.shards().iter().map(|shard| shard.opened);
        opened.chain(self.endings.iter().map(|ending| ending.closed)).fold(self.now, Timestamp::max)
    }
}

impl Gated for CommitReshard {
    fn change(self, edit: &mut Edit<'_>) -> Result<Recorded, CommitReshardError> {
        let catalog = edit.catalog();
        let stream = find_stream(catalog, self.uid)?;
        let round = round_in_progress(&stream, self.round);
        let round = round.ok_or(CommitReshardError::NotInProgress { round: self.round })?;
        if round.stage == RoundStage::Preparing {
            return Err(CommitReshardError::Preparing { round: round.id });
        }

        let endings = self.endings(&stream, round)?;
        let at = self.commit_time(&stream);
        if at.as_secs() > CREATED_SECONDS_MAX {
            return Err(CommitReshardError::Time { at });
        }

        debug_assert!(endings.values().all(|ending| ending.closed <= at), "I4: parents end before their children open");
        let after = stream.with_shards(shards_after(&stream, round, &endings, at)).with_round(None);
        let status = if stream.scaling().is_some() { StreamStatus::Updating } else { StreamStatus::Active };
        let after = after.with_stream(Stream { status, ..stream.stream.clone() });
        edit.replace_stream(&stream, after);
        Ok(edit.recorded())
    }
}

/// The stream's shards with the round's parents closed and its children open from `at` on.
pub(crate) fn shards_after(
    stream: &StreamMap,
    round: &Round,
    endings: &BTreeMap<ShardId, Ending>,
    at: Timestamp,
) -> Vec<Shard> {
    let close = |shard: &Shard| {
        let ending = endings.get(&shard.id).map(|ending| SequenceNumber::ending(ending.epoch, ending.closed));
        Shard { closed: ending.map(|ending| Closed { ending, at }).or(shard.closed), ..*shard }
    };
    let children = round.children.iter().map(|child| Shard { opened: at, ..*child });
    stream.shards().iter().map(close).chain(children).collect()
}
