//! A cluster under load: the real catalog and balancers, with modelled nodes and measurements.

use crate::tests::world::*;
use crate::*;
use anabranch_types::Monotonic;
use anabranch_types::*;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

pub const MIB: u64 = 1 << 20;
const TICK: Duration = Duration::from_secs(2);
/// Longer than any wait of the balancers, for groups of up to 2 GiB.
const QUIET: Duration = Duration::from_secs(100);

/// The steps that the balancers have taken.
#[derive(Debug, Default, Clone, PartialEq, Eq)]
pub struct Work {
    pub splits: usize,
    pub copies: usize,
    pub copied_bytes: u64,
    pub transfers: usize,
    pub new_catalog_voters: usize,
    pub others: usize,
}

pub struct Model {
    catalog: Catalog,
    index: u64,
    zones: u64,
    chance: u64,
    now: Monotonic,
    balancer: Balancer,
    leader_balancer: LeaderBalancer,
    leaders: BTreeMap<GroupId, NodeId>,
    /// The true load of each stream's shards.
    loads: BTreeMap<StreamUid, Vec<GroupUsage>>,
    /// Its `groups` are exact, and its `weights` have noise.
    usage: Usage,
    /// Each group's measured traffic, in percent of the true one. An error lasts about 30 seconds.
    errors: BTreeMap<GroupId, u64>,
    pub noise_percent: u64,
    pub capacity: u64,
    /// The groups whose splits are cancelled.
    pub failing: BTreeSet<GroupId>,
    pub work: Work,
}

impl Model {
    /// A settled cluster without streams. Nodes take turns among the `zones`, if there are any.
    pub fn new(nodes: u64, zones: u64, seed: u64) -> Model {
        let options = PlacementOptions::default();
        let mut model = Model {
            catalog: Catalog::default(),
            index: 0,
            zones,
            chance: seed.wrapping_mul(0x9E37_79B9_7F4A_7C15) | 1,
            now: Monotonic::ZERO,
            balancer: Balancer::new(options),
            leader_balancer: LeaderBalancer::new(&options.thresholds),
            leaders: BTreeMap::new(),
            loads: BTreeMap::new(),
            usage: Usage::default(),
            errors: BTreeMap::new(),
            noise_percent: 3,
            capacity: u64::MAX,
            failing: BTreeSet::new(),
            work: Work::default(),
        };
        model.apply(bootstrap(2));
        model.describe(NodeId(1));
        // The first three nodes start together, as from one list.
        (1..nodes.min(3)).for_each(|_| model.join());
        model.grow(nodes);
        model
    }

    /// Applies a command that must succeed. It skips the checks of [`World`], which are too slow for many shards.
    pub fn apply<C: Command>(&mut self, command: C) -> C::Output
    where
        C::Error: std::fmt::Debug,
    {
        self.index += 1;
        let outcome = self.catalog.apply(self.index, &command.encode(), &mut Vec::new()).unwrap();
        C::decode_outcome(&outcome).unwrap().unwrap()
    }

    pub fn map(&self) -> Arc<ShardMap> {
        self.catalog.shard_map()
    }

    pub fn below(&mut self, bound: u64) -> u64 {
        self.chance ^= self.chance << 13;
        self.chance ^= self.chance >> 7;
        self.chance ^= self.chance << 17;
        (self.chance >> 16) % bound
    }

    fn describe(&mut self, node: NodeId) {
        let incarnation = self.map().node(node).unwrap().incarnation;
        self.apply(SetNodeLimits { node, incarnation, limits: NodeLimits::Enforced });
        if self.zones > 0 {
            let zone = Zone::new(&format!("z{}", node.0 % self.zones)).unwrap();
            self.apply(DescribeNode { node, incarnation, zone });
        }
    }

    pub fn join(&mut self) {
        let node = self.apply(register(u128::from(self.map().next_node().0) + 10)).node;
        self.describe(node);
    }

    /// Adds nodes up to `count`, a few at a time, and settles.
    pub fn grow(&mut self, count: u64) -> Work {
        for nth in self.map().nodes().count() as u64..count {
            self.join();
            if nth % count.div_ceil(12) == 0 {
                self.tick();
            }
        }
        self.settle()
    }

    pub fn shrink(&mut self, count: u64) -> Work {
        for node in self.map().nodes().filter(|node| node.id.0 > count) {
            self.apply(SetNodeState {
                node: node.id,
                incarnation: node.incarnation,
                state: NodeState::Decommissioning,
            });
        }
        self.settle()
    }

