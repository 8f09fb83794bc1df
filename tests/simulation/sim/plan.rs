//! The plan that a seed determines: the cluster, its clients and the faults.

use crate::crashes::Role;
use crate::faults::{Fault, Kind};
use anabranch_catalog::{FEATURE_LEVEL, LEVEL_MIN, PlacementOptions, Thresholds};
use anabranch_consensus::GroupOptions;
use anabranch_types::Timestamp;
use anabranch_types::limits::ON_DEMAND_SHARDS_INITIAL;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use std::time::Duration;

/// The wall-clock time at the start of a run.
pub const START: Timestamp = Timestamp::from_millis(1_742_000_000_000);

/// The maximum pause between reshards when a role is crashed at each step.
const RESHARDS_WITHIN: Duration = Duration::from_millis(500);
/// A stream with more shards and with limits leaves its one group.
pub const MEDIUM_SHARDS_MAX: u32 = 32;
/// More shards than one group gets of a stream, so that parents and children have different leaders.
const SHARDS_OF_TWO_GROUPS: u32 = 5;
/// From the supported minimum of 10 Mbit/s. Faster links take more CPU time to fill.
const SLOW_BYTES_PER_SECOND: std::ops::RangeInclusive<u64> = 1_250_000..=2_000_000;
/// The longest is the supported maximum.
const SLOW_ROUND_TRIPS_MS: [u64; 5] = [20, 50, 100, 150, 150];

/// The seeds below this one have no group splits. Most planted bugs are found by one of them.
const FIRST_SEED_WITH_SPLITS: u64 = 33;

/// When replication groups are split.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Splits {
    Never,
    /// During the planned faults. Empty groups are retired too.
    DuringFaults,
    /// As the placement controller decides, with thresholds below the load of a run.
    ByLoad,
    /// One after another, each with a fault at one of its steps, instead of the planned faults.
    StepByStep,
}

impl Splits {
    fn without_steps(self) -> Self {
        if self == Splits::StepByStep { Splits::DuringFaults } else { self }
    }
}

#[derive(Debug, Clone)]
pub struct Plan {
    pub seed: u64,
    /// The initial cluster size.
    pub nodes: usize,
    /// The number of nodes that join later. They are numbered after the initial ones.
    pub joiners: usize,
    /// How far the wall clock of each node is ahead.
    pub wall_ahead: Vec<Duration>,
    /// The length of a simulation step.
    pub tick: Duration,
    /// The minimum network latency, in one direction.
    pub latency_min: Duration,
    /// The maximum network latency without faults.
    pub latency_max: Duration,
    /// The bandwidth of each node to the others, in each direction. `None` is unlimited.
    pub link_bytes_per_second: Option<u64>,
    /// Whether clients offer more than the links carry, instead of the faults.
    pub fills_links: bool,
    /// The size of a log segment. An entry may fill half of one.
    pub segment_bytes: u64,
    /// The Raft heartbeat interval. Election timeouts are multiples of it.
    pub heartbeat: Duration,
    /// The maximum latency of a log write without faults.
    pub disk_latency_max: Duration,
    /// State is flushed after this many bytes.
    pub flush_after_bytes: u64,
    /// State is also flushed at this interval.
    pub flush_every: Duration,
    /// Flushed entries that the log always retains. A learner that lags more gets a snapshot.
    pub kept_entries: u64,
    /// How far the log reaches back for a lagging voter. One that lags more gets a snapshot too.
    pub lag_bytes_max: u64,
    /// How long a node may be down before its replicas are replaced. `None` never replaces them.
    pub replace_down_after: Option<Duration>,
    /// The feature level of the new cluster. A lower one is raised soon after the stream is created, and such a
    /// cluster also writes its first buckets without extents.
    pub first_level: u16,
    /// Whether a second stream is repeatedly created and deleted.
    pub deletes_streams: bool,
    /// Whether nodes report that they enforce the shard limits, which keeps up to 32 shards in one group. No put is
    /// throttled either way.
    pub reports_limits: bool,
    /// Whether gateways merge calls of any size.
    pub merges_calls: bool,
    /// The initial shard count.
    pub shards: u32,
    /// Whether shards are split and merged.
    pub reshards: bool,
    /// The maximum pause between reshards.
    pub reshards_within: Duration,
    pub splits: Splits,
    /// Whether retention and encryption are changed.
    pub changes_settings: bool,
    /// Whether a registered consumer is subscribed to the shards.
    pub subscribes: bool,
    /// Whether workers of a consumer group and clients of a table item run.
    pub coordinates: bool,
    /// Whether the stream is on demand, and has a queue with workers.
    pub has_queue: bool,
    /// Whether a node is restored from an old image of its disk, after the other faults.
    pub restores: bool,
    /// Whether clocks are stepped at the end, and all nodes start with a wrong one.
    pub has_wrong_clocks: bool,
    /// Whether a group loses its majority at the end, if the cluster is large enough.
    pub loses_majority: bool,
    /// Whether a node with a stale catalog becomes a leader at the end.
    pub has_stale_leader: bool,
    pub producers: usize,
    /// Partition keys per producer.
    pub keys: usize,
    /// The maximum records per request.
    pub records_max: usize,
    pub record_bytes_max: usize,
    /// The maximum pause between a producer's requests.
    pub pause_max: Duration,
    /// The maximum pause between a reader's requests.
    pub read_pause_max: Duration,
    /// The length of the fault phase.
    pub safety: Duration,
    /// The time limit for each recovery step after the faults end.
    pub liveness: Duration,
    /// Per million messages, how many break their link temporarily during the fault phase.
    pub broken_per_million: u32,
    /// Ordered by start time.
    pub faults: Vec<Fault>,
    /// The role to crash at each step of a reshard, instead of the faults.
    pub crashes: Option<Role>,
}

