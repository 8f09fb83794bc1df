use super::*;
use crate::event::encode;
use anabranch_runtime::SeededRandom;

const BATCHING: Batching =
    Batching { records_max: 3, window: Duration::from_secs(5), lanes: 1, retries_max: Some(1), bisects: false };

fn number(position: &Position) -> usize {
    position.sequence_number.parse().unwrap()
}

#[test]
fn keys_keep_their_order_and_the_checkpoint_is_just_before_the_oldest_unfinished_record() {
    const RECORDS: usize = 60;
    for seed in 0..300 {
        let random = SeededRandom::new(seed);
        let below = |bound: usize| random.u64() as usize % bound;
        let batching = Batching { records_max: 1 + below(8), lanes: 1 + below(5), bisects: below(2) == 0, ..BATCHING };
        let keys: Vec<usize> = (0..RECORDS).map(|_| below(7)).collect();
        let poison: Vec<bool> = (0..RECORDS).map(|_| below(10) == 0).collect();
        let aggregate = below(2 * RECORDS);
        let is_ordered = |a: usize, b: usize| keys[a] == keys[b] || a == aggregate || b == aggregate;
        let (mut backlog, mut now) = (Backlog::new(batching), Instant::now());
        let (mut done, mut running) = (Vec::<bool>::new(), Vec::<(Batch, Vec<usize>)>::new());
        for step in 0.. {
            assert!(step < 20_000, "seed {seed} stalls");
            now += Duration::from_secs(1);
            if done.len() < RECORDS && backlog.wants_records() && below(4) > 0 {
                let (next, is_filtered) = (done.len(), below(8) == 0);
                if next == aggregate {
                    backlog.serialize();
                }
                match is_filtered {
                    true => backlog.skip(Item::numbered(next, 1).position),
                    false => backlog.push(&keys[next].to_string(), Item::numbered(next, 1), now),
                }
                done.push(is_filtered);
            } else if let Some(batch) = backlog.start(now, false) {
                let numbers: Vec<usize> = batch.items.iter().map(|item| number(&item.position)).collect();
                let is_next = |n: usize| (0..n).all(|m| done[m] || numbers.contains(&m) || !is_ordered(m, n));
                assert!(numbers.is_sorted() && numbers.iter().all(|&n| !done[n] && is_next(n)), "seed {seed}");
                running.push((batch, numbers));
            } else if !running.is_empty() {
                let (batch, numbers) = running.swap_remove(below(running.len()));
                let bad = numbers.iter().position(|&n| poison[n]);
                if batch.is_exhausted {
                    assert!(bad.is_some() && batch.failures.count == 2, "seed {seed}");
                    assert!(!batching.bisects || numbers.len() == 1, "seed {seed}");
                }
                let outcome = match bad {
                    _ if below(4) == 0 => Outcome::Postponed,
                    _ if batch.failures.count == 0 && numbers.len() > 1 && below(4) == 0 => Outcome::TimedOut,
                    Some(index) if !batch.is_exhausted => Outcome::Failed(index * below(2), String::new()),
                    Some(_) => Outcome::Discarded(numbers.len()),
                    None => Outcome::Processed { timeout_share: 0.1 },
                };
                let count = match outcome {
                    Outcome::Processed { .. } => numbers.len(),
                    Outcome::Discarded(count) | Outcome::Failed(count, _) => count,
                    Outcome::TimedOut | Outcome::Postponed => 0,
                };
                numbers[..count].iter().for_each(|&n| done[n] = true);
                backlog.complete(batch, outcome, now, &random);
            }
            let finished = done.iter().take_while(|done| **done).count();
            assert_eq!(backlog.checkpoint().as_ref().map(number), finished.checked_sub(1), "seed {seed}");
            if finished == RECORDS {
                break;
            }
        }
        assert!(backlog.is_empty() && backlog.bytes() == 0, "seed {seed}");
    }
}

#[test]
fn a_batch_waits_for_its_window_unless_it_is_full_or_urgent() {
    let (mut backlog, now) = (Backlog::new(BATCHING), Instant::now());
    (0..2).for_each(|n| backlog.push("key", Item::numbered(n, 1), now));
    assert_eq!(backlog.next_due(false), Some((now + BATCHING.window, 0)));
    assert_eq!(backlog.next_due(true), Some((now, 0)));
    backlog.push("key", Item::numbered(2, 1), now);
    assert_eq!(backlog.next_due(false), Some((now, 0)));
}

#[test]
fn only_a_single_record_exceeds_the_limit_of_an_event() {
    let (mut backlog, now) = (Backlog::new(BATCHING), Instant::now());
    for (n, mebibytes) in [2, 2, 2, 7, 1].into_iter().enumerate() {
        backlog.push("key", Item::numbered(n, mebibytes << 20), now);
    }
    for (length, fits) in [(2, true), (1, true), (1, false), (1, true)] {
        let batch = backlog.start(now, true).unwrap();
        assert_eq!((batch.items.len(), encode(&batch.items).len() <= PAYLOAD_BYTES_MAX), (length, fits));
        backlog.complete(batch, Outcome::Discarded(length), now, &SeededRandom::new(1));
    }
}

#[test]
fn records_without_a_key_use_all_lanes() {
    let (mut backlog, now) = (Backlog::new(Batching { lanes: 4, ..BATCHING }), Instant::now());
    (0..4).for_each(|n| backlog.push("", Item::numbered(n, 1), now));
    assert_eq!(std::iter::from_fn(|| backlog.start(now, true)).count(), 4);
}

/// The lengths of `calls` batches behind a backlog. `share_of` gives the time for a call's number and length.
fn lengths(calls: usize, share_of: impl Fn(usize, f64) -> f64) -> Vec<usize> {
    let batching = Batching { records_max: 100, retries_max: Some(0), ..BATCHING };
    let (mut backlog, now) = (Backlog::new(batching), Instant::now());
    (0..calls * 100).for_each(|n| backlog.push("key", Item::numbered(n, 1), now));
    let invoke = |call| {
        let batch = backlog.start(now, false).unwrap();
        assert!(!batch.is_exhausted);
        let length = batch.items.len();
        let timeout_share = share_of(call, length as f64);
        let outcome = if timeout_share > 1.0 { Outcome::TimedOut } else { Outcome::Processed { timeout_share } };
        backlog.complete(batch, outcome, now, &SeededRandom::new(1));
        length
    };
    (0..calls).map(invoke).collect()
}

#[test]
fn batches_shrink_until_they_fit_the_timeout_and_use_no_retry_for_that() {
    let lengths = lengths(300, |_, records| records * 0.08 / 3.0);
    assert_eq!(lengths[..3], [100, 50, 25]);
    assert!(lengths[2..].iter().all(|length| *length <= 37), "{lengths:?}");
    assert!(lengths[10..].iter().all(|length| *length >= 29), "{lengths:?}");
}

#[test]
fn batches_grow_back_if_their_size_was_not_the_cause() {
    for (share, calls) in [(0.1, 20), (0.6, 150)] {
        let lengths = lengths(calls, |call, _| if call < 6 { 2.0 } else { share });
        assert_eq!((lengths[6], lengths[calls - 1]), (1, 100), "{lengths:?}");
    }
}
