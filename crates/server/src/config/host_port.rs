//! A network address of the form `HOST:PORT`.

use anabranch_catalog::limits::ADDRESS_BYTES_MAX;
use serde::de::{Deserializer, Error};
use std::fmt;
use std::net::Ipv4Addr;
use std::str::FromStr;

/// A host name or IP address, and a non-zero port. The name is resolved on each connection.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct HostPort(String);

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("an address must have the form HOST:PORT (got {0:?})")]
pub struct InvalidHostPort(String);

impl HostPort {
    /// The address as `HOST:PORT`.
    pub fn as_str(&self) -> &str {
        &self.0
    }

    /// Whether both are the same address. Host names ignore case.
    pub(super) fn is_same(&self, other: &HostPort) -> bool {
        self.0.eq_ignore_ascii_case(&other.0)
    }

    pub(super) fn port(&self) -> u16 {
        self.0.rsplit(':').next().and_then(|port| port.parse().ok()).expect("the port was validated")
    }

    /// Whether the host is `host_name`. Either of them may omit the domain.
    pub(super) fn names_host(&self, host_name: &str) -> bool {
        let host = self.0.rsplit_once(':').map_or("", |(host, _)| host).trim_end_matches('.');
        let is_short_for = |short: &str, long: &str| {
            long.parse::<Ipv4Addr>().is_err()
                && long.split_once('.').is_some_and(|(label, _)| label.eq_ignore_ascii_case(short))
        };
        host.eq_ignore_ascii_case(host_name) || is_short_for(host_name, host) || is_short_for(host, host_name)
    }
}

impl FromStr for HostPort {
    type Err = InvalidHostPort;

    fn from_str(text: &str) -> Result<Self, InvalidHostPort> {
        let text = text.trim();
        let invalid = || InvalidHostPort(text.chars().take(200).collect());
        let (host, port) = text.rsplit_once(':').ok_or_else(invalid)?;
        let number = host.strip_prefix('[').and_then(|rest| rest.strip_suffix(']'));
        // An IPv6 address needs brackets. Otherwise its last group looks like the port.
        let host_fits = match number {
            Some(number) => number.parse::<std::net::Ipv6Addr>().is_ok(),
            None => {
                !host.is_empty() && host.bytes().all(|b| b.is_ascii_alphanumeric() || matches!(b, b'.' | b'-' | b'_'))
            }
        };
        let port_fits = port.bytes().all(|b| b.is_ascii_digit()) && port.parse::<u16>().is_ok_and(|port| port != 0);
        if host_fits && port_fits && text.len() <= ADDRESS_BYTES_MAX {
            Ok(HostPort(text.to_owned()))
        } else {
            Err(invalid())
        }
    }
}

impl fmt::Display for HostPort {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl<'de> serde::Deserialize<'de> for HostPort {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        String::deserialize(deserializer)?.parse().map_err(D::Error::custom)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn host_names_and_ip_addresses_with_a_port_are_accepted() {
        for text in ["127.0.0.1:4569", "[::1]:4569", "anabranch-0.anabranch_peers.svc:65535", "a:1"] {
            assert_eq!(text.parse::<HostPort>().expect(text).as_str(), text);
        }
    }

    #[test]
    fn malformed_addresses_are_rejected() {
        let long = format!("{}:1", "a".repeat(ADDRESS_BYTES_MAX));
        for text in ["", "a", ":1", "a:", "a:0", "a:65536", "a:+1", "::1:4569", "[a]:1", "http://a:1", "a b:1", &long] {
            assert!(text.parse::<HostPort>().is_err(), "{text}");
        }
    }
}