    /// Creates a stream whose shards differ from `each` by up to 30%, in bytes and in traffic independently.
    pub fn stream(&mut self, shards: u32, each: GroupUsage) -> StreamUid {
        let name = format!("s{}", self.loads.len());
        let uid = self.apply(CreateStream { shard_limit: u32::MAX, ..create(&name, shards, START) }).uid;
        self.apply(ActivateStream { uid });
        self.set_load(uid, each);
        uid
    }

    pub fn set_load(&mut self, uid: StreamUid, each: GroupUsage) {
        let shards = self.map().stream(uid).unwrap().open_count();
        let mut vary = |figure: u64| figure * (70 + self.below(61)) / 100;
        let loads = (0..shards).map(|_| GroupUsage { bytes: vary(each.bytes), traffic: vary(each.traffic) }).collect();
        self.loads.insert(uid, loads);
        self.usage.groups.clear();
    }

    pub fn elect_catalog_leader(&mut self) {
        self.balancer = Balancer::new(PlacementOptions::default());
        self.leader_balancer = LeaderBalancer::new(&Thresholds::DEFAULT);
    }

    /// Runs until nothing has happened for a while. Returns the work since the previous result.
    pub fn settle(&mut self) -> Work {
        let deadline = self.now + Duration::from_secs(3_600);
        let mut changed_at = self.now;
        while self.now < changed_at + QUIET {
            assert!(self.now < deadline, "no end: {:?} of {:?}", self.work, self.balancer);
            let before = (self.index, self.work.transfers);
            self.tick();
            if before != (self.index, self.work.transfers) {
                changed_at = self.now;
            }
        }
        assert_eq!(self.catalog.check(), Ok(()));
        std::mem::take(&mut self.work)
    }

    /// Returns the work since the previous result.
    pub fn run(&mut self, seconds: u64) -> Work {
        (0..seconds / TICK.as_secs()).for_each(|_| self.tick());
        std::mem::take(&mut self.work)
    }

    fn wall(&self) -> Timestamp {
        Timestamp::from_millis(START.as_millis() + self.now.since_start().as_secs() * 1_000)
    }

    fn tick(&mut self) {
        self.now += TICK;
        self.finish_steps();
        self.measure();
        let map = self.map();
        self.leaders.retain(|id, node| map.group(*id).is_some_and(|group| group.replica_on(*node).is_some()));
        for group in map.data_groups() {
            self.leaders.entry(group.id).or_insert(group.members().next().unwrap().node);
        }
        let usage = Some(&self.usage);
        for step in self.leader_balancer.plan(&map, &self.leaders, &BTreeSet::new(), &BTreeMap::new(), usage, self.now)
        {
            self.leaders.insert(step.group, map.group(step.group).unwrap().replica(step.to).unwrap().node);
            self.work.transfers += 1;
        }
        let time = PlanTime { monotonic: self.now, wall: self.wall() };
        for step in self.balancer.plan(&map, &BTreeMap::new(), &self.usage, &Diagnosis::default(), &self.leaders, time)
        {
            self.begin(step);
        }
        self.assert_limits_per_node();
    }

    fn assert_limits_per_node(&self) {
        let map = self.map();
        let mut splitting = BTreeSet::new();
        assert!(map.splits().flat_map(|split| &split.child.replicas).all(|replica| splitting.insert(replica.node)));
        let mut joining: BTreeMap<NodeId, usize> = BTreeMap::new();
        for replica in map.data_groups().filter_map(Group::changing) {
            *joining.entry(replica.node).or_default() += usize::from(replica.state == ReplicaState::Joining);
        }
        assert!(joining.values().all(|count| *count <= 2), "{joining:?}");
    }

    fn measure(&mut self) {
        let map = self.map();
        if !map.data_groups().map(|group| &group.id).eq(self.usage.groups.keys()) {
            self.usage.shards = map.data_groups().map(|group| (group.id, Vec::new())).collect();
            for (&stream, loads) in &self.loads {
                for (shard, &usage) in map.stream(stream).unwrap().shards().iter().zip(loads) {
                    self.usage.shards.get_mut(&shard.group).unwrap().push(ShardUsage {
                        stream,
                        shard: shard.id,
                        usage,
                    });
                }
            }
            let sum = |shards: &[ShardUsage]| shards.iter().map(|shard| shard.usage).sum();
            self.usage.groups = self.usage.shards.iter().map(|(group, shards)| (*group, sum(shards))).collect();
        }
        let mut usage = std::mem::take(&mut self.usage);
        let previous = Usage { weights: std::mem::take(&mut usage.weights), ..Usage::default() };
        for (&group, &own) in &usage.groups {
            if !self.errors.contains_key(&group) || self.below(15) == 0 {
                let error = 100 - self.noise_percent + self.below(2 * self.noise_percent + 1);
                self.errors.insert(group, error);
            }
            usage.weights.insert(group, GroupUsage { traffic: own.traffic * self.errors[&group] / 100, ..own });
        }
        usage.capacities = map.nodes().map(|node| (node.id, self.capacity)).collect();
        self.usage = usage.significant(&Thresholds::DEFAULT, &previous);
    }

