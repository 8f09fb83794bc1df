//! A node's roles and name.

use anabranch_catalog::{NodeName, NodeRole, NodeRoles};
use serde::de::{Deserialize, Deserializer, Error};

/// Parses a comma-separated list of roles.
///
/// # Errors
/// The list is empty or has an unknown role.
pub fn parse_roles(text: &str) -> Result<NodeRoles, String> {
    let roles = text.split(',').filter(|name| !name.trim().is_empty()).map(str::parse::<NodeRole>);
    let roles = roles.collect::<Result<Vec<_>, _>>().map_err(|error| error.to_string())?;
    NodeRoles::new(roles).ok_or_else(|| "a node needs at least one role: gateway, metadata or storage".to_owned())
}

pub(super) fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<NodeRoles, D::Error> {
    parse_roles(&Vec::<String>::deserialize(deserializer)?.join(",")).map_err(D::Error::custom)
}

/// The host name, or no name if that is not a valid one.
pub fn default_name() -> NodeName {
    rustix::system::uname().nodename().to_string_lossy().parse().unwrap_or_default()
}
