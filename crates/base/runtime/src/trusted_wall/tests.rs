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

    fn learn_from(&self, other: &Node) {
        let (now, delay) = other.wall.now_and_delay(&other.clock);
        self.wall.learn(&self.clock, now, delay);
    }

    /// The times for stamping, hiding and deleting.
    fn times(&self) -> [Timestamp; 3] {
        let (now, delay) = self.wall.now_and_delay(&self.clock);
        [now, now.minus(delay.hiding), now.minus(delay.deletion)]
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
fn each_shutdown_counts_for_deletion_after_a_day_of_uptime() {
    let node = Node::start(hour(100));
    node.run(hours(23));
    assert_eq!(node.times(), [123, 123, 23].map(hour));
    let node = node.restart(hour(YEAR));
    node.run(hours(1));
    assert_eq!(node.times(), [YEAR + 1, YEAR + 1, 124].map(hour));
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
fn a_stored_time_in_the_future_yields_to_a_day_of_uptime_a_peer_or_an_operator() {
    let [alone, member, confirmed] = [(); 3].map(|()| Node::resume(Timeline::at(hour(YEAR)), START));
    alone.run(hours(24));
    member.learn_from(&Node::start(START));
    confirmed.wall.confirm(&confirmed.clock);
    assert_eq!([alone, member, confirmed].map(|node| node.times()), [[hour(24); 3], [START; 3], [START; 3]]);
}

#[test]
fn only_a_peer_that_stayed_up_and_agrees_proves_a_shutdown() {
    let node = Node::start(hour(100));
    node.learn_from(&Node::start(hour(100)));
    node.learn_from(&Node::resume(Timeline::at(hour(YEAR)), hour(YEAR)));
    assert_eq!(node.times()[2], START);
    let witness = Node::start(START);
    witness.run(hours(100));
    node.learn_from(&witness);
    assert_eq!(node.times(), [hour(100); 3]);
}

#[test]
fn a_peer_does_not_end_the_wait_of_a_correction_even_with_a_confirmation() {
    let node = Node::start(Timestamp::EPOCH).restart(hour(50));
    node.run(hours(24));
    let peer = Node::resume(Timeline::at(hour(74)), hour(74));
    node.learn_from(&peer);
    assert_eq!(node.times()[2], hour(24));
    peer.wall.confirm(&peer.clock);
    node.learn_from(&peer);
    assert_eq!(node.times(), [74, 24, 24].map(hour));
}

#[test]
fn a_confirmation_ends_the_delay_of_a_shutdown_but_spares_misdated_records() {
    for waited in [0, 1] {
        let node = Node::start(hour(100));
        node.clock.set_wall(hour(162));
        node.run(hours(waited));
        node.wall.confirm(&node.clock);
        node.learn_from(&node);
        let expected = [162, 100, 100].map(|count| hour(count + waited));
        assert_eq!(node.times(), expected);

        let node = node.restart(expected[0]);
        node.wall.confirm(&node.clock);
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
            node.wall.confirm(&node.clock);
            node.wall.release(&node.clock, retention);
            node.clock.advance(hours(24));
            assert!(node.times()[2] <= misdated.plus(retention), "a step of {step} hours");
        }

        node.wall.release(&node.clock, retention);
        assert_eq!(node.times(), [hour(step).plus(retention); 3]);
    }
}

#[test]
fn an_inherited_correction_outlasts_a_confirmation_and_ends_with_the_original() {
    let witness = Node::start(START);
    witness.clock.set_wall(hour(64));
    witness.wall.confirm(&witness.clock);
    witness.run(hours(10));
    let (now, delay) = witness.wall.now_and_delay(&witness.clock);

    for node in [Node::start(now), Node::resume(Timeline::default(), now)] {
        for _ in 0..2 {
            node.wall.inherit_correction(&node.clock, delay.hiding, delay.correction_age);
        }
        node.wall.confirm(&node.clock);
        node.run(hours(37));
        assert_eq!(node.times(), [111, 47, 47].map(hour));
        node.run(hours(1));
        assert_eq!(node.times(), [hour(112); 3]);
    }
}

#[test]
fn a_node_inherits_no_more_than_its_downtime() {
    let node = Node::start(hour(2));
    node.wall.inherit_correction(&node.clock, hours(64), Duration::ZERO);
    assert_eq!(node.times(), [2, 0, 0].map(hour));
}

#[test]
fn a_node_does_not_inherit_a_step_that_it_has_seen() {
    let node = Node::start(hour(100));
    node.clock.set_wall(hour(164));
    node.wall.inherit_correction(&node.clock, hours(64), Duration::ZERO);
    node.wall.confirm(&node.clock);
    assert_eq!(node.times(), [164, 100, 100].map(hour));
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
