//! Applies log entries and evaluates queries. The state is a pure function of the log (I9).

use crate::message::{Command, DecodeError, Entry, EntryVersion, Executed, Query, Reply, Request, Snapshot, encode};
use crate::requests::Requests;
use anabranch_channel::Channels;
use anabranch_lease::{Command as LeaseCommand, Leases};
use anabranch_table::{RowChange, Tables, Work};
use anabranch_types::{MapVersion, StreamUid, Timestamp};
use bytes::Bytes;
use std::collections::BTreeMap;

/// The first key of this state's rows.
pub const ROWS_FROM: &[u8] = b"C";
/// The first key after this state's rows.
pub const ROWS_TO: &[u8] = b"D";
/// The prefix of the rows that hold the progress of channels.
pub const CHANNEL_ROWS: &[u8] = b"Cd";

const APPLIED: &[u8] = b"Ca";
pub(crate) const LEASES: &[u8] = b"Cl";
const REQUESTS: &[u8] = b"Cr";
pub(crate) const TABLES: &[u8] = b"Ct";

/// The ids of workers and epochs start at the recovery generation, shifted by this many bits.
const GENERATION_SHIFT: u32 = 44;

/// In an entry of version 3, table commands are not applied once the changed rows have this size. Their senders repeat
/// them. A short command can change and return megabytes.
const CHANGED_BYTES_MAX: usize = 2 << 20;

/// The whole state, in memory. It is empty in groups that hold shards.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct State {
    applied: u64,
    tables: Tables,
    leases: Leases,
    channels: Channels,
    requests: Requests,
}

impl State {
    /// Applies the entry at `log_index`, appends the changed rows, and returns the outcome (see [`Entry`]).
    ///
    /// # Errors
    /// When the entry cannot be read. Nothing has changed, and the node must stop.
    pub fn apply(&mut self, log_index: u64, entry: &[u8], changes: &mut Vec<RowChange>) -> Result<Bytes, DecodeError> {
        let (version, now, requests) = Entry::split(entry)?;
        let work = match version {
            EntryVersion::Unbounded => Work::unbounded,
            EntryVersion::Bounded => Work::bounded,
            EntryVersion::BoundedMemory => Work::with_memory_limits,
        };
        let mut results = Vec::new();
        let mut changed_bytes = 0;
        for request in requests {
            let request: Request = crate::decode(request)?;
            let first = changes.len();
            let is_full = version == EntryVersion::BoundedMemory && changed_bytes >= CHANGED_BYTES_MAX;
            results.push(if is_full && matches!(request.command, Command::Table(_)) {
                Executed { sequence: self.sequence(), reply: self.requests.reply_to(request.id) }
            } else {
                self.execute(request, now, &work(), changes)
            });
            let row_bytes = |(key, value): &RowChange| key.len() + value.as_ref().map_or(0, Vec::len);
            changed_bytes += changes[first..].iter().map(row_bytes).sum::<usize>();
        }
        self.applied = log_index;
        changes.push((APPLIED.to_vec(), Some(encode(&log_index).into())));
        Ok(encode(&results))
    }

    /// Whether the request with this id would only get its recorded reply.
    pub(crate) fn has_applied(&self, id: u128) -> bool {
        self.requests.reply_to(id).is_some()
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
            Command::Channel(key, command) => {
                Reply::Changed(prefixed(CHANNEL_ROWS, changes, |changes| self.channels.apply(key, *command, changes)))
            }
            Command::Expire(before) => {
                prefixed(TABLES, changes, |changes| self.tables.expire_within(before, work, changes));
                Reply::Done(None)
            }
            Command::RemoveTables(created_until) => {
                prefixed(TABLES, changes, |changes| self.tables.remove_created_until(created_until, changes));
                Reply::Done(None)
            }
            Command::FenceWorkers(generation) => {
                let last_id = u64::from(generation) << GENERATION_SHIFT;
                prefixed(LEASES, changes, |changes| self.leases.fence(last_id, changes));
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
            Some((CHANNEL_ROWS, key)) => {
                prefixed(CHANNEL_ROWS, changes, |changes| self.channels.import_row(key, value, changes))
                    .map_err(|error| error.to_string())
            }
            _ => Err(format!("unknown row key {key:02x?}")),
        }
    }

    /// Copies the tables and the consumer groups, for [`Command::Import`].
    pub fn snapshot(&self) -> Snapshot {
        let groups = self.leases.list(None).len() as u64;
        Snapshot { tables: self.tables.count() as u64, groups, rows: self.exported_rows().collect() }
    }

