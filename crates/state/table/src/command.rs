//! Writes. They are replicated and logged.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::condition::Condition;
use crate::definition::{IndexDefinition, TableDefinition, Throughput};
use crate::update::Update;
use crate::value::{Item, ValueType};

/// An operation that changes the tables. It takes effect entirely or not at all.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Command {
    /// Creates a table. Returns its description.
    CreateTable(TableDefinition),
    /// Changes the definition of the named table. Returns the new description.
    ChangeTable(String, Vec<TableChange>),
    /// Deletes the named table and its items. Returns its last description.
    DeleteTable(String),
    /// PutItem, UpdateItem or DeleteItem. Returns [`Response::Item`](crate::Response::Item).
    Write(Box<Write>, ReturnValues),
    /// BatchWriteItem.
    BatchWrite(Vec<Write>),
    /// TransactWriteItems.
    TransactWrite {
        /// The writes, each to a different item.
        writes: Vec<Write>,
        /// The client's idempotency token.
        token: Option<String>,
    },
}

impl Command {
    pub(crate) fn writes(&self) -> &[Write] {
        match self {
            Command::Write(write, _) => std::slice::from_ref(&**write),
            Command::BatchWrite(writes) | Command::TransactWrite { writes, .. } => writes.as_slice(),
            Command::CreateTable(_) | Command::ChangeTable(..) | Command::DeleteTable(_) => &[],
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum TableChange {
    /// Adds a global secondary index, given the types of its key attributes, and fills it.
    CreateIndex(IndexDefinition, BTreeMap<String, ValueType>),
    /// Removes a global secondary index.
    DeleteIndex(String),
    /// Records the throughput of a global secondary index.
    IndexThroughput(String, Throughput),
    /// Records the table's throughput; `None` is on-demand billing.
    Throughput(Option<Throughput>),
    /// Sets the protection against DeleteTable.
    DeletionProtection(bool),
    /// Enables or disables expiry by the named attribute.
    TimeToLive(String, bool),
    /// Records the recovery period in days; `None` is disabled.
    RecoveryPeriod(Option<u32>),
    /// Adds or replaces tags.
    Tag(BTreeMap<String, String>),
    Untag(Vec<String>),
}

/// A conditional write to one item.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Write {
    pub table: String,
    /// The item and its change.
    pub action: WriteAction,
    /// The condition that the current item must satisfy.
    pub condition: Option<Condition>,
    /// Whether the error for a failed condition carries the current item.
    pub return_old_on_failure: bool,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum WriteAction {
    /// Creates or replaces the item.
    Put(Item),
    /// Changes the item with this key. Creates a missing item, unless the updates only remove data.
    Update(Item, Vec<Update>),
    Delete(Item),
    /// Only checks the condition on the item with this key.
    Check(Item),
}

/// The attributes that a write returns.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum ReturnValues {
    #[default]
    None,
    /// The item before the write.
    AllOld,
    /// The updated paths before the write.
    UpdatedOld,
    /// The item after the write.
    AllNew,
    /// The updated paths after the write.
    UpdatedNew,
}
