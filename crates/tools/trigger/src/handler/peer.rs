//! Finds the user at the other end of a loopback connection.
//!
//! Lambda's runtime clients send no credentials, and some accept no path in their address, which could hold a secret.

use socket2::{Domain, Protocol, Socket, Type};
use std::io::Read;
use std::net::{Ipv4Addr, SocketAddr};

// Source: Linux, netlink(7) and sock_diag(7).
const AF_INET: u8 = 2;
const AF_NETLINK: i32 = 16;
const IPPROTO_TCP: u8 = 6;
const NETLINK_SOCK_DIAG: i32 = 4;
const NLM_F_REQUEST: u16 = 1;
const SOCK_DIAG_BY_FAMILY: u16 = 20;
const REQUEST_BYTES: u32 = 72;
/// Offsets in the response.
const TYPE_AT: usize = 4;
const REMOTE_PORT_AT: usize = 22;
const USER_AT: usize = 80;
const INODE_AT: usize = 84;

const ROOT: u32 = 0;

/// Admits the connections of the listener's own user, and those of root.
pub(super) struct Admission {
    port: u16,
    /// `None` on a system that does not report it. All users are admitted there.
    user: Option<u32>,
}

impl Admission {
    pub fn new(listener: SocketAddr) -> Self {
        Admission { port: listener.port(), user: owner(listener.port(), 0) }
    }

    pub fn admits(&self, peer: SocketAddr) -> bool {
        let is_trusted = |user| Some(user) == self.user || user == ROOT;
        self.user.is_none()
            || (peer.ip() == Ipv4Addr::LOCALHOST && owner(peer.port(), self.port).is_some_and(is_trusted))
    }
}

/// The user of the open TCP socket between two ports of 127.0.0.1. A listener has the remote port 0.
fn owner(port: u16, remote_port: u16) -> Option<u32> {
    if !cfg!(target_os = "linux") {
        return None;
    }
    let address = [&Ipv4Addr::LOCALHOST.octets()[..], &[0; 12]].concat();
    let header =
        [&REQUEST_BYTES.to_ne_bytes()[..], &SOCK_DIAG_BY_FAMILY.to_ne_bytes(), &NLM_F_REQUEST.to_ne_bytes(), &[0; 8]];
    let all_states = [AF_INET, IPPROTO_TCP, 0, 0, 0xff, 0xff, 0xff, 0xff];
    // It names no interface and no cookie.
    let id = [&port.to_be_bytes()[..], &remote_port.to_be_bytes(), &address, &address, &[0; 4], &[0xff; 8]];

    let mut socket =
        Socket::new(Domain::from(AF_NETLINK), Type::DGRAM, Some(Protocol::from(NETLINK_SOCK_DIAG))).ok()?;
    // The kernel responds before `send` returns.
    socket.set_nonblocking(true).ok()?;
    socket.send(&[&header.concat()[..], &all_states, &id.concat()].concat()).ok()?;
    let mut response = [0; 512];
    socket.read(&mut response).ok().filter(|bytes| *bytes >= INODE_AT + 4)?;

    let number = |at: usize| response[at..].first_chunk().copied().map(u32::from_ne_bytes);
    // The lookup falls back to a listener, and reports root for a socket that its process has closed.
    let is_found = response[TYPE_AT..].starts_with(&SOCK_DIAG_BY_FAMILY.to_ne_bytes())
        && response[REMOTE_PORT_AT..].starts_with(&remote_port.to_be_bytes())
        && number(INODE_AT) != Some(0);
    number(USER_AT).filter(|_| is_found)
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use super::*;
    use std::net::{TcpListener, TcpStream};

    #[test]
    fn a_connection_is_admitted_only_while_its_process_holds_it() {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
        let admission = Admission::new(listener.local_addr().unwrap());
        let client = TcpStream::connect(listener.local_addr().unwrap()).unwrap();
        let (_accepted, peer) = listener.accept().unwrap();
        assert!(admission.admits(peer));
        drop(client);
        assert!(!admission.admits(peer));
    }
}
