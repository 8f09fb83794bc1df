//! The Kinesis operations that the mirror calls, on one stream. A seed chooses among the responses that they may give.

use crate::stream::{Record, Stream};
use anabranch_runtime::{Random, SeededRandom};
use anabranch_types::{HashKey, HashKeyRange, SequenceNumber, Timestamp};
use serde_json::{Value, json};
use std::collections::{HashMap, HashSet};
use std::num::NonZeroU32;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

pub const THROTTLED: &str = "ProvisionedThroughputExceededException";
const IN_USE: &str = "ResourceInUseException";
const INVALID: &str = "InvalidArgumentException";
const SHARDS_PER_PAGE: usize = 8;

/// A response, or an error code.
type Outcome = Result<Value, &'static str>;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Vendor {
    /// Stores a prefix of a call, in order, and deduplicates a resent call.
    Anabranch,
    /// Stores any subset of a call, in any order. Reads can be empty before the tip, or lack their iterator.
    Aws,
}

pub struct Kinesis {
    pub vendor: Vendor,
    pub stream: Option<Stream>,
    random: SeededRandom,
    tags: Vec<Value>,
    /// How many more descriptions report that the stream is updating.
    updating: u64,
    /// The results of the stored records, by the invocation id and the body of their call.
    receipts: HashMap<String, Vec<Value>>,
    /// The iterators that have got a page without a next one. A second such page is always true.
    unfinished: HashSet<String>,
    clock_offset: Duration,
    /// The arrival time of the last put. The paused clock skips the pause that separates two puts.
    arrival_ms: u64,
}

fn shard_id(shard: usize) -> String {
    format!("shardId-{shard:012}")
}

fn shard_index(id: &Value) -> usize {
    text(id).strip_prefix("shardId-").unwrap().parse().unwrap()
}

fn text(value: &Value) -> &str {
    value.as_str().unwrap()
}

fn seconds(time: Timestamp) -> f64 {
    time.as_millis() as f64 / 1000.0
}

impl Kinesis {
    pub fn new(vendor: Vendor, seed: u64) -> Self {
        Kinesis {
            vendor,
            stream: None,
            random: SeededRandom::new(seed),
            tags: Vec::new(),
            updating: 0,
            receipts: HashMap::new(),
            unfinished: HashSet::new(),
            clock_offset: Duration::ZERO,
            arrival_ms: 0,
        }
    }

    pub fn below(&self, bound: u64) -> u64 {
        self.random.u64() % bound
    }

    pub fn now(&self) -> Timestamp {
        let since_epoch = SystemTime::now().duration_since(UNIX_EPOCH).unwrap() + self.clock_offset;
        Timestamp::from_millis(since_epoch.as_millis() as u64)
    }

    /// The mirror follows this clock through the `Date` header.
    pub fn pass_deduplication_window(&mut self) {
        self.clock_offset += Duration::from_secs(125);
        self.receipts.clear();
    }

    pub fn stream(&mut self) -> &mut Stream {
        self.stream.as_mut().unwrap()
    }

    pub fn call(&mut self, operation: &str, request: &Value, invocation: Option<&str>) -> Outcome {
        match operation {
            "CreateStream" => self.create(request),
            _ if self.stream.is_none() => Err("ResourceNotFoundException"),
            "DescribeStreamSummary" => Ok(self.describe()),
            "ListShards" => Ok(self.list_shards(request)),
            "ListTagsForStream" => Ok(json!({"Tags": self.tags, "HasMoreTags": false})),
            "AddTagsToStream" => Ok(self.add_tags(request)),
            "SplitShard" | "MergeShards" => self.reshard(request),
            "GetShardIterator" => self.iterator(request),
            "GetRecords" => self.get_records(request),
            "PutRecords" => {
                self.arrival_ms = self.now().as_millis().max(self.arrival_ms + 1);
                let results = match self.vendor {
                    Vendor::Anabranch => self.put_prefix(request, invocation),
                    Vendor::Aws => self.put_subset(request),
                };
                Ok(json!({"Records": results}))
            }
            _ => Err("UnknownOperationException"),
        }
    }

    fn create(&mut self, request: &Value) -> Outcome {
        if self.stream.is_some() {
            return Err(IN_USE);
        }
        let count = NonZeroU32::new(request["ShardCount"].as_u64().unwrap() as u32).unwrap();
        self.stream = Some(Stream::new(HashKeyRange::tiles(count), self.now()));
        self.updating = self.below(3);
        Ok(json!({}))
    }

    fn describe(&mut self) -> Value {
        let status = if self.updating > 0 { "UPDATING" } else { "ACTIVE" };
        self.updating = self.updating.saturating_sub(1);
        let created = seconds(self.stream().created);
        json!({"StreamDescriptionSummary": {
            "StreamStatus": status, "StreamCreationTimestamp": created, "RetentionPeriodHours": 24,
        }})
    }

    fn list_shards(&mut self, request: &Value) -> Value {
        let first: usize = request["NextToken"].as_str().map_or(0, |token| token.parse().unwrap());
        let now = self.now();
        let shards = &self.stream().shards;
        let mut page = Vec::new();
        for (index, shard) in shards.iter().enumerate().skip(first).take(SHARDS_PER_PAGE) {
            let ending = shard.is_closed.then(|| SequenceNumber::ending(shard.epoch, now).to_string());
            page.push(json!({
                "ShardId": shard_id(index),
                "ParentShardId": shard.parents.first().copied().map(shard_id),
                "AdjacentParentShardId": shard.parents.get(1).copied().map(shard_id),
                "HashKeyRange": {
                    "StartingHashKey": shard.range.start().to_string(),
                    "EndingHashKey": shard.range.end().to_string(),
                },
                "SequenceNumberRange": {"EndingSequenceNumber": ending},
            }));
        }
        let next = first + page.len();
        let token = (next < shards.len()).then(|| next.to_string());
        json!({"Shards": page, "NextToken": token})
    }

