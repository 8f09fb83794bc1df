//! Reads. They are not logged.

use serde::{Deserialize, Serialize};

use crate::condition::{Comparator, Condition};
use crate::path::Path;
use crate::value::{Item, Value};

/// An operation that changes nothing.
///
/// The first four variants name a table and return its description. They differ in the permission they need.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Query {
    DescribeTable(String),
    DescribeTimeToLive(String),
    DescribeContinuousBackups(String),
    /// ListTagsOfResource.
    ListTags(String),
    ListTables {
        /// The name after which the page starts.
        after: Option<String>,
        limit: u32,
    },
    /// GetItem. Returns [`Response::Item`](crate::Response::Item).
    Get(Get),
    /// BatchGetItem. Returns the results of as many leading reads as fit in a page.
    BatchGet(Vec<Get>),
    /// TransactGetItems. Returns the results of all reads.
    TransactGet(Vec<Get>),
    /// Query: one page of a partition in sort key order.
    Partition {
        /// The source and the shape of the page.
        read: Read,
        /// An equality on the partition key, and at most one condition on the sort key, by attribute name.
        keys: Vec<(String, KeyCondition)>,
        /// Whether the order is ascending.
        forward: bool,
    },
    /// Scan: one page of a table or index, or of one segment of it.
    Scan(Read, Option<Segment>),
}

impl Query {
    /// Only a filter lets a read examine an item many times.
    pub fn has_filter(&self) -> bool {
        matches!(self, Query::Partition { read, .. } | Query::Scan(read, _) if read.filter.is_some())
    }
}

/// A read of one item.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Get {
    pub table: String,
    pub key: Item,
    /// The paths to return; `None` is all attributes.
    pub projection: Option<Vec<Path>>,
}

/// The parameters that Query and Scan share.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Read {
    pub table: String,
    /// The secondary index to read instead of the table.
    pub index: Option<String>,
    /// The condition that returned items satisfy.
    pub filter: Option<Condition>,
    pub select: Select,
    /// The most items to examine.
    pub limit: Option<u32>,
    /// The last key of the previous page.
    pub start_after: Option<Item>,
    /// Whether the client requested a consistent read. Every read is one, but a global index rejects the request.
    pub consistent: bool,
}

/// The attributes that a [`Read`] returns.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Select {
    /// All attributes of a table, or those that an index projects.
    #[default]
    Projected,
    All,
    Paths(Vec<Path>),
    /// No items, only their number.
    Count,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum KeyCondition {
    /// Any comparison but `NotEqual`.
    Compare(Comparator, Value),
    /// An inclusive range.
    Between(Value, Value),
    /// A prefix of a string or binary.
    BeginsWith(Value),
}

/// One of the disjoint parts of a parallel scan.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Segment {
    /// The part, counted from 0.
    pub index: u32,
    /// The number of parts.
    pub total: u32,
}
