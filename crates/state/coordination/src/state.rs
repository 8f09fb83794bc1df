//! Applies log entries and evaluates queries. The state is a pure function of the log (I9).

use crate::message::{Command, DecodeError, Entry, EntryVersion, Executed, Query, Reply, Request, Snapshot, encode};
use crate::requests::Requests;
use anabranch_lease::{Command as LeaseCommand, Leases};
use anabranch_table::{RowChange, Tables, Work};
use anabranch_types::{MapVersion, Timestamp};
use bytes::Bytes;

/// The first key of this state's rows.
pub const ROWS_FROM: &[u8] = b"C";
/// The first key after this state's rows.
pub const ROWS_TO: &[u8] = b"D";

const APPLIED: &[u8] = b"Ca";
const LEASES: &[u8] = b"Cl";
const REQUESTS: &[u8] = b"Cr";
const TABLES: &[u8] = b"Ct";

/// The ids of workers and epochs start at the recovery generation, shifted by this many bits.
const GENERATION_SHIFT: u32 = 44;

/// The whole state, in memory. It is empty in groups that hold shards.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct State {
    applied: u64,
    tables: Tables,
    leases: Leases,
    requests: Requests,
}

impl State {
    /// Applies the entry at `log_index`, appends the changed rows, and returns the outcome (see [`Entry`]).
    ///
    /// # Errors
    /// When the entry cannot be read. Nothing has changed, and the node must stop.
    pub fn apply(&mut self, log_index: u64, entry: &[u8], changes: &mut Vec<RowChange>) -> Result<Bytes, DecodeError> {
        let (version, Entry { now, requests }) = Entry::decode(entry)?;
        let work = if version == EntryVersion::Bounded { Work::bounded } else { Work::unbounded };
        let results: Vec<Executed> =
            requests.into_iter().map(|request| self.execute(request, now, &work(), changes)).collect();
        self.applied = log_index;
        changes.push((APPLIED.to_vec(), Some(encode(&log_index).into())));
        Ok(encode(&results))
    }

    fn execute(&mut self, request: Request, now: Timestamp, work: &Work, changes: &mut Vec<RowChange>) -> Executed {
        let mut reply = self.requests.reply_to(request.id);
        if reply.is_none() && self.requests.covers(request.after) {
            // Rejections are recorded too: a delayed attempt must not succeed after the client saw a rejection.
            let first = reply.insert(self.run(request.command, now, work, changes));
            prefixed(REQUESTS, changes, |changes| self.requests.record(request.id, first, changes));
        }
        Executed { sequence: self.requests.sequence(), reply }
    }

    fn run(&mut self, command: Command, now: Timestamp, work: &Work, changes: &mut Vec<RowChange>) -> Reply {
        match command {
            Command::Table(command) => {
                Reply::Table(prefixed(TABLES, changes, |changes| self.tables.apply_within(command, now, work, changes)))
            }
            Command::Lease(key, command) => {
                let shard = if let LeaseCommand::Checkpoint { shard, .. } = command { Some(shard) } else { None };
                let result = prefixed(LEASES, changes, |changes| self.leases.apply(&key, command, changes));
                let is_revoked = |shard| self.leases.group(&key).is_ok_and(|group| group.lease(shard).is_revoked);
                match result {
                    Ok(Some(worker)) if shard.is_some_and(is_revoked) => Reply::Revoked(worker),
                    other => other.map_or_else(Reply::Rejected, Reply::Done),
                }
            }
            Command::Expire(before) => {
                prefixed(TABLES, changes, |changes| self.tables.expire_within(before, work, changes));
                Reply::Done(None)
            }
            Command::Import { generation, map_version, rows } => {
                let last_id = u64::from(generation) << GENERATION_SHIFT;
                let imported = rows.iter().try_for_each(|row| self.import_row(row, last_id, map_version, changes));
                imported.map_or_else(Reply::NotImported, |()| Reply::Done(None))
            }
        }
    }

