//! Who may do what: every call of both doors passes here, once, before it is carried out.
//!
//! What policies mean is `anabranch-policy`'s. Here is said who a caller is, what a request is about, and which
//! policies speak of that.

mod guard;
mod identity;
mod kept_policies;
mod service;

pub use guard::Guard;
pub use identity::{Everybody, Identities, Identity};
