use super::*;
use proptest::prelude::*;
use proptest::test_runner::RngSeed;

const BYTES: u64 = 10;

/// A table, and whether each connection that it has admitted must close.
struct Connections {
    table: Table,
    pools: Pools,
    tokens: BTreeMap<u64, CancellationToken>,
}

fn user(name: &str) -> Holder {
    Holder::User(name.into())
}

impl Connections {
    fn up_to(count_max: usize) -> Self {
        let pools = Pools::default();
        Connections { table: Table::new(count_max, &pools), pools, tokens: BTreeMap::new() }
    }

    fn connect(&mut self) -> u64 {
        let close = CancellationToken::new();
        let id = self.table.admit(Entry::new(None, BYTES, close.clone()));
        self.tokens.insert(id, close);
        id
    }

    fn connect_as(&mut self, name: &str, count: usize) -> Vec<u64> {
        let connect = |_| {
            let id = self.connect();
            self.table.set_holder(id, user(name));
            id
        };
        (0..count).map(connect).collect()
    }

    fn evicted(&self) -> Vec<u64> {
        self.tokens.iter().filter(|(_, close)| close.is_cancelled()).map(|(id, _)| *id).collect()
    }

    fn largest_of(&self, pool: &str) -> Vec<(Holder, u64)> {
        let report = self.pools.report().into_iter().find(|report| report.name == pool).unwrap();
        report.largest.into_iter().map(|holding| (holding.holder, holding.amount)).collect()
    }
}

#[test]
fn a_user_that_is_alone_keeps_all_connections_even_if_they_are_idle() {
    let mut connections = Connections::up_to(10_000);
    for id in connections.connect_as("alone", 10_000) {
        connections.table.set_idle(id, true);
    }
    assert!(connections.evicted().is_empty());
}

#[test]
fn idle_connections_yield_in_order_beginning_with_the_unauthenticated_ones() {
    let mut connections = Connections::up_to(32);
    let ids = connections.connect_as("noisy", 31);
    let unauthenticated = connections.connect();
    for id in [ids[5], ids[7], ids[3], unauthenticated] {
        connections.table.set_idle(id, true);
    }
    connections.table.set_idle(ids[5], false);

    connections.connect_as("quiet", 1);
    assert_eq!(connections.evicted(), [unauthenticated]);
    connections.connect_as("quiet", 1);
    assert_eq!(connections.evicted(), [ids[7], unauthenticated]);
    assert_eq!(connections.table.slot_pressure.count(PressureKind::Rejected), 0, "no call has failed");
}

#[test]
fn without_an_idle_connection_the_user_with_the_most_yields_and_is_named() {
    let mut connections = Connections::up_to(32);
    let quiet = connections.connect_as("quiet", 2);
    let noisy = connections.connect_as("noisy", 30);
    let more = connections.connect_as("quiet", 2);
    assert_eq!(connections.evicted(), noisy[28..]);
    assert_eq!(connections.largest_of("connections"), [(user("noisy"), 30), (user("quiet"), 2)]);

    connections.connect_as("noisy", 1_000);
    assert!(connections.evicted().iter().all(|id| !quiet.contains(id) && !more.contains(id)));
}

#[test]
fn a_probe_outlasts_a_user_that_keeps_connecting() {
    let mut connections = Connections::up_to(128);
    connections.connect_as("noisy", 128);
    let probe = connections.connect();
    connections.connect_as("noisy", 1_000);
    assert!(!connections.evicted().contains(&probe));
}

#[test]
fn a_flood_without_credentials_takes_only_a_small_part_from_the_users() {
    let mut connections = Connections::up_to(160);
    let ids = connections.connect_as("quiet", 160);
    for _ in 0..1_000 {
        connections.connect();
    }
    assert_eq!(connections.evicted().iter().filter(|id| ids.contains(id)).count(), 160 / NEWCOMER_DIVISOR + 1);
}

#[test]
fn idle_connections_yield_their_memory_down_to_what_they_may_keep() {
    let mut connections = Connections::up_to(100);
    let ids = connections.connect_as("noisy", 20);
    for id in &ids[..10] {
        connections.table.set_idle(*id, true);
    }
    let memory = ConnectionMemory { idle_kept_bytes: 4 * BYTES, ..ConnectionMemory::default() };

    connections.table.set_memory(ConnectionMemory { idle_yield_above_bytes: 18 * BYTES, ..memory });
    assert_eq!(connections.evicted(), ids[..2]);
    connections.table.set_memory(ConnectionMemory { idle_yield_above_bytes: 0, ..memory });
    assert_eq!(connections.evicted(), ids[..6]);
}

#[test]
fn at_the_last_limit_the_user_with_the_most_memory_yields_a_connection_that_is_in_use() {
    let mut connections = Connections::up_to(100);
    connections.table.set_memory(ConnectionMemory { all_yield_above_bytes: 30 * BYTES, ..ConnectionMemory::default() });
    let large = connections.connect_as("noisy", 2);
    connections.connect_as("quiet", 10);
    connections.table.set_bytes(large[0], 10 * BYTES);
    assert!(connections.evicted().is_empty());

    connections.table.set_bytes(large[1], 11 * BYTES);
    assert_eq!(connections.evicted(), [large[1]]);
    assert_eq!(connections.largest_of("connection_memory")[0], (user("noisy"), 21 * BYTES));
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 128, rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

    #[test]
    fn the_limits_hold_and_the_sums_match_the_open_connections(
        steps in prop::collection::vec((0..7_u8, any::<prop::sample::Index>(), 0..40_u64), 0..200),
    ) {
        let mut connections = Connections::up_to(16);
        let memory = ConnectionMemory { idle_yield_above_bytes: 150, idle_kept_bytes: 30, all_yield_above_bytes: 250 };
        connections.table.set_memory(memory);
        let mut ids = vec![connections.connect()];
        for (step, index, value) in steps {
            let id = *index.get(&ids);
            match step {
                0 => connections.table.set_holder(id, user(["a", "b", "c"][value as usize % 3])),
                1 => connections.table.set_bytes(id, value),
                2 => connections.table.set_idle(id, value % 4 > 0),
                3 => {
                    connections.table.release(id);
                    connections.tokens.remove(&id);
                }
                _ => ids.push(connections.connect()),
            }

            let table = &connections.table;
            let open = connections.tokens.iter().filter(|(_, close)| !close.is_cancelled()).map(|(id, _)| id);
            prop_assert!(open.eq(table.entries.keys()));
            let idle = || table.entries.values().filter(|entry| entry.idle_since.is_some());
            prop_assert_eq!(table.bytes, table.entries.values().map(|entry| entry.bytes).sum::<u64>());
            prop_assert_eq!(table.bytes, table.holders.values().map(|held| held.bytes).sum::<u64>());
            prop_assert_eq!(table.idle_bytes, idle().map(|entry| entry.bytes).sum::<u64>());
            prop_assert_eq!(table.idle.len(), idle().count());
            prop_assert!(table.entries.len() <= 16 && table.bytes <= 250);
            prop_assert!(table.bytes <= 150 || table.idle_bytes <= 30);
        }
    }
}