    fn import_row(
        &mut self,
        (key, value): &(Vec<u8>, Vec<u8>),
        last_id: u64,
        map_version: MapVersion,
        changes: &mut Vec<RowChange>,
    ) -> Result<(), String> {
        match key.split_at_checked(APPLIED.len()) {
            Some((LEASES, key)) => {
                let row = (key, value.as_slice());
                prefixed(LEASES, changes, |changes| self.leases.import_row(row, last_id, map_version, changes))
                    .map_err(|error| error.to_string())
            }
            Some((TABLES, key)) => prefixed(TABLES, changes, |changes| self.tables.import_row(key, value, changes))
                .map_err(|error| error.to_string()),
            _ => Err(format!("unknown row key {key:02x?}")),
        }
    }

    /// Copies the tables and the consumer groups, for [`Command::Import`].
    pub fn snapshot(&self) -> Snapshot {
        let leases = self.leases.exported_rows().map(|(key, value)| ([LEASES, key.as_slice()].concat(), value));
        let tables = self.tables.exported_rows().map(|(key, value)| ([TABLES, key.as_slice()].concat(), value));
        let groups = self.leases.list(None).len() as u64;
        Snapshot { tables: self.tables.count() as u64, groups, rows: leases.chain(tables).collect() }
    }

    /// Evaluates a query at once. The caller does the waiting of a watch and the renewing of a renewal.
    pub fn query(&self, query: &Query) -> Reply {
        let result = match query {
            Query::IsUsed => Ok(Reply::IsUsed(self.applied > 0)),
            Query::Table(query) => Ok(Reply::Table(self.tables.query(query))),
            Query::ListGroups(stream) => Ok(Reply::Groups(self.leases.list(*stream))),
            Query::DescribeGroup(key) => {
                self.leases.group(key).map(|group| Reply::Group(group.clone(), group.leases().collect()))
            }
            Query::Renew(key, worker) => self.leases.group_with(key, *worker).map(|_| Reply::Done(Some(*worker))),
            Query::Watch { key, worker, .. } => self.leases.assignment(key, *worker).map(Reply::Assignment),
        };
        result.unwrap_or_else(Reply::Rejected)
    }

    /// Adds a stored row. Rows must be loaded in key order.
    ///
    /// # Errors
    /// When the row is corrupt or from a newer version.
    pub fn load_row(&mut self, key: &[u8], value: &[u8]) -> Result<(), DecodeError> {
        match key.split_at_checked(APPLIED.len()) {
            Some((APPLIED, [])) => crate::decode(value).map(|applied| self.applied = applied),
            Some((LEASES, key)) => self.leases.load_row(key, value).map_err(|error| DecodeError(error.to_string())),
            Some((REQUESTS, key)) => self.requests.load_row(key, value),
            Some((TABLES, key)) => self.tables.load_row(key, value).map_err(|error| DecodeError(error.to_string())),
            _ => Err(DecodeError(format!("unknown row key {key:02x?}"))),
        }
    }

    /// A checksum of all rows, to compare replicas (I9). It is 0 for the empty state.
    pub fn hash(&self) -> u64 {
        let rows = self.leases.rows().chain(self.requests.rows()).chain(self.tables.rows());
        u64::from(rows.fold(0, |sum, (key, value)| crc32c::crc32c_append(crc32c::crc32c_append(sum, &key), &value)))
    }

    /// The log index of the newest entry that was applied here.
    pub fn applied(&self) -> u64 {
        self.applied
    }

    /// The current [`Executed::sequence`].
    pub fn sequence(&self) -> u64 {
        self.requests.sequence()
    }

    pub fn tables(&self) -> &Tables {
        &self.tables
    }

    /// The consumer groups.
    pub fn leases(&self) -> &Leases {
        &self.leases
    }
}

/// Runs `change` and puts `prefix` before the keys of the rows that it appends.
fn prefixed<T>(prefix: &[u8], changes: &mut Vec<RowChange>, change: impl FnOnce(&mut Vec<RowChange>) -> T) -> T {
    let first = changes.len();
    let result = change(changes);
    for (key, _) in &mut changes[first..] {
        key.splice(..0, prefix.iter().copied());
    }
    result
}
