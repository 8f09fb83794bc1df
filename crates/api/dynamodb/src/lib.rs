//! The DynamoDB wire protocol, for the tables in which consumer libraries keep their leases.
//!
//! This crate compiles a JSON request into a command or query of `anabranch-table`, and renders the result.
//! Expressions and legacy parameters compile to the same tree. It checks what can be checked without the table; it
//! does not evaluate, authorize or replicate anything.
//!
//! Start reading at `operations.rs`, which lists the operations. [`DynamoDbService`] serves them over HTTP.

mod error;
mod expression;
mod input;
mod legacy;
mod limits;
mod operations;
mod output;
mod read_memory;
mod service;
#[cfg(test)]
mod tests;

pub use error::Error;
pub use operations::{Action, Operation, Renderer, Scope};
pub use service::DynamoDbService;
