//! Coordination tables with the semantics of DynamoDB, as a pure state machine.
//!
//! [`Tables`] applies a [`Command`] or evaluates a [`Query`]. It reads no clock and uses no randomness, so replicas
//! that apply the same commands hold the same rows. It does not parse requests, replicate or store anything.
//!
//! Start reading at [`Command`], then [`Tables`].
//!
//! Commands and rows are stored in the `postcard` encoding (docs/internals/formats/coordination.md#tables). Never
//! reorder fields or variants, and never add a field. Add a variant at the end of its enum instead.

mod access;
mod command;
mod condition;
mod definition;
mod encoded;
pub mod kcl;
mod key;
pub mod limits;
mod number;
mod path;
mod query;
mod response;
mod row;
mod table;
mod tables;
#[cfg(test)]
mod tests;
mod update;
mod value;
mod weight;
mod work;

pub use access::Access;
pub use command::{Command, ReturnValues, TableChange, Write, WriteAction};
pub use condition::{Comparator, Condition, Operand};
pub use definition::{IndexDefinition, IndexProjection, KeySchema, TableDefinition, Throughput};
pub use encoded::{EncodedItem, ItemReader, Token};
pub use number::Number;
pub use path::{Path, Step};
pub use query::{Get, KeyCondition, Query, Read, Segment, Select};
pub use response::{Page, Response, TableDescription, TableError, Usage};
pub use row::{RowChange, table_of_definition, table_of_item};
pub use tables::Tables;
pub use update::{Term, Update, UpdateAction};
pub use value::{Item, Value, ValueType, item_size};
pub use work::Work;
