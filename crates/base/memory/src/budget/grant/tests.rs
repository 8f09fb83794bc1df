use super::*;
use anabranch_runtime::Pressure;
use anabranch_runtime::{BUFFER_DRAIN_MAX, STALLED_AFTER, UNSENT_BYTES_MAX, transfer_time};
use anabranch_types::StreamUid;
use futures::FutureExt;
use futures::future::BoxFuture;
use proptest::prelude::*;
use proptest::test_runner::RngSeed;
use std::collections::VecDeque;
use std::time::Duration;
use tokio::time::advance;

const MIB: usize = 1 << 20;
/// The request memory of a node with the default budget.
const DEFAULT_BYTES: usize = 96 * MIB;

fn stream(budget: &MemoryBudget, uid: u64) -> MemoryBudget {
    budget.of(Holder::Stream(StreamUid(uid)))
}

/// Reads a full page of at most `wanted`. Returns its grant and its size.
fn page(reader: &MemoryBudget, wanted: usize, is_poll: bool) -> (Grant, usize) {
    let grant = reader.try_grant(PAGE_BYTES_MIN).expect("a small read gets memory");
    let bytes = grant.reserve(wanted as u64, is_poll) as usize;
    grant.cover(response_cost(bytes)).expect("it is reserved");
    grant.note_cut();
    (grant, bytes)
}

fn poll(reader: &MemoryBudget) -> (Grant, usize) {
    page(reader, 10 * MIB, true)
}

/// A response that waits for its client, on a connection of its own.
struct Response {
    outflow: Outflow,
    _grant: Grant,
}

impl Response {
    fn of(grant: Grant) -> Self {
        let outflow = Outflow::default();
        grant.await_client(&outflow);
        Response { outflow, _grant: grant }
    }

    fn is_evicted(&self) -> bool {
        self.outflow.evict().is_cancelled()
    }
}

/// One largest record for each of three streams, which fills the large reads.
fn largest_responses(budget: &MemoryBudget) -> [Response; 3] {
    [1, 2, 3].map(|uid| Response::of(stream(budget, uid).try_grant(10 * MIB).expect("it fits")))
}

fn evicted(responses: &[Response]) -> usize {
    responses.iter().filter(|response| response.is_evicted()).count()
}

fn keep_moving(responses: &[Response]) {
    responses.iter().for_each(|response| response.outflow.connection_wrote(MIB));
}

#[test]
fn concurrent_pages_get_shorter_and_only_one_below_a_shards_limit_counts_as_shortened() {
    let pressure = Pressure::default();
    let budget = stream(&MemoryBudget::reporting(DEFAULT_BYTES, pressure.clone()), 1);
    let pages = Vec::from_iter((0..64).map(|_| poll(&budget)));
    assert!(pages[0].1 == 10 * MIB && (64 << 10..MIB).contains(&pages[63].1), "{}", pages[63].1);
    let short = pages.iter().filter(|(_, bytes)| *bytes < 2 * MIB).count();
    assert_eq!((pressure.count(PressureKind::Shortened), budget.usage().rejected), (short as u64, 0));
}

#[test]
fn the_largest_record_fits_the_smallest_budget() {
    assert!(stream(&MemoryBudget::new(41 * MIB), 1).try_grant(10 * MIB + 1_000).is_some());
}

#[test]
fn a_quiet_stream_gets_full_pages_during_twenty_replays() {
    let budget = MemoryBudget::new(DEFAULT_BYTES);
    let mut replays = VecDeque::from_iter((0..100).map(|nth| poll(&stream(&budget, nth % 20))));
    for nth in 0..500 {
        replays.pop_front();
        replays.push_back(poll(&stream(&budget, nth % 20)));
    }
    assert!(poll(&stream(&budget, 99)).1 >= 2 * MIB);
}

