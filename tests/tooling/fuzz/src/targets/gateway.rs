//! Targets for what the gateway decrypts: client tokens and stored records.

mod encrypted_records;
mod tokens;
mod world;

pub use encrypted_records::encrypted_records;
pub use tokens::tokens;