impl Plan {
    pub fn draw(seed: u64) -> Self {
        let mut rng = StdRng::seed_from_u64(seed);
        let millis =
            |rng: &mut StdRng, range: std::ops::RangeInclusive<u64>| Duration::from_millis(rng.random_range(range));
        let nodes = match rng.random_range(0..20) {
            0 => 7,
            1..=4 => 5,
            _ => 3,
        };
        let safety = millis(&mut rng, 10_000..=30_000);
        let faults = Fault::draw_all(&mut rng, nodes, safety);
        let joiners = joiners(&faults);
        let broken_per_million = if rng.random_bool(0.3) { rng.random_range(10..=300) } else { 0 };
        let (restores, reports_limits) = (seed % 7 == 3, seed % 17 < 4);
        let mut plan = Plan {
            seed,
            nodes,
            joiners,
            wall_ahead: (0..nodes + joiners).map(|_| millis(&mut rng, 0..=1_500)).collect(),
            tick: millis(&mut rng, 1..=3),
            latency_min: Duration::from_millis(1),
            latency_max: millis(&mut rng, 2..=15),
            link_bytes_per_second: None,
            fills_links: false,
            segment_bytes: 256 << 10,
            heartbeat: millis(&mut rng, 50..=100),
            disk_latency_max: millis(&mut rng, 1..=12),
            flush_after_bytes: 1 << rng.random_range(10..=18),
            flush_every: millis(&mut rng, 500..=20_000),
            kept_entries: if rng.random_bool(0.5) { rng.random_range(3..=100) } else { GroupOptions::KEPT_ENTRIES },
            lag_bytes_max: [64 << 10, 256 << 10, 1 << 20, u64::MAX][(seed / 7 % 4) as usize],
            // A restore loses a disk, which must not happen while the dead node's replicas still move.
            replace_down_after: (seed % 3 == 2 && !restores).then_some(Duration::from_secs(3)),
            first_level: if seed % 11 < 2 { LEVEL_MIN } else { FEATURE_LEVEL },
            deletes_streams: seed % 13 < 4,
            reports_limits,
            // As with `has_queue`, the seeds of `seeds.txt` stay as they are.
            merges_calls: matches!(seed % 23, 2..=4 | 9 | 10 | 13..=16),
            // With limits, a stream should start near the size at which it stops being small.
            shards: rng.random_range(1..=6) + if reports_limits { 3 } else { 0 },
            reshards: seed.is_multiple_of(2),
            reshards_within: Duration::from_millis(500 + seed / 2 % 16 * 250),
            splits: Splits::Never,
            changes_settings: seed.is_multiple_of(3),
            subscribes: seed % 5 < 2,
            coordinates: matches!(seed % 4, 0 | 3),
            // No seed of `seeds.txt` has one of these remainders, so each keeps its provisioned stream.
            has_queue: matches!(seed % 19, 8 | 9 | 13 | 14 | 16..),
            restores,
            has_wrong_clocks: seed % 5 == 2,
            loses_majority: true,
            has_stale_leader: false,
            producers: rng.random_range(1..=4),
            keys: rng.random_range(1..=4),
            records_max: rng.random_range(1..=10),
            record_bytes_max: rng.random_range(40..=2_000),
            pause_max: millis(&mut rng, 5..=200),
            read_pause_max: Duration::from_millis(400),
            safety,
            liveness: Duration::from_secs(90),
            broken_per_million,
            faults,
            crashes: None,
        };
        plan.shards = plan.starting_shards();
        plan.faults = Fault::with_more_slow_disks(&mut plan.random_for("slow disks"), nodes, plan.faults);
        plan.faults = Fault::with_corrupt_store(&mut plan.random_for("corrupt store"), nodes, safety, plan.faults);
        if plan.has_tier() {
            // Readers then lag by about the local retention.
            plan.read_pause_max *= 2;
        }
        // No seed of `seeds.txt` has one of these remainders.
        match seed % 23 {
            9 | 10 => plan.with_slow_links().with_full_links(),
            14 | 15 => plan.with_splits().with_slow_links(),
            _ => plan.with_splits(),
        }
    }

