//! The results of commands and queries.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::definition::TableDefinition;
use crate::encoded::EncodedItem;
use crate::limits::QUOTA_BYTES;
use crate::value::Item;

/// The result of a successful command or query.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Response {
    /// A batch or transaction was written.
    Done,
    Table(Box<TableDescription>),
    /// A page of table names, and whether more follow.
    TableNames(Vec<String>, bool),
    /// The item that was read, or the attributes that a write returns.
    Item(Option<EncodedItem>),
    /// The results of a batch or transaction of reads, in request order.
    Items(Vec<Option<EncodedItem>>),
    /// A page of a query or scan.
    Page(Page),
}

/// A table's definition and current size.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TableDescription {
    pub definition: TableDefinition,
    /// The creation time in milliseconds since the Unix epoch.
    pub created_millis: u64,
    pub usage: Usage,
    /// The size of each index, by name.
    pub index_usage: BTreeMap<String, Usage>,
}

/// The size of a table or index.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Usage {
    pub items: u64,
    /// Their size, as [`item_size`](crate::item_size) counts it.
    pub bytes: u64,
}

/// A page of a query or scan.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Page {
    /// The matching items; `None` if only their number was requested.
    pub items: Option<Vec<EncodedItem>>,
    /// The number of matching items.
    pub count: u32,
    /// The number of items examined.
    pub scanned: u32,
    /// The key to continue after, if a limit ended the page.
    pub last_key: Option<Item>,
}

/// The reason why a command or query failed. The messages are DynamoDB's where it has one.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum TableError {
    /// The request is invalid, in itself or for this table or item.
    #[error("{0}")]
    Validation(String),
    /// The named table does not exist.
    #[error("Requested resource not found: Table: {0} not found")]
    TableNotFound(String),
    /// The named index, which was to be changed or deleted, does not exist.
    #[error("Requested resource not found: Index: {0} not found")]
    IndexNotFound(String),
    #[error("Table already exists: {0}")]
    TableExists(String),
    /// A condition did not hold. Carries the current item if the write requested it.
    #[error("The conditional request failed")]
    ConditionFailed(Option<EncodedItem>),
    /// A transaction was cancelled. Carries the error of each write, in request order.
    #[error("Transaction cancelled, please refer cancellation reasons for specific reasons")]
    TransactionCanceled(Vec<Option<TableError>>),
    /// A recent transaction had the same token and other writes.
    #[error("The ClientRequestToken was already used for a transaction with different parameters")]
    TokenMismatch,
    /// There would be too many tables or indexes.
    #[error("{0}")]
    LimitExceeded(String),
    /// The tables would exceed [`QUOTA_BYTES`].
    #[error("The write would exceed the storage quota of {} MiB for all tables; delete items or tables", QUOTA_BYTES >> 20)]
    QuotaExceeded,
}

/// Formats a [`TableError::Validation`].
macro_rules! invalid {
    ($($format:tt)*) => { $crate::TableError::Validation(format!($($format)*)) };
}

/// Formats a [`TableError::Validation`] with the prefix that DynamoDB uses for parameter values.
macro_rules! invalid_parameter {
    ($($format:tt)*) => {
        $crate::response::invalid!("One or more parameter values were invalid: {}", format_args!($($format)*))
    };
}

pub(crate) use {invalid, invalid_parameter};
