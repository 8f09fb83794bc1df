//! Identifies the node that opened a connection, by finding the process that holds the client socket in /proc.
//!
//! A node's process is the one that has the node's address as a command-line argument.

use std::collections::BTreeMap;
use std::fs;
use std::io;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, PoisonError};

/// The kernel may skip entries of a table that changes while it is read, so the lookup is retried.
const ATTEMPTS_MAX: usize = 5;
/// The inode of a socket that its process has closed.
const CLOSED: &str = "0";

/// The process in which each node was last found. These are tried first, because reading all processes is slow.
static KNOWN: Mutex<BTreeMap<String, PathBuf>> = Mutex::new(BTreeMap::new());

/// Returns which of `nodes` connected from `client` to `port`. Returns `None` if that is unknown, for example because
/// the process has exited.
///
/// # Errors
/// When /proc cannot be read.
pub fn node_at(
    client: SocketAddr,
    port: SocketAddr,
    nodes: &BTreeMap<String, SocketAddr>,
) -> io::Result<Option<String>> {
    // One lookup at a time: concurrent ones delay each other until all their clients time out and reconnect.
    let mut known = KNOWN.lock().unwrap_or_else(PoisonError::into_inner);
    for _ in 0..ATTEMPTS_MAX {
        let table = fs::read_to_string("/proc/net/tcp")?;
        let Some(inode) = inode_of(client, port, &table) else { continue };
        if inode == CLOSED {
            break;
        }
        let socket = PathBuf::from(format!("socket:[{inode}]"));
        let all = fs::read_dir("/proc")?.flatten().map(|entry| entry.path());
        let found = known.values().cloned().chain(all).find_map(|process| {
            // The process may have exited.
            let node = node_of(&fs::read(process.join("cmdline")).ok()?, nodes)?;
            holds(&process, &socket).then_some((node, process))
        });
        if let Some((node, process)) = found {
            known.insert(node.to_owned(), process);
            return Ok(Some(node.to_owned()));
        }
    }
    Ok(None)
}

/// Finds the inode of the IPv4 socket from `local` to `remote` in the contents of /proc/net/tcp. Both ends must match,
/// because one local port can connect to several remote ones.
fn inode_of(local: SocketAddr, remote: SocketAddr, table: &str) -> Option<&str> {
    let (local, remote) = (written(local)?, written(remote)?);
    let rows = table.lines().filter(|row| row.contains(&local)).map(|row| row.split_whitespace().collect::<Vec<_>>());
    rows.filter(|row| row.get(1) == Some(&local.as_str()) && row.get(2) == Some(&remote.as_str()))
        .find_map(|row| row.get(9).copied())
}

/// Formats an address as /proc/net/tcp does, in native byte order. Source: proc_net_tcp.txt of Linux.
fn written(address: SocketAddr) -> Option<String> {
    let SocketAddr::V4(address) = address else { return None };
    Some(format!("{:08X}:{:04X}", u32::from_ne_bytes(address.ip().octets()), address.port()))
}

fn node_of<'a>(command_line: &[u8], nodes: &'a BTreeMap<String, SocketAddr>) -> Option<&'a str> {
    let is_own = |address: &SocketAddr| {
        let address = address.to_string();
        command_line.split(|byte| *byte == 0).any(|word| word == address.as_bytes())
    };
    nodes.iter().find(|(_, address)| is_own(address)).map(|(node, _)| node.as_str())
}

fn holds(process: &Path, socket: &Path) -> bool {
    let files = fs::read_dir(process.join("fd")).into_iter().flatten().flatten();
    files.into_iter().any(|file| fs::read_link(file.path()).is_ok_and(|target| target == socket))
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::net::{TcpListener, TcpStream};

    #[test]
    fn the_inode_is_that_of_the_row_with_both_ends() {
        let local: SocketAddr = "127.0.0.1:4660".parse().expect("an address");
        let remote = |port: u16| SocketAddr::from(([127, 0, 0, 1], port));
        let own = format!("{:08X}", u32::from_ne_bytes([127, 0, 0, 1]));
        // The first row is an older connection from the same port, in TIME_WAIT.
        let table = format!(
            "  sl  local_address rem_address   st tx_queue rx_queue tr tm->when retrnsmt   uid  timeout inode\n   \
             0: {own}:1234 {own}:2222 06 00000000:00000000 00:00000000 00000000     0        0 0 1 0 20 4 30 10 -1\n   \
             1: {own}:1111 {own}:1234 01 00000000:00000000 00:00000000 00000000     0        0 11 1 0 20 4 30 10 -1\n   \
             2: {own}:1234 {own}:1111 01 00000000:00000000 00:00000000 00000000     0        0 22 1 0 20 4 30 10 -1\n"
        );
        assert_eq!(inode_of(local, remote(0x1111), &table), Some("22"));
        assert_eq!(inode_of(local, remote(0x3333), &table), None);
    }

    #[test]
    fn a_node_is_known_by_a_whole_word_of_its_command_line() {
        let address = |text: &str| text.parse::<SocketAddr>().expect("an address");
        let nodes = BTreeMap::from([("1".into(), address("127.0.0.1:40")), ("2".into(), address("127.0.0.1:400"))]);
        assert_eq!(node_of(b"anabranch\0--peer-listen\x00127.0.0.1:400\0", &nodes), Some("2"));
        assert_eq!(node_of(b"anabranch\0--join\x00127.0.0.1:400,127.0.0.1:40\0", &nodes), None);
    }

    #[test]
    fn this_process_holds_its_sockets_and_is_not_a_node() {
        let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
        let port = listener.local_addr().expect("bound");
        let client = TcpStream::connect(port).expect("connected");
        let local = client.local_addr().expect("connected");
        let table = fs::read_to_string("/proc/net/tcp").expect("Linux");
        let inode = inode_of(local, port, &table).expect("the socket is in the table");
        assert!(holds(Path::new("/proc/self"), Path::new(&format!("socket:[{inode}]"))));
        let nodes = BTreeMap::from([("1".into(), "127.0.0.1:1".parse().expect("an address"))]);
        assert_eq!(node_at(local, port, &nodes).expect("Linux"), None);
    }
}
