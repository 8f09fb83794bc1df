//! A node's time through restarts and wrong clocks.

use super::*;
use crate::{ManualClock, Random, SETTLED_AFTER, SeededRandom};

const START: Timestamp = Timestamp::from_millis(1_742_000_000_000);
const YEAR: u64 = 365 * 24;

fn hours(count: u64) -> Duration {
    Duration::from_secs(count * 3600)
}

fn hour(count: u64) -> Timestamp {
    START.plus(hours(count))
}

struct Node {
    clock: ManualClock,
    wall: TrustedWall,
}

impl Node {
    /// A node that last ran at `START`.
    fn start(time: Timestamp) -> Self {
        Node::resume(Timeline::at(START), time)
    }

    fn resume(stored: Timeline, time: Timestamp) -> Self {
        let node = Node { clock: ManualClock::starting_at(time), wall: TrustedWall::new() };
        node.wall.resume(&node.clock, stored);
        node
    }

    fn restart(&self, time: Timestamp) -> Self {
        Node::resume(self.wall.timeline(&self.clock), time)
    }

    /// The longest retention is 48 hours.
    fn run(&self, span: Duration) {
        self.times();
        self.clock.advance(span);
        self.wall.release(&self.clock, hours(48));
    }

    fn confirm(&self) {
        self.wall.accept(&self.clock);
        self.wall.confirm_shutdowns(&self.clock);
    }

    /// The time with all gaps, without the corrections, and without any gap.
    fn times(&self) -> [Timestamp; 3] {
        let (now, delay) = self.wall.now_and_delay(&self.clock);
        [now, now.minus(delay.stepped), now.minus(delay.deletion)]
    }
}

#[test]
fn a_jump_is_not_followed_until_the_clock_has_settled() {
    let node = Node::start(START);
    node.clock.set_wall(hour(72));
    (0..10_000).for_each(|_| node.run(Duration::from_micros(500)));
    assert_eq!(node.times(), [START.plus(Duration::from_secs(5)); 3]);
    node.run(SETTLED_AFTER);
    node.run(SETTLED_AFTER);
    assert_eq!(node.times()[0], node.clock.wall());
}

#[test]
fn records_from_before_a_jump_get_a_whole_retention() {
    let node = Node::start(START);
    node.clock.set_wall(hour(72));
    node.run(hours(1));
    node.run(hours(47));
    assert_eq!(node.times(), [120, 48, 48].map(hour));
    node.run(hours(1));
    assert_eq!(node.times(), [hour(121); 3]);
}

#[test]
fn a_restart_does_not_turn_a_jump_into_a_shutdown() {
    let node = Node::start(START);
    node.clock.set_wall(hour(72));
    assert_eq!(node.restart(hour(72)).times(), [72, 0, 0].map(hour));
}

#[test]
fn each_shutdown_counts_for_deletion_after_the_longest_retention() {
    let node = Node::start(hour(100));
    node.run(hours(47));
    assert_eq!(node.times(), [147, 147, 47].map(hour));
    let node = node.restart(hour(YEAR));
    node.run(hours(1));
    assert_eq!(node.times(), [YEAR + 1, YEAR + 1, 148].map(hour));
}

#[test]
fn a_clock_that_was_ahead_is_corrected_with_or_without_a_restart() {
    let node = Node::start(hour(YEAR));
    node.run(hours(23));
    assert_eq!(node.restart(hour(23)).times(), [hour(23); 3]);
    node.clock.set_wall(hour(23));
    assert_eq!(node.times(), [hour(23); 3]);
}

#[test]
fn a_clock_behind_the_stored_time_is_ignored_until_it_is_corrected() {
    let node = Node::start(Timestamp::EPOCH);
    node.run(hours(2));
    assert_eq!(node.times(), [hour(2); 3]);
    assert_eq!(node.restart(hour(50)).times(), [50, 2, 2].map(hour));
    node.clock.set_wall(hour(50));
    assert_eq!(node.times(), [50, 2, 2].map(hour));
}

#[test]
fn a_stored_time_in_the_future_yields_to_a_day_of_uptime_or_an_operator() {
    let [alone, confirmed] = [(); 2].map(|()| Node::resume(Timeline::at(hour(YEAR)), START));
    alone.run(hours(24));
    confirmed.confirm();
    assert_eq!([alone, confirmed].map(|node| node.times()), [[hour(24); 3], [START; 3]]);
}

#[test]
fn a_confirmation_ends_the_delay_of_a_shutdown_but_spares_misdated_records() {
    for waited in [0, 1] {
        let node = Node::start(hour(100));
        node.clock.set_wall(hour(162));
        node.run(hours(waited));
        node.confirm();
        let expected = [162, 100, 100].map(|count| hour(count + waited));
        assert_eq!(node.times(), expected);

        let node = node.restart(expected[0]);
        node.confirm();
        assert_eq!(node.times(), expected);
    }
}

#[test]
fn daily_confirmations_leave_misdated_records_their_whole_retention() {
    let retention = hours(7 * 24);
    for step in [62, 400 * 24] {
        let node = Node::start(START);
        node.clock.set_wall(hour(step));
        let [misdated, ..] = node.times();
        for _ in 0..7 {
            node.confirm();
            node.wall.release(&node.clock, retention);
            node.clock.advance(hours(24));
            assert!(node.times()[2] <= misdated.plus(retention), "a step of {step} hours");
        }

        node.wall.release(&node.clock, retention);
        assert_eq!(node.times(), [hour(step).plus(retention); 3]);
    }
}

#[test]
fn a_node_that_expects_sleep_treats_a_forward_jump_as_a_shutdown() {
    let node = Node::start(START);
    node.wall.expect_sleep();
    node.clock.set_wall(hour(62));
    assert_eq!(node.times(), [62, 62, 0].map(hour));
    node.clock.set_wall(START);
    assert_eq!(node.times(), [START; 3]);
}

#[test]
fn no_sequence_of_wrong_clocks_within_a_day_moves_deletion_past_the_uptime() {
    for seed in 0..300 {
        let random = SeededRandom::new(seed);
        let mut node = Node::start(START);
        let mut uptime = Duration::ZERO;
        for _ in 0..90 {
            // Some seeds only move forward, which fills the list of gaps.
            let time = node.clock.wall().plus(hours(random.u64() % 200)).minus(hours(seed % 3 * 50));
            match random.u64() % 3 {
                0 => node = node.restart(time),
                1 => node.clock.set_wall(time),
                _ => {
                    node.run(hours(1) / 4);
                    uptime += hours(1) / 4;
                }
            }
            assert!(node.times()[2] <= START.plus(uptime), "seed {seed}");
            assert!(node.wall.timeline(&node.clock).gaps.len() <= Timeline::GAPS_MAX, "seed {seed}");
        }
    }
}

#[test]
fn a_confirmation_keeps_as_much_of_a_gap_as_a_running_peer_is_behind() {
    for (behind, kept) in [(Duration::from_secs(60), 0), (hours(10), 10), (hours(40), 40), (hours(YEAR), 40)] {
        let node = Node::start(hour(40));
        node.wall.note_peer_behind(&node.clock, behind);
        node.wall.note_peer_behind(&node.clock, behind);
        assert_eq!(node.times(), [hour(40), hour(40 - kept), START], "{behind:?}");

        let node = node.restart(hour(40));
        node.confirm();
        assert_eq!(node.times(), [hour(40), hour(40 - kept), hour(40 - kept)], "{behind:?}");
    }
}
