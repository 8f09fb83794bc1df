use super::*;
use anabranch_runtime::STALLED_AFTER;
use anabranch_types::StreamUid;
use futures::FutureExt;
use std::time::Duration;
use tokio::time::Instant;

fn stream(budget: &MemoryBudget, uid: u64) -> MemoryBudget {
    budget.of(Holder::Stream(StreamUid(uid)))
}

fn claimed(budget: &MemoryBudget, user: &str) -> MemoryBudget {
    budget.of(Holder::Claimed(user.into()))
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
    let copy = budget.charge(12).expect("it fits").hold(Bytes::from_static(b"12345678"));
    assert_eq!(budget.charge(3).err(), Some(BudgetExhausted));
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
    assert_eq!(began.elapsed(), SLOW_AFTER);
}

#[tokio::test(start_paused = true)]
async fn the_oldest_growing_requests_are_reclaimed_last() {
    for (pause, expected) in [(Duration::ZERO, [1, 2, 0]), (STALLED_AFTER, [0, 1, 2])] {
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

#[tokio::test(start_paused = true)]
async fn a_queue_of_large_requests_leaves_room_for_the_small_ones_of_its_user() {
    let user = MemoryBudget::new(96 << 20).of(Holder::User("alice".into()));
    let mut admissions = Vec::from_iter((0..100).map(|_| Box::pin(user.admit(2 << 20, None))));
    let admitted = Vec::from_iter(admissions.iter_mut().map_while(|admission| admission.now_or_never()));
    assert_eq!(admitted.len(), 32);
    let small = Vec::from_iter(std::iter::from_fn(|| user.charge(100_000).ok()));
    assert!(small.len() >= 80, "{}", small.len());
}

#[tokio::test(start_paused = true)]
async fn claims_take_turns_but_reserve_nothing_and_are_never_rejected() {
    let budget = MemoryBudget::new(96 << 20);
    let begun = Instant::now();
    let mut claims = Vec::new();
    for seconds in [0, 3, 6] {
        claims.push(claimed(&budget, "alice").admit(40 << 20, None).await.expect("it is only delayed"));
        assert_eq!((begun.elapsed().as_secs(), budget.free_bytes()), (seconds, 96 << 20));
    }
    let elsewhere = budget.of_client(Holder::Claimed("alice".into()), Some([192, 0, 2, 7].into()));
    assert!(elsewhere.admit(2 << 20, None).now_or_never().is_some());
}
