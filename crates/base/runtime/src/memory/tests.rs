use super::eviction::{GROWING_WITHIN, STALLED_AFTER};
use super::*;
use anabranch_types::StreamUid;
use futures::FutureExt;
use proptest::prelude::*;
use proptest::test_runner::RngSeed;
use tokio::time::Instant;

const MIB: usize = 1 << 20;
/// The request memory of a node with the default budget.
const DEFAULT_BYTES: usize = 96 * MIB;

fn stream(budget: &MemoryBudget, uid: u64) -> MemoryBudget {
    budget.of(Holder::Stream(StreamUid(uid)))
}

fn claimed(budget: &MemoryBudget, user: &str) -> MemoryBudget {
    budget.of(Holder::Claimed(user.into()))
}

/// Reads up to 10 MiB in chunks of 64 KiB. Returns the page's charge and size.
fn page(budget: &MemoryBudget) -> (Charge, usize) {
    let (mut charge, mut bytes) = (budget.open(), 0);
    while bytes < 10 * MIB && charge.grow_response(64 << 10, bytes).is_ok() {
        bytes += 64 << 10;
    }
    (charge, bytes)
}

/// A charge that waits on its client.
struct Stalled {
    cancel: CancellationToken,
    _held: Bytes,
}

impl Stalled {
    fn new(charge: Charge) -> Self {
        let cancel = CancellationToken::new();
        Stalled { _held: charge.hold_for_client(Bytes::from_static(b"unread"), cancel.clone()), cancel }
    }

    /// As many transfers of `bytes` as the holder gets, up to `count_max`.
    fn many(budget: &MemoryBudget, bytes: usize, count_max: usize) -> Vec<Self> {
        std::iter::from_fn(|| budget.charge(bytes).ok().map(Stalled::new)).take(count_max).collect()
    }

    fn evicted(transfers: &[Self]) -> usize {
        transfers.iter().filter(|transfer| transfer.cancel.is_cancelled()).count()
    }
}

#[test]
fn a_charge_grows_until_the_budget_is_exhausted_and_is_released_on_drop() {
    let budget = MemoryBudget::new(100);
    let (mut first, mut second) = (budget.open(), budget.open());
    assert_eq!((first.grow_to(60), second.grow_to(40)), (Ok(()), Ok(())));
    assert_eq!((first.grow_to(60), first.grow_to(61)), (Ok(()), Err(BudgetExhausted)));
    second.shrink_to(10);
    assert_eq!(budget.free_bytes(), 30);
    second.shrink_to(50);
    assert_eq!(budget.free_bytes(), 30);
    drop(second);
    assert_eq!(first.grow_to(100), Ok(()));
    let expected = MemoryUse { bytes_max: 100, taken_bytes: 100, rejected: 1, reclaimed: 0 };
    assert_eq!(budget.usage(), expected);
    drop(first);
    assert_eq!(budget.free_bytes(), 100);
}

#[tokio::test]
async fn a_waiting_charge_succeeds_when_others_release_their_bytes() {
    let budget = MemoryBudget::new(100);
    let others = budget.charge(60).expect("it fits");
    let mut large = Box::pin(budget.charge_when_free(100));
    assert!(large.as_mut().now_or_never().is_none(), "40 bytes are free");
    drop(others);
    assert_eq!(large.await.map(|charge| charge.bytes()), Ok(100));
    assert_eq!(budget.free_bytes(), 100);
    assert_eq!(budget.charge_when_free(101).await.err(), Some(BudgetExhausted), "it would wait forever");
}

#[test]
fn an_oversized_charge_is_rejected() {
    let budget = MemoryBudget::unbounded();
    assert_eq!(budget.charge(usize::MAX).err(), Some(BudgetExhausted));
    assert!(budget.charge(1 << 31).is_ok());
}

