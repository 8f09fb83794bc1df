//! A store in memory that knows the intact records of each object.

use anabranch_s3::{StoreError, TierRequest, TierStore};
use anabranch_shard::{BuiltObject, ObjectHeader, StoredChunk, counter_after};
use anabranch_types::{Counter, Timestamp};
use bytes::Bytes;
use futures::future::{err, ok};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::ops::Range;

#[derive(Debug, Clone, Copy)]
pub enum Harm {
    Missing,
    Header,
    LastPage,
}

pub struct Object {
    pub header: ObjectHeader,
    bytes: Bytes,
    /// An arrival time identifies a record.
    pub intact: Vec<Timestamp>,
}

fn part(bytes: &Bytes, range: Range<u64>) -> Bytes {
    let within = |offset: u64| bytes.len().min(offset as usize);
    bytes.slice(within(range.start)..within(range.end))
}

impl Object {
    fn new(header: ObjectHeader, bytes: Bytes) -> Self {
        let pages = header.pages().filter_map(|page| page.decode(part(&bytes, page.stored())).ok());
        let intact = Vec::from_iter(pages.flatten()).iter().map(StoredChunk::arrival).collect();
        Object { header, bytes, intact }
    }
}

#[derive(Default)]
pub struct Store(pub Mutex<BTreeMap<String, Object>>);

impl Store {
    pub fn insert(&self, BuiltObject { header, bytes, .. }: BuiltObject) {
        self.0.lock().insert(header.name.key(), Object::new(header, bytes));
    }

    /// Returns the counters of the object, which is `age` places before the last one.
    pub fn harm(&self, age: usize, harm: Harm) -> Option<Range<Counter>> {
        let mut objects = self.0.lock();
        let key = objects.keys().nth_back(age)?.clone();
        let Object { header, mut bytes, .. } = objects.remove(&key)?;
        let counters = counter_after(header.previous)..header.last().counter.next();
        match harm {
            Harm::Missing => return Some(counters),
            Harm::Header => bytes.clear(),
            Harm::LastPage => bytes.truncate(bytes.len().saturating_sub(1)),
        }
        objects.insert(key, Object::new(header, bytes));
        Some(counters)
    }

    /// The keys below `folder`, without that part.
    fn names(&self, folder: &str) -> Vec<String> {
        self.0.lock().keys().filter_map(|key| key.strip_prefix(folder)?.strip_prefix('/')).map(str::to_owned).collect()
    }
}

impl TierStore for Store {
    fn put<'a>(&'a self, _: &'a str, _: Bytes) -> TierRequest<'a, ()> {
        Box::pin(err(StoreError::Failed("only the test adds objects".to_owned())))
    }

    fn get<'a>(&'a self, key: &'a str, range: Range<u64>) -> TierRequest<'a, Option<Bytes>> {
        Box::pin(ok(self.0.lock().get(key).map(|object| part(&object.bytes, range))))
    }

    fn delete<'a>(&'a self, key: &'a str) -> TierRequest<'a, ()> {
        self.0.lock().remove(key);
        Box::pin(ok(()))
    }

    fn list<'a>(&'a self, folder: &'a str) -> TierRequest<'a, Vec<String>> {
        Box::pin(ok(self.names(folder).iter().map(|name| format!("{folder}/{name}")).collect()))
    }

    fn folders<'a>(&'a self, folder: &'a str) -> TierRequest<'a, Vec<String>> {
        Box::pin(ok(self.names(folder).iter().filter_map(|name| Some(name.split_once('/')?.0.to_owned())).collect()))
    }

    fn numbers<'a>(&'a self, folder: &'a str, from: u64) -> TierRequest<'a, Option<Range<u64>>> {
        let mut numbers = Vec::from_iter(self.names(folder).iter().map(|name| name.parse::<u64>().unwrap()));
        numbers.retain(|number| *number >= from);
        Box::pin(ok(numbers.first().zip(numbers.last()).map(|(first, last)| *first..last + 1)))
    }
}
