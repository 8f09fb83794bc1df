//! The IAM permissions that each operation needs.

use crate::command::{Command, TableChange, Write, WriteAction};
use crate::query::{Query, Read};

/// One permission: an action on a table, on an index, or on no resource.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Access<'a> {
    /// The IAM action without its `dynamodb:` prefix, such as `PutItem`.
    pub action: &'static str,
    pub table: Option<&'a str>,
    pub index: Option<&'a str>,
}

impl Access<'_> {
    /// Every value of [`Access::action`].
    pub const ACTIONS: &'static [&'static str] = &[
        "BatchGetItem",
        "BatchWriteItem",
        "ConditionCheckItem",
        "CreateTable",
        "DeleteItem",
        "DeleteTable",
        "DescribeContinuousBackups",
        "DescribeTable",
        "DescribeTimeToLive",
        "GetItem",
        "ListTables",
        "ListTagsOfResource",
        "PutItem",
        "Query",
        "Scan",
        "TagResource",
        "UntagResource",
        "UpdateContinuousBackups",
        "UpdateItem",
        "UpdateTable",
        "UpdateTimeToLive",
    ];
}

impl Command {
    /// The table whose share of the leader it uses.
    pub fn first_table(&self) -> &str {
        self.accesses().first().and_then(|access| access.table).unwrap_or_default()
    }

    /// Returns the permissions that the caller needs, each once.
    pub fn accesses(&self) -> Vec<Access<'_>> {
        match self {
            Command::CreateTable(table) => {
                let tag = (!table.tags.is_empty()).then(|| on("TagResource", &table.name));
                distinct([on("CreateTable", &table.name)].into_iter().chain(tag))
            }
            Command::ChangeTable(table, changes) if changes.is_empty() => vec![on("UpdateTable", table)],
            Command::ChangeTable(table, changes) => distinct(changes.iter().map(|change| on(change.action(), table))),
            Command::DeleteTable(table) => vec![on("DeleteTable", table)],
            Command::Write(write, _) => vec![write.access()],
            Command::BatchWrite(writes) => distinct(writes.iter().map(|write| on("BatchWriteItem", &write.table))),
            Command::TransactWrite { writes, .. } => distinct(writes.iter().map(Write::access)),
        }
    }
}

impl Query {
    /// The table whose share of the leader it uses.
    pub fn first_table(&self) -> &str {
        self.accesses().first().and_then(|access| access.table).unwrap_or_default()
    }

    /// Returns the permissions that the caller needs, each once.
    pub fn accesses(&self) -> Vec<Access<'_>> {
        match self {
            Query::DescribeTable(table) => vec![on("DescribeTable", table)],
            Query::DescribeTimeToLive(table) => vec![on("DescribeTimeToLive", table)],
            Query::DescribeContinuousBackups(table) => vec![on("DescribeContinuousBackups", table)],
            Query::ListTags(table) => vec![on("ListTagsOfResource", table)],
            Query::ListTables { .. } => vec![Access { action: "ListTables", table: None, index: None }],
            Query::Get(get) => vec![on("GetItem", &get.table)],
            Query::BatchGet(gets) => distinct(gets.iter().map(|get| on("BatchGetItem", &get.table))),
            Query::TransactGet(gets) => distinct(gets.iter().map(|get| on("GetItem", &get.table))),
            Query::Partition { read, .. } => vec![read.access("Query")],
            Query::Scan(read, _) => vec![read.access("Scan")],
        }
    }
}

impl TableChange {
    fn action(&self) -> &'static str {
        match self {
            TableChange::CreateIndex(..)
            | TableChange::DeleteIndex(_)
            | TableChange::IndexThroughput(..)
            | TableChange::Throughput(_)
            | TableChange::DeletionProtection(_) => "UpdateTable",
            TableChange::TimeToLive(..) => "UpdateTimeToLive",
            TableChange::RecoveryPeriod(_) => "UpdateContinuousBackups",
            TableChange::Tag(_) => "TagResource",
            TableChange::Untag(_) => "UntagResource",
        }
    }
}

impl Write {
    fn access(&self) -> Access<'_> {
        let action = match self.action {
            WriteAction::Put(_) => "PutItem",
            WriteAction::Update(..) => "UpdateItem",
            WriteAction::Delete(_) => "DeleteItem",
            WriteAction::Check(_) => "ConditionCheckItem",
        };
        on(action, &self.table)
    }
}

impl Read {
    fn access(&self, action: &'static str) -> Access<'_> {
        Access { index: self.index.as_deref(), ..on(action, &self.table) }
    }
}

fn on<'a>(action: &'static str, table: &'a str) -> Access<'a> {
    Access { action, table: Some(table), index: None }
}

fn distinct<'a>(accesses: impl Iterator<Item = Access<'a>>) -> Vec<Access<'a>> {
    let mut accesses: Vec<_> = accesses.collect();
    accesses.sort_unstable();
    accesses.dedup();
    accesses
}
