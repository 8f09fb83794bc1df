use super::*;
use futures::FutureExt;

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
fn concurrent_responses_get_shorter_and_none_is_rejected() {
    let budget = MemoryBudget::new(1 << 20);
    let mut responses: Vec<Vec<Bytes>> = (0..16).map(|_| Vec::new()).collect();
    let grow = |response: &mut Vec<Bytes>| {
        let held = response.iter().map(Bytes::len).sum();
        let mut charge = budget.open();
        charge.grow_response(1_000, held).map(|()| response.push(charge.hold(vec![7; 1_000].into()))).is_ok()
    };
    while responses.iter_mut().map(grow).filter(|has_grown| *has_grown).count() > 0 {}
    let (minimum, most) = (responses.iter().map(Vec::len).min(), responses.iter().map(Vec::len).max());
    assert!(minimum >= Some(30) && most <= Some(50), "{minimum:?} {most:?}");
    assert!(grow(&mut Vec::new()), "another response can still start");
}

#[test]
fn an_expected_response_gets_a_share_of_the_free_bytes_and_charges_nothing() {
    let budget = MemoryBudget::new(9_000);
    let expect = || budget.expect_response(10_000, 10);
    let small = budget.expect_response(1_000, 10).expect("it fits");
    let large = expect().expect("a part of it fits");
    assert_eq!((small.bytes(), large.bytes()), (1_000, 1_666));
    let silent: Vec<_> = (0..100).map(|_| expect().expect("none of them is charged")).collect();
    assert_eq!(silent.last().map(ExpectedResponse::bytes), Some(46), "a small share remains however many are expected");
    assert_eq!(budget.free_bytes(), 9_000);
    drop((small, large, silent));
    assert_eq!(expect().map(|response| response.bytes()), Ok(2_000));
    let _others = budget.charge(9_000 - 20).expect("it fits");
    assert_eq!(expect().map(|response| response.bytes()), Ok(10), "the minimum");
    let _all = budget.charge(20).expect("it fits");
    assert_eq!(expect().err(), Some(BudgetExhausted));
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
