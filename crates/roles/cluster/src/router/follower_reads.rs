//! Takes the records of a read from a nearby follower, so that they do not travel from the leader.
//!
//! The leader decides everything else: whether the read may happen, what has expired, and where the shard ends. Any doubt
//! sends the read back to it (docs/internals/design/records.md#follower-reads).

use crate::error::NodeError;
use crate::metrics;
use crate::roles::feed::{FeedPage, FeedPoll, FeedReply, MemberId};
use crate::roles::referral::{GrantedRead, LeaderRead, ReadOutline, Referral, trusts_zone_replica};
use crate::roles::storage::{Attempt, ReadReply, ReadRequest, StorageNode};
use anabranch_memory::{BudgetExhausted, Grant};
use anabranch_runtime::{Env, OnFailure};
use anabranch_types::{Chunks, GroupId, Monotonic, NodeId};
use futures::future::join_all;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::timeout;

/// How long a follower may take. The leader needs the rest of the router's two seconds.
const TIMEOUT: Duration = Duration::from_secs(1);
/// The same for a read of up to [`SMALL_BYTES`], which is usually at the tip.
const SMALL_TIMEOUT: Duration = Duration::from_millis(250);
const SMALL_BYTES: u64 = 128 << 10;
/// The shortest time between a follower's failure and its next probe.
const PAUSE_MIN: Duration = Duration::from_secs(1);
/// A pause lasts this many times the failed call, which bounds the cost of a follower that fails now and then.
const PAUSE_FACTOR: u32 = 10;
/// Keeps a long poll from being charged as a GetRecords call.
const WAIT_MIN: Duration = Duration::from_millis(1);

/// Returns the request of any of these members of a feed, unless all have left.
pub(super) type ReadOf<'a> = &'a (dyn Fn(&[MemberId]) -> Option<ReadRequest> + Sync);

/// A replica that is nearer to this node than the leader.
pub enum Follower {
    /// On this node. It serves a backlog as far as it has applied it.
    Local(Arc<dyn StorageNode>),
    /// In this node's zone, while the leader is not. It serves the tip too.
    InZone(NodeId, Arc<dyn StorageNode>),
}

impl Follower {
    fn role(&self) -> &dyn StorageNode {
        let (Follower::Local(role) | Follower::InZone(_, role)) = self;
        &**role
    }
}

/// The follower reads of one gateway. Clones share the state.
#[derive(Clone)]
pub struct FollowerReads {
    /// The groups whose follower has failed, and the time of its next probe.
    avoided: Arc<Mutex<BTreeMap<GroupId, Monotonic>>>,
    env: Env,
}

impl FollowerReads {
    pub fn new(env: Env) -> Self {
        FollowerReads { avoided: Arc::default(), env }
    }

    /// Returns what a read from `leader` would.
    ///
    /// # Errors
    /// Those of [`StorageNode::read`] on the leader.
    pub async fn read(
        &self,
        leader: Arc<dyn StorageNode>,
        follower: Follower,
        request: ReadRequest,
    ) -> Result<ReadReply, NodeError> {
        if self.is_avoided(request.group) {
            let reply = leader.read(request).await?;
            if !reply.records.is_empty() {
                self.probe_if_due(
                    leader,
                    follower,
                    ReadRequest { bytes_max: reply.records.counted_bytes(), ..request },
                );
            }
            return Ok(reply);
        }

        let Referral { grant, awaited, outline } = match follower {
            Follower::InZone(node, _) => match leader.read_or_refer(request, node).await? {
                LeaderRead::Served(reply) => return Ok(reply),
                LeaderRead::Referred(referral) => referral,
            },
            Follower::Local(_) => match leader.grant_read(request).await? {
                Some(grant) => Referral { grant, awaited: None, outline: None },
                None => return leader.read(request).await,
            },
        };

        // The leader has admitted the read, so it must not throttle or hold it again.
        let request = ReadRequest { attempt: Attempt::Retry, wait_max: request.wait_max.min(WAIT_MIN), ..request };
        let read =
            GrantedRead { request, grant, awaited: awaited.filter(|_| !trusts_zone_replica()), is_for_feed: false };
        let reply = match outline {
            Some(outline) => self.fill(&*leader, &follower, read, outline).await,
            None => self.catch_up(&*leader, &follower, read).await?,
        };
        match reply {
            Some(reply) => Ok(reply),
            None if has_outgrown_grant() => Err(BudgetExhausted.into()),
            None => leader.read(request).await,
        }
    }

