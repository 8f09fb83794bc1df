use super::*;
use crate::memory::Charge;
use anabranch_types::StreamUid;
use futures::FutureExt;
use proptest::prelude::*;
use proptest::test_runner::RngSeed;
use std::pin::pin;

const MIB: usize = 1 << 20;
/// The number of records of one MiB that fill the window of a connection that is alone.
const WINDOW_RECORDS: usize = 24;

/// An account with a limit of 72 MiB.
fn account() -> MemoryBudget {
    MemoryBudget::new(96 * MIB).of(Holder::Stream(StreamUid(1)))
}

/// Admits a record of one MiB on a new call, and charges it.
fn send(window: &SendWindow, memory: &MemoryBudget) -> Option<(Charge, Turn)> {
    let turn = window.sender(memory.clone()).admit(MIB, None)?;
    Some((memory.charge(MIB).expect("the window leaves room"), turn))
}

fn fill(window: &SendWindow, memory: &MemoryBudget) -> Vec<(Charge, Turn)> {
    std::iter::from_fn(|| send(window, memory)).collect()
}

/// A call whose record has found the window full.
fn rejected(window: &SendWindow, memory: &MemoryBudget) -> Sender {
    let mut sender = window.sender(memory.clone());
    assert!(sender.admit(MIB, None).is_none());
    sender
}

#[tokio::test(start_paused = true)]
async fn a_full_window_holds_up_neither_another_connection_nor_another_account() {
    let window = SendWindow::default();
    let memory = account();
    let sending = fill(&window, &memory);
    assert_eq!(sending.len(), WINDOW_RECORDS);
    assert!(!memory.is_short());
    assert!(fill(&SendWindow::default(), &memory).len() > 10);
    assert!(fill(&window, &memory.of(Holder::Stream(StreamUid(2)))).len() > 10);
}

#[tokio::test(start_paused = true)]
async fn a_record_that_exceeds_the_window_is_sent_alone() {
    let window = SendWindow::default();
    let memory = account();
    let turn = window.sender(memory.clone()).admit(70 * MIB, None);
    assert!(turn.is_some() && send(&window, &memory).is_none());
}

#[tokio::test(start_paused = true)]
async fn a_call_reads_again_only_once_its_record_is_written() {
    let mut sender = SendWindow::default().sender(account());
    let message = Turn::hold(sender.admit(MIB, None), Bytes::from_static(b"record"));
    let rest = message.slice(3..);
    drop(message);
    assert!(sender.wait().now_or_never().is_none());
    drop(rest);
    assert!(sender.wait().await.is_some());
}

#[tokio::test(start_paused = true)]
async fn a_call_keeps_its_place_across_heartbeats_and_holds_up_nobody_while_it_is_away() {
    let window = SendWindow::default();
    let memory = account();
    let mut sending = fill(&window, &memory);
    let [mut away, mut first, mut second] = [(); 3].map(|()| rejected(&window, &memory));
    assert!(away.wait().now_or_never().is_none() && first.wait().now_or_never().is_none());

    let mut second = pin!(second.wait());
    let mut first = pin!(first.wait());
    assert!(second.as_mut().now_or_never().is_none() && first.as_mut().now_or_never().is_none());
    sending.remove(0);
    assert!(send(&window, &memory).is_none(), "a new call does not overtake");
    assert!(second.as_mut().now_or_never().is_none());
    assert!(first.now_or_never().flatten().is_some());
    assert!(second.now_or_never().flatten().is_some());
}

#[tokio::test(start_paused = true)]
async fn calls_that_are_not_read_delay_the_others_once() {
    let window = SendWindow::default();
    let memory = account();
    let _unread = fill(&window, &memory);
    let mut sender = rejected(&window, &memory);
    let started = Instant::now();
    for _ in 0..100 {
        let reservation = sender.wait().await;
        assert!(sender.admit(MIB, reservation).is_some());
    }
    assert_eq!(started.elapsed(), Duration::from_secs(16));
}

#[tokio::test(start_paused = true)]
async fn only_a_call_that_expects_a_large_record_waits_before_its_read() {
    let window = SendWindow::default();
    let memory = account();
    let mut sender = window.sender(memory.clone());
    sender.expect_like_others();
    assert!(sender.wait().await.is_none(), "the connection has sent no large record");

    let _sending = fill(&window, &memory);
    assert!(sender.wait().now_or_never().is_some());
    sender.expect_like_others();
    assert!(sender.wait().now_or_never().is_none());
    sender.expect_nothing();
    assert!(sender.wait().now_or_never().is_some());
}

/// Sends three records of each size over a link that its messages share evenly. Panics if a charge fails.
async fn send_over_link(sizes: Vec<usize>, bytes_per_second: usize) {
    let window = SendWindow::default();
    let memory = account();
    // Its lock is fair, so the frames of the messages alternate.
    let link = tokio::sync::Mutex::new(());
    let shard = async |bytes: usize| {
        let mut sender = window.sender(memory.clone());
        let mut left = 3;
        while left > 0 {
            let reservation = sender.wait().await;
            let charge = memory.charge(crate::response_cost(bytes)).expect("the account has room");
            let Some(turn) = sender.admit(bytes, reservation) else { continue };
            for _ in 0..bytes.div_ceil(MIB / 4) {
                let _link = link.lock().await;
                tokio::time::sleep(Duration::from_secs(bytes.min(MIB / 4) as u64) / bytes_per_second as u32).await;
            }
            drop((charge, turn));
            left -= 1;
        }
    };
    futures::future::join_all(sizes.into_iter().map(shard)).await;
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 32, rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

    #[test]
    fn all_records_cross_a_slow_link_without_a_failed_charge(
        sizes in prop::collection::vec(prop_oneof![3 => 20_000..MIB, 1 => MIB..10 * MIB], 1..150),
        bytes_per_second in MIB / 2..10 * MIB,
    ) {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_time().start_paused(true).build()?;
        runtime.block_on(send_over_link(sizes, bytes_per_second));
    }
}
