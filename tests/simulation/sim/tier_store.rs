//! The contents of the tier's store, which loses and damages objects, and the check that this costs no record.
//!
//! An object is damaged only right after the first read that follows its first put. No upload ends before that read, so
//! the damage always precedes the check of a release. Later damage could destroy the only copy.

use anabranch_shard::{ObjectHeader, ObjectName, Shard, counter_after};
use anabranch_types::{ClusterId, Counter, ShardId, StreamUid};
use bytes::Bytes;
use parking_lot::Mutex;
use rand::RngExt;
use rand::rngs::StdRng;
use rand::seq::IndexedRandom;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

const DAMAGE_ONE_IN: u32 = 20;
/// The same for the object after a bad one.
const FURTHER_DAMAGE_ONE_IN: u32 = 2;

/// A process runs one seed, so it has one store.
pub static STORE: Mutex<Contents> = Mutex::new(Contents {
    damages: None,
    bodies: BTreeMap::new(),
    unread: BTreeSet::new(),
    bad: BTreeMap::new(),
    released_below: BTreeMap::new(),
});

pub struct Contents {
    /// Set while new objects can be damaged.
    pub damages: Option<StdRng>,
    bodies: BTreeMap<String, Bytes>,
    /// The objects that were put once, and never read.
    unread: BTreeSet<ObjectName>,
    bad: BTreeMap<ObjectName, BadObject>,
    /// As last observed, for the shards without a trim. An erasure reads released records too.
    released_below: BTreeMap<(StreamUid, ShardId), Counter>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Damage {
    Missing,
    HeaderBit,
    PageBit,
    Truncated,
    /// Every read fails until the next put.
    Failing,
}

impl Damage {
    const ALL: [Damage; 5] = [Damage::Missing, Damage::HeaderBit, Damage::PageBit, Damage::Truncated, Damage::Failing];
}

struct BadObject {
    damage: Damage,
    /// The records that the store cannot return because of it.
    counters: Range<Counter>,
}

impl Contents {
    pub fn put(&mut self, key: &str, body: &Bytes) {
        let earlier = self.bodies.insert(key.to_owned(), body.clone());
        let Some(name) = name_of(key) else { return };
        let was_bad = self.bad.remove(&name).is_some();
        self.unread.remove(&name);
        match earlier {
            _ if was_bad => {}
            None => self.unread.extend([name]),
            Some(earlier) if earlier == *body => tracing::info!(key, "an upload to the tier was repeated"),
            Some(_) => {}
        }
        // A repair can move the records of later objects into this one.
        let end = ObjectHeader::decode(name, body).expect("a node puts valid objects").last().counter.next();
        for (_, later) in self.bad.range_mut(name..ObjectName { number: u64::MAX, ..name }) {
            later.counters.start = later.counters.start.max(end);
        }
    }

    pub fn get(&mut self, key: &str, range: Range<u64>) -> Result<Option<Bytes>, String> {
        let Some(body) = self.bodies.get(key).cloned() else { return Ok(None) };
        if let Some(name) = name_of(key) {
            if self.damage_of(name) == Some(Damage::Failing) {
                return Err("500 Internal Server Error".to_owned());
            }
            // A header and the read-back of a small object start at 0.
            if range.start > 0 && self.is_released(name, &body) {
                tracing::info!(key, "a released page is read from the tier");
            }
            if self.unread.remove(&name) {
                self.damage_by_chance(name, &body);
            }
        }
        let within = |offset: u64| body.len().min(offset as usize);
        Ok(Some(body.slice(within(range.start)..within(range.end))))
    }

    pub fn delete(&mut self, key: &str) {
        self.bodies.remove(key);
        if let Some(name) = name_of(key) {
            self.bad.remove(&name);
        }
    }

    pub fn list(&self, folder: &str) -> Vec<String> {
        let prefix = format!("{folder}/");
        self.bodies.keys().filter(|key| key.starts_with(&prefix)).cloned().collect()
    }

