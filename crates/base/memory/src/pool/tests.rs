use super::*;
use anabranch_runtime::{PoolReport, PoolUnit, Pools};
use anabranch_types::StreamUid;
use futures::FutureExt;
use proptest::prelude::*;
use proptest::test_runner::RngSeed;

fn stream(uid: u64) -> Holder {
    Holder::Stream(StreamUid(uid))
}

fn claimed(user: u64) -> Holder {
    Holder::Claimed(user.to_string().into())
}

fn pool(capacity: usize) -> Pool {
    Pool::new(capacity, Pressure::default())
}

/// Takes shares of one until the rule stops `holder`.
fn greedily(pool: &Pool, holder: &Holder) -> Vec<Share> {
    std::iter::from_fn(|| pool.try_take(holder.clone(), None, 1)).collect()
}

#[test]
fn each_greedy_holder_leaves_a_quarter_of_what_it_found() {
    let pool = pool(6_400);
    let shares = [1, 2, 3].map(|uid| greedily(&pool, &stream(uid)));
    assert_eq!((shares.each_ref().map(Vec::len), pool.free()), ([4_800, 1_200, 300], 100));
    assert_eq!(greedily(&pool, &Holder::Node).len(), 100, "only the capacity limits the node");
}

#[test]
fn a_holder_that_is_alone_gets_the_slots_that_the_capacity_was_chosen_for() {
    for slots in (1..40).chain([4_096]) {
        assert_eq!(greedily(&pool(Pool::capacity_for(slots)), &stream(1)).len(), slots);
    }
}

#[test]
fn a_holders_only_share_may_grow_to_all_that_is_free() {
    for holder in [stream(1), claimed(1)] {
        let pool = pool(100);
        let mut share = pool.open(holder, None);
        assert!((1..=100).all(|amount| share.try_grow_to(amount)));
        assert!(!share.try_grow_to(101));
    }
}

#[test]
fn claimed_users_together_leave_a_quarter_and_leave_room_for_each_other() {
    let pool = pool(1_600);
    let shares = Vec::from_iter((0..100).map(|user| greedily(&pool, &claimed(user))));
    assert_eq!((shares[0].len(), shares[1].len(), pool.free()), (900, 225, 400));
}

#[tokio::test]
async fn the_waiting_holder_that_has_least_goes_first() {
    let pool = pool(8);
    let mut own = greedily(&pool, &Holder::Node);
    own.truncate(7);
    let _held = pool.take(stream(1), None, 1).await;
    let mut early = Box::pin(pool.take(stream(1), None, 1));
    let mut late = Box::pin(pool.take(stream(2), None, 1));
    assert!(early.as_mut().now_or_never().is_none() && late.as_mut().now_or_never().is_none());
    own.truncate(6);
    let _late = late.await;
    assert!(early.as_mut().now_or_never().is_none());
    own.truncate(4);
    assert_eq!(early.await.amount(), 1);
}

#[tokio::test]
async fn a_cancelled_wait_keeps_nothing_whether_or_not_it_was_granted() {
    for is_granted in [false, true] {
        let pool = pool(1);
        let mut held = pool.take(stream(1), None, 1).await;
        let mut waiting = Box::pin(pool.take(stream(2), None, 1));
        assert!(waiting.as_mut().now_or_never().is_none());
        held.shrink_to(usize::from(!is_granted));
        drop((waiting, held));
        assert_eq!((pool.free(), pool.holdings()), (1, Vec::new()));
    }
}

#[tokio::test]
async fn clients_do_not_overtake_the_nodes_own_wait() {
    let pool = pool(10);
    let held = pool.take(stream(1), None, 6).await;
    let mut own = Box::pin(pool.take(Holder::Node, None, 8));
    assert!(own.as_mut().now_or_never().is_none());
    assert!(pool.try_take(stream(2), None, 1).is_none());
    drop(held);
    assert_eq!(own.await.amount(), 8);
}

#[test]
fn a_report_has_the_counts_and_the_three_largest_holders_at_an_event() {
    let pools = Pools::default();
    let pool = Pool::new(100, pools.pressure("slots", PoolUnit::Slots));
    let address = Some(IpAddr::from([192, 0, 2, 7]));
    let shares = [1, 4, 3, 2].map(|uid| pool.try_take(stream(uid), address, uid as usize));
    assert!(pool.try_take(stream(5), None, 91).is_none());
    drop(shares);
    pool.note(PressureKind::Shortened);
    let largest = Vec::from([4, 3, 2].map(|uid| Holding { holder: stream(uid), amount: uid, address }));
    let report = PoolReport { name: "slots", unit: PoolUnit::Slots, counts: [1, 1, 0], largest, slow_reader: None };
    assert_eq!(pools.report(), [report]);
    pool.note(PressureKind::Evicted);
    assert_eq!(pools.report()[0].largest, []);
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 128, rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

    #[test]
    fn the_accounts_match_the_shares_and_every_growth_leaves_room(
        steps in prop::collection::vec((0..12_usize, 0..400_usize, prop::option::weighted(0.1, 0..5_usize)), 0..150),
    ) {
        const CAPACITY: usize = 1_000;
        let pool = pool(CAPACITY);
        let holders = [stream(1), stream(2), claimed(1), claimed(2), Holder::Node];
        let mut shares = Vec::from_iter((0..12).map(|nth| pool.open(holders[nth % 4].clone(), None)));
        let sum = |shares: &[Share], counts: &dyn Fn(&Holder) -> bool| -> usize {
            shares.iter().filter(|share| counts(share.holder())).map(Share::amount).sum()
        };
        for (nth, amount, new_holder) in steps {
            let (holder, own, free) = (shares[nth].holder().clone(), shares[nth].amount(), pool.free());
            let others = sum(&shares, &|other| *other == holder || (holder.is_claimed() && other.is_claimed())) - own;
            let allowance = pool.allowance(&holder);
            if let Some(new_holder) = new_holder {
                shares[nth].transfer(holders[new_holder].clone());
            } else if amount <= own {
                shares[nth].shrink_to(amount);
            } else if shares[nth].try_grow_to(amount) {
                prop_assert!(holder == Holder::Node || others <= 3 * pool.free());
            } else {
                prop_assert!(amount - own > allowance, "the allowance is always granted");
                prop_assert!(amount - own > free || others > 0, "an only share gets what is free");
            }
            prop_assert_eq!(sum(&shares, &|_| true) + pool.free(), CAPACITY);
            for holder in &holders {
                prop_assert_eq!(pool.held_by(holder), sum(&shares, &|other| other == holder));
            }
        }
        drop(shares);
        prop_assert_eq!((pool.free(), pool.holdings()), (CAPACITY, Vec::new()));
    }
}
