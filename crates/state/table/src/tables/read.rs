//! The evaluation of queries.

use std::collections::BTreeSet;
use std::ops::{Bound, Range};

use super::Tables;
use crate::definition::{IndexDefinition, IndexProjection, KeySchema};
use crate::encoded::EncodedItem;
use crate::key::segment_range;
use crate::limits::{CHEAP_QUERY_WORK_BYTES, MAX_OPERATION_BYTES, PAGE_BYTES};
use crate::path::{Path, project};
use crate::query::{Get, Query, Read, Segment, Select};
use crate::response::{Page, Response, TableError, invalid, invalid_parameter};
use crate::table::{Index, Table, decode_item};
use crate::value::Item;
use crate::work::Work;

impl Tables {
    /// Evaluates a query. Its work is bounded, because queries are not logged and need no feature level.
    pub fn query(&self, query: &Query) -> Result<Response, TableError> {
        self.query_within(query, &Work::bounded())
    }

    /// Like [`query`](Self::query), but it gives up if that needs more than [`CHEAP_QUERY_WORK_BYTES`].
    pub fn query_if_cheap(&self, query: &Query) -> Option<Result<Response, TableError>> {
        let work = Work::probe(CHEAP_QUERY_WORK_BYTES);
        let result = self.query_within(query, &work);
        (!work.is_half_used()).then_some(result)
    }

    fn query_within(&self, query: &Query, work: &Work) -> Result<Response, TableError> {
        match query {
            Query::DescribeTable(name)
            | Query::DescribeTimeToLive(name)
            | Query::DescribeContinuousBackups(name)
            | Query::ListTags(name) => Ok(self.table(name)?.describe()),
            Query::ListTables { after, limit } => {
                let mut names = self.tables.keys().filter(|name| Some(*name) > after.as_ref());
                let page = names.by_ref().take(*limit as usize).cloned().collect();
                Ok(Response::TableNames(page, names.next().is_some()))
            }
            Query::Get(get) => {
                Ok(Response::Item(self.get_many(std::slice::from_ref(get), PAGE_BYTES, work)?.pop().flatten()))
            }
            Query::BatchGet(gets) => self.get_many(gets, PAGE_BYTES, work).map(Response::Items),
            Query::TransactGet(gets) => match self.get_many(gets, MAX_OPERATION_BYTES, work)? {
                items if items.len() == gets.len() => Ok(Response::Items(items)),
                _ => Err(invalid!("One transaction can read at most {} MiB of items", MAX_OPERATION_BYTES >> 20)),
            },
            Query::Partition { read, keys, forward } => {
                let source = Source::new(self.table(&read.table)?, read)?;
                let range = source.table.definition.key_range(source.key(), keys)?;
                let filtered = |name: &&String| read.filter.as_ref().is_some_and(|filter| filter.reads(name));
                if let Some(name) = source.key().names().find(filtered) {
                    return Err(invalid!(
                        "Filter Expression can only contain non-primary key attributes: Primary key attribute: {name}"
                    ));
                }
                source.page(range, *forward, work)
            }
            Query::Scan(read, segment) => {
                let range = segment_range(segment.unwrap_or(Segment { index: 0, total: 1 }))?;
                Source::new(self.table(&read.table)?, read)?.page(range, true, work)
            }
        }
    }

    /// Checks all keys, then reads as many leading items as fit in `budget` stored bytes, and at least one.
    fn get_many(&self, gets: &[Get], budget: usize, work: &Work) -> Result<Vec<Option<EncodedItem>>, TableError> {
        let mut targets = BTreeSet::new();
        let mut items = Vec::new();
        let mut bytes = 0;
        for get in gets {
            let table = self.table(&get.table)?;
            let key = table.definition.encode_exact_key(&get.key)?;
            let stored = table.items.get(&key);
            if !targets.insert((&get.table, key)) {
                return Err(invalid!("Provided list of item keys contains duplicates"));
            }
            bytes += stored.map_or(0, |stored| stored.len());
            if bytes <= budget || items.is_empty() {
                items.push(match (stored, &get.projection) {
                    (Some(stored), Some(paths)) => Some(EncodedItem::new(&project(&decode_item(stored, work)?, paths))),
                    (Some(stored), None) => Some(work.admit(stored).map(|()| EncodedItem(stored.clone()))?),
                    (None, _) => None,
                });
            }
        }
        Ok(items)
    }
}

/// The table or index that a query or scan reads.
struct Source<'a> {
    table: &'a Table,
    index: Option<(&'a IndexDefinition, &'a Index)>,
    read: &'a Read,
}

