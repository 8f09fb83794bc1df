//! Who may do what: every call of both doors passes here, once, before it is carried out.
//!
//! What policies mean is `anabranch-policy`'s. Here is said who a caller is, what a request is about, and which
//! policies speak of that.

mod authorized_gateway;
mod identity;
mod policy_cache;
mod service;

pub use authorized_gateway::AuthorizedGateway;
pub use identity::{AllowAll, Identities, Identity};