    /// Reports a bad object of which a replica has released a visible record.
    pub fn observe(&mut self, shard: &Shard) -> Option<String> {
        let released_below = counter_after(shard.released());
        let untrimmed = if shard.kept_from() == Counter::ZERO { released_below } else { Counter::ZERO };
        self.released_below.insert((shard.stream, shard.epoch.shard), untrimmed);
        let name = self.bad_object_below(shard, released_below)?;
        let damage = self.damage_of(name)?;
        Some(format!("records were released although {} was bad before their check: {damage:?}", name.key()))
    }

    /// The first bad object with a visible record of `shard` below `end`. No record of a run expires.
    pub fn bad_object_below(&self, shard: &Shard, end: Counter) -> Option<ObjectName> {
        let mut own =
            self.bad.iter().filter(|(name, _)| name.stream == shard.stream && name.shard == shard.epoch.shard);
        let found = own.find(|(_, bad)| bad.counters.start.max(shard.kept_from()) < bad.counters.end.min(end));
        found.map(|(name, _)| *name)
    }

    fn damage_of(&self, name: ObjectName) -> Option<Damage> {
        self.bad.get(&name).map(|bad| bad.damage)
    }

    fn is_released(&self, name: ObjectName, body: &[u8]) -> bool {
        let below = self.released_below.get(&(name.stream, name.shard)).copied().unwrap_or_default();
        ObjectHeader::decode(name, body).is_ok_and(|header| header.last().counter < below)
    }

    fn damage_by_chance(&mut self, name: ObjectName, body: &[u8]) {
        let previous = name.number.checked_sub(1).and_then(|number| self.damage_of(ObjectName { number, ..name }));
        let Some(rng) = &mut self.damages else { return };
        if !rng.random_ratio(1, if previous.is_some() { FURTHER_DAMAGE_ONE_IN } else { DAMAGE_ONE_IN }) {
            return;
        }
        let damage = match *Damage::ALL.choose(rng).expect("there are kinds") {
            // If all objects of a shard fail, a leader takes that for an outage, and waits for its end.
            Damage::Failing if previous == Some(Damage::Failing) => Damage::Missing,
            damage => damage,
        };
        let header = ObjectHeader::decode(name, body).expect("it is still intact");
        let header_bytes = header.pages().next().expect("an object has a page").stored().start as usize;
        let at = match damage {
            Damage::Missing | Damage::Failing => 0,
            Damage::PageBit if header_bytes < body.len() => rng.random_range(header_bytes..body.len()),
            Damage::HeaderBit | Damage::PageBit => rng.random_range(0..header_bytes),
            Damage::Truncated => rng.random_range(0..body.len()),
        };
        let all = counter_after(header.previous)..header.last().counter.next();
        let page = header.pages().find(|page| page.stored().contains(&(at as u64)));
        let mut counters = page.map_or(all.clone(), |page| page.counters());
        let mut bytes = body.to_vec();
        match damage {
            Damage::Missing | Damage::Failing => {}
            Damage::HeaderBit | Damage::PageBit => bytes[at] ^= 1_u8 << rng.random_range(0..u8::BITS),
            Damage::Truncated => {
                bytes.truncate(at);
                counters.end = all.end;
            }
        }

        let key = name.key();
        tracing::info!(%key, ?damage, follows_another = previous.is_some(), "the store damages an object");
        self.bad.insert(name, BadObject { damage, counters });
        if damage == Damage::Missing {
            self.bodies.remove(&key);
        } else {
            self.bodies.insert(key, Bytes::from(bytes));
        }
    }
}

/// `None` for a marker or a note.
fn name_of(key: &str) -> Option<ObjectName> {
    let mut parts = key.split('/');
    Some(ObjectName {
        cluster: ClusterId(u128::from_str_radix(parts.next()?, 16).ok()?),
        stream: StreamUid(parts.next()?.parse().ok()?),
        shard: ShardId(parts.next()?.parse().ok()?),
        generation: parts.next()?.parse().ok()?,
        number: parts.next()?.parse().ok()?,
    })
}
