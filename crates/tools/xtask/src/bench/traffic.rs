//! Reads the kernel's counters of disk and network bytes, which treat every system alike.

use anyhow::Context;
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::process::Command;

/// The counters at one moment.
pub struct Traffic {
    /// For the whole machine. A process's own counters miss the file system's journal, and count rewritten pages twice.
    pub disk_written: u64,
    pub disk_read: u64,
    /// The bytes of each connection to a peer address, in both directions. Needs `ss`.
    connections: Option<BTreeMap<String, u64>>,
}

impl Traffic {
    pub fn now(peers: &[SocketAddr]) -> anyhow::Result<Traffic> {
        let vmstat = std::fs::read_to_string("/proc/vmstat").context("read /proc/vmstat")?;
        let bytes = |name: &str| {
            let kibibytes = vmstat.lines().find_map(|line| line.strip_prefix(name)?.trim().parse::<u64>().ok());
            kibibytes.map(|kibibytes| kibibytes << 10).with_context(|| format!("/proc/vmstat has no {name}"))
        };
        let sockets = Command::new("ss").arg("-tinHO").output().ok().filter(|output| output.status.success());
        let connections = sockets.map(|output| connections(&String::from_utf8_lossy(&output.stdout), peers));
        Ok(Traffic { disk_written: bytes("pgpgout")?, disk_read: bytes("pgpgin")?, connections })
    }

    pub fn peer_bytes_since(&self, before: &Traffic) -> Option<u64> {
        let before = before.connections.as_ref()?;
        let growth = |(ends, bytes): (&String, &u64)| bytes.saturating_sub(before.get(ends).copied().unwrap_or(0));
        Some(self.connections.as_ref()?.iter().map(growth).sum())
    }
}

/// Counts each connection once, at its accepting end.
fn connections(sockets: &str, peers: &[SocketAddr]) -> BTreeMap<String, u64> {
    let connection = |line: &str| {
        let mut words = line.split_whitespace().skip(3);
        let local = words.next()?.parse().ok().filter(|local| peers.contains(local))?;
        let ends = format!("{local} {}", words.next()?);
        let counts =
            words.filter_map(|word| word.strip_prefix("bytes_acked:").or(word.strip_prefix("bytes_received:")));
        Some((ends, counts.filter_map(|count| count.parse::<u64>().ok()).sum()))
    };
    sockets.lines().filter_map(connection).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn peer_bytes_count_once_and_without_clients_or_closed_connections() {
        let traffic = |sockets| {
            let connections = Some(connections(sockets, &["127.0.0.1:7".parse().unwrap()]));
            Traffic { disk_written: 0, disk_read: 0, connections }
        };
        let before = traffic(
            "ESTAB 0 0 127.0.0.1:7 127.0.0.1:50 cubic bytes_acked:10\n\
             ESTAB 0 0 127.0.0.1:7 127.0.0.1:51 cubic bytes_acked:9000",
        );
        let after = traffic(
            "ESTAB 0 0 127.0.0.1:7 127.0.0.1:50 cubic bytes_sent:30 bytes_acked:30 bytes_received:100\n\
             ESTAB 0 0 127.0.0.1:50 127.0.0.1:7 cubic bytes_acked:100 bytes_received:30\n\
             ESTAB 0 0 127.0.0.1:7 127.0.0.1:52 cubic bytes_received:3\n\
             ESTAB 0 0 127.0.0.1:8 127.0.0.1:53 cubic bytes_received:5000",
        );
        assert_eq!(after.peer_bytes_since(&before), Some(123));
    }
}
