//! Adds a round trip of 2 ms to the connections between servers.
//!
//! Not every kernel has netem, and the fault proxy's timers are too coarse for one millisecond.

use std::io::{self, Read, Write};
use std::net::{Ipv4Addr, Shutdown, SocketAddr, TcpListener, TcpStream};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, mpsc};
use std::thread;
use std::time::{Duration, Instant};

/// The relay listens at this loopback address, on each server's own port.
pub const HOST: Ipv4Addr = Ipv4Addr::new(127, 0, 0, 2);
const ONE_WAY: Duration = Duration::from_millis(1);
/// Large reads keep the CPU cost low.
const CHUNK_BYTES: usize = 256 << 10;
/// More reads than a busy connection makes during [`ONE_WAY`].
const CHUNKS_MAX: usize = 256;

/// Dropping it closes its ports. A connection ends with its servers.
pub struct Relay {
    pub addresses: Vec<SocketAddr>,
    bytes: Arc<AtomicU64>,
    /// The listeners run while this exists.
    alive: Option<Arc<()>>,
}

impl Relay {
    pub fn start(servers: &[SocketAddr]) -> io::Result<Relay> {
        let alive = Arc::new(());
        let watch = Arc::downgrade(&alive);
        let mut relay = Relay { addresses: Vec::new(), bytes: Arc::default(), alive: Some(alive) };
        for server in servers.iter().copied() {
            let listener = TcpListener::bind((HOST, server.port()))?;
            relay.addresses.push(listener.local_addr()?);
            let bytes = Arc::clone(&relay.bytes);
            let watch = watch.clone();
            thread::spawn(move || {
                for client in listener.incoming().take_while(|_| watch.strong_count() > 0).flatten() {
                    // The server may not listen yet. Its client then reconnects.
                    let _ = TcpStream::connect(server).and_then(|server| {
                        carry(client.try_clone()?, server.try_clone()?, Arc::clone(&bytes))?;
                        carry(server, client, Arc::clone(&bytes))
                    });
                }
            });
        }
        Ok(relay)
    }

    /// The bytes carried since the last call, in both directions.
    pub fn take_bytes(&self) -> u64 {
        self.bytes.swap(0, Ordering::Relaxed)
    }
}

impl Drop for Relay {
    fn drop(&mut self) {
        self.alive.take();
        for address in &self.addresses {
            // Wakes the listener.
            let _ = TcpStream::connect(address);
        }
    }
}

/// Reads and writes on separate threads, so that the delay does not limit the rate.
fn carry(mut source: TcpStream, mut sink: TcpStream, bytes: Arc<AtomicU64>) -> io::Result<()> {
    sink.set_nodelay(true)?;
    let (chunks_tx, chunks_rx) = mpsc::sync_channel(CHUNKS_MAX);
    let (spares_tx, spares_rx) = mpsc::sync_channel(CHUNKS_MAX);
    thread::spawn(move || {
        loop {
            let mut buffer = spares_rx.try_recv().unwrap_or_else(|_| vec![0; CHUNK_BYTES]);
            let Ok(length @ 1..) = source.read(&mut buffer) else { return };
            bytes.fetch_add(length as u64, Ordering::Relaxed);
            if chunks_tx.send((Instant::now() + ONE_WAY, buffer, length)).is_err() {
                return;
            }
        }
    });
    thread::spawn(move || {
        for (due, buffer, length) in chunks_rx {
            thread::sleep(due.saturating_duration_since(Instant::now()));
            if sink.write_all(&buffer[..length]).is_err() {
                break;
            }
            let _ = spares_tx.try_send(buffer);
        }
        let _ = sink.shutdown(Shutdown::Write);
    });
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bytes_return_whole_and_no_sooner_than_a_round_trip() {
        let server = TcpListener::bind("127.0.0.1:0").unwrap();
        let relay = Relay::start(&[server.local_addr().unwrap()]).unwrap();
        let mut client = TcpStream::connect(relay.addresses[0]).unwrap();
        let echo = server.accept().unwrap().0;
        thread::spawn(move || io::copy(&mut &echo, &mut &echo));
        for length in [600_000, 1] {
            let sent: Vec<u8> = (0..length).map(|index| (index % 251) as u8).collect();
            let mut received = vec![9; length];
            let started = Instant::now();
            client.write_all(&sent).unwrap();
            client.read_exact(&mut received).unwrap();
            assert!(started.elapsed() >= Duration::from_millis(2));
            assert!(received == sent);
            assert_eq!(relay.take_bytes(), 2 * length as u64);
        }
    }
}