    /// Returns what a poll of `leader` without a follower would.
    pub(super) async fn feed(
        &self,
        leader: &Arc<dyn StorageNode>,
        (node, role): (NodeId, Arc<dyn StorageNode>),
        group: GroupId,
        poll: FeedPoll,
        read_of: ReadOf<'_>,
    ) -> Result<Option<FeedReply<ReadReply>>, NodeError> {
        let follower = Follower::InZone(node, role);
        let is_avoided = self.is_avoided(group);
        let poll = FeedPoll { follower: (!is_avoided).then_some(node), ..poll };
        let Some(reply) = leader.feed(group, poll).await? else { return Ok(None) };

        let mut fills = reply.pages.iter().map(|page| self.fill_page(&**leader, &follower, page, read_of));
        // The first page waits until the follower has applied it. The others then rarely need a timer or a signal.
        let first = join_all(fills.next()).await;
        let mut filled = first.into_iter().chain(join_all(fills).await);
        let reply = reply.convert(|read| filled.next().flatten().or(read.served()));

        if is_avoided
            && let Some(FeedPage { members, read }) = reply.pages.first()
            && let Some(request) = read_of(members)
        {
            let request = ReadRequest { bytes_max: read.records.counted_bytes(), ..request };
            self.probe_if_due(Arc::clone(leader), follower, request);
        }
        Ok(Some(reply))
    }

    async fn fill_page(
        &self,
        leader: &dyn StorageNode,
        follower: &Follower,
        page: &FeedPage,
        read_of: ReadOf<'_>,
    ) -> Option<ReadReply> {
        let LeaderRead::Referred(Referral { grant, awaited, outline }) = page.read else { return None };
        let request = ReadRequest { wait_max: WAIT_MIN, ..read_of(&page.members)? };
        let awaited = awaited.filter(|_| !trusts_zone_replica());
        self.fill(leader, follower, GrantedRead { request, grant, awaited, is_for_feed: true }, outline?).await
    }

    fn is_avoided(&self, group: GroupId) -> bool {
        self.avoided.lock().contains_key(&group)
    }

    /// Gets the records that the leader has found and charged.
    async fn fill(
        &self,
        leader: &dyn StorageNode,
        follower: &Follower,
        mut read: GrantedRead,
        outline: ReadOutline,
    ) -> Option<ReadReply> {
        read.request =
            ReadRequest { from: outline.first, records_max: outline.count, bytes_max: outline.bytes, ..read.request };
        let found = if self.is_avoided(read.request.group) { None } else { self.fetch(follower, read).await };
        match found.and_then(|found| outline.fill(found.records)) {
            Some(reply) => Some(reply),
            None if has_outgrown_grant() => None,
            // A new read would be charged again.
            None => outline.fill(leader.read_granted(read).await.ok()?.records),
        }
    }

    /// Gets and charges records that the leader has not scanned.
    async fn catch_up(
        &self,
        leader: &dyn StorageNode,
        follower: &Follower,
        read: GrantedRead,
    ) -> Result<Option<ReadReply>, NodeError> {
        let GrantedRead { request, grant, .. } = read;
        let Some(found) = self.fetch(follower, read).await else { return Ok(None) };
        let Some(last) = found.records.last() else { return Ok(None) };

        if grant.is_metered {
            leader.charge_read(request, found.records.counted_bytes()).await?;
        }

        // Use only the follower's records. It may lag, so its position and its end of the shard may be out of date.
        let next = last.counter.next();
        let millis_behind_latest = grant.now.millis_since(last.arrival).max(1);
        let behind = ReadReply { records: found.records, next, millis_behind_latest, ended: false, trimmed: None };
        Ok(Some(if found.millis_behind_latest > 0 {
            behind
        } else if Some(last.counter) >= grant.newest {
            ReadReply { next: next.max(grant.published), millis_behind_latest: 0, ended: grant.is_sealed, ..behind }
        } else {
            with_tip(leader, request, behind).await
        }))
    }

