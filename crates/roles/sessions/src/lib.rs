//! IAM roles: decides who may assume one, and issues and verifies session tokens
//! (docs/internals/design/security.md#iam-roles).
//!
//! Nothing is stored or replicated. The server builds a [`Directory`] from each version of its users file.
//!
//! Start with `directory.rs`.

mod any_role;
mod directory;
mod issuer;
mod jwt;
mod key_set;
mod key_source;
#[cfg(test)]
mod tests;
mod token;

pub use any_role::AnyRole;
pub use directory::{Directory, Role};
pub use issuer::{Issuer, IssuerConfig};
pub use token::{SESSION_SECONDS_DEFAULT, SESSION_SECONDS_MAX, SessionKey};
