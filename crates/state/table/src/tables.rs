//! The state machine: all tables, their quota, and their rows.

mod backup;
mod read;
mod tokens;
mod write;

use std::collections::BTreeMap;

use anabranch_types::Timestamp;

use self::tokens::Tokens;
use crate::command::{Command, TableChange};
use crate::definition::TableDefinition;
use crate::limits::{EXPIRY_BATCH, MAX_REBUILD_WORK_BYTES, MAX_TABLES, QUOTA_BYTES};
use crate::response::{Response, TableError, invalid};
use crate::row::{self, RowChange};
use crate::table::{Derived, Footprint, Replacement, Table, definition_charge, definition_overhead};
use crate::work::Work;

/// Spare capacity for the other rows of a log entry. Without it, they would double the list of a large table's rows.
const ROWS_AFTER_DELETE: usize = 1024;

/// All tables, in memory.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Tables {
    tables: BTreeMap<String, Table>,
    tokens: Tokens,
    used_bytes: u64,
    /// The overhead of all definitions. It counts against the quota only under [`Work::with_memory_limits`].
    overhead_bytes: u64,
}

impl Tables {
    /// Applies a command and appends the rows that it changes to `changes`, to be stored in that order.
    ///
    /// A command that fails changes nothing.
    pub fn apply(
        &mut self,
        command: Command,
        now: Timestamp,
        changes: &mut Vec<RowChange>,
    ) -> Result<Response, TableError> {
        self.apply_within(command, now, &Work::bounded(), changes)
    }

    /// Like [`apply`](Self::apply), with the limit of `work`.
    pub fn apply_within(
        &mut self,
        command: Command,
        now: Timestamp,
        work: &Work,
        changes: &mut Vec<RowChange>,
    ) -> Result<Response, TableError> {
        let before = (changes.len(), self.used_bytes);
        let result = match command {
            Command::CreateTable(definition) => self.create_table(definition, now, work, changes),
            Command::ChangeTable(name, list) => self.change_table(&name, list, work, changes),
            Command::DeleteTable(name) => self.delete_table(&name, changes),
            Command::Write(write, returned) => self.write(&write, returned, work, changes),
            Command::BatchWrite(writes) => self.batch_write(&writes, work, changes),
            Command::TransactWrite { writes, token } => self.transact_write(&writes, token, now, work, changes),
        };
        debug_assert!(result.is_ok() || (changes.len(), self.used_bytes) == before, "a failed command changes nothing");
        result
    }

    /// Returns how much of [`QUOTA_BYTES`] is in use, without the overhead of definitions.
    pub fn used_bytes(&self) -> u64 {
        self.used_bytes
    }

    /// Whether [`expire`](Self::expire) would remove anything. The cost is one lookup for each table.
    pub fn has_expired(&self, now: Timestamp) -> bool {
        self.tokens.has_expired(now) || self.tables.values().any(|table| table.expired(now).next().is_some())
    }

    /// Removes up to [`EXPIRY_BATCH`] expired items, and as many expired client tokens.
    pub fn expire(&mut self, now: Timestamp, changes: &mut Vec<RowChange>) {
        self.expire_within(now, &Work::bounded(), changes);
    }

    /// Like [`expire`](Self::expire). The batch ends at the limit of `work`.
    pub fn expire_within(&mut self, now: Timestamp, work: &Work, changes: &mut Vec<RowChange>) {
        self.tokens.expire(now, changes);
        let expired =
            self.tables.iter().flat_map(|(name, table)| table.expired(now).map(move |key| (name, table, key)));
        let removals: Vec<_> = expired
            .take(EXPIRY_BATCH)
            .map_while(|(name, table, key)| {
                let old = table.current(key, work).ok()?.map(|(_, footprint)| footprint);
                Some((name.clone(), Replacement { key: key.clone(), old, new: None }))
            })
            .collect();
        for (name, removal) in removals {
            self.commit(&name, removal, changes);
        }
    }

    /// Returns all rows in key order.
    pub fn rows(&self) -> impl Iterator<Item = (Vec<u8>, Vec<u8>)> {
        let items = self.tables.iter().flat_map(|(name, table)| {
            table.items.iter().map(move |(key, stored)| (row::item_key(name, key), stored.to_vec()))
        });
        self.tables.values().map(Table::row).chain(items).chain(self.tokens.rows())
    }

    /// Adds a stored row. Rows must be loaded in key order. An error means that the row is corrupt or too new.
    pub fn load_row(&mut self, key: &[u8], value: &[u8]) -> Result<(), TableError> {
        let unknown = || invalid!("the table row with key \"{}\" is corrupt or of a newer format", key.escape_ascii());
        match key.split_first().ok_or_else(unknown)? {
            (&row::DEFINITION, name) => {
                let (created_millis, definition): (u64, TableDefinition) = row::decode(value)?;
                if definition.name.as_bytes() != name || self.tables.contains_key(&definition.name) {
                    return Err(unknown());
                }
                self.insert_table(Table::new(definition, created_millis)?);
            }
            (&row::ITEM, rest) => {
                let end = rest.iter().position(|byte| *byte == 0).ok_or_else(unknown)?;
                let name = str::from_utf8(&rest[..end]).map_err(|_| unknown())?;
                let table = self.tables.get_mut(name).ok_or_else(unknown)?;
                let item = row::decode(value)?;
                let key = table.definition.encode_key(&table.definition.key, &item)?;
                if key != rest[end + 1..] || table.items.contains_key(&key) {
                    return Err(unknown());
                }
                let footprint = Footprint::new(&table.definition, &key, &item, value.len());
                self.used_bytes += footprint.charge;
                table.replace(Replacement { key, old: None, new: Some((value.to_vec(), footprint)) });
            }
            (&row::TOKEN, token) => {
                self.tokens.insert(str::from_utf8(token).map_err(|_| unknown())?.to_owned(), row::decode(value)?);
            }
            _ => return Err(unknown()),
        }
        Ok(())
    }