#[test]
fn bytes_are_charged_until_the_last_part_of_them_is_dropped() {
    let budget = MemoryBudget::new(14);
    let mut charge = budget.open();
    charge.grow_response(8, 0).expect("it fits");
    let copy = charge.hold(Bytes::from_static(b"12345678"));
    assert_eq!(budget.open().grow_response(2, 0), Err(BudgetExhausted));
    let part = copy.slice(2..4);
    drop(copy);
    assert_eq!((budget.free_bytes(), &part[..]), (2, &b"34"[..]));
    drop(part);
    assert_eq!(budget.free_bytes(), 14);
    let mut charge = budget.charge(5).expect("it fits");
    charge.grow_to(6).expect("it fits");
    drop(charge.hold(Bytes::new()));
    assert_eq!(budget.free_bytes(), 14, "empty bytes hold no charge");
}

#[test]
fn concurrent_pages_get_shorter_and_none_is_rejected() {
    let budget = stream(&MemoryBudget::new(DEFAULT_BYTES), 1);
    let pages = Vec::from_iter((0..64).map(|_| page(&budget)));
    assert_eq!((pages[0].1, pages[63].1), (10 * MIB, 64 << 10));
    assert_eq!(budget.usage().rejected, 0);
}

#[test]
fn the_largest_page_and_body_fit_the_smallest_budget() {
    let budget = MemoryBudget::new(41 * MIB);
    assert_eq!(page(&stream(&budget, 1)).1, 10 * MIB);
    let mut body = claimed(&budget, "alice").open();
    assert!((1..=40).all(|mib| body.grow_to(mib * MIB).is_ok()));
}

#[test]
fn a_quiet_stream_gets_full_pages_during_twenty_replays() {
    let budget = MemoryBudget::new(DEFAULT_BYTES);
    let mut replays = Vec::from_iter((0..100).map(|nth| page(&stream(&budget, nth % 20))));
    for nth in (0..100).cycle().take(500) {
        replays[nth].0.shrink_to(0);
        replays[nth] = page(&stream(&budget, nth as u64 % 20));
    }
    assert!(page(&stream(&budget, 99)).1 >= 2 * MIB);
}

#[test]
fn only_a_page_below_a_shards_limit_counts_as_shortened() {
    let pressure = Pressure::default();
    let budget = stream(&MemoryBudget::reporting(DEFAULT_BYTES, pressure.clone()), 1);
    let pages = Vec::from_iter((0..20).map(|_| page(&budget)));
    let below = |limit| pages.iter().filter(|(_, bytes)| *bytes < limit).count() as u64;
    assert!(0 < below(2 * MIB) && below(2 * MIB) < below(10 * MIB));
    assert_eq!(pressure.count(PressureKind::Shortened), below(2 * MIB));
}

#[test]
fn five_hundred_batches_fit_their_account_and_do_not_shrink_those_of_another() {
    let budget = MemoryBudget::new(DEFAULT_BYTES);
    let (slow, quiet) = (stream(&budget, 1), stream(&budget, 2));
    let batch = || slow.charge(response_cost(slow.batch_bytes(512 << 10) as usize)).expect("it fits");
    let batches = Vec::from_iter((0..500).map(|_| batch()));
    assert_eq!(batches[0].bytes(), response_cost(512 << 10));
    assert_eq!((slow.is_short(), quiet.is_short(), quiet.batch_bytes(512 << 10)), (true, false, 512 << 10));
}

#[test]
fn two_batches_of_each_reader_fit_although_the_first_readers_were_alone() {
    let consumer = stream(&MemoryBudget::new(DEFAULT_BYTES), 1);
    let batch = |readers| {
        let bytes = consumer.batch_bytes(512 << 10).min(consumer.backlog_batch_bytes(readers));
        consumer.charge(bytes as usize / 3 * 4).expect("it fits as base64")
    };
    let batches = Vec::from_iter((1..=500).flat_map(|readers| [batch(readers), batch(readers)]));
    assert_eq!(batches[0].bytes(), (512 << 10) / 3 * 4, "a lone reader gets whole batches");
}

