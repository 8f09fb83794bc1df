//! A link: a framed connection that carries the Raft messages of all groups from one node to another, and their
//! responses. The layout is in docs/internals/formats/replication.md#links.
//!
//! One task at each end owns the socket and polls all calls itself, so a message passes through no other task.
//! `client/link.rs` and `server/link.rs` are the two ends.

pub(super) mod delivery;
pub(super) mod frame;
pub(super) mod handshake;
pub(super) mod reader;
pub(super) mod round_trip;
pub(super) mod window;
pub(super) mod woken;
pub(super) mod writer;

use crate::wire::config::PeerOptions;
use crate::wire::network::PeerStream;
use frame::{Frame, Kind};
use futures::{FutureExt, StreamExt};
use reader::Reader;
use std::future::poll_fn;
use std::io;
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;
use tokio::time::{Instant, Sleep, sleep_until};
use woken::Woken;
use writer::Writer;

/// Reads in a row, before the calls and the writer get their turn.
const READS_MAX: usize = 16;
/// A write that has been delayed this long is made at the next wake-up, because the thread that would end the delay
/// may be blocked.
const GATHER_MAX: Duration = Duration::from_millis(1);

/// One end of a link.
pub(super) trait Endpoint {
    /// Whether this end opened the link. It pings at intervals, and the other end only responds. A cut in either
    /// direction therefore silences both.
    const IS_CALLER: bool;

    /// # Errors
    /// If the frame breaks the protocol. That closes the link.
    fn receive(&mut self, frame: Frame) -> io::Result<()>;

    /// Gives each call one turn to add a frame. Returns false if none did, and then wakes `cx` when one may.
    fn send(&mut self, cx: &mut Context<'_>, writer: &mut Writer) -> bool;

    /// Adds the caller's periodic ping.
    fn ping(&mut self, writer: &mut Writer) {
        writer.push(Kind::Ping, 0, &[]);
    }

    /// Notifies the caller that the listener has received the ping of this number.
    fn acknowledge(&mut self, _number: u64) {}

    /// Whether the link is no longer needed.
    fn is_done(&self) -> bool;
}

/// Runs `endpoint` on `stream`, whose handshake is complete, until the link is no longer needed.
///
/// # Errors
/// If the connection breaks, is silent for too long, or carries an invalid frame.
pub(super) async fn run<E: Endpoint>(
    stream: Box<dyn PeerStream>,
    endpoint: &mut E,
    options: &PeerOptions,
) -> io::Result<()> {
    let now = Instant::now();
    let mut driver = Driver {
        stream,
        reader: if E::IS_CALLER { Reader::of_responses(options) } else { Reader::new(options) },
        writer: Writer::default(),
        options,
        read_at: now,
        sent_at: now,
        timer: Box::pin(sleep_until(now + options.ping_every)),
        gathering: None,
        unacknowledged: 0,
    };
    poll_fn(|cx| driver.poll(cx, endpoint)).await
}

struct Driver<'a> {
    stream: Box<dyn PeerStream>,
    reader: Reader,
    writer: Writer,
    options: &'a PeerOptions,
    read_at: Instant,
    sent_at: Instant,
    timer: Pin<Box<Sleep>>,
    /// The yield that a write waits for, and when it began.
    gathering: Option<(Woken<()>, Instant)>,
    /// The number of the newest ping that the listener has yet to return, or 0.
    unacknowledged: u64,
}

impl Driver<'_> {
    fn poll<E: Endpoint>(&mut self, cx: &mut Context<'_>, endpoint: &mut E) -> Poll<io::Result<()>> {
        loop {
            let now = Instant::now();
            let reads = self.receive_frames(cx, endpoint, now)?;

            while endpoint.send(cx, &mut self.writer) {
                self.sent_at = now;
            }
            if endpoint.is_done() {
                return Poll::Ready(Ok(()));
            }

            let has_ticked = self.poll_timer(cx, now)?;
            let owes_ping = self.unacknowledged > 0 || (reads > 0 && now - self.sent_at >= self.options.ping_every / 2);
            if E::IS_CALLER && has_ticked && !self.writer.is_full() {
                endpoint.ping(&mut self.writer);
            } else if !E::IS_CALLER && owes_ping && !self.writer.is_full() {
                self.writer.push(Kind::Ping, std::mem::take(&mut self.unacknowledged), &[]);
                self.sent_at = now;
            }

            let was_full = self.writer.is_full();
            let is_written = !self.is_gathering(cx, now) && self.writer.poll_write(cx, &mut self.stream)?.is_ready();
            if reads < READS_MAX && !(was_full && is_written) {
                return Poll::Pending;
            }
        }
    }

    /// Passes the frames that have arrived to `endpoint`. Returns the number of reads, at most [`READS_MAX`].
    fn receive_frames<E: Endpoint>(
        &mut self,
        cx: &mut Context<'_>,
        endpoint: &mut E,
        now: Instant,
    ) -> io::Result<usize> {
        let mut reads = 0;
        while reads < READS_MAX && self.reader.poll_read(cx, &mut self.stream)?.is_ready() {
            self.read_at = now;
            reads += 1;
            while let Some(frame) = self.reader.next_frame()? {
                match frame.kind {
                    Kind::Ping if E::IS_CALLER => endpoint.acknowledge(frame.call),
                    Kind::Ping => self.unacknowledged = frame.call,
                    _ => endpoint.receive(frame)?,
                }
            }
        }
        Ok(reads)
    }

    /// Whether a ping interval has passed. Fails if the other end has been silent for too long.
    fn poll_timer(&mut self, cx: &mut Context<'_>, now: Instant) -> io::Result<bool> {
        let silence_max = self.options.silence_max();
        let mut has_ticked = false;
        while self.timer.as_mut().poll(cx).is_ready() {
            let dead_at = self.read_at + silence_max;
            let fired_at = now.max(self.timer.deadline());
            if fired_at >= dead_at {
                return Err(io::Error::new(io::ErrorKind::TimedOut, format!("nothing arrived for {silence_max:?}")));
            }
            self.timer.as_mut().reset(dead_at.min(fired_at + self.options.ping_every));
            has_ticked = true;
        }
        Ok(has_ticked)
    }

    /// Whether the write should wait until the tasks that are ready have run. The scheduler would otherwise run the
    /// link after each group, and each heartbeat would cost its own system calls. A plain `yield_now` is not enough,
    /// because the next group's wake-up would end it.
    fn is_gathering(&mut self, cx: &mut Context<'_>, now: Instant) -> bool {
        if std::mem::take(&mut self.writer.expects_more) && self.gathering.is_none() {
            self.gathering = Some((Woken::new(tokio::task::yield_now().into_stream().boxed()), now));
        }
        self.gathering.take_if(|(yielded, since)| now - *since >= GATHER_MAX || yielded.poll_next(cx).is_ready());
        self.gathering.is_some()
    }
}

/// The error for bytes that break the protocol.
pub(super) fn invalid(what: impl Into<String>) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, what.into())
}

#[cfg(test)]
mod tests;
