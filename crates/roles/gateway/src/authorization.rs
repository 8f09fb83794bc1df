//! Authorizes each call once, before it runs, for both API frontends.
//!
//! `anabranch-policy` evaluates policies. This module identifies the caller and the resource, and selects the policies
//! that apply.

mod actions;
mod authorized_gateway;
mod browse;
mod cloudwatch;
mod coordination;
mod identity;
mod policy_cache;
mod service;

pub use actions::served_actions;
pub use authorized_gateway::AuthorizedGateway;
pub use identity::{AllowAll, Identities, Identity};
