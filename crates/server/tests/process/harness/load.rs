//! Concurrent puts, and a ledger of the acknowledged records.
//!
//! Every value is sent only once, so a record that is read twice was written twice.

use super::client::Client;
use super::node::Node;
use super::streams::{self, ReadRecord};
use serde_json::{Value, json};
use std::collections::{HashMap, HashSet};
use std::io;
use std::net::SocketAddr;

/// Where a record was acknowledged: its shard and its sequence number.
pub type Position = (String, String);

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PutRecord {
    pub key: String,
    /// The writer, the key and a per-key counter, then padding.
    pub data: Vec<u8>,
}

/// The records acknowledged so far.
#[derive(Debug, Default)]
pub struct Ledger {
    acknowledged: HashMap<Position, PutRecord>,
    /// The number of records with an unknown outcome.
    unknown: usize,
}

/// The puts of one connection. Each call puts one record for each of the writer's keys.
pub struct Writer {
    name: usize,
    keys: usize,
    data_bytes: usize,
    calls: usize,
}

/// The outcome of one call.
#[derive(Debug)]
pub enum Outcome {
    Acknowledged,
    /// The node rejected the whole call with this status and code.
    Rejected(u16, String),
    /// Some records failed, with these codes.
    Partly(Vec<String>),
}

impl Writer {
    /// Creates a writer with a unique `name`. Its records have at least `data_bytes` bytes.
    pub fn new(name: usize, keys: usize, data_bytes: usize) -> Self {
        Writer { name, keys, data_bytes, calls: 0 }
    }

    /// Makes one PutRecords call and enters the acknowledged records in `ledger`.
    ///
    /// # Errors
    /// The connection broke. The ledger counts the records as unknown.
    pub fn put(&mut self, client: &mut Client, stream: &str, ledger: &mut Ledger) -> io::Result<Outcome> {
        let records: Vec<PutRecord> = (0..self.keys).map(|key| self.record(key)).collect();
        self.calls += 1;
        let encoded = |record: &PutRecord| {
            let data = base64_simd::STANDARD.encode_to_string(&record.data);
            json!({"Data": data, "PartitionKey": record.key})
        };
        let request: Vec<Value> = records.iter().map(encoded).collect();
        ledger.unknown += records.len();
        let response = client.call("PutRecords", &json!({"StreamName": stream, "Records": request}))?;
        if response.status != 200 {
            return Ok(Outcome::Rejected(response.status, response.code()));
        }
        let response = response.json();
        let results = response["Records"].as_array().expect("Records is a list");
        assert_eq!(results.len(), records.len(), "one result for each record");
        let mut rejected = Vec::new();
        for (record, response) in records.into_iter().zip(results) {
            match (response["ShardId"].as_str(), response["SequenceNumber"].as_str()) {
                (Some(shard), Some(number)) => ledger.enter((shard.to_owned(), number.to_owned()), record),
                _ => {
                    rejected.push(response["ErrorCode"].as_str().expect("a failed record has an error code").to_owned())
                }
            }
        }
        Ok(if rejected.is_empty() { Outcome::Acknowledged } else { Outcome::Partly(rejected) })
    }

    fn record(&self, key: usize) -> PutRecord {
        let key = format!("{}-{key}", self.name);
        let mut data = format!("{key}/{:08}/", self.calls).into_bytes();
        data.resize(self.data_bytes.max(data.len()), b'.');
        PutRecord { key, data }
    }
}

impl Ledger {
    fn enter(&mut self, position: Position, record: PutRecord) {
        self.unknown -= 1;
        let earlier = self.acknowledged.insert(position.clone(), record);
        assert_eq!(earlier, None, "{position:?} was acknowledged twice (I3)");
    }

    /// Acknowledged records.
    pub fn len(&self) -> usize {
        self.acknowledged.len()
    }

    pub fn unknown(&self) -> usize {
        self.unknown
    }

    /// Adds the entries of another ledger.
    pub fn merge(&mut self, other: Ledger) {
        self.unknown += other.unknown + other.len();
        for (position, record) in other.acknowledged {
            self.enter(position, record);
        }
    }

    /// Reads the whole stream and returns its record count. Checks that each acknowledged record appears once,
    /// unchanged and at its position, that sequence numbers increase, and that each key keeps its order (I1 to I4).
    pub fn check(&self, node: &Node, stream: &str) -> usize {
        let mut client = node.client();
        let (mut found, mut read, mut values) = (0, 0, HashSet::new());
        for shard in streams::shards(&mut client, stream) {
            let records = streams::read_all(&mut client, stream, &shard.id);
            check_order(&records);
            read += records.len();
            for record in records {
                let put = PutRecord { key: record.partition_key, data: record.data };
                assert!(values.insert(put.data.clone()), "{put:?} was read twice");
                let position = (shard.id.clone(), record.sequence_number);
                if let Some(acknowledged) = self.acknowledged.get(&position) {
                    assert_eq!(&put, acknowledged, "another record is at {position:?} (I2)");
                    found += 1;
                }
            }
        }
        assert_eq!(found, self.len(), "acknowledged records that were not read (I1)");
        assert!(read <= self.len() + self.unknown, "{read} read, {} + {} put", self.len(), self.unknown);
        read
    }
}

fn check_order(records: &[ReadRecord]) {
    let number = |record: &ReadRecord| (record.sequence_number.len(), record.sequence_number.clone());
    let mut newest: HashMap<&str, &[u8]> = HashMap::new();
    for pair in records.windows(2) {
        assert!(number(&pair[0]) < number(&pair[1]), "numbers rise (I3)");
    }
    for record in records {
        // The counter has a fixed width, so byte order is put order.
        let earlier = newest.insert(&record.partition_key, &record.data);
        let is_later = earlier.is_none_or(|earlier| earlier < record.data.as_slice());
        assert!(is_later, "key {} is out of order (I4)", record.partition_key);
    }
}

/// Runs `writers` concurrently, each on its own connection, until `keep_going` returns false or the connection breaks.
/// Returns the acknowledged records.
pub fn run(
    address: SocketAddr,
    stream: &str,
    writers: &mut [Writer],
    keep_going: impl Fn(&Outcome) -> bool + Sync,
) -> Ledger {
    let write = |writer: &mut Writer| {
        let (mut client, mut ledger) = (Client::new(address), Ledger::default());
        while writer.put(&mut client, stream, &mut ledger).is_ok_and(|outcome| keep_going(&outcome)) {}
        ledger
    };
    let mut all = Ledger::default();
    std::thread::scope(|scope| {
        let running: Vec<_> = writers.iter_mut().map(|writer| scope.spawn(|| write(writer))).collect();
        for ledger in running {
            all.merge(ledger.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic)));
        }
    });
    all
}
