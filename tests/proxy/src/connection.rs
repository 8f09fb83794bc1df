//! One proxied connection: both directions, and how it ends.

use crate::link::Link;
use crate::pump::{self, Broken};
use std::io;
use std::net::SocketAddr;
use tokio::net::{TcpSocket, TcpStream};

/// Loopback would buffer megabytes, and hide a slow link from the sender.
const RECEIVE_BUFFER_BYTES: u32 = 64 << 10;

/// A socket for the address family of `address`.
pub fn socket(address: SocketAddr) -> io::Result<TcpSocket> {
    let socket = if address.is_ipv4() { TcpSocket::new_v4()? } else { TcpSocket::new_v6()? };
    socket.set_recv_buffer_size(RECEIVE_BUFFER_BYTES)?;
    Ok(socket)
}

/// Both ends of the connection must be reset.
struct Reset;

/// Both directions of a connection.
pub struct Connection<'a> {
    /// From the connecting node.
    pub out: &'a Link,
    /// To the connecting node.
    pub back: &'a Link,
}

impl Connection<'_> {
    /// Connects `client` to `address` and forwards bytes until both sides finish or the connection is reset.
    pub async fn join(self, client: TcpStream, address: SocketAddr, seed: u64) {
        let known = (self.out.resets(), self.back.resets());
        self.out.note_connection();
        self.back.note_connection();
        let mut ends = Ends { client, listener: None };
        let ended = tokio::select! {
            // Healing a cut must reset the connection before any held byte passes.
            biased;
            () = self.out.reset_after(known.0) => Err(Reset),
            () = self.back.reset_after(known.1) => Err(Reset),
            ended = self.carry(&mut ends, address, seed) => ended,
        };
        if ended.is_err() {
            ends.reset();
        }
    }

    async fn carry(&self, ends: &mut Ends, address: SocketAddr, seed: u64) -> Result<(), Reset> {
        // The SYN needs the outbound link, and the SYN-ACK needs the return link.
        self.out.open().await;
        let connected = socket(address).map_err(|_| Reset)?.connect(address).await;
        self.back.open().await;
        let listener = ends.listener.insert(connected.map_err(|_| Reset)?);
        let _ = listener.set_nodelay(true);
        let (from_client, to_client) = ends.client.split();
        let (from_listener, to_listener) = listener.split();
        let there = async {
            let carried = pump::carry(from_client, to_listener, self.out, seed).await;
            ended(carried, self.out, self.back).await
        };
        let back = async {
            let carried = pump::carry(from_listener, to_client, self.back, !seed).await;
            ended(carried, self.back, self.out).await
        };
        tokio::try_join!(there, back).map(|_| ())
    }
}

/// A reset reaches the other end only when the link towards it is open.
async fn ended(carried: Result<(), Broken>, link: &Link, opposite: &Link) -> Result<(), Reset> {
    match carried {
        Ok(()) => return Ok(()),
        Err(Broken::Source) => link.open().await,
        Err(Broken::Sink) => opposite.open().await,
    }
    Err(Reset)
}

/// The two sockets.
struct Ends {
    client: TcpStream,
    listener: Option<TcpStream>,
}

impl Ends {
    /// With zero linger, dropping a socket sends RST.
    fn reset(&self) {
        for socket in [Some(&self.client), self.listener.as_ref()].into_iter().flatten() {
            // This fails only if the socket is already closed.
            let _ = socket.set_zero_linger();
        }
    }
}