    fn begin(&mut self, step: Step) {
        match step {
            Step::AddReplica { group, .. } | Step::MoveReplica { group, .. } => {
                self.work.copies += 1;
                self.work.copied_bytes += self.usage.groups[&group].bytes;
            }
            Step::SplitGroup { .. } => self.work.splits += 1,
            Step::PromoteReplica { group: GroupId::METADATA, .. } => self.work.new_catalog_voters += 1,
            _ => self.work.others += 1,
        }
        match step {
            Step::AddReplica { group, node } => _ = self.apply(AddReplica { group, node }),
            Step::MoveReplica { group, replica, node } => _ = self.apply(MoveReplica { group, replica, node }),
            Step::PromoteReplica { group, replica } => _ = self.apply(PromoteReplica { group, replica }),
            Step::DemoteReplica { replica } => _ = self.apply(DemoteReplica { replica }),
            Step::RemoveReplica { group, replica } => _ = self.apply(RemoveReplica { group, replica }),
            Step::RemoveNode { node } => _ = self.apply(RemoveNode { node }),
            Step::CreateGroup { node, known } => _ = self.apply(CreateGroup { node, known }),
            Step::CreateCoordinationGroup { .. } => panic!("{step:?} is not part of a plan"),
            Step::RetireGroup { group } => _ = self.apply(RetireGroup { group }),
            Step::SplitGroup { group } => {
                let shards = shards_to_split(&self.map(), &self.usage, group).into_iter().collect();
                self.apply(BeginSplit { parent: group, shards });
            }
            Step::SetNodeState { .. } | Step::VerifyReplicas { .. } => panic!("{step:?} without a fault"),
        }
    }

    /// Sends the reports of leaders and nodes. A copy takes a random time.
    fn finish_steps(&mut self) {
        let map = self.map();
        for split in map.splits() {
            let child = split.child.id;
            if self.failing.contains(&split.parent) {
                self.apply(CancelSplit {
                    child,
                    recovered_in: 0,
                    reason: "a seed is late".to_owned(),
                    now: self.wall(),
                });
            } else {
                self.apply(CommitSplit { child, recovered_in: 0 });
            }
        }
        for row in map.groups().chain(map.retired_groups()) {
            let group = row.id;
            for &Replica { id: replica, state, .. } in &row.replicas {
                match state {
                    ReplicaState::Joining if self.below(2) == 0 => _ = self.apply(ReplicaJoined { group, replica }),
                    ReplicaState::Leaving => _ = self.apply(ReplicaLeft { group, replica }),
                    ReplicaState::Retired if group != GroupId::METADATA => {
                        _ = self.apply(ForgetReplica { group, replica })
                    }
                    _ => {}
                }
            }
        }
    }

    /// The true load of each group.
    pub fn groups(&self) -> &BTreeMap<GroupId, GroupUsage> {
        &self.usage.groups
    }

    /// The traffic that the busiest node leads, divided by an even share.
    pub fn led(&self) -> f64 {
        self.busiest(self.leaders.iter().map(|(group, node)| (*node, self.groups()[group].traffic)))
    }

    /// The `figure` of the busiest node's replicas, divided by an even share.
    pub fn held(&self, figure: fn(GroupUsage) -> u64) -> f64 {
        let map = self.map();
        let replicas = map.data_groups().flat_map(|group| group.members().map(|member| (member.node, group.id)));
        self.busiest(replicas.map(|(node, group)| (node, figure(self.groups()[&group]))))
    }

    fn busiest(&self, parts: impl Iterator<Item = (NodeId, u64)>) -> f64 {
        let mut sums: BTreeMap<NodeId, u64> = BTreeMap::new();
        parts.for_each(|(node, part)| *sums.entry(node).or_default() += part);
        *sums.values().max().unwrap() as f64 * self.map().nodes().count() as f64 / sums.values().sum::<u64>() as f64
    }
}
