//! The deduplication table: applied requests and their outcomes, so that a retry changes nothing (I12).
//!
//! ```text
//! row of one Put: version u8 = 1 | entry time ms u48 | requests
//! request: id u128 | issued ms u48 | outcome length varint | outcome (see put_outcome.rs)
//! ```
//!
//! The table is bounded by count, bytes and age. Evicting a request raises a floor to its issue time. A request issued
//! at or before the floor is rejected, because it might have been evicted.

use crate::codec::{Malformed, Reader, Writer};
use crate::command::put_outcome::RequestOutcome;
use crate::effects::{Effects, Mutation};
use crate::group_state::policy::Policy;
use crate::group_state::row_key::RowKey;
use anabranch_types::{RequestId, Timestamp};
use bytes::{BufMut, Bytes};
use std::collections::{BTreeMap, VecDeque};

pub(crate) const REQUESTS_ROW_VERSION: u8 = 1;
/// Requests from the last tenth of the window may exceed the policy's bounds by the factor [`YOUNG_TIMES`]. Evicting
/// them would raise the floor enough to reject a gateway whose clock is slightly behind. Apply depends on both values,
/// as on [`DELETE_SPAN`].
const YOUNG_PART: u32 = 10;
const YOUNG_TIMES: u64 = 4;
/// Evicted rows are deleted together once they span this many entries. Apply depends on this value, so changing it
/// needs a new command version.
const DELETE_SPAN: u64 = 1024;

#[derive(Debug, Clone)]
struct Row {
    log_index: u64,
    entered: Timestamp,
    value: Bytes,
}

struct RecordedRequest {
    id: RequestId,
    issued: Timestamp,
    outcome: Bytes,
}

#[derive(Debug, Clone, Default)]
pub(crate) struct RequestTable {
    /// By log index.
    rows: VecDeque<Row>,
    /// Total bytes of `rows`.
    rows_bytes: u64,
    /// The log index of each request's row.
    found: BTreeMap<RequestId, u64>,
    /// The row of the entry that is being applied; empty between entries.
    current: Vec<u8>,
    /// Requests issued at or before this may have been evicted. Never decreases.
    pub(crate) floor: Timestamp,
    /// Rows below this log index are evicted.
    pub(crate) kept_from: u64,
    /// Rows below this log index are deleted; `deleted_to <= kept_from`.
    pub(crate) deleted_to: u64,
}

impl RequestTable {
    /// The recorded outcome of `id`, if it is still in the table.
    pub(crate) fn recorded(&self, id: RequestId) -> Option<Bytes> {
        let log_index = *self.found.get(&id)?;
        let row = match self.rows.binary_search_by_key(&log_index, |row| row.log_index) {
            Ok(at) => self.rows[at].value.clone(),
            Err(_) => Bytes::copy_from_slice(&self.current),
        };
        let requests = read_row(&row).expect("this table wrote or checked the row").1;
        requests.into_iter().find(|request| request.id == id).map(|request| request.outcome)
    }

    /// Whether a duplicate of a request issued at `issued` would certainly be detected.
    pub(crate) fn covers(&self, issued: Timestamp, now: Timestamp, policy: &Policy) -> bool {
        issued > self.floor && issued.plus(policy.request_window) >= now && issued <= now.plus(policy.request_skew)
    }

    pub(crate) fn record(&mut self, log_index: u64, now: Timestamp, id: RequestId, issued: Timestamp, outcome: &[u8]) {
        debug_assert!(!self.found.contains_key(&id), "a request is applied at most once (I12)");
        debug_assert!(issued > self.floor, "a request that may have been evicted is not applied (I12)");
        if self.current.is_empty() {
            self.current.push(REQUESTS_ROW_VERSION);
            self.current.timestamp(now);
        }
        self.current.put_u128(id.0);
        self.current.timestamp(issued);
        self.current.string(outcome);
        self.found.insert(id, log_index);
    }

