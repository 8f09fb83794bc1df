//! The limits on a request. The limits on tables and items are in `anabranch_table::limits`.

/// The size of a request body.
pub const MAX_BODY_BYTES: usize = 5 << 20;
/// The objects, arrays and commas in a request body. This bounds the memory of the parsed form.
pub const MAX_JSON_NODES: usize = 100_000;
pub const MAX_EXPRESSION_BYTES: usize = 4096;
/// The nesting of parentheses, functions and `NOT` in an expression.
pub const MAX_EXPRESSION_DEPTH: usize = 100;
pub const MAX_IN_OPERANDS: usize = 100;
/// The bytes that one request copies by using placeholders more than once.
pub const MAX_REPEATED_BYTES: usize = 1 << 20;
pub const MAX_ATTRIBUTE_NAME_BYTES: usize = 65_535;
pub const MAX_BATCH_WRITES: usize = 25;
/// The keys of BatchGetItem.
pub const MAX_BATCH_GETS: usize = 100;
pub const MAX_TRANSACTION_ITEMS: usize = 100;
