use super::*;
use anabranch_types::StreamUid;
use futures::future::join_all;
use tokio::time::sleep;

const PUT_BYTES: usize = 100_000;
const GROUP: GroupId = GroupId(1);
const FLOOD: Holder = Holder::Stream(StreamUid(1));
const QUIET: Holder = Holder::Stream(StreamUid(0));

/// Offers the puts of one stream for each rate, for a minute, to a group that commits 20 a second. Returns the latency
/// of each that was admitted.
async fn offer_all(pacing: &Pacing, rates: &[u32]) -> Vec<Vec<Duration>> {
    let link = &tokio::sync::Mutex::new(());
    let streams = (0..).zip(rates).map(|(stream, &per_second)| async move {
        let holder = &Holder::Stream(StreamUid(stream));
        let puts = (0..60 * per_second).map(|nth| async move {
            sleep(Duration::from_secs(1) * nth / per_second).await;
            let begun = Instant::now();
            let _open = pacing.open_call(holder.clone(), PUT_BYTES);
            let _permit = pacing.enter(GROUP, holder, PUT_BYTES).ok()?;
            let slot = pacing.admit(GROUP, holder, PUT_BYTES, Duration::MAX).await;
            let slot = slot.inspect_err(|error| assert!(error.is_overloaded())).ok()?;
            let _link = link.lock().await;
            sleep(Duration::from_millis(50)).await;
            slot.finish(Ok(true));
            Some(begun.elapsed())
        });
        join_all(puts).await.into_iter().flatten().collect()
    });
    tokio::task::unconstrained(join_all(streams)).await
}

async fn offer(per_second: u32) -> Vec<Duration> {
    offer_all(&Pacing::new(usize::MAX, Pressure::default()), &[per_second]).await.remove(0)
}

#[tokio::test(start_paused = true)]
async fn floods_of_other_streams_cost_a_quiet_stream_of_their_group_no_put() {
    for rates in [&[2, 200][..], &[2, 40], &[1, 100, 100, 100]] {
        let admitted = offer_all(&Pacing::new(usize::MAX, Pressure::default()), rates).await;
        assert_eq!(admitted[0].len(), 60 * rates[0] as usize, "{rates:?}");
        let all = admitted.concat();
        assert!((1_200..1_300).contains(&all.len()), "{} at {rates:?}", all.len());
        assert!(all.iter().all(|took| *took < Duration::from_secs(4)));
    }
}

#[tokio::test(start_paused = true)]
async fn many_equal_streams_do_not_overtake_each_other_into_a_longer_queue() {
    let all = offer_all(&Pacing::new(usize::MAX, Pressure::default()), &[2; 100]).await.concat();
    assert!((1_200..1_300).contains(&all.len()), "{}", all.len());
    assert!(all.iter().all(|took| *took < Duration::from_secs(4)));
}

#[tokio::test(start_paused = true)]
async fn only_the_stream_whose_calls_hold_the_memory_is_throttled_for_it_and_named() {
    let pools = anabranch_runtime::Pools::default();
    let pacing = Pacing::new(1 << 20, pools.pressure("backlog", anabranch_runtime::PoolUnit::Bytes));
    let _flood = (pacing.open_call(FLOOD, 2 << 20), pacing.enter(GROUP, &FLOOD, 2 << 20).unwrap());
    let _sent = pacing.admit(GROUP, &FLOOD, 2 << 20, Duration::ZERO).await.unwrap();
    sleep(STALLED_AFTER).await;

    let _quiet = pacing.open_call(QUIET, PUT_BYTES);
    assert!(pacing.enter(GROUP, &FLOOD, 1).is_err());
    assert!(pacing.admit(GROUP, &FLOOD, 1, Duration::ZERO).await.is_err());
    assert_eq!(pools.report()[0].largest[0].holder, FLOOD);
    assert!(pacing.enter(GROUP, &QUIET, PUT_BYTES).is_ok());
    assert!(pacing.admit(GROUP, &QUIET, PUT_BYTES, Duration::ZERO).await.is_ok());

    let _more = pacing.open_call(QUIET, PUT_BYTES);
    assert!(pacing.enter(GROUP, &QUIET, PUT_BYTES).is_err(), "the reserve is bounded");
}

