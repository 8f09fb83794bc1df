//! Authorizes each call before it runs, and again while it stays open.
//!
//! `anabranch-policy` evaluates policies. This module identifies the caller and the resource, and selects the policies
//! that apply.

mod actions;
mod authorized_gateway;
mod browse;
mod cloudwatch;
mod coordination;
mod copies;
mod identity;
mod policy_cache;
mod probe;
mod puts;
mod revocation;
mod service;
mod tables;

pub use actions::served_actions;
pub use authorized_gateway::AuthorizedGateway;
pub use identity::{AllowAll, Identities, Identity};
