//! Gives records their identities, and finds those that an earlier attempt stored in a shard that has closed since
//! (I13).
//!
//! An identity is a writer and a number, from the frontend's [`Numbering`]. Unlike a request id, it stays the same when
//! the client retries. A group keeps the identities of recently stored records as *receipts*.
//!
//! A map shows a child only after its parents are sealed. Their receipts are then final, so a record that no ancestor
//! has can be stored only in the shard that it is sent to now.
//!
//! After a change of the record distribution, the shards that the other strategy chooses are queried too. They may be
//! open, so their leaders first fence the attempts that were routed before the change.

use super::route::IndexedRecord;
use super::send::put_by_leader;
use crate::gateway::Gateway;
use anabranch_catalog::{Shard, StreamMap};
use anabranch_cluster::{NodeError, PutChunks, PutItem, PutRequest, RecordResult, RoutedBy, ShardKey, ViewWatch};
use anabranch_service::{Numbering, RequestContext};
use anabranch_types::{
    GroupId, HashKey, IDEMPOTENCE_WINDOW_MAX, Monotonic, RecordId, RequestId, ShardId, Timestamp, WriterId,
};
use std::collections::BTreeMap;
use std::sync::Arc;

/// A lookup that has this many records takes no further shard.
const LOOKUP_RECORDS: usize = 16_384;

/// The identity of each of a call's `count` records. Empty if they have none.
pub(super) fn of_call(context: &RequestContext, map: &StreamMap, count: usize) -> Vec<RecordId> {
    // Streams share groups, and a writer's numbers in one stream must not settle those in another.
    let in_stream = |writer: WriterId| WriterId(writer.0 ^ u128::from(map.stream.uid.0));
    match &context.numbering {
        Numbering::None => Vec::new(),
        Numbering::ByPosition(writer) | Numbering::ByPositionAgain(writer) => {
            (0..count as u64).map(|number| RecordId { writer: in_stream(*writer), number, settled_below: 0 }).collect()
        }
        Numbering::Given(ids) => {
            assert_eq!(ids.len(), count, "a frontend gives every record an identity");
            ids.iter().map(|id| RecordId { writer: in_stream(id.writer), ..*id }).collect()
        }
    }
}

/// A record that must not be written: its position in the call, the ancestor that knows it, and its result there.
pub(super) type Found = (usize, ShardId, RecordResult);

/// Queries every ancestor of the records' shards that closed within the window. Usually there is none.
/// `former` has a further hash key to follow for each of `records`, or is empty. `with_open` also queries their
/// open shards, for a put that will not be sent because the stream has reached its cap.
///
/// # Errors
/// The first failure of a lookup. None of the records may then be written.
pub(super) async fn find_stored(
    gateway: &Gateway,
    map: &StreamMap,
    ids: &[RecordId],
    records: &[IndexedRecord],
    former: &[HashKey],
    with_open: bool,
    deadline: Monotonic,
) -> Result<Vec<Found>, NodeError> {
    #[cfg(feature = "planted-bugs")]
    if anabranch_runtime::planted::is_planted(anabranch_runtime::planted::Bug::SkipsAncestors) {
        return Ok(Vec::new());
    }
    let now = gateway.now();
    // Shards open in the order of their ids.
    let is_resharded = || map.shards().last().is_some_and(|newest| has_recent_parents(newest, now));
    if ids.is_empty() || (former.is_empty() && !with_open && !is_resharded()) {
        return Ok(Vec::new());
    }

    let look_up = async |(group, shards): (GroupId, Vec<Candidates>)| {
        let item = |(shard, positions): &Candidates| PutItem {
            shard: ShardKey { stream: map.stream.uid, shard: *shard },
            records: PutChunks::default(),
            ids: positions.iter().map(|position| ids[*position]).collect(),
        };
        let items = shards.iter().map(item).collect();
        // A put that will not be sent needs no fence.
        let routed_by = (!with_open).then(|| RoutedBy::of(map));
        // A put without records is a lookup. Its request id is not recorded, and `Closed` means "not found".
        let request = Arc::new(PutRequest { group, request_id: RequestId(0), issued: now, items, routed_by });

        // Its results are acknowledgements, so they need the checks of a put.
        let (reply, _) = put_by_leader(gateway, &request, deadline, 0).await?;

        let mut found = Vec::new();
        for ((shard, positions), results) in shards.into_iter().zip(reply.results) {
            let known = positions.into_iter().zip(results).filter(|(_, result)| *result != RecordResult::Closed);
            found.extend(known.map(|(position, result)| (position, shard, result)));
        }
        Ok::<_, NodeError>(found)
    };

    let look_up_all = || {
        let mut lookups = Vec::new();
        for lookup in plan(&gateway.view, map, records, former, with_open, now) {
            lookups.push(look_up(lookup));
        }
        futures::future::try_join_all(lookups)
    };
    let found = Box::pin(gateway.view.follow_moves(&gateway.env, deadline, look_up_all)).await?;

    let mut found: Vec<Found> = found.into_iter().flatten().collect();
    // One ancestor may report a record as settled while another has its location. The last result counts.
    found.sort_by_key(|(_, _, result)| *result != RecordResult::Settled);
    Ok(found)
}