#[test]
fn a_slow_link_with_a_thousand_batches_leaves_room_for_its_stream_at_another_address() {
    let budget = MemoryBudget::new(DEFAULT_BYTES);
    let at = |host: u8| budget.of_client(Holder::Stream(StreamUid(1)), Some([192, 0, 2, host].into()));
    let batches = Vec::from_iter((0..1_000).map(|_| page(&at(1), 512 << 10, false)));
    assert_eq!((batches[0].1, batches[999].1), (512 << 10, PAGE_BYTES_MIN));
    assert!(poll(&at(2)).1 >= 2 * MIB && page(&stream(&budget, 2), 512 << 10, false).1 == 512 << 10);
}

#[tokio::test(start_paused = true)]
async fn the_largest_records_of_one_slow_link_hold_up_no_reader_at_another_address() {
    let budget = MemoryBudget::new(DEFAULT_BYTES);
    let at = |host, uid| budget.of_client(Holder::Stream(StreamUid(uid)), Some([10, 0, 0, host].into()));
    let _slow: Vec<_> = (1..4).map(|uid| at(1, uid).try_grant(10 * MIB).expect("there is room")).collect();
    let mut waiting = Box::pin(at(1, 4).grant(10 * MIB));
    for _ in 0..3 {
        assert!(futures::poll!(&mut waiting).is_pending());
        let _other = at(2, 9).grant(10 * MIB).now_or_never().expect("it does not wait").expect("it fits");
        assert!(budget.free_bytes() >= DEFAULT_BYTES / 4);
    }
}

#[tokio::test(start_paused = true)]
async fn a_late_reply_keeps_only_what_its_read_has_waited_for() {
    let budget = MemoryBudget::new(DEFAULT_BYTES);
    let grant = stream(&budget, 1).try_grant(PAGE_BYTES_MIN).expect("it fits");
    assert_eq!(grant.reserve(10 << 20, true), 10 << 20);
    assert!(timeout(2 * MOMENT, grant.awaiting(std::future::pending::<()>())).await.is_err());
    assert_eq!(budget.free_bytes(), DEFAULT_BYTES - response_cost(PAGE_BYTES_MIN));

    let _others = largest_responses(&budget);
    assert_eq!((grant.cover(response_cost(10 * MIB)), grant.missed_bytes()), (Err(BudgetExhausted), Some(10 * MIB)));
}

#[tokio::test(start_paused = true)]
async fn a_large_read_waits_for_moving_readers_while_puts_and_small_reads_get_memory() {
    let budget = MemoryBudget::new(DEFAULT_BYTES);
    let responses = largest_responses(&budget);
    let mut waiting = Box::pin(stream(&budget, 4).grant(10 * MIB));
    for _ in 0..600 {
        keep_moving(&responses);
        assert!(timeout(SLOW_AFTER, &mut waiting).await.is_err());
        budget.restore_reserve();
    }
    assert!(budget.of(Holder::User("alice".into())).admit(40 * MIB, None).await.is_ok());
    assert!(poll(&stream(&budget, 5)).1 >= 2 * MIB && poll(&stream(&budget, 1)).1 >= 64 << 10);
    assert_eq!(evicted(&responses), 0);
    let [first, _second, last] = responses;
    drop(first);
    assert!(waiting.await.is_ok() && !last.is_evicted());
}

#[tokio::test(start_paused = true)]
async fn readers_that_have_stopped_yield_only_to_one_that_lacks_memory() {
    let budget = MemoryBudget::new(DEFAULT_BYTES);
    let responses = largest_responses(&budget);
    advance(STALLED_AFTER).await;
    budget.restore_reserve();
    assert_eq!(evicted(&responses), 0);

    responses[0].outflow.connection_is_full();
    let paused = stream(&budget, 1).through(Some(responses[0].outflow.for_call()));
    assert!(paused.grant(10 * MIB).now_or_never().is_none());
    budget.restore_reserve();
    assert_eq!(evicted(&responses), 0, "its own client has paused");

    assert!(stream(&budget, 4).grant(10 * MIB).now_or_never().is_none());
    budget.restore_reserve();
    assert_eq!(evicted(&responses), 2, "one leaves room enough");
}

