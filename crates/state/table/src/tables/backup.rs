//! Copies tables from one cluster to another as stored rows.

use super::Tables;
use crate::response::TableError;
use crate::row::{self, RowChange};
use crate::work::Work;
use anabranch_types::Timestamp;

impl Tables {
    pub fn count(&self) -> usize {
        self.tables.len()
    }

    /// The rows of all definitions, and then those of all items. Client tokens last minutes, so they are left out.
    pub fn exported_rows(&self) -> impl Iterator<Item = (Vec<u8>, Vec<u8>)> {
        self.rows().take_while(|(key, _)| key.first() != Some(&row::TOKEN))
    }

    /// Removes the tables that were created at or before `time`, even protected ones. Imported tables keep their
    /// creation times, so the time of their backup tells them from tables that clients have created since.
    pub fn remove_created_until(&mut self, time: Timestamp, changes: &mut Vec<RowChange>) {
        let old = self.tables.iter().filter(|(_, table)| table.created_millis <= time.as_millis());
        for name in old.map(|(name, _)| name.clone()).collect::<Vec<_>>() {
            let table = self.remove_table(&name);
            changes.extend(table.items.keys().map(|key| (row::item_key(&name, key), None)));
            changes.push((row::definition_key(&name), None));
        }
    }

    /// Adds one of [`Tables::exported_rows`]. Repeating it changes nothing.
    ///
    /// # Errors
    /// When the row is corrupt, another table has its name, or the quota is used.
    pub fn import_row(&mut self, key: &[u8], value: &[u8], changes: &mut Vec<RowChange>) -> Result<(), TableError> {
        let mut parts = key.get(1..).unwrap_or_default().splitn(2, |byte| *byte == 0);
        let name = String::from_utf8_lossy(parts.next().unwrap_or_default());
        match (key.first(), self.tables.get(&*name), parts.next()) {
            (Some(&row::DEFINITION), Some(table), _) if table.row().1 == value => return Ok(()),
            (Some(&row::DEFINITION), Some(_), _) => return Err(TableError::TableExists(name.into_owned())),
            (Some(&row::ITEM), Some(table), Some(item)) if table.items.contains_key(item) => return Ok(()),
            _ => {}
        }
        self.check_quota(0, 1, &Work::unbounded())?;
        self.load_row(key, value)?;
        changes.push((key.to_vec(), Some(value.to_vec())));
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Command, KeySchema, TableDefinition, ValueType};

    #[test]
    fn a_cancelled_restore_leaves_the_tables_that_are_newer_than_its_backup() {
        let (mut tables, mut changes) = (Tables::default(), Vec::new());
        for (name, millis) in [("restored", 5), ("new", 6)] {
            let (attributes, key) = ([("k".to_owned(), ValueType::String)].into(), "k".to_owned());
            let key = KeySchema { partition: key, sort: None };
            let definition = TableDefinition { name: name.to_owned(), attributes, key, ..TableDefinition::default() };
            let created = tables.apply(Command::CreateTable(definition), Timestamp::from_millis(millis), &mut vec![]);
            created.expect("a valid table");
        }
        tables.remove_created_until(Timestamp::from_millis(5), &mut changes);
        assert_eq!(changes, [(row::definition_key("restored"), None)]);
        assert_eq!(Vec::from_iter(tables.tables.keys()), ["new"]);
    }
}
