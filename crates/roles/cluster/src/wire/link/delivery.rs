//! Tracks which bytes of a link have arrived, and keeps the queue between its ends short.
//!
//! The caller numbers its pings, and the listener returns each number. That acknowledges all earlier bytes. Turns
//! between groups help only while the bytes are still at the caller, so it sends little more than a round trip needs.

use super::frame::Kind;
use super::round_trip::RoundTrip;
use super::writer::{FRAGMENT_BYTES, Unsent, Writer};
use crate::rate_window::RateWindow;
use anabranch_consensus::InTransit;
use parking_lot::Mutex;
use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// How long bytes may be in flight in addition to two round trips. It covers the scheduling delays of a busy node.
const QUEUE_TIME: Duration = Duration::from_millis(25);
const WINDOW: RateWindow = RateWindow::new(1 << 20, 64 << 10..=64 << 20);
/// Far more than a full window needs.
const PINGS_MAX: usize = 1_024;

/// Its positions count the bytes of append messages.
pub(in crate::wire) struct Delivery {
    pub round_trip: Arc<Mutex<RoundTrip>>,
    /// `None` until the listener has returned a number, which an older node never does.
    window: Option<RateWindow>,
    sent: u64,
    pinged: u64,
    delivered: u64,
    last_number: u64,
    /// Oldest first.
    pings: VecDeque<Ping>,
    /// The messages that have been sent and not delivered, with their end positions.
    in_transit: VecDeque<(u64, InTransit)>,
}

struct Ping {
    number: u64,
    position: u64,
    in_flight: usize,
    sent_at: Instant,
}

impl Delivery {
    pub fn new(round_trip: Arc<Mutex<RoundTrip>>) -> Self {
        round_trip.lock().reconnect();
        Delivery {
            round_trip,
            window: None,
            sent: 0,
            pinged: 0,
            delivered: 0,
            last_number: 0,
            pings: VecDeque::new(),
            in_transit: VecDeque::new(),
        }
    }

    pub fn has_space(&self) -> bool {
        self.window.as_ref().is_none_or(|window| self.in_flight() < window.bytes())
    }

    fn in_flight(&self) -> usize {
        (self.sent - self.delivered) as usize
    }

    fn fragment_bytes(&self) -> usize {
        self.window.as_ref().map_or(FRAGMENT_BYTES, |window| (window.bytes() / 4).min(FRAGMENT_BYTES))
    }

    /// Adds the next fragment of `message` to `writer`, and returns the rest.
    pub fn send(&mut self, writer: &mut Writer, call: u64, mut message: Unsent) -> Option<Unsent> {
        let bytes = message.bytes().min(self.fragment_bytes());
        self.sent += bytes as u64;
        if bytes == message.bytes() && self.window.is_some() {
            self.in_transit.extend(message.transit.take().map(|transit| (self.sent, transit)));
        }
        let rest = writer.push_fragment(call, message, bytes);
        self.ping_if_due(writer);
        rest
    }

    /// Pings at the start of the link, and then several times per window.
    pub fn ping_if_due(&mut self, writer: &mut Writer) {
        let step = self.window.as_ref().map(|window| window.bytes().min(4 << 20) as u64 / 4);
        if self.last_number == 0 || step.is_some_and(|step| self.sent - self.pinged >= step) {
            self.ping(writer);
        }
    }

    pub fn ping(&mut self, writer: &mut Writer) {
        self.last_number += 1;
        self.pinged = self.sent;
        if self.pings.len() == PINGS_MAX {
            self.pings.pop_front();
        }
        let number = self.last_number;
        self.pings.push_back(Ping {
            number,
            position: self.sent,
            in_flight: self.in_flight(),
            sent_at: Instant::now(),
        });
        writer.push(Kind::Ping, number, &[]);
    }

    /// Handles a ping of the listener, which has received everything up to the ping of this `number`.
    pub fn acknowledge(&mut self, number: u64) {
        let Some(ping) = std::iter::from_fn(|| self.pings.pop_front_if(|ping| ping.number <= number)).last() else {
            return;
        };
        debug_assert!((self.delivered..=self.sent).contains(&ping.position), "delivery advances within the sent bytes");
        self.delivered = ping.position;
        while self.in_transit.pop_front_if(|(end, _)| *end <= ping.position).is_some() {}
        let window = self.window.get_or_insert(WINDOW);
        let mut round_trip = self.round_trip.lock();
        round_trip.observe(ping.sent_at);
        if ping.in_flight == 0 {
            round_trip.last_ping = ping.sent_at.elapsed();
        } else {
            // Use the current round trip, not its floor, so that the queues of other traffic do not shrink the window.
            window.observe(ping.in_flight, ping.sent_at.elapsed(), 2 * round_trip.last_ping + QUEUE_TIME);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use anabranch_consensus::AppendMessage;

    /// Sends a message of 16 MiB as far as the window allows, and returns the bytes in flight.
    fn fill(delivery: &mut Delivery) -> usize {
        let mut writer = Writer::default();
        let mut unsent = Some(Unsent::new(&AppendMessage::new(vec![0; 16 << 20].into(), Vec::new())));
        while let Some(rest) = unsent.filter(|_| delivery.has_space()) {
            unsent = delivery.send(&mut writer, 1, rest);
        }
        delivery.in_flight()
    }

    #[tokio::test(start_paused = true)]
    async fn the_window_shrinks_on_a_slow_link_and_grows_on_a_distant_one() {
        for (round_trip_millis, window_millis, expected) in [(1, 1_000, 64 << 10), (150, 150, 9 << 18)] {
            let mut delivery = Delivery::new(Arc::default());
            delivery.ping_if_due(&mut Writer::default());
            tokio::time::advance(Duration::from_millis(round_trip_millis)).await;
            delivery.acknowledge(1);
            assert_eq!(fill(&mut delivery), 1 << 20);
            tokio::time::advance(Duration::from_millis(window_millis)).await;
            delivery.acknowledge(delivery.last_number);
            assert_eq!(fill(&mut delivery), expected);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_listener_that_returns_no_numbers_gets_no_window() {
        let mut delivery = Delivery::new(Arc::default());
        delivery.ping_if_due(&mut Writer::default());
        delivery.acknowledge(0);
        assert_eq!(fill(&mut delivery), 16 << 20);
        assert!(delivery.in_transit.is_empty());
    }
}
