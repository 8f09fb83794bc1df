//! Resets the checkpoints that are ahead of the catalog. A consumer would never read a shard that it has finished and
//! that is open again, and a later reshard reuses the ids of lost shards.

use super::streams::StreamMaps;
use crate::manifest::{self, Streams};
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
    /// The consumer has finished the shard, but the catalog has lost the reshard that closed it.
    Reopened,
    /// The catalog has lost the shard's creation.
    Lost,
}

/// KCL's leases by their table, and by their stream's name if the table has several streams.
type KclTables = BTreeMap<(String, Option<String>), Vec<KclLease>>;

/// The changes to one snapshot.
struct Reset<'a> {
    streams: &'a StreamMaps,
    records: &'a Streams,
    descriptions: Vec<String>,
    /// The places of the rows to remove.
    removed: BTreeSet<usize>,
}

/// Returns a description of each change.
pub(crate) fn reset(snapshot: &mut Snapshot, streams: &StreamMaps, records: &Streams) -> Vec<String> {
    let mut reset = Reset { streams, records, descriptions: Vec::new(), removed: BTreeSet::new() };
    reset.consumer_groups(snapshot);
    for ((table, name), leases) in kcl_tables(snapshot) {
        reset.kcl_table(snapshot, &table, name.as_deref(), leases);
    }

    let rows = std::mem::take(&mut snapshot.rows).into_iter().enumerate();
    snapshot.rows = rows.filter(|(row, _)| !reset.removed.contains(row)).map(|(_, row)| row).collect();
    reset.descriptions
}

fn kcl_tables(snapshot: &Snapshot) -> KclTables {
    let mut tables = KclTables::new();
    for (row, (key, value)) in snapshot.rows.iter().enumerate() {
        let Some(SnapshotRow::Item(table, item)) = SnapshotRow::decode(key, value) else { continue };
        let Some(parsed) = kcl::Lease::parse(&item) else { continue };
        let Some(shard) = parsed.shard() else { continue };
        let name = parsed.stream().map(|stream| stream.name.to_owned());
        tables.entry((table, name)).or_default().push(KclLease { row, shard, item, parsed });
    }
    tables
}

impl Reset<'_> {
    fn consumer_groups(&mut self, snapshot: &mut Snapshot) {
        for (row, (key, value)) in snapshot.rows.iter_mut().enumerate() {
            match SnapshotRow::decode(key, value) {
                // The groups of a lost stream go too. A new stream would get its uid, and with it those groups.
                Some(SnapshotRow::Group(group)) if !self.streams.contains_key(&group.stream) => {
                    snapshot.groups -= 1;
                    self.removed.insert(row);
                }
                Some(SnapshotRow::Lease(group, ..)) if !self.streams.contains_key(&group.stream) => {
                    self.removed.insert(row);
                }
                Some(SnapshotRow::Lease(group, shard, lease)) => {
                    let stream = &*self.streams[&group.stream];
                    let Some(fault) = fault(stream, shard, lease.position == Position::End) else { continue };
                    let owner = format!("consumer group {} of {}", group.name, stream.stream.name);
                    self.descriptions.push(fault.describe(&owner, shard));

                    match fault {
                        Fault::Reopened => {
                            let next = self.last_record(stream, shard).map_or(Counter::ZERO, |last| last.last.next());
                            *value = encode(&Lease { position: Position::Counter(next), ..lease }).into();
                        }
                        Fault::Lost => _ = self.removed.insert(row),
                    }
                }
                Some(SnapshotRow::Group(_) | SnapshotRow::Item(..)) | None => {}
            }
        }
    }

    fn kcl_table(&mut self, snapshot: &mut Snapshot, table: &str, name: Option<&str>, leases: Vec<KclLease>) {
        // A table of one stream does not name it. Of the streams that fit, the one with the fewest faults is assumed.
        let named = self.streams.values().filter(|map| name.is_none_or(|name| name == map.stream.name.as_str()));
        let fitting: Vec<&StreamMap> = named.map(|map| &**map).filter(|stream| fits(&leases, stream)).collect();
        let faults = |stream: &&StreamMap| leases.iter().filter_map(|lease| lease.fault(stream)).count();
        let Some(stream) = fitting.iter().copied().min_by_key(faults) else { return };

        for mut lease in leases {
            let Some(fault) = lease.fault(stream) else { continue };
            self.descriptions.push(fault.describe(&format!("table {table}"), lease.shard));
            let Some(shard) = stream.shard(lease.shard) else {
                self.removed.insert(lease.row);
                continue;
            };

            // If the stream is only a guess, start at the oldest record. Another stream's number would be rejected.
            let last = self.last_record(stream, shard.id).filter(|_| fitting.len() == 1);
            let number = last.map(|last| SequenceNumber::of_record(shard.epoch(), last.last, last.arrival).to_string());
            kcl::reopen(&mut lease.item, number.unwrap_or(kcl::TRIM_HORIZON.to_owned()));
            snapshot.rows[lease.row].1 = encode(&lease.item).into();
        }
    }

    fn last_record(&self, stream: &StreamMap, shard: ShardId) -> Option<manifest::Position> {
        self.records.get(&stream.stream.uid)?.shards.get(&shard).copied()
    }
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