    /// Stores the current entry's requests, and evicts those beyond the bounds.
    pub(crate) fn commit(&mut self, log_index: u64, now: Timestamp, policy: &Policy, effects: &mut Effects) {
        if !self.current.is_empty() {
            // The row lives for minutes, so drop its spare capacity.
            self.current.shrink_to_fit();
            let value = Bytes::from(std::mem::take(&mut self.current));
            let key = RowKey::Requests(log_index).encode();
            effects.mutations.push(Mutation::PutRow { key, value: value.clone() });
            self.rows_bytes += value.len() as u64;
            self.rows.push_back(Row { log_index, entered: now, value });
        }

        while let Some(row) = self.rows.pop_front_if(|row| {
            let is_young = row.entered.plus(policy.request_window / YOUNG_PART) >= now;
            let times = if is_young { YOUNG_TIMES } else { 1 };
            self.found.len() as u64 > times * u64::from(policy.requests_max)
                || self.rows_bytes > policy.requests_bytes_max.saturating_mul(times)
                || row.entered.plus(policy.request_window) < now
        }) {
            self.forget(&row);
        }

        debug_assert_eq!(self.rows.is_empty(), self.rows_bytes == 0, "the byte count follows the rows");
        debug_assert_eq!(self.rows.is_empty(), self.found.is_empty(), "the index follows the rows");
        if self.kept_from - self.deleted_to >= DELETE_SPAN {
            let from = RowKey::Requests(self.deleted_to);
            let to = RowKey::Requests(self.kept_from);
            effects.mutations.push(Mutation::DeleteRows { from: from.encode(), to: to.encode() });
            self.deleted_to = self.kept_from;
        }
    }

    fn forget(&mut self, row: &Row) {
        let requests = read_row(&row.value).expect("this table wrote or checked the row").1;
        for request in requests {
            self.found.remove(&request.id);
            self.floor = self.floor.max(request.issued);
        }
        self.rows_bytes -= row.value.len() as u64;
        self.kept_from = row.log_index + 1;
    }

    /// Loads a stored row, skipping an evicted one. Rows must come in log order.
    pub(crate) fn load(&mut self, log_index: u64, value: Bytes) -> Result<(), Malformed> {
        let (entered, requests) = read_row(&value)?;
        for request in &requests {
            let mut reader = Reader::new(&request.outcome);
            RequestOutcome::read(&mut reader)?;
            reader.end("outcome")?;
        }
        if requests.is_empty() {
            return Err(Malformed { what: "requests", at: value.len() });
        }
        if log_index >= self.kept_from {
            self.found.extend(requests.into_iter().map(|request| (request.id, log_index)));
            self.rows_bytes += value.len() as u64;
            self.rows.push_back(Row { log_index, entered, value });
        }
        Ok(())
    }

    /// The number of recorded requests.
    pub(crate) fn len(&self) -> usize {
        self.found.len()
    }

    /// The number of requests in the rows. Equals [`RequestTable::len`] unless one is recorded twice.
    ///
    /// # Panics
    /// When a row is not one that this table wrote or checked.
    pub(crate) fn count_in_rows(&self) -> usize {
        let requests = |row: &Row| read_row(&row.value).expect("this table wrote or checked the row").1.len();
        self.rows.iter().map(requests).sum()
    }

    /// The retained rows, in log order.
    pub(crate) fn rows(&self) -> impl Iterator<Item = (u64, &Bytes)> {
        self.rows.iter().map(|row| (row.log_index, &row.value))
    }
}

fn read_row(row: &Bytes) -> Result<(Timestamp, Vec<RecordedRequest>), Malformed> {
    let mut reader = Reader::new(row);
    reader.u8("row version")?;
    let entered = reader.timestamp("entry time")?;
    let mut requests = Vec::new();
    while !reader.is_empty() {
        let id = RequestId(reader.u128("request id")?);
        let issued = reader.timestamp("issued")?;
        let outcome = reader.string("outcome")?;
        requests.push(RecordedRequest { id, issued, outcome });
    }
    Ok((entered, requests))
}