#[tokio::test(start_paused = true)]
async fn a_worker_that_is_alive_keeps_its_call_and_gives_up_what_was_read_ahead() {
    let budget = MemoryBudget::new(DEFAULT_BYTES);
    let worker = Response::of(stream(&budget, 1).try_grant(10 * MIB).expect("it fits"));
    let ahead = [1, 2].map(|uid| stream(&budget, uid).try_grant(10 * MIB).expect("it fits"));
    let mut wanted_back = Box::pin(ahead[0].wanted_back());
    let mut other = Box::pin(ahead[1].wanted_back());
    assert!(futures::poll!(&mut wanted_back).is_pending() && futures::poll!(&mut other).is_pending());
    advance(10 * BUFFER_DRAIN_MAX).await;
    worker.outflow.excuse();
    assert!(stream(&budget, 4).grant(10 * MIB).now_or_never().is_none());
    budget.restore_reserve();
    assert!(wanted_back.now_or_never().is_some() && !worker.is_evicted());
}

#[tokio::test(start_paused = true)]
async fn a_moving_reader_yields_only_to_a_put_that_can_get_no_memory_otherwise() {
    let budget = MemoryBudget::new(DEFAULT_BYTES);
    let responses = largest_responses(&budget);
    let user = |name: &str| budget.of(Holder::User(name.into()));
    let _busy = user("busy").charge(10 * MIB).expect("it fits");
    let _node = budget.charge(40 * MIB).expect("it fits");
    advance(SLOW_AFTER).await;
    keep_moving(&responses);

    assert!(user("busy").charge(2 * MIB).is_err(), "its own puts will make room");
    assert!(stream(&budget, 4).charge(15 * MIB).is_err(), "a large read can wait");
    assert!(user("quiet").charge(60 * MIB).is_err(), "no eviction would help");
    assert!(budget.of(Holder::Claimed("quiet".into())).charge(2 * MIB).is_err(), "anyone can claim a user");
    assert_eq!(evicted(&responses), 0);
    assert!(user("quiet").charge(2 * MIB).is_err());
    assert_eq!(evicted(&responses), 1);
}

#[tokio::test(start_paused = true)]
async fn a_call_is_moving_at_the_minimum_rate_and_for_a_while_behind_other_calls() {
    for (bytes_per_second, is_own, seconds, is_moving) in
        [(16 << 10, true, 100, true), (8 << 10, true, 100, false), (MIB, false, 60, true), (MIB, false, 70, false)]
    {
        let connection = Outflow::default();
        let call = connection.for_call();
        let since = tokio::time::Instant::now();
        for _ in 0..seconds {
            connection.connection_wrote(bytes_per_second);
            is_own.then(|| call.call_wrote());
            advance(Duration::from_millis(999)).await;
        }
        assert_eq!(call.is_moving(since, tokio::time::Instant::now()), is_moving, "{bytes_per_second} {seconds}");
        advance(transfer_time(UNSENT_BYTES_MAX)).await;
        assert!(!call.is_moving(since, tokio::time::Instant::now()));
    }
}

#[tokio::test(start_paused = true)]
async fn frozen_readers_of_many_streams_yield_the_reserve_without_a_failed_charge() {
    let budget = MemoryBudget::new(DEFAULT_BYTES);
    let mut frozen =
        Vec::from_iter((0..90).map(|uid| Response::of(stream(&budget, uid).try_grant(700_000).expect("it fits"))));
    assert!(poll(&stream(&budget, 999)).1 < 2 * MIB);
    advance(STALLED_AFTER - Duration::from_millis(1)).await;
    budget.restore_reserve();
    assert_eq!(evicted(&frozen), 0);

    advance(Duration::from_millis(1)).await;
    budget.restore_reserve();
    frozen.retain(|response| !response.is_evicted());
    assert!(frozen.len() > 80 && poll(&stream(&budget, 999)).1 >= 2 * MIB);
}

/// A reader of the property test. It reads one record after another, and never stops wanting more.
struct Reader {
    memory: MemoryBudget,
    bytes: usize,
    waiting: Option<BoxFuture<'static, Result<Grant, BudgetExhausted>>>,
    /// The number of records that were sent for others during its wait.
    overtaken: usize,
    served: usize,
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 48, rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