#[test]
fn an_expected_response_charges_nothing_and_shrinks_only_those_of_its_holder() {
    let budget = MemoryBudget::new(DEFAULT_BYTES);
    let expect = |uid| stream(&budget, uid).expect_response(10 * MIB, 64 << 10);
    let bytes = |uid| expect(uid).map(|response| response.bytes());
    let silent = Vec::from_iter((0..100).map(|_| expect(1).expect("none of them is charged")));
    assert_eq!((silent[0].bytes(), silent[99].bytes()), (10 * MIB, 512 << 10));
    assert_eq!((budget.free_bytes(), bytes(2)), (DEFAULT_BYTES, Ok(10 * MIB)));
    drop(silent);
    assert_eq!(bytes(1), Ok(10 * MIB));

    let _others = budget.charge(DEFAULT_BYTES - 100_000).expect("it fits");
    assert_eq!(bytes(1), Ok(64 << 10), "the minimum");
    let _all = budget.charge(100_000).expect("it fits");
    assert_eq!(bytes(1), Err(BudgetExhausted));
    assert!(budget.shared.expected.lock().is_empty());
}

#[tokio::test(start_paused = true)]
async fn an_account_at_its_limit_evicts_only_its_own_transfers() {
    let budget = MemoryBudget::new(1_000);
    let quiet = Stalled::many(&stream(&budget, 1), 10, 2);
    let noisy = Stalled::many(&stream(&budget, 2), 10, usize::MAX);
    tokio::time::advance(SLOW_AFTER).await;
    assert!(stream(&budget, 2).charge(10).is_err());
    assert_eq!((Stalled::evicted(&quiet), Stalled::evicted(&noisy)), (0, 1));
    assert!(stream(&budget, 2).charge(1_001).is_err());
    assert_eq!(Stalled::evicted(&quiet), 0);
}

#[tokio::test(start_paused = true)]
async fn an_exhausted_budget_evicts_from_the_largest_account_and_not_the_oldest() {
    let budget = MemoryBudget::new(1_000);
    let old = Stalled::many(&stream(&budget, 1), 100, 2);
    let large = Stalled::many(&stream(&budget, 2), 100, 5);
    tokio::time::advance(SLOW_AFTER).await;
    assert!(stream(&budget, 3).charge(500).is_err());
    assert_eq!((Stalled::evicted(&old), Stalled::evicted(&large)), (0, 2));
}

#[tokio::test(start_paused = true)]
async fn unverified_bodies_never_evict_verified_work() {
    let budget = MemoryBudget::new(1_000);
    let unverified = Stalled::many(&claimed(&budget, "alice"), 100, 3);
    let verified = Stalled::many(&budget, 100, 7);
    tokio::time::advance(STALLED_AFTER).await;
    assert!(claimed(&budget, "bob").charge(400).is_err());
    budget.restore_reserve();
    assert_eq!((Stalled::evicted(&unverified), Stalled::evicted(&verified)), (3, 0));
}

