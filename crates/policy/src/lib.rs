//! Policies in the language of AWS IAM: read, refused where they cannot mean anything, and judged.
//!
//! Pure: the caller says what is asked, by whom and when. Where policies are kept and whose they are is
//! not decided here. There are two kinds. An *identity policy* says what its holder may do; a *resource
//! policy* says who may use the resource that it hangs on, and may say much less (`resource_rules.rs`).
//!
//! What a policy cannot mean here is refused when it is read, never passed over: a condition that is
//! never true would make an `Allow` useless, but a `Deny` a hole.

mod arn;
mod condition;
mod decision;
mod document;
mod error;
mod glob;
mod json;
mod key;
mod network;
mod operator;
mod policy;
mod principal;
mod request;
mod resource_rules;
mod time;

#[cfg(test)]
mod tests;

pub use decision::{Denial, decide};
pub use error::{BrokenRule, InvalidPolicy};
pub use json::Position;
pub use policy::Policy;
pub use request::{Request, Resource, Source, user_arn};
pub use resource_rules::{CONSUMER_ACTIONS, RESOURCE_POLICY_BYTES_MAX, STREAM_ACTIONS};