    /// Encodes [`State::snapshot`] without building it. `reserve` gets the size before the bytes are allocated.
    ///
    /// # Errors
    /// That of `reserve`.
    pub fn encode_snapshot<T, E>(&self, reserve: impl FnOnce(usize) -> Result<T, E>) -> Result<(Bytes, T), E> {
        let with_length = |bytes: &[u8]| encode(&bytes.len()).len() + bytes.len();
        let sizes = self.exported_rows().map(|(key, value)| with_length(&key) + with_length(&value));
        let (count, rows_bytes) = sizes.fold((0_usize, 0), |(count, sum), bytes| (count + 1, sum + bytes));
        let header = encode(&(self.tables.count(), self.leases.list(None).len(), count));
        let reserved = reserve(header.len() + rows_bytes)?;
        let mut encoded = Vec::with_capacity(header.len() + rows_bytes);
        encoded.extend_from_slice(&header);
        for bytes in self.exported_rows().flat_map(<[Vec<u8>; 2]>::from) {
            encoded.extend_from_slice(&encode(&bytes.len()));
            encoded.extend_from_slice(&bytes);
        }
        Ok((encoded.into(), reserved))
    }

    fn exported_rows(&self) -> impl Iterator<Item = (Vec<u8>, Vec<u8>)> {
        let leases = self.leases.exported_rows().map(|(key, value)| ([LEASES, key.as_slice()].concat(), value));
        let channels = self.channels.rows().map(|(key, value)| ([CHANNEL_ROWS, key.as_slice()].concat(), value));
        leases
            .chain(channels)
            .chain(self.tables.exported_rows().map(|(key, value)| ([TABLES, key.as_slice()].concat(), value)))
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
            Query::Channels => Ok(Reply::Channels(self.channels.keys().collect())),
            Query::Progress(key) => Ok(Reply::Progress(Box::new(self.channels.progress(*key)))),
            Query::Renew(key, worker) | Query::ProlongHandovers(key, worker, _) => {
                self.leases.group_with(key, *worker).map(|_| Reply::Done(Some(*worker)))
            }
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
            Some((CHANNEL_ROWS, key)) => {
                self.channels.load_row(key, value).map_err(|error| DecodeError(error.to_string()))
            }
            Some((REQUESTS, key)) => self.requests.load_row(key, value),
            Some((TABLES, key)) => self.tables.load_row(key, value).map_err(|error| DecodeError(error.to_string())),
            _ => Err(DecodeError(format!("unknown row key {key:02x?}"))),
        }
    }

    /// A checksum of all rows, to compare replicas (I9). It is 0 for the empty state.
    pub fn hash(&self) -> u64 {
        let rows = self.leases.rows().chain(self.requests.rows()).chain(self.tables.rows()).chain(self.channels.rows());
        let mut digest = crc_fast::Digest::new(crc_fast::CrcAlgorithm::Crc32Iscsi);
        for (key, value) in rows {
            digest.update(&key);
            digest.update(&value);
        }
        digest.finalize()
    }

    /// A digest of the number of requests, and of the ids of the recent ones. Takes constant time.
    pub fn history_digest(&self) -> u64 {
        self.requests.digest()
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

impl Snapshot {
    /// Leaves out the tables.
    pub fn remove_tables(&mut self) {
        self.rows.retain(|(key, _)| !key.starts_with(TABLES));
        self.tables = 0;
    }

    /// Moves the consumer groups and channels to the uids that `uids` has for their streams, and leaves out the others.
    ///
    /// The cluster may use their ids. They get the ids just below those of `generation`, which no counter reaches.
    ///
    /// # Errors
    /// When a row is corrupt or from a newer version.
    pub fn move_groups(&mut self, uids: &BTreeMap<StreamUid, StreamUid>, generation: u8) -> Result<(), DecodeError> {
        self.groups = 0;
        for (key, value) in std::mem::take(&mut self.rows) {
            if let Some(own) = key.strip_prefix(CHANNEL_ROWS) {
                let moved = Channels::move_key(own, uids).map_err(|error| DecodeError(error.to_string()))?;
                self.rows.extend(moved.map(|key| ([CHANNEL_ROWS, key.as_slice()].concat(), value)));
                continue;
            }
            let Some(own) = key.strip_prefix(LEASES) else {
                self.rows.push((key, value));
                continue;
            };
            let next_id = || {
                self.groups += 1;
                (u64::from(generation) << GENERATION_SHIFT).saturating_sub(self.groups)
            };
            let row = (own, value.as_slice());
            let moved = Leases::move_row(row, uids, next_id).map_err(|error| DecodeError(error.to_string()))?;
            self.rows.extend(moved.map(|(key, value)| ([LEASES, key.as_slice()].concat(), value)));
        }
        Ok(())
    }
}

/// Runs `change` and puts `prefix` before the keys of the rows that it appends.
fn prefixed<T>(prefix: &[u8], changes: &mut Vec<RowChange>, change: impl FnOnce(&mut Vec<RowChange>) -> T) -> T {
    let first = changes.len();
    let result = change(changes);
    for (key, _) in &mut changes[first..] {
        *key = [prefix, key].concat();
    }
    result
}