    #[test]
    fn the_budget_holds_nothing_deadlocks_and_every_waiter_is_served(
        capacity in prop_oneof![Just(41 * MIB), Just(DEFAULT_BYTES)],
        readers in prop::collection::vec(
            (0..6_u64, 0..2_u8, prop_oneof![Just(PAGE_BYTES_MIN), 1..2 * MIB, 2 * MIB..=10 * MIB, Just(10 * MIB)]),
            1..40,
        ),
        steps in prop::collection::vec((any::<prop::sample::Index>(), 0..10_u8), 400),
    ) {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_time().start_paused(true).build()?;
        let _timers = runtime.enter();
        let budget = MemoryBudget::new(capacity);
        let mut readers = Vec::from_iter(readers.into_iter().map(|(uid, host, bytes)| {
            let memory = budget.of_client(Holder::Stream(StreamUid(uid)), Some([192, 0, 2, host].into()));
            Reader { memory, bytes, waiting: None, overtaken: 0, served: 0 }
        }));
        let mut sending: VecDeque<(usize, Grant)> = VecDeque::new();

        for (index, action) in steps {
            for (nth, reader) in readers.iter_mut().enumerate() {
                if sending.iter().any(|(sender, _)| *sender == nth) {
                    continue;
                }
                let waiting = reader.waiting.get_or_insert_with(|| reader.memory.clone().grant(reader.bytes).boxed());
                if let Some(grant) = waiting.now_or_never() {
                    let grant = grant?;
                    grant.cover(response_cost(reader.bytes))?;
                    if reader.bytes == PAGE_BYTES_MIN {
                        grant.cover(response_cost(grant.reserve(10 << 20, action < 5) as usize))?;
                    }
                    sending.push_back((nth, grant));
                    (reader.waiting, reader.overtaken, reader.served) = (None, 0, reader.served + 1);
                }
            }
            let held: usize = sending.iter().map(|(_, grant)| grant.0.lock().charge.bytes()).sum();
            prop_assert!(held + budget.free_bytes() <= capacity);
            prop_assert!(!sending.is_empty(), "someone is served");

            // Mostly the oldest response is sent. Now and then another overtakes it, or a reader gives up its wait.
            let leaving = index.index(readers.len());
            match action {
                0 if readers[leaving].served > 0 => (readers[leaving].waiting, readers[leaving].overtaken) = (None, 0),
                1..=3 => drop(sending.remove(index.index(sending.len()))),
                _ => drop(sending.pop_front()),
            }
            readers.iter_mut().filter(|reader| reader.waiting.is_some()).for_each(|reader| reader.overtaken += 1);
            let longest = readers.iter().map(|reader| reader.overtaken).max();
            prop_assert!(longest < Some(350), "a waiter has starved");
        }
        drop((readers, sending));
        prop_assert_eq!((budget.free_bytes(), budget.shared.large_reads.free()), (capacity, capacity / 2));
    }

    #[test]
    fn whatever_one_holder_does_another_stream_gets_a_full_page_and_a_body(
        is_claimed: bool,
        steps in prop::collection::vec((0..24_usize, prop::option::of(0..8 * MIB)), 0..60),
    ) {
        let budget = MemoryBudget::new(DEFAULT_BYTES);
        let noisy = budget.of(if is_claimed { Holder::Claimed("noisy".into()) } else { Holder::Stream(StreamUid(1)) });
        let mut held: Vec<(Option<Charge>, Option<Grant>)> = Vec::from_iter((0..24).map(|_| (None, None)));
        for (nth, body_bytes) in steps {
            held[nth] = (None, None);
            let page = || noisy.try_grant(0).filter(|_| !is_claimed).inspect(|grant| _ = grant.reserve(10 << 20, true));
            held[nth] = body_bytes.map_or_else(|| (None, page()), |bytes| (noisy.charge(bytes).ok(), None));
            prop_assert!(poll(&stream(&budget, 2)).1 >= 2 * MIB);
            prop_assert!(budget.of(Holder::Claimed("quiet".into())).charge(16 * MIB).is_ok());
        }
    }
}
