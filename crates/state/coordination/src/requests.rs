//! The replies to recent requests, so that a retry is not applied twice (I12).

use crate::message::{DecodeError, Reply, decode, encode};
use anabranch_table::RowChange;
use bytes::Bytes;
use std::collections::{BTreeMap, VecDeque};

/// The memory that the table may use. Part of the state machine: changing it needs a new entry version.
const BYTES_MAX: usize = 16 << 20;
/// The memory of one request in addition to its row.
const OVERHEAD_BYTES: usize = 128;

/// The most recent requests, numbered from 1 without gaps. The newest one is always kept.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Requests {
    /// The number of the newest forgotten request.
    forgotten: u64,
    /// Each request's id, and its row: the encoded id and reply.
    rows: VecDeque<(u128, Bytes)>,
    numbers: BTreeMap<u128, u64>,
    bytes: usize,
    /// The XOR of the ids in `rows`.
    ids: u128,
}

impl Requests {
    /// The number of the newest request.
    pub fn sequence(&self) -> u64 {
        self.forgotten + self.rows.len() as u64
    }

    /// Leaves out the replies, whose texts can differ between versions.
    pub fn digest(&self) -> u64 {
        ((self.ids >> 64) as u64 ^ self.ids as u64).wrapping_add(self.sequence())
    }

    /// Whether every request after number `after` is still known.
    pub fn covers(&self, after: u64) -> bool {
        after >= self.forgotten
    }

    pub fn reply_to(&self, id: u128) -> Option<Reply> {
        let (_, row) = &self.rows[(self.numbers.get(&id)? - self.forgotten - 1) as usize];
        Some(decode::<(u128, Reply)>(row).expect("rows are checked when they are loaded").1)
    }

    pub fn record(&mut self, id: u128, reply: &Reply, changes: &mut Vec<RowChange>) {
        // A copy drops the encoder's spare capacity.
        let row = Bytes::copy_from_slice(&encode(&(id, reply)));
        changes.push(((self.sequence() + 1).to_be_bytes().into(), Some(row.to_vec())));
        self.push(id, row);
        while self.bytes > BYTES_MAX && self.rows.len() > 1 {
            let (id, row) = self.rows.pop_front().expect("the table is not empty");
            self.numbers.remove(&id);
            self.ids ^= id;
            self.bytes -= row.len() + OVERHEAD_BYTES;
            self.forgotten += 1;
            changes.push((self.forgotten.to_be_bytes().into(), None));
        }
        debug_assert_eq!(self.numbers.len(), self.rows.len(), "each request is recorded once (I12)");
    }

    fn push(&mut self, id: u128, row: Bytes) {
        self.bytes += row.len() + OVERHEAD_BYTES;
        self.rows.push_back((id, row));
        self.ids ^= id;
        self.numbers.insert(id, self.sequence());
    }

    pub fn load_row(&mut self, key: &[u8], row: &[u8]) -> Result<(), DecodeError> {
        let previous = key.try_into().ok().and_then(|key| u64::from_be_bytes(key).checked_sub(1));
        let (id, _): (u128, Reply) = decode(row)?;
        match previous {
            Some(previous) if self.rows.is_empty() => self.forgotten = previous,
            Some(previous) if previous == self.sequence() && !self.numbers.contains_key(&id) => {}
            _ => {
                return Err(DecodeError(format!("request row {key:02x?} does not follow request {}", self.sequence())));
            }
        }
        self.push(id, Bytes::copy_from_slice(row));
        Ok(())
    }

    pub fn rows(&self) -> impl Iterator<Item = (Vec<u8>, Vec<u8>)> {
        (self.forgotten + 1..).zip(&self.rows).map(|(number, (_, row))| (number.to_be_bytes().into(), row.to_vec()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Three of these requests fill the table.
    fn after(ids: [u128; 5]) -> Requests {
        let mut requests = Requests::default();
        for id in ids {
            requests.record(id, &Reply::NotImported("x".repeat(BYTES_MAX / 4)), &mut Vec::new());
        }
        requests
    }

    #[test]
    fn the_digest_shows_another_request_and_survives_a_restart() {
        let requests = after([1, 2, 3, 4, 5]);
        assert_ne!(requests.digest(), after([1, 2, 3, 9, 5]).digest());
        let mut loaded = Requests::default();
        requests.rows().for_each(|(key, row)| loaded.load_row(&key, &row).expect("its own row"));
        assert_eq!((loaded.forgotten, loaded.digest()), (2, requests.digest()));
    }
}