    /// Calls the follower. After a failure, reads avoid it until a probe succeeds.
    async fn fetch(&self, follower: &Follower, read: GrantedRead) -> Option<ReadReply> {
        let within = if read.request.bytes_max <= SMALL_BYTES { SMALL_TIMEOUT } else { TIMEOUT };
        let begun = self.env.clock.monotonic();
        let error = match timeout(within, follower.role().read_granted(read)).await {
            Ok(Ok(reply)) => return Some(reply),
            Ok(Err(_)) if has_outgrown_grant() => return None,
            Ok(Err(error)) => error,
            Err(_) => NodeError::Unknown { reason: format!("no response within {within:?}") },
        };

        let group = read.request.group;
        let now = self.env.clock.monotonic();
        let pause = ((now - begun).min(within) * PAUSE_FACTOR).max(PAUSE_MIN);
        if self.avoided.lock().insert(group, now + pause).is_none() {
            metrics::follower_fallbacks().increment(1);
            tracing::info!(%group, %error, "reads use the leader until the nearby follower recovers");
        }
        None
    }

    /// Repeats a served read on the follower, in a task that no reader waits for.
    fn probe_if_due(&self, leader: Arc<dyn StorageNode>, follower: Follower, request: ReadRequest) {
        let group = request.group;
        let now = self.env.clock.monotonic();
        match self.avoided.lock().get_mut(&group) {
            Some(due) if *due <= now => *due = now + 2 * TIMEOUT,
            _ => return,
        }

        // The probe must neither count against the shard's limit nor claim a subscription's slot.
        let request = ReadRequest { attempt: Attempt::Retry, subscription: None, ..request };
        let reads = self.clone();
        self.env.tasks.spawn_until_stopped("follower_probe", OnFailure::Log, async move {
            let probe = async {
                let grant = timeout(TIMEOUT, leader.grant_read(request)).await.ok()?.ok()??;
                let awaited = grant.newest.filter(|_| matches!(follower, Follower::InZone(..)));
                reads.fetch(&follower, GrantedRead { request, grant, awaited, is_for_feed: false }).await
            };
            if probe.await.is_some() {
                reads.avoided.lock().remove(&group);
                tracing::info!(%group, "reads use the nearby follower again");
            }
        });
    }
}

/// Whether the next record is too large for the memory of this read. That is no fault of the follower.
fn has_outgrown_grant() -> bool {
    Grant::current().is_some_and(|grant| grant.missed_bytes().is_some())
}

/// Adds the records that the follower has not applied yet. If the leader cannot, the next read starts with them.
async fn with_tip(leader: &dyn StorageNode, request: ReadRequest, behind: ReadReply) -> ReadReply {
    let rest = ReadRequest {
        from: behind.next,
        records_max: request.records_max.saturating_sub(behind.records.len()),
        bytes_max: request.bytes_max.saturating_sub(behind.records.counted_bytes()),
        ..request
    };
    if rest.records_max == 0 || rest.bytes_max == 0 {
        return behind;
    }
    match leader.read(rest).await {
        Ok(tip) if tip.trimmed.is_some() => tip,
        // A read returns its first record even if that exceeds the limit.
        Ok(tip) if !tip.records.is_empty() && tip.records.counted_bytes() <= rest.bytes_max => {
            let lists = [behind.records, tip.records].into_iter().flat_map(Chunks::into_lists);
            ReadReply { records: Chunks::from_lists(lists.collect()), ..tip }
        }
        _ => behind,
    }
}
