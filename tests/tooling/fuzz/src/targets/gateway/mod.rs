//! What a gateway opens: tokens that clients carry, and records that storage has sealed.

mod sealed_records;
mod tokens;
mod world;

pub use sealed_records::sealed_records;
pub use tokens::tokens;