#[tokio::test(start_paused = true)]
async fn frozen_readers_of_many_streams_yield_the_reserve_without_a_failed_charge() {
    let budget = MemoryBudget::new(DEFAULT_BYTES);
    let mut frozen = Vec::from_iter((0..200).map(|uid| Stalled::new(page(&stream(&budget, uid)).0)));
    assert!(page(&stream(&budget, 999)).1 < MIB);
    tokio::time::advance(STALLED_AFTER - Duration::from_millis(1)).await;
    budget.restore_reserve();
    assert_eq!(Stalled::evicted(&frozen), 0);

    tokio::time::advance(Duration::from_millis(1)).await;
    budget.restore_reserve();
    assert_eq!(Stalled::evicted(&frozen), 1, "the largest one is enough");
    frozen.retain(|transfer| !transfer.cancel.is_cancelled());
    assert!(page(&stream(&budget, 999)).1 >= 2 * MIB);
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 64, rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

    #[test]
    fn whatever_one_holder_does_another_stream_gets_a_full_page_and_a_body(
        is_claimed: bool,
        steps in prop::collection::vec((0..24_usize, prop::option::of(0..8 * MIB)), 0..60),
    ) {
        let budget = MemoryBudget::new(DEFAULT_BYTES);
        let noisy = if is_claimed { claimed(&budget, "noisy") } else { stream(&budget, 1) };
        let mut charges = Vec::from_iter((0..24).map(|_| noisy.open()));
        for (nth, body_bytes) in steps {
            charges[nth].shrink_to(0);
            charges[nth] = body_bytes.and_then(|bytes| noisy.charge(bytes).ok()).unwrap_or_else(|| page(&noisy).0);
            let charged: usize = charges.iter().map(Charge::bytes).sum();
            prop_assert_eq!(budget.shared.pool.held_by(&noisy.holder), charged);
            prop_assert!(page(&stream(&budget, 2)).1 >= 3 * MIB);
            prop_assert!(claimed(&budget, "quiet").charge(16 * MIB).is_ok());
        }
    }
}

#[tokio::test(start_paused = true)]
async fn only_the_shortfall_is_reclaimed_from_the_slowest_clients() {
    let budget = MemoryBudget::new(100);
    let tokens: Vec<_> = (0..4).map(|_| CancellationToken::new()).collect();
    let mut held = Vec::new();
    for token in &tokens {
        let bytes = Bytes::from(vec![7; 20]);
        held.push(budget.charge(20).expect("it fits").hold_for_client(bytes, token.clone()));
        tokio::time::advance(SLOW_AFTER / 2).await;
    }
    let mut quick = budget.open();
    let mut growing = Box::pin(quick.grow_to_reclaiming(50));
    assert!(growing.as_mut().now_or_never().is_none(), "20 bytes are free and 30 are reclaimed");
    let gave_up: Vec<bool> = tokens.iter().map(CancellationToken::is_cancelled).collect();
    assert_eq!(gave_up, [true, true, false, false]);
    held.drain(..2);
    assert_eq!(growing.await, Ok(()));
    assert_eq!(budget.usage().reclaimed, 2);
}

#[tokio::test(start_paused = true)]
async fn nothing_is_reclaimed_from_active_charges_or_within_the_grace_period() {
    let budget = MemoryBudget::new(100);
    let working = budget.charge(50).expect("it fits");
    let token = CancellationToken::new();
    let mut quick = budget.charge(50).expect("it fits");
    let wait = budget.wait_for_client(50, token.clone());
    tokio::time::advance(SLOW_AFTER - Duration::from_millis(1)).await;
    assert_eq!(budget.charge(1).err(), Some(BudgetExhausted));
    assert_eq!(
        budget.open().grow_to_reclaiming(1).now_or_never(),
        Some(Err(BudgetExhausted)),
        "there is nothing to wait for"
    );
    wait.set_bytes(10);
    quick.shrink_to(10);
    drop((working, wait));
    tokio::time::advance(SLOW_AFTER).await;
    assert!(budget.charge(91).is_err());
    assert!(!token.is_cancelled(), "the wait had ended");
}

#[tokio::test(start_paused = true)]
async fn a_client_with_an_empty_charge_is_not_cancelled() {
    let budget = MemoryBudget::new(100);
    let _working = budget.charge(100).expect("it fits");
    let token = CancellationToken::new();
    let _uncharged = budget.open().hold_for_client(Bytes::from_static(b"response"), token.clone());
    tokio::time::advance(SLOW_AFTER).await;
    assert!(budget.charge(1).is_err());
    assert!(!token.is_cancelled(), "there is nothing to gain");
}

#[tokio::test(start_paused = true)]
async fn the_wait_for_reclaimed_bytes_times_out() {
    let budget = MemoryBudget::new(100);
    let stuck = budget.charge(100).expect("it fits");
    let _wait = budget.wait_for_client(stuck.bytes(), CancellationToken::new());
    tokio::time::advance(SLOW_AFTER).await;
    let mut charge = budget.open();
    let began = Instant::now();
    assert_eq!(charge.grow_to_reclaiming(1).await, Err(BudgetExhausted));
    assert_eq!(began.elapsed(), RECLAIM_TIMEOUT);
}