#[tokio::test(start_paused = true)]
async fn an_overloaded_group_stays_busy_and_its_puts_do_not_time_out() {
    for per_second in [40, 200] {
        let latencies = offer(per_second).await;
        assert!((1_200..1_300).contains(&latencies.len()), "{} at {per_second}", latencies.len());
        assert!(latencies.iter().all(|took| *took < Duration::from_secs(4)));
    }
}

#[tokio::test(start_paused = true)]
async fn only_a_stalled_group_is_limited_in_plain_bytes() {
    let pacing = Pacing::new(100, Pressure::default());
    let first = pacing.enter(GROUP, &FLOOD, 90).expect("the first");
    sleep(Duration::from_millis(999)).await;
    let second = pacing.enter(GROUP, &FLOOD, 90).expect("it is not stalled yet");

    sleep(Duration::from_millis(1)).await;
    let rejection = pacing.enter(GROUP, &FLOOD, 90).err();
    assert!(matches!(rejection, Some(NodeError::Unavailable { .. })), "{rejection:?}");
    assert!(pacing.enter(GroupId(2), &FLOOD, 90).is_ok(), "another group is unaffected");
    drop(first);
    assert!(pacing.enter(GROUP, &FLOOD, 90).is_ok(), "it has responded");

    sleep(STALLED_AFTER).await;
    assert!(pacing.enter(GROUP, &FLOOD, 10).is_ok(), "its share is not used up");
    assert!(pacing.enter(GROUP, &FLOOD, 11).is_err());
    drop(second);
    assert!(pacing.enter(GROUP, &FLOOD, 1_000).is_ok());
}

#[tokio::test(start_paused = true)]
async fn a_parked_put_takes_none_of_the_window() {
    let pacing = Pacing::new(0, Pressure::default());
    let _parked = pacing.enter(GROUP, &FLOOD, 10 << 20).unwrap();
    assert_eq!(pacing.admit(GROUP, &FLOOD, 1, Duration::ZERO).await.unwrap().queued_bytes, 1);
}

#[tokio::test(start_paused = true)]
async fn a_load_within_the_capacity_is_never_throttled() {
    assert_eq!(offer(19).await.len(), 60 * 19);
}

#[tokio::test(start_paused = true)]
async fn only_a_slow_and_busy_group_is_throttled_for_the_memory_of_open_calls() {
    let pacing = Pacing::new(1 << 20, Pressure::default());
    let busy = pacing.admit(GROUP, &FLOOD, WINDOW_BYTES_MIN, Duration::ZERO).await.unwrap();
    let _quiet = pacing.admit(GroupId(2), &FLOOD, 1, Duration::ZERO).await.unwrap();
    let call = pacing.open_call(FLOOD, 2 << 20);
    assert!(pacing.admit(GROUP, &FLOOD, 1, Duration::MAX).await.is_ok(), "it is not slow yet");
    sleep(SLOW_AFTER).await;
    assert!(pacing.admit(GROUP, &FLOOD, 1, Duration::MAX).await.is_err_and(|error| error.is_overloaded()));
    assert!(pacing.admit(GroupId(2), &FLOOD, 1, Duration::MAX).await.is_ok());
    drop(busy);
    assert!(pacing.admit(GROUP, &FLOOD, PUT_BYTES, Duration::MAX).await.is_err(), "its last put was slow");
    drop(call);
    assert!(pacing.admit(GROUP, &FLOOD, PUT_BYTES, Duration::MAX).await.is_ok());
}

#[tokio::test(start_paused = true)]
async fn a_full_group_delays_no_other_and_recovers_with_its_puts() {
    let pacing = Pacing::new(usize::MAX, Pressure::default());
    let large = pacing.admit(GROUP, &FLOOD, 10 << 20, Duration::ZERO).await.unwrap();
    assert!(pacing.admit(GROUP, &FLOOD, 1, Duration::MAX).await.is_err_and(|error| error.is_overloaded()));
    assert!(pacing.admit(GroupId(2), &FLOOD, 1, Duration::ZERO).await.is_ok());
    drop(large);
    assert!(pacing.admit(GROUP, &FLOOD, 1, Duration::ZERO).await.is_ok());
}
