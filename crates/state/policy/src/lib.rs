//! Parses and evaluates AWS IAM policies.
//!
//! An *identity policy* grants or denies actions to its holder. A *resource policy* is attached to a stream or
//! consumer, and is much more restricted (`resource_rules.rs`). An unsupported feature never widens access:
//! its policy is rejected, unless omitting its statement can only deny more.
//!
//! A *trust policy* names the callers that may assume a role (`trust_rules.rs`).
//!
//! The crate is pure. It does not store policies or identify callers. Start with [`decide`] and [`Policy`].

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
mod relevance;
mod request;
mod resource_rules;
mod session;
mod time;
mod trust_rules;
mod variable;
mod warnings;

#[cfg(test)]
mod tests;

pub use decision::{Denial, decide, decide_trust, escapes_denial, is_ever_allowed};
pub use error::{BrokenRule, InvalidPolicy};
pub use json::Position;
pub use policy::Policy;
pub use request::{Details, Request, Resource, Source, user_arn};
pub use resource_rules::{CHANNEL_ACTIONS, CONSUMER_ACTIONS, QUEUE_ACTIONS, RESOURCE_POLICY_BYTES_MAX, STREAM_ACTIONS};
pub use session::{Assumption, Session, WebIdentity, is_role_name, parse_role_arn};
pub use warnings::{Warning, identity_warnings, resource_warnings, trust_warnings};