#[tokio::test(start_paused = true)]
async fn the_oldest_growing_requests_are_reclaimed_last() {
    for (pause, expected) in [(Duration::ZERO, [1, 2, 0]), (GROWING_WITHIN, [0, 1, 2])] {
        let budget = MemoryBudget::new(100);
        let _all = budget.charge(100).expect("it fits");
        let clients = [(); 3].map(|()| CancellationToken::new());
        let waits = clients.clone().map(|cancel| budget.wait_for_client(10, cancel));
        tokio::time::advance(SLOW_AFTER).await;
        waits.iter().for_each(|wait| wait.set_bytes(20));
        tokio::time::advance(pause).await;
        for nth in expected {
            assert!(!clients[nth].is_cancelled());
            assert!(budget.charge(1).is_err() && clients[nth].is_cancelled(), "{pause:?} {nth}");
        }
    }
}

/// Fills a stream's account with responses of one MiB, each on a connection of its own.
fn responses(account: &MemoryBudget) -> (Vec<Stalled>, Vec<Outflow>) {
    let respond = || {
        let outflow = Outflow::default();
        let charge = account.clone().through(outflow.clone()).charge(MIB).ok()?;
        Some((Stalled::new(charge), outflow))
    };
    std::iter::from_fn(respond).unzip()
}

#[tokio::test(start_paused = true)]
async fn the_reads_of_an_account_spare_its_oldest_moving_responses_and_evict_the_rest() {
    let account = stream(&MemoryBudget::new(DEFAULT_BYTES), 1);
    let (responses, outflows) = responses(&account);
    tokio::time::advance(SLOW_AFTER).await;
    // The first client is frozen.
    outflows[1..].iter().for_each(|outflow| outflow.wrote(64 << 10));

    assert!(account.charge(70 * MIB).is_err());
    assert_eq!(Stalled::evicted(&responses[..1]), 1);
    assert_eq!(Stalled::evicted(&responses[1..49]), 0);
    assert_eq!(Stalled::evicted(&responses[49..]), responses.len() - 49);
}

#[tokio::test(start_paused = true)]
async fn a_response_below_the_minimum_rate_is_not_spared_and_none_is_spared_by_another_account() {
    for (bytes_per_second, reader, is_spared) in [(16 << 10, 1, true), (8 << 10, 1, false), (MIB, 2, false)] {
        let budget = MemoryBudget::new(DEFAULT_BYTES);
        let (responses, outflows) = responses(&stream(&budget, 1));
        for _ in 0..10 {
            outflows.iter().for_each(|outflow| outflow.wrote(bytes_per_second));
            tokio::time::advance(Duration::from_millis(999)).await;
        }
        assert!(stream(&budget, reader).charge(30 * MIB).is_err());
        assert_eq!(Stalled::evicted(&responses[..1]) == 0, is_spared, "{bytes_per_second} bytes per second");
    }
}

#[tokio::test(start_paused = true)]
async fn the_reserve_spares_moving_responses_up_to_half_of_the_budget_for_all_accounts() {
    let budget = MemoryBudget::new(DEFAULT_BYTES);
    let (first, first_outflows) = responses(&stream(&budget, 1));
    let (second, second_outflows) = responses(&stream(&budget, 2));
    tokio::time::advance(STALLED_AFTER).await;
    first_outflows.iter().chain(&second_outflows).for_each(|outflow| outflow.wrote(64 << 10));

    budget.restore_reserve();
    assert_eq!((Stalled::evicted(&first[..48]), Stalled::evicted(&second)), (0, 0));
    assert_eq!(budget.free_bytes() + Stalled::evicted(&first) * MIB, DEFAULT_BYTES / 8);
}
