//! The rows in which the tables are stored (docs/internals/formats/coordination.md#tables).

use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::response::{TableError, invalid};

/// The key of a row, and its new value or `None` to delete it.
pub type RowChange = (Vec<u8>, Option<Vec<u8>>);

// Definitions sort before items, so a table is loaded before its items.
pub(crate) const DEFINITION: u8 = b'd';
pub(crate) const ITEM: u8 = b'i';
pub(crate) const TOKEN: u8 = b't';

pub(crate) fn definition_key(table: &str) -> Vec<u8> {
    [&[DEFINITION], table.as_bytes()].concat()
}

pub(crate) fn item_key(table: &str, key: &[u8]) -> Vec<u8> {
    [&[ITEM], table.as_bytes(), &[0], key].concat()
}

/// The table of the row with this key, if the row is an item.
pub fn table_of_item(row_key: &[u8]) -> Option<&str> {
    str::from_utf8(row_key.strip_prefix(&[ITEM])?.split(|byte| *byte == 0).next()?).ok()
}

/// The name and the creation time in milliseconds of the table that this row defines, if it is a definition.
pub fn table_of_definition<'k>(row_key: &'k [u8], value: &[u8]) -> Option<(&'k str, u64)> {
    let name = str::from_utf8(row_key.strip_prefix(&[DEFINITION])?).ok()?;
    Some((name, postcard::take_from_bytes(value).ok()?.0))
}

pub(crate) fn token_key(token: &str) -> Vec<u8> {
    [&[TOKEN], token.as_bytes()].concat()
}

pub(crate) fn encode(value: &impl Serialize) -> Vec<u8> {
    postcard::to_vec(value).expect("postcard encodes every type of this crate")
}

pub(crate) fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, TableError> {
    match postcard::take_from_bytes(bytes) {
        Ok((value, [])) => Ok(value),
        Ok(_) => Err(invalid!("a table row has trailing bytes")),
        Err(error) => Err(invalid!("a table row cannot be decoded: {error}")),
    }
}