    /// A few seeds start just below the size at which a stream with limits needs several groups.
    fn starting_shards(&self) -> u32 {
        let is_medium = self.reports_limits && self.reshards && self.seed % 5 == 3;
        if is_medium { MEDIUM_SHARDS_MAX - 1 } else { self.shards.max(self.shards_min()) }
    }

    /// Adds group splits to most seeds, and shards for them to move.
    fn with_splits(self) -> Self {
        let shards = self.shards + 3;
        match self.seed % 31 {
            _ if self.seed < FIRST_SEED_WITH_SPLITS => self,
            // These keep the scenarios of the first seeds of `seeds.txt`.
            0 | 6 | 11 | 15 | 18 | 19 | 21 | 28 => self,
            // Three nodes have nothing to balance.
            7 | 12 | 13 | 17 | 22..=24 | 29 if self.nodes + self.joiners > 3 => {
                Plan { splits: Splits::ByLoad, shards, keys: 16, ..self }
            }
            2..=4 | 8 | 10 => self.with_split_steps(),
            _ => Plan { splits: Splits::DuringFaults, shards, ..self },
        }
    }

    /// Uses five nodes, so that some gateways have no replica of a group. There are shards for all splits, and each is
    /// written and read often.
    fn with_split_steps(mut self) -> Self {
        let nodes = 5;
        self.wall_ahead.resize(nodes, Duration::ZERO);
        Plan {
            splits: Splits::StepByStep,
            nodes,
            joiners: 0,
            first_level: FEATURE_LEVEL,
            shards: 16,
            producers: 4,
            keys: 16,
            record_bytes_max: 100,
            pause_max: Duration::from_millis(200),
            read_pause_max: Duration::from_millis(40),
            // A split cannot begin during a reshard.
            reshards_within: Duration::from_secs(8),
            replace_down_after: None,
            loses_majority: true,
            ..self.without_faults()
        }
    }

    /// Gives the links a bandwidth and a long delay, and the nodes their default timing.
    fn with_slow_links(self) -> Self {
        let mut rng = self.random_for("slow links");
        let round_trip = Duration::from_millis(SLOW_ROUND_TRIPS_MS[rng.random_range(0..SLOW_ROUND_TRIPS_MS.len())]);
        let tick = Duration::from_millis(3);
        // A message also waits for the next tick.
        let latency_max = round_trip / 2 - tick;
        Plan {
            tick,
            latency_min: latency_max - tick,
            latency_max,
            link_bytes_per_second: Some(rng.random_range(SLOW_BYTES_PER_SECOND)),
            heartbeat: GroupOptions::default().heartbeat,
            ..self
        }
    }

    /// Uses three nodes whose logs hold megabytes. Nothing but the load moves data or leaders.
    fn with_full_links(self) -> Self {
        Plan {
            fills_links: true,
            nodes: 3,
            joiners: 0,
            segment_bytes: 8 << 20,
            flush_after_bytes: 1 << 20,
            lag_bytes_max: u64::MAX,
            replace_down_after: None,
            deletes_streams: false,
            reshards: false,
            has_queue: false,
            safety: Duration::from_secs(5),
            ..self.without_faults()
        }
    }