impl<'a> Source<'a> {
    fn new(table: &'a Table, read: &'a Read) -> Result<Self, TableError> {
        let Some(name) = &read.index else { return Ok(Source { table, index: None, read }) };
        let mut indexes = table.definition.indexes.iter().zip(&table.derived.indexes);
        let (definition, index) = indexes
            .find(|(definition, _)| definition.name == *name)
            .ok_or_else(|| invalid!("The table does not have the specified index: {name}"))?;
        if !definition.local {
            if read.consistent {
                return Err(invalid!("Consistent reads are not supported on global secondary indexes"));
            }
            if read.select == Select::All && definition.projection != IndexProjection::All {
                return Err(invalid_parameter!(
                    "Select type ALL_ATTRIBUTES is not supported for global secondary index {name} because its \
                     projection type is not ALL"
                ));
            }
            if let Select::Paths(paths) = &read.select
                && let Some(path) = paths.iter().find(|path| !table.definition.projects(definition, &path.attribute))
            {
                return Err(invalid_parameter!("Global secondary index {name} does not project {path}"));
            }
        }
        Ok(Source { table, index: Some((definition, index)), read })
    }

    fn key(&self) -> &'a KeySchema {
        self.index.map_or(&self.table.definition.key, |(definition, _)| &definition.key)
    }

    /// Whether `name` is part of a position, which consists of the keys of the index and the table.
    fn is_key(&self, name: &str) -> bool {
        self.key().contains(name) || self.table.definition.key.contains(name)
    }

    fn position(&self, key: &Item) -> Option<Vec<u8>> {
        let definition = &self.table.definition;
        let mut position = definition.encode_key(self.key(), key).ok()?;
        if self.index.is_some() {
            position.extend(definition.encode_key(&definition.key, key).ok()?);
        }
        key.keys().all(|name| self.is_key(name)).then_some(position)
    }

    fn page(&self, range: Range<Vec<u8>>, forward: bool, work: &Work) -> Result<Response, TableError> {
        let start = match &self.read.start_after {
            Some(key) => Some(self.position(key).ok_or_else(|| {
                invalid!("The provided starting key is invalid: The provided key element does not match the schema")
            })?),
            None => None,
        };
        let bounds = match start {
            Some(start) if !range.contains(&start) => {
                return Err(invalid!(
                    "The provided starting key is outside query boundaries based on provided conditions"
                ));
            }
            Some(start) if forward => (Bound::Excluded(start), Bound::Excluded(range.end)),
            Some(start) => (Bound::Included(range.start), Bound::Excluded(start)),
            None => (Bound::Included(range.start), Bound::Excluded(range.end)),
        };
        let items = &self.table.items;
        let stored: Box<dyn DoubleEndedIterator<Item = &[u8]>> = match self.index {
            Some((_, index)) => Box::new(index.entries.range(bounds).map(|(entry, offset)| &*items[&entry[*offset..]])),
            None => Box::new(items.range(bounds).map(|(_, stored)| &**stored)),
        };
        if forward { self.collect(stored, work) } else { self.collect(stored.rev(), work) }.map(Response::Page)
    }

    /// A page ends once half of the work is used, which leaves the other half for its last item.
    fn collect(&self, stored: impl Iterator<Item = &'a [u8]>, work: &Work) -> Result<Page, TableError> {
        let Read { filter, select, limit, .. } = self.read;
        let mut page = Page::default();
        let mut items = Vec::new();
        let mut bytes = 0;
        for stored in stored {
            let mut item = decode_item(stored, work)?;
            page.scanned += 1;
            bytes += stored.len();
            if Some(page.scanned) == *limit || bytes >= PAGE_BYTES || work.is_half_used() {
                let key = item.iter().filter(|(name, _)| self.is_key(name));
                page.last_key = Some(key.map(|(name, value)| (name.clone(), value.clone())).collect());
            }
            self.restrict(&mut item, |index| !index.local);
            if filter.as_ref().map_or(Ok(true), |filter| filter.matches(&item, work))? {
                page.count += 1;
                self.restrict(&mut item, |index| index.local && *select == Select::Projected);
                match select {
                    Select::Projected | Select::All => items.push(EncodedItem::new(&item)),
                    Select::Paths(paths) => {
                        work.spend(|| paths.iter().map(Path::weight).sum());
                        items.push(EncodedItem::new(&project(&item, paths)));
                    }
                    Select::Count => {}
                }
            }
            if page.last_key.is_some() {
                break;
            }
        }
        Ok(Page { items: (*select != Select::Count).then_some(items), ..page })
    }

    /// Drops the attributes that the index does not project, if there is an index and `applies` to it.
    fn restrict(&self, item: &mut Item, applies: impl Fn(&IndexDefinition) -> bool) {
        if let Some((index, _)) = self.index.filter(|(index, _)| applies(index)) {
            item.retain(|name, _| self.table.definition.projects(index, name));
        }
    }
}
