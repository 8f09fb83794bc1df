//! The shards and records of a fake stream.

use anabranch_types::{Counter, HashKey, HashKeyRange, SequenceNumber, ShardEpoch, ShardId, Timestamp};
use std::collections::BTreeSet;

/// KPL's magic bytes and two more, in base64.
pub const AGGREGATE_PREFIX: &str = "84mawgAA";

#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct Record {
    pub key: String,
    pub base64: String,
}

pub struct Stored {
    pub record: Record,
    pub number: String,
    pub arrival: Timestamp,
}

pub struct Shard {
    pub epoch: ShardEpoch,
    pub range: HashKeyRange,
    pub parents: Vec<usize>,
    pub records: Vec<Stored>,
    pub is_closed: bool,
}

/// A shard's index is the number in its id.
pub struct Stream {
    pub created: Timestamp,
    pub shards: Vec<Shard>,
}

pub fn range(start: u128, end: u128) -> HashKeyRange {
    HashKeyRange::new(HashKey(start), HashKey(end)).unwrap()
}

impl Stream {
    pub fn new(ranges: Vec<HashKeyRange>, created: Timestamp) -> Self {
        let mut stream = Stream { created, shards: Vec::new() };
        for range in ranges {
            stream.add_shard(range, Vec::new());
        }
        stream
    }

    fn add_shard(&mut self, range: HashKeyRange, parents: Vec<usize>) {
        for parent in &parents {
            self.shards[*parent].is_closed = true;
        }
        let epoch = ShardEpoch { created_s: self.created.as_secs(), shard: ShardId(self.shards.len() as u32) };
        self.shards.push(Shard { epoch, range, parents, records: Vec::new(), is_closed: false });
    }

    /// In the order of their hash keys.
    pub fn open_shards(&self) -> Vec<usize> {
        let mut open: Vec<usize> = (0..self.shards.len()).filter(|shard| !self.shards[*shard].is_closed).collect();
        open.sort_by_key(|shard| self.shards[*shard].range.start());
        open
    }

    pub fn open_ranges(&self) -> Vec<HashKeyRange> {
        self.open_shards().into_iter().map(|shard| self.shards[shard].range).collect()
    }

    /// Returns false if the split is invalid.
    pub fn split(&mut self, shard: usize, at: u128) -> bool {
        let parent = self.shards[shard].range;
        if self.shards[shard].is_closed || at <= parent.start().0 || at > parent.end().0 {
            return false;
        }
        self.add_shard(range(parent.start().0, at - 1), vec![shard]);
        self.add_shard(range(at, parent.end().0), vec![shard]);
        true
    }

    /// Returns false unless both shards are open and adjacent.
    pub fn merge(&mut self, left: usize, right: usize) -> bool {
        if !self.open_shards().windows(2).any(|pair| pair == [left, right]) {
            return false;
        }
        let merged = range(self.shards[left].range.start().0, self.shards[right].range.end().0);
        self.add_shard(merged, vec![left, right]);
        true
    }

    /// Returns the record's sequence number.
    pub fn append(&mut self, shard: usize, record: Record, arrival: Timestamp) -> String {
        let shard = &mut self.shards[shard];
        let counter = Counter::new(0, 1, shard.records.len() as u16);
        let number = SequenceNumber::of_record(shard.epoch, counter, arrival).to_string();
        shard.records.push(Stored { record, number: number.clone(), arrival });
        number
    }

    /// Returns how many records it removed.
    pub fn remove_records(&mut self, mut is_unwanted: impl FnMut(&Record) -> bool) -> usize {
        let mut removed = 0;
        for shard in &mut self.shards {
            removed += shard.records.extract_if(.., |stored| is_unwanted(&stored.record)).count();
        }
        removed
    }

    /// One hash key of each part of the key space that has its own lineage.
    pub fn starting_keys(&self) -> BTreeSet<HashKey> {
        self.shards.iter().map(|shard| shard.range.start()).collect()
    }

    /// The shards with records that a consumer of `hash_key` reads, parents first.
    pub fn lineage(&self, hash_key: HashKey) -> Vec<(HashKeyRange, Vec<Record>)> {
        let shards = self.shards.iter().filter(|shard| shard.range.contains(hash_key) && !shard.records.is_empty());
        shards.map(|shard| (shard.range, shard.records.iter().map(|stored| stored.record.clone()).collect())).collect()
    }
}