    /// Removes all faults.
    pub fn without_faults(self) -> Self {
        Plan {
            faults: Vec::new(),
            splits: self.splits.without_steps(),
            broken_per_million: 0,
            restores: false,
            has_wrong_clocks: false,
            loses_majority: false,
            ..self
        }
    }

    /// Makes two nodes join and two others leave, adds a stale leader, and removes disk losses.
    pub fn with_moves(mut self) -> Self {
        self.faults = Fault::with_moves(&mut self.random_for("moves"), self.nodes, self.safety, self.faults);
        self.fills_links = false;
        self.has_stale_leader = true;
        self.splits = self.splits.without_steps();
        self.joiners = joiners(&self.faults);
        self.wall_ahead.resize(self.nodes + self.joiners, Duration::ZERO);
        self
    }

    /// Uses three nodes and continuous reshards. The only faults are crashes of `role` at each step of a reshard.
    pub fn with_crashes(self, role: Role) -> Self {
        let (reshards, reshards_within, crashes) = (true, RESHARDS_WITHIN, Some(role));
        let shards = SHARDS_OF_TWO_GROUPS;
        Plan {
            nodes: 3,
            joiners: 0,
            shards,
            reshards,
            reshards_within,
            crashes,
            splits: Splits::Never,
            fills_links: false,
            deletes_streams: false,
            has_queue: false,
            reports_limits: false,
            ..self.without_faults()
        }
    }

    /// With fewer open shards, the cluster would split one by itself, possibly during the final scan.
    pub fn shards_min(&self) -> u32 {
        if self.has_queue { ON_DEMAND_SHARDS_INITIAL } else { 1 }
    }

    /// Whether a second stream has a channel and changes its record distribution.
    pub fn has_channel(&self) -> bool {
        // No seed of `seeds.txt` has one of these remainders.
        matches!(self.seed % 29, 6 | 8 | 11 | 17 | 20..=23 | 25) && !self.fills_links && self.crashes.is_none()
    }

    /// Whether the nodes are in three zones, so that gateways read the tip from followers.
    pub fn has_zones(&self) -> bool {
        // No seed of `seeds.txt` has one of these remainders, and the first seeds keep their planted bugs.
        matches!(self.seed % 37, 1..=3 | 11..=19) && self.seed >= FIRST_SEED_WITH_SPLITS && !self.fills_links
    }

    /// Whether the nodes have a tier, to which all streams move their records.
    pub fn has_tier(&self) -> bool {
        // No seed of `seeds.txt` has one of these remainders, and the first seeds keep their planted bugs.
        matches!(self.seed % 41, 2..=6 | 8..=11 | 21..=25) && self.seed >= FIRST_SEED_WITH_SPLITS && !self.fills_links
    }

    /// Whether a further tiered stream has a cap, and is trimmed.
    pub fn has_trims(&self) -> bool {
        self.has_tier() && self.crashes.is_none()
    }

    pub fn placement(&self) -> PlacementOptions {
        let default = PlacementOptions::default();
        let thresholds = Thresholds { traffic: 4 << 10, bytes: 32 << 10, lasting: Duration::from_secs(3) };
        if self.splits == Splits::ByLoad { PlacementOptions { thresholds, ..default } } else { default }
    }

    /// Whether nodes run the scrub. It can find something only in a run with a corrupt store.
    pub fn scrubs(&self) -> bool {
        self.faults.iter().any(|fault| matches!(fault.kind, Kind::CorruptStore { .. }))
    }

    pub fn has_clock_jumps(&self) -> bool {
        self.faults.iter().any(|fault| matches!(fault.kind, Kind::ClockJump { .. }))
    }

    /// Returns a separate generator for `purpose`, so that one component's draws do not shift another's.
    pub fn random_for(&self, purpose: &str) -> StdRng {
        StdRng::seed_from_u64(self.seed_for(purpose))
    }

    /// Returns the seed for `purpose`. Renaming a purpose changes the run of every seed.
    pub fn seed_for(&self, purpose: &str) -> u64 {
        // FNV-1a.
        let mix = |hash: u64, byte: u8| (hash ^ u64::from(byte)).wrapping_mul(0x0100_0000_01b3);
        purpose.bytes().chain(self.seed.to_le_bytes()).fold(0xcbf2_9ce4_8422_2325, mix)
    }
}

fn joiners(faults: &[Fault]) -> usize {
    faults.iter().filter(|fault| matches!(fault.kind, Kind::Join { .. })).count()
}