    fn add_tags(&mut self, request: &Value) -> Value {
        for (key, value) in request["Tags"].as_object().unwrap() {
            self.tags.retain(|tag| text(&tag["Key"]) != key.as_str());
            self.tags.push(json!({"Key": key, "Value": value}));
        }
        json!({})
    }

    fn reshard(&mut self, request: &Value) -> Outcome {
        if self.updating > 0 {
            return Err(IN_USE);
        }
        let stream = self.stream();
        let is_valid = match request["NewStartingHashKey"].as_str() {
            Some(at) => stream.split(shard_index(&request["ShardToSplit"]), at.parse().unwrap()),
            None => stream.merge(shard_index(&request["ShardToMerge"]), shard_index(&request["AdjacentShardToMerge"])),
        };
        if !is_valid {
            return Err(INVALID);
        }
        self.updating = self.below(3);
        Ok(json!({}))
    }

    fn iterator(&mut self, request: &Value) -> Outcome {
        let shard = shard_index(&request["ShardId"]);
        let records = &self.stream().shards[shard].records;
        let number = request["StartingSequenceNumber"].as_str();
        let numbered = records.iter().position(|stored| Some(stored.number.as_str()) == number).ok_or(INVALID);
        let position = match text(&request["ShardIteratorType"]) {
            "TRIM_HORIZON" => 0,
            "AT_SEQUENCE_NUMBER" => numbered?,
            "AFTER_SEQUENCE_NUMBER" => numbered? + 1,
            "AT_TIMESTAMP" => {
                let time = request["Timestamp"].as_f64().unwrap();
                records.partition_point(|stored| seconds(stored.arrival) < time)
            }
            _ => return Err(INVALID),
        };
        Ok(json!({"ShardIterator": format!("{shard}/{position}")}))
    }

    fn get_records(&mut self, request: &Value) -> Outcome {
        if self.below(30) == 0 {
            return Err("ExpiredIteratorException");
        }
        let (index, position) = text(&request["ShardIterator"]).split_once('/').unwrap();
        let position: usize = position.parse().unwrap();
        let is_empty = self.vendor == Vendor::Aws && self.below(8) == 0;
        let limit = if is_empty { 0 } else { request["Limit"].as_u64().unwrap().min(1 + self.below(30)) as usize };
        let now = self.now();
        let shard = &self.stream().shards[index.parse::<usize>().unwrap()];
        let mut page = Vec::new();
        for stored in shard.records[position..].iter().take(limit) {
            page.push(json!({
                "SequenceNumber": stored.number,
                "ApproximateArrivalTimestamp": seconds(stored.arrival),
                "PartitionKey": stored.record.key,
                "Data": stored.record.base64,
            }));
        }
        let next = position + page.len();
        let unread = shard.records.get(next);
        let behind_ms = unread.map_or(0, |unread| now.as_millis().saturating_sub(unread.arrival.as_millis()).max(1));
        let is_end = unread.is_none() && shard.is_closed;
        let may_end = is_end || (self.vendor == Vendor::Aws && self.below(10) == 0);
        let is_first = may_end && self.unfinished.insert(format!("{index}/{position}"));
        let iterator = (!is_end && !is_first).then(|| format!("{index}/{next}"));
        Ok(json!({"Records": page, "MillisBehindLatest": behind_ms, "NextShardIterator": iterator}))
    }

    fn put_prefix(&mut self, request: &Value, invocation: Option<&str>) -> Vec<Value> {
        let entries = request["Records"].as_array().unwrap();
        let call = invocation.map(|id| format!("{id} {request}"));
        let mut results = call.as_ref().and_then(|call| self.receipts.remove(call)).unwrap_or_default();
        while results.len() < entries.len() && self.below(8) != 0 {
            results.push(self.store(&entries[results.len()]));
        }
        self.receipts.extend(call.map(|call| (call, results.clone())));
        results.resize(entries.len(), json!({"ErrorCode": THROTTLED}));
        results
    }

    fn put_subset(&mut self, request: &Value) -> Vec<Value> {
        let entries = request["Records"].as_array().unwrap();
        let mut order: Vec<usize> = (0..entries.len()).collect();
        order.sort_by_cached_key(|_| self.random.u64());
        let mut results = vec![json!({"ErrorCode": THROTTLED}); entries.len()];
        for at in order {
            if self.below(6) != 0 {
                results[at] = self.store(&entries[at]);
            }
            // The record may have been stored.
            if self.below(30) == 0 {
                results[at] = json!({"ErrorCode": "InternalFailure"});
            }
        }
        results
    }

    fn store(&mut self, entry: &Value) -> Value {
        let hash_key = HashKey(text(&entry["ExplicitHashKey"]).parse().unwrap());
        let record = Record { key: text(&entry["PartitionKey"]).to_owned(), base64: text(&entry["Data"]).to_owned() };
        let now = Timestamp::from_millis(self.arrival_ms);
        let stream = self.stream();
        let shard = stream.shards.iter().position(|shard| !shard.is_closed && shard.range.contains(hash_key)).unwrap();
        let number = stream.append(shard, record, now);
        json!({"ShardId": shard_id(shard), "SequenceNumber": number})
    }
}
