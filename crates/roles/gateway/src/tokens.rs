//! Shard iterators and page tokens. They are encrypted, so clients can neither read nor forge them.
//!
//! The keys are in the catalog (D17), so a token is valid on every gateway and across restarts.

pub(crate) mod cipher;
pub(crate) mod iterator;
pub(crate) mod page;
