//! Copies tables from one cluster to another as stored rows.

use super::Tables;
use crate::response::TableError;
use crate::row::{self, RowChange};

impl Tables {
    pub fn count(&self) -> usize {
        self.tables.len()
    }

    /// The rows of all definitions, and then those of all items. Client tokens last minutes, so they are left out.
    pub fn exported_rows(&self) -> impl Iterator<Item = (Vec<u8>, Vec<u8>)> {
        self.rows().take_while(|(key, _)| key.first() != Some(&row::TOKEN))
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
        self.check_quota(0, 1)?;
        self.load_row(key, value)?;
        changes.push((key.to_vec(), Some(value.to_vec())));
        Ok(())
    }
}
