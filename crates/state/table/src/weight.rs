//! Estimates the memory of a decoded command or query, which can be hundreds of times larger than its encoding.

use crate::command::{Command, Write, WriteAction};
use crate::condition::{Condition, Operand};
use crate::path::Path;
use crate::query::{Get, KeyCondition, Query, Read, Select};
use crate::update::{Term, Update, UpdateAction};
use crate::value::{SLOT_WEIGHT, item_weight};

impl Command {
    /// Like [`Value::weight`](crate::Value::weight). A change of a definition is small, and counts as 0.
    pub fn weight(&self) -> usize {
        match self {
            Command::CreateTable(_) | Command::ChangeTable(..) | Command::DeleteTable(_) => 0,
            Command::Write(one, _) => write(one),
            Command::BatchWrite(writes) | Command::TransactWrite { writes, .. } => writes.iter().map(write).sum(),
        }
    }
}

impl Query {
    /// Like [`Command::weight`].
    pub fn weight(&self) -> usize {
        let key = |(_, condition): &(String, KeyCondition)| match condition {
            KeyCondition::Compare(_, value) | KeyCondition::BeginsWith(value) => value.weight(),
            KeyCondition::Between(low, high) => low.weight() + high.weight(),
        };
        match self {
            Query::DescribeTable(_)
            | Query::DescribeTimeToLive(_)
            | Query::DescribeContinuousBackups(_)
            | Query::ListTags(_)
            | Query::ListTables { .. } => 0,
            Query::Get(one) => get(one),
            Query::BatchGet(gets) | Query::TransactGet(gets) => gets.iter().map(get).sum(),
            Query::Partition { read: source, keys, .. } => read(source) + keys.iter().map(key).sum::<usize>(),
            Query::Scan(source, _) => read(source),
        }
    }
}

fn get(get: &Get) -> usize {
    item_weight(&get.key) + get.projection.iter().flatten().map(Path::weight).sum::<usize>()
}

fn read(read: &Read) -> usize {
    let paths = if let Select::Paths(paths) = &read.select { paths.iter().map(Path::weight).sum() } else { 0 };
    paths + read.filter.as_ref().map_or(0, condition) + read.start_after.as_ref().map_or(0, item_weight)
}

fn write(write: &Write) -> usize {
    let action = match &write.action {
        WriteAction::Put(item) | WriteAction::Delete(item) | WriteAction::Check(item) => item_weight(item),
        WriteAction::Update(key, updates) => item_weight(key) + updates.iter().map(update).sum::<usize>(),
    };
    action + write.condition.as_ref().map_or(0, condition)
}

fn update(Update { path, action }: &Update) -> usize {
    path.weight()
        + match action {
            UpdateAction::Set(value) => term(value),
            UpdateAction::Remove => SLOT_WEIGHT,
            UpdateAction::Add(value) | UpdateAction::Delete(value) => value.weight(),
        }
}

fn term(value: &Term) -> usize {
    match value {
        Term::Value(value) => value.weight(),
        Term::Path(path) => path.weight(),
        Term::IfNotExists(path, default) => path.weight() + term(default),
        Term::ListAppend(a, b) | Term::Plus(a, b) | Term::Minus(a, b) => SLOT_WEIGHT + term(a) + term(b),
    }
}

fn condition(test: &Condition) -> usize {
    let operand = |operand: &Operand| match operand {
        Operand::Value(value) => value.weight(),
        Operand::Path(path) | Operand::Size(path) => path.weight(),
    };
    size_of::<Condition>()
        + match test {
            Condition::Compare(a, _, b)
            | Condition::HasType(a, b)
            | Condition::BeginsWith(a, b)
            | Condition::Contains(a, b) => operand(a) + operand(b),
            Condition::Between(a, low, high) => operand(a) + operand(low) + operand(high),
            Condition::In(a, list) => operand(a) + list.iter().map(operand).sum::<usize>(),
            Condition::Exists(path) => path.weight(),
            Condition::Not(inner) => condition(inner),
            Condition::And(list) | Condition::Or(list) => list.iter().map(condition).sum(),
        }
}
