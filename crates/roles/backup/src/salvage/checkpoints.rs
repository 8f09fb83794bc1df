//! Resets the checkpoints that are ahead of the catalog. A consumer would never read a shard that it has finished and
//! that is open again, and a later reshard reuses the ids of lost shards.

use super::streams::StreamMaps;
use crate::manifest::Streams;
use anabranch_catalog::StreamMap;
use anabranch_coordination::{Snapshot, SnapshotRow, encode};
use anabranch_lease::{Lease, Position};
use anabranch_table::{Item, kcl};
use anabranch_types::{Counter, SequenceNumber, ShardId};
use std::collections::{BTreeMap, BTreeSet};

/// An item of a lease table of KCL.
struct KclLease {
    /// Its place among the rows.
    row: usize,
    shard: ShardId,
    item: Item,
    parsed: kcl::Lease,
}

#[derive(Clone, Copy)]
enum Fault {
    Reopened,
    Lost,
}

/// Returns a description of each change.
pub(crate) fn reset(snapshot: &mut Snapshot, streams: &StreamMaps, records: &Streams) -> Vec<String> {
    let last = |stream: &StreamMap, shard| records.get(&stream.stream.uid)?.shards.get(&shard).copied();
    let (mut changes, mut removed) = (Vec::new(), BTreeSet::new());
    // By table, and by stream if the table has several.
    let mut tables: BTreeMap<(String, Option<String>), Vec<KclLease>> = BTreeMap::new();
    for (row, (key, value)) in snapshot.rows.iter_mut().enumerate() {
        match SnapshotRow::decode(key, value) {
            // A new stream would get the uid, and with it the group.
            Some(SnapshotRow::Group(group)) if !streams.contains_key(&group.stream) => {
                snapshot.groups -= 1;
                removed.insert(row);
            }
            Some(SnapshotRow::Lease(group, ..)) if !streams.contains_key(&group.stream) => _ = removed.insert(row),
            Some(SnapshotRow::Lease(group, shard, lease)) => {
                let stream = &*streams[&group.stream];
                let Some(fault) = fault(stream, shard, lease.position == Position::End) else { continue };
                changes
                    .push(fault.describe(&format!("consumer group {} of {}", group.name, stream.stream.name), shard));
                let position = Position::Counter(last(stream, shard).map_or(Counter::ZERO, |last| last.last.next()));
                match fault {
                    Fault::Reopened => *value = encode(&Lease { position, ..lease }).into(),
                    Fault::Lost => _ = removed.insert(row),
                }
            }
            Some(SnapshotRow::Item(table, item)) => {
                let Some(parsed) = kcl::Lease::parse(&item) else { continue };
                let Some(shard) = parsed.shard() else { continue };
                let name = parsed.stream().map(|stream| stream.name.to_owned());
                tables.entry((table, name)).or_default().push(KclLease { row, shard, item, parsed });
            }
            Some(SnapshotRow::Group(_)) | None => {}
        }
    }
    for ((table, name), leases) in tables {
        // A table of one stream does not name it. Of the streams that fit, the one with the fewest faults is assumed.
        let named =
            streams.values().filter(|map| name.as_ref().is_none_or(|name| *name == map.stream.name.to_string()));
        let fitting: Vec<&StreamMap> = named.map(|map| &**map).filter(|stream| fits(&leases, stream)).collect();
        let faults = |stream: &&StreamMap| leases.iter().filter_map(|lease| lease.fault(stream)).count();
        let Some(stream) = fitting.iter().copied().min_by_key(faults) else { continue };
        for mut lease in leases {
            let Some(fault) = lease.fault(stream) else { continue };
            changes.push(fault.describe(&format!("table {table}"), lease.shard));
            let Some(shard) = stream.shard(lease.shard) else {
                removed.insert(lease.row);
                continue;
            };
            // The number of another stream's record would be rejected.
            let last = last(stream, shard.id).filter(|_| fitting.len() == 1);
            let number = last.map(|last| SequenceNumber::of_record(shard.epoch(), last.last, last.arrival).to_string());
            kcl::reopen(&mut lease.item, number.unwrap_or(kcl::TRIM_HORIZON.to_owned()));
            snapshot.rows[lease.row].1 = encode(&lease.item).into();
        }
    }
    let rows = std::mem::take(&mut snapshot.rows).into_iter().enumerate();
    snapshot.rows = rows.filter(|(row, _)| !removed.contains(row)).map(|(_, row)| row).collect();
    changes
}

fn fault(stream: &StreamMap, shard: ShardId, is_finished: bool) -> Option<Fault> {
    match stream.shard(shard) {
        Some(shard) => (is_finished && shard.is_open()).then_some(Fault::Reopened),
        None => (shard >= stream.stream.next_shard).then_some(Fault::Lost),
    }
}

/// Whether the stream has one of the leases' shards, and contradicts none of them.
fn fits(leases: &[KclLease], stream: &StreamMap) -> bool {
    let mut known = leases.iter().filter_map(|lease| Some((&lease.parsed, stream.shard(lease.shard)?))).peekable();
    known.peek().is_some() && known.all(|(lease, shard)| lease.fits(shard.epoch(), shard.range))
}

impl KclLease {
    fn fault(&self, stream: &StreamMap) -> Option<Fault> {
        fault(stream, self.shard, self.parsed.checkpoint == kcl::SHARD_END)
    }
}

impl Fault {
    fn describe(self, owner: &str, shard: ShardId) -> String {
        match self {
            Fault::Reopened => format!("{owner}: {shard} was finished, and is open again"),
            Fault::Lost => format!("{owner}: {shard} is not in the catalog, and its lease is removed"),
        }
    }
}