    fn table(&self, name: &str) -> Result<&Table, TableError> {
        self.tables.get(name).ok_or_else(|| TableError::TableNotFound(name.to_owned()))
    }

    /// Rejects a change that grows the tables past the quota.
    fn check_quota(&self, released: u64, taken: u64, work: &Work) -> Result<(), TableError> {
        let used = self.used_bytes + if work.limits_memory { self.overhead_bytes } else { 0 };
        if taken > released && used + (taken - released) > QUOTA_BYTES {
            return Err(TableError::QuotaExceeded);
        }
        Ok(())
    }

    fn insert_table(&mut self, table: Table) {
        self.used_bytes += table.charge();
        self.overhead_bytes += definition_overhead(&table.definition);
        let replaced = self.tables.insert(table.definition.name.clone(), table);
        debug_assert!(replaced.is_none(), "a table never replaces another");
    }

    fn remove_table(&mut self, name: &str) -> Table {
        let table = self.tables.remove(name).expect("the caller found the table");
        self.used_bytes -= table.charge();
        self.overhead_bytes -= definition_overhead(&table.definition);
        debug_assert!(
            !self.tables.is_empty() || (self.used_bytes == 0 && self.overhead_bytes == 0),
            "the last table returns all of the quota"
        );
        table
    }

    fn store_table(&mut self, table: Table, changes: &mut Vec<RowChange>) -> Response {
        let (key, value) = table.row();
        let response = table.describe();
        changes.push((key, Some(value)));
        self.insert_table(table);
        response
    }

    fn commit(&mut self, name: &str, replacement: Replacement, changes: &mut Vec<RowChange>) {
        let (released, taken) = replacement.charges();
        self.used_bytes = self.used_bytes - released + taken;
        let stored = replacement.new.as_ref().map(|(stored, _)| stored.clone());
        changes.push((row::item_key(name, &replacement.key), stored));
        self.tables.get_mut(name).expect("the caller found the table").replace(replacement);
    }

    fn create_table(
        &mut self,
        definition: TableDefinition,
        now: Timestamp,
        work: &Work,
        changes: &mut Vec<RowChange>,
    ) -> Result<Response, TableError> {
        let table = Table::new(definition, now.as_millis())?;
        if self.tables.contains_key(&table.definition.name) {
            return Err(TableError::TableExists(table.definition.name));
        }
        if self.tables.len() >= MAX_TABLES {
            return Err(TableError::LimitExceeded(format!("The quota of {MAX_TABLES} tables is used; delete a table")));
        }
        self.check_quota(0, table.charge() + overhead(&table.definition, work), work)?;
        Ok(self.store_table(table, changes))
    }

    fn change_table(
        &mut self,
        name: &str,
        list: Vec<TableChange>,
        work: &Work,
        changes: &mut Vec<RowChange>,
    ) -> Result<Response, TableError> {
        let table = self.table(name)?;
        let rederive = list.iter().any(|change| {
            matches!(change, TableChange::CreateIndex(..) | TableChange::DeleteIndex(_) | TableChange::TimeToLive(..))
        });
        let mut definition = table.definition.clone();
        list.into_iter().try_for_each(|change| definition.change(change))?;
        definition.validate()?;
        let items_charge = if rederive {
            Derived::charge_of(&definition, &table.items, &work.with_limit(MAX_REBUILD_WORK_BYTES))?
        } else {
            table.derived.charge
        };
        let taken = definition_charge(&definition) + overhead(&definition, work) + items_charge;
        self.check_quota(table.charge() + overhead(&table.definition, work), taken, work)?;
        let mut table = Table { definition, ..self.remove_table(name) };
        if rederive {
            // Free the old indexes first, so that both never exist together.
            table.derived = Derived::default();
            table.derived = Derived::new(&table.definition, &table.items);
        }
        Ok(self.store_table(table, changes))
    }

    fn delete_table(&mut self, name: &str, changes: &mut Vec<RowChange>) -> Result<Response, TableError> {
        if self.table(name)?.definition.deletion_protection {
            return Err(invalid!(
                "Resource cannot be deleted as it is currently protected against deletion. \
                 Disable deletion protection first."
            ));
        }
        let table = self.remove_table(name);
        let description = table.describe();
        // Each item is freed as the key of its row is created.
        drop(table.derived);
        changes.reserve(table.items.len() + ROWS_AFTER_DELETE);
        changes.extend(table.items.into_keys().map(|key| (row::item_key(name, &key), None)));
        changes.push((row::definition_key(name), None));
        Ok(description)
    }
}

fn overhead(definition: &TableDefinition, work: &Work) -> u64 {
    if work.limits_memory { definition_overhead(definition) } else { 0 }
}