/// A shard, and the positions of the records that it may have.
type Candidates = (ShardId, Vec<usize>);

/// A hash key under which a record may have been stored.
#[derive(Clone, Copy)]
struct Trail {
    position: usize,
    key: HashKey,
    /// Whether the key is that of the other strategy. If not, the put itself checks the receipts of its open shard.
    is_former: bool,
}

fn has_recent_parents(shard: &Shard, now: Timestamp) -> bool {
    shard.parents.parent().is_some() && shard.opened.plus(IDEMPOTENCE_WINDOW_MAX) >= now
}

/// Follows each record from its open shard through the parents that covered its hash key. Only their groups come
/// from `view`.
fn plan(
    view: &ViewWatch,
    map: &StreamMap,
    records: &[IndexedRecord],
    former: &[HashKey],
    with_open: bool,
    now: Timestamp,
) -> Vec<(GroupId, Vec<Candidates>)> {
    let mut to_visit = BTreeMap::<ShardId, Vec<Trail>>::new();
    for (index, (position, record)) in records.iter().enumerate() {
        let trail = Trail { position: *position, key: record.hash_key, is_former: false };
        to_visit.entry(map.route(trail.key).id).or_default().push(trail);
        if let Some(&key) = former.get(index).filter(|key| **key != trail.key) {
            to_visit.entry(map.route(key).id).or_default().push(Trail { key, is_former: true, ..trail });
        }
    }

    let mut full = Vec::new();
    let mut filling = BTreeMap::<GroupId, (usize, Vec<Candidates>)>::new();
    // Children have higher ids than their parents, so each shard is visited once.
    while let Some((id, records)) = to_visit.pop_last() {
        let shard = map.shard(id).expect("only shards of the map are visited");
        let parents = [shard.parents.parent(), shard.parents.adjacent()];
        let parents = parents.map(|id| map.shard(id?).filter(|_| has_recent_parents(shard, now)));
        for record in &records {
            if let Some(parent) = parents.iter().flatten().find(|parent| parent.range.contains(record.key)) {
                to_visit.entry(parent.id).or_default().push(*record);
            }
        }

        let mut positions: Vec<_> = records
            .iter()
            .filter(|trail| with_open || trail.is_former || !shard.is_open())
            .map(|trail| trail.position)
            .collect();
        // Both trails of a record can lead to one ancestor.
        positions.sort_unstable();
        positions.dedup();
        if !positions.is_empty() {
            let group = view.group_of(ShardKey { stream: map.stream.uid, shard: id }).unwrap_or(shard.group);
            let (count, shards) = filling.entry(group).or_default();
            *count += positions.len();
            shards.push((id, positions));
            if *count >= LOOKUP_RECORDS {
                full.extend(filling.remove_entry(&group));
            }
        }
    }
    full.into_iter().chain(filling).map(|(group, (_, shards))| (group, shards)).collect()
}
