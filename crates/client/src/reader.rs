//! Reads all shards of a stream without a consumer group.

use crate::follower::{Follower, Followers};
use crate::proto::shard_filter::{Everything, Filter};
use crate::proto::starting_position::{Here, Start as At};
use crate::proto::{self, FollowResponse};
use crate::streams::hash_key_range;
use crate::{Batch, Client, Error, ErrorKind, Start, record};
use anabranch_types::HashKeyRange;
use futures::future::{BoxFuture, join_all};
use futures::stream::FuturesUnordered;
use futures::{FutureExt, StreamExt};
use std::collections::{BTreeMap, HashSet};
use std::sync::Arc;
use std::time::Duration;

type Received = (Follower, Result<Option<FollowResponse>, Error>);

/// Reads all shards of a stream, parents before their children, and de-aggregates the records.
///
/// It stores no checkpoints. It retries without limit while no node is available.
pub struct Reader {
    followers: Arc<Followers>,
    /// Where shards start that are created while reading.
    child_position: At,
    lineage: Lineage,
    reads: FuturesUnordered<BoxFuture<'static, Received>>,
}

impl Reader {
    /// Starts reading. With [`Start::Latest`], it receives every record that is put after this returns.
    ///
    /// # Errors
    /// If the shards cannot be listed.
    pub async fn open(client: &Client, stream: &str, start: Start) -> Result<Self, Error> {
        let (filter, position) = match start {
            Start::Oldest => (None, At::TrimHorizon(Here {})),
            Start::Latest => (Some(Filter::AtLatest(Everything {})), At::Latest(Here {})),
            Start::At(time) => (Some(Filter::FromTimestamp(time.into())), At::AtTimestamp(time.into())),
        };
        let mut reader = Reader {
            followers: Arc::new(Followers::new(client, stream)),
            child_position: if start == Start::Latest { At::TrimHorizon(Here {}) } else { position.clone() },
            lineage: Lineage::default(),
            reads: FuturesUnordered::new(),
        };
        for shard in client.filter_shards(stream, filter).await? {
            reader.lineage.add(shard.shard_id, hash_key_range(shard.hash_key_range.as_ref()));
        }
        let ready = reader.lineage.take_ready();
        let first: Vec<_> = ready.iter().map(|id| reader.read(reader.followers.follow(id, position.clone()))).collect();
        for received in join_all(first).await {
            reader.reads.push(std::future::ready(received).boxed());
        }
        Ok(reader)
    }

    /// Waits for the next records of any shard. Cancel-safe.
    ///
    /// # Errors
    /// If the stream is deleted or access is denied. The reader must not be used afterwards.
    pub async fn next(&mut self) -> Result<Batch, Error> {
        loop {
            let ended = || Error::new(ErrorKind::NotFound, "the stream has no open shard");
            let (follower, received) = self.reads.next().await.ok_or_else(ended)?;
            let shard_id = Arc::clone(&follower.shard_id);
            let message = received?.unwrap_or_else(FollowResponse::default);
            let records = record::unpack(message.records, self.lineage.range(&shard_id));
            if message.child_shards.is_empty() {
                self.reads.push(self.read(follower));
            } else {
                self.lineage.finish(&shard_id);
                for child in message.child_shards {
                    self.lineage.add(child.shard_id, hash_key_range(child.hash_key_range.as_ref()));
                }
                for id in self.lineage.take_ready() {
                    self.reads.push(self.read(self.followers.follow(&id, self.child_position.clone())));
                }
            }
            if !records.is_empty() {
                return Ok(Batch { shard_id, records, lag: Duration::from_millis(message.millis_behind_latest) });
            }
        }
    }

    /// Reads a shard's next message. A shard that has expired or ended without naming children gets all later shards
    /// as its children.
    fn read(&self, mut follower: Follower) -> BoxFuture<'static, Received> {
        let followers = Arc::clone(&self.followers);
        Box::pin(async move {
            let received = match follower.next().await {
                Err(error) if error.kind() != ErrorKind::NotFound => Err(error),
                Ok(Some(message)) => Ok(Some(message)),
                _ => later_shards(&followers, &follower.shard_id).await.map(Some),
            };
            (follower, received)
        })
    }
}

async fn later_shards(followers: &Followers, shard_id: &str) -> Result<FollowResponse, Error> {
    let shards = followers.client.detached().list_shards(&followers.stream).await?;
    let child = |shard: proto::Shard| proto::ChildShard {
        shard_id: shard.shard_id,
        hash_key_range: shard.hash_key_range,
        parent_shard_ids: Vec::new(),
    };
    let child_shards: Vec<_> = shards.into_iter().filter(|shard| *shard.shard_id > *shard_id).map(child).collect();
    if child_shards.is_empty() {
        return Err(Error::new(ErrorKind::NotFound, format!("{shard_id} no longer exists")));
    }
    Ok(FollowResponse { child_shards, ..Default::default() })
}

/// Decides when a shard may start: once no unfinished shard with a lower ID shares a hash key with it.
///
/// Parent IDs would not do. The second parent of a merge can be a shard that is not known yet.
#[derive(Debug, Default)]
struct Lineage {
    seen: HashSet<String>,
    /// Each shard's range, and whether it has started.
    unfinished: BTreeMap<String, (HashKeyRange, bool)>,
}

impl Lineage {
    fn add(&mut self, shard_id: String, range: HashKeyRange) {
        if self.seen.insert(shard_id.clone()) {
            self.unfinished.insert(shard_id, (range, false));
        }
    }

    fn range(&self, shard_id: &str) -> HashKeyRange {
        self.unfinished.get(shard_id).map_or(HashKeyRange::FULL, |(range, _)| *range)
    }

    fn finish(&mut self, shard_id: &str) {
        self.unfinished.remove(shard_id);
    }

    fn take_ready(&mut self) -> Vec<String> {
        let (mut ready, mut earlier) = (Vec::new(), Vec::<HashKeyRange>::new());
        for (shard_id, (range, has_started)) in &mut self.unfinished {
            if !*has_started
                && !earlier.iter().any(|other| other.start() <= range.end() && range.start() <= other.end())
            {
                *has_started = true;
                ready.push(shard_id.clone());
            }
            earlier.push(*range);
        }
        ready
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use anabranch_types::HashKey;

    fn finish(lineage: &mut Lineage, shard_id: &str, children: &[(&str, u128, u128)]) -> Vec<String> {
        lineage.finish(shard_id);
        for (id, start, end) in children {
            lineage.add((*id).to_owned(), HashKeyRange::new(HashKey(*start), HashKey(*end)).expect("a range"));
        }
        lineage.take_ready()
    }

    #[test]
    fn a_merged_shard_waits_for_a_parent_that_is_not_known_yet() {
        let mut lineage = Lineage::default();
        assert_eq!(finish(&mut lineage, "", &[("0", 0, 9), ("1", 10, 19)]), ["0", "1"]);
        assert!(finish(&mut lineage, "0", &[("4", 0, 14)]).is_empty());
        assert_eq!(finish(&mut lineage, "1", &[("2", 10, 14), ("3", 15, 19)]), ["2", "3"]);
        assert_eq!(finish(&mut lineage, "2", &[("4", 0, 14)]), ["4"]);
    }
}
