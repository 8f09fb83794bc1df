//! Plans replace corrupt replicas and those of dead nodes, and never delete the last intact copy.

use super::world::*;
use crate::*;
use anabranch_types::*;
use proptest::prelude::*;
use std::collections::BTreeSet;
use std::time::Duration;

/// A simulated cluster that knows which replicas are really corrupt. The planner gets only `diagnosis`.
struct Cluster {
    world: World,
    diagnosis: Diagnosis,
    usage: Usage,
    corrupt: BTreeSet<ReplicaId>,
    /// The steps so far.
    steps: Vec<Step>,
}

impl Cluster {
    fn settled(nodes: u64, groups: u32) -> Self {
        let world = World::of_nodes_and_groups(nodes, groups);
        let mut cluster = Cluster {
            world,
            diagnosis: Diagnosis::default(),
            usage: Usage::default(),
            corrupt: BTreeSet::new(),
            steps: Vec::new(),
        };
        cluster.settle();
        cluster.steps.clear();
        cluster
    }

    fn groups(&self) -> Vec<Group> {
        self.world.catalog.shard_map().groups().cloned().collect()
    }

    fn members(&self, group: u32) -> Vec<Replica> {
        self.world.group(group).members().copied().collect()
    }

    fn active_nodes(&self) -> Vec<NodeId> {
        self.world.catalog.shard_map().active_nodes(NodeRole::Storage).map(|node| node.id).collect()
    }

    fn is_dead(&self, node: NodeId) -> bool {
        self.diagnosis.dead_nodes.contains(&node)
    }

    fn runs(&self, replica: &Replica) -> bool {
        !self.is_dead(replica.node) && self.diagnosis.condition(replica) != ReplicaCondition::Stopped
    }

    fn has_quorum(&self, group: &Group) -> bool {
        2 * group.members().filter(|member| self.runs(member)).count() > group.members().count()
    }

    fn can_copy(&self, group: &Group) -> bool {
        self.has_quorum(group) && group.members().any(|member| self.runs(member) && !self.corrupt.contains(&member.id))
    }

    /// Corrupts `replica`. Its node reports `condition`, which hides the corruption if it is `Unverified`.
    fn corrupt(&mut self, replica: Replica, condition: ReplicaCondition) {
        self.corrupt.insert(replica.id);
        if !self.diagnosis.condition(&replica).is_corrupt() {
            self.diagnosis.replicas.insert(replica.id, condition);
        }
    }

    /// Lets the running members of `group` read all their data.
    fn verify(&mut self, group: &Group) {
        let running: Vec<ReplicaId> = group.members().filter(|member| self.runs(member)).map(|own| own.id).collect();
        for id in running {
            let found = if self.corrupt.contains(&id) { ReplicaCondition::Corrupt } else { ReplicaCondition::Verified };
            self.diagnosis.replicas.insert(id, found);
        }
    }

    fn plan(&self) -> Vec<Step> {
        let options = PlacementOptions { groups_per_node: 0, ..PlacementOptions::default() };
        let down = self.diagnosis.dead_nodes.iter().map(|node| (*node, Duration::ZERO)).collect();
        plan_with(&self.world.catalog.shard_map(), &options, &down, &self.usage, &self.diagnosis)
    }

    fn remove(&mut self, group: GroupId, replica: ReplicaId) {
        let before = self.world.group(group.0);
        self.world.apply(RemoveReplica { group, replica }).expect("planned from this map");
        let after = self.world.group(group.0);
        assert!(self.has_quorum(&before) && self.has_quorum(&after), "{replica} takes the majority of {before:?}");
        if before.members().any(|member| member.id == replica) {
            assert!(after.members().count() >= 2, "{replica} leaves one copy of {before:?}");
            let has_corruption = before.members().any(|member| self.diagnosis.condition(member).is_corrupt());
            assert!(!has_corruption || self.can_copy(&after), "{replica} leaves no intact copy of {before:?}");
        }
    }

    fn execute(&mut self, step: Step) {
        self.steps.push(step);
        match step {
            Step::AddReplica { group, node } => {
                assert!(!self.is_dead(node), "{step:?}");
                self.world.apply(AddReplica { group, node }).expect("planned from this map");
            }
            Step::MoveReplica { group, replica, node } => {
                self.world.apply(MoveReplica { group, replica, node }).expect("planned from this map");
            }
            Step::PromoteReplica { group, replica } => {
                self.world.apply(PromoteReplica { group, replica }).expect("planned from this map");
            }
            Step::DemoteReplica { replica } => {
                self.world.apply(DemoteReplica { replica }).expect("planned from this map");
                assert!(self.has_quorum(&self.world.group(0)), "{step:?}");
            }
            Step::RemoveReplica { group, replica } => self.remove(group, replica),
            Step::RemoveNode { node } => {
                self.world.apply(RemoveNode { node }).expect("planned from this map");
            }
            Step::VerifyReplicas { group } => self.verify(&self.world.group(group.0)),
            other => panic!("{other:?} has no cause here"),
        }
    }

    /// Completes the change of `replica` if its leader and node can. Returns whether they did.
    fn complete(&mut self, row: &Group, replica: &Replica) -> bool {
        let (group, id) = (row.id, replica.id);
        match replica.state {
            ReplicaState::Joining if self.runs(replica) && self.can_copy(row) => {
                self.world.apply(ReplicaJoined { group, replica: id }).is_ok()
            }
            ReplicaState::Leaving if self.has_quorum(row) => {
                self.world.apply(ReplicaLeft { group, replica: id }).is_ok()
            }
            ReplicaState::Retired if !self.is_dead(replica.node) && group != GroupId::METADATA => {
                self.world.apply(ForgetReplica { group, replica: id }).is_ok()
            }
            _ => false,
        }
    }

    /// Completes the pending changes and executes one plan. Returns whether anything happened.
    fn round(&mut self) -> bool {
        let mut has_changed = false;
        for group in self.groups() {
            if group.changing().is_some() && !self.can_copy(&group) {
                // Each attempt to send a snapshot finds the corruption of its source.
                self.verify(&group);
            }
            for replica in &group.replicas {
                has_changed |= self.complete(&group, replica);
            }
        }
        for step in self.plan() {
            self.execute(step);
            has_changed = true;
        }
        has_changed
    }

    fn settle(&mut self) {
        assert!((0..500).any(|_| !self.round()), "no end: {:?} of {:?}", self.plan(), self.groups());
    }
}

#[derive(Debug, Clone)]
enum Event {
    Corrupt { group: u32, nth: usize, condition: ReplicaCondition },
    Die { node: u64 },
    Return,
    Decommission { node: u64 },
}

fn event() -> impl Strategy<Value = Event> {
    let conditions = vec![ReplicaCondition::Unverified, ReplicaCondition::Corrupt, ReplicaCondition::Stopped];
    let corrupt = (1..4u32, 0..4usize, prop::sample::select(conditions));
    prop_oneof![
        5 => corrupt.prop_map(|(group, nth, condition)| Event::Corrupt { group, nth, condition }),
        2 => (1..7u64).prop_map(|node| Event::Die { node }),
        1 => Just(Event::Return),
        1 => (1..7u64).prop_map(|node| Event::Decommission { node }),
    ]
}

impl Cluster {
    fn meet(&mut self, event: &Event) {
        match *event {
            Event::Corrupt { group, nth, condition } => {
                let replicas = self.world.group(group).replicas;
                self.corrupt(replicas[nth % replicas.len()], condition);
            }
            Event::Die { node } => self.diagnosis.dead_nodes = BTreeSet::from([NodeId(node)]),
            Event::Return => self.diagnosis.dead_nodes.clear(),
            Event::Decommission { node } => {
                let active = self.active_nodes();
                if active.len() > 3 && active.contains(&NodeId(node)) {
                    self.world.set_state(node, NodeState::Decommissioning).expect("others are active");
                }
            }
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 128, rng_seed: prop::test_runner::RngSeed::Fixed(17), ..ProptestConfig::default() })]

    #[test]
    fn every_group_with_a_quorum_and_an_intact_copy_is_repaired(
        nodes in 3..7u64, events in prop::collection::vec((event(), 0..4u32), 1..10),
    ) {
        let mut cluster = Cluster::settled(nodes, 3);
        for (event, rounds) in &events {
            cluster.meet(event);
            for _ in 0..*rounds {
                cluster.round();
            }
        }
        cluster.settle();
        let (dead, alive): (Vec<_>, Vec<_>) = cluster.active_nodes().into_iter().partition(|node| cluster.is_dead(*node));
        let size = |group: &Group| if group.id == GroupId::METADATA && alive.len() + dead.len() >= 5 { 5 } else { 3 };
        for group in cluster.groups().iter().filter(|group| alive.len() >= size(group) && cluster.can_copy(group)) {
            prop_assert!(group.voters().all(|voter| !dead.contains(&voter.node)), "{group:?} votes on {dead:?}");
        }

        cluster.diagnosis.dead_nodes.clear();
        // The scrub finds the hidden corruption.
        for id in cluster.corrupt.clone() {
            let condition = cluster.diagnosis.replicas.entry(id).or_default();
            if !condition.is_corrupt() {
                *condition = ReplicaCondition::Corrupt;
            }
        }
        cluster.settle();
        for group in cluster.groups().iter().skip(1).filter(|group| cluster.can_copy(group)) {
            prop_assert_eq!((group.members().count(), group.replicas.len()), (3, 3), "{:?}", group);
            prop_assert!(group.members().all(|member| !cluster.corrupt.contains(&member.id)), "{group:?}");
        }
    }
}

const GROUP: GroupId = GroupId(1);

#[test]
fn a_corrupt_replica_is_removed_after_its_replacement_has_joined_on_a_spare_node() {
    let mut cluster = Cluster::settled(4, 1);
    let corrupt = cluster.members(1)[0];
    let spare = (1..=4).find(|node| cluster.world.state_on(1, *node).is_none()).map(NodeId).expect("one of four");
    cluster.corrupt(corrupt, ReplicaCondition::Corrupt);
    cluster.settle();
    let expected = [
        Step::AddReplica { group: GROUP, node: spare },
        Step::VerifyReplicas { group: GROUP },
        Step::RemoveReplica { group: GROUP, replica: corrupt.id },
    ];
    assert_eq!(cluster.steps, expected);
}

#[test]
fn a_corrupt_replica_is_replaced_in_place_if_it_does_not_fit_on_the_spare_node() {
    let mut cluster = Cluster::settled(4, 1);
    let corrupt = cluster.members(1)[0];
    cluster.usage.groups.insert(GROUP, GroupUsage { bytes: 100, traffic: 0 });
    for node in 1..=4 {
        let capacity = if cluster.world.state_on(1, node).is_some() { 1_000 } else { 50 };
        cluster.usage.capacities.insert(NodeId(node), capacity);
    }
    cluster.corrupt(corrupt, ReplicaCondition::Corrupt);
    cluster.settle();
    let expected = [
        Step::VerifyReplicas { group: GROUP },
        Step::RemoveReplica { group: GROUP, replica: corrupt.id },
        Step::AddReplica { group: GROUP, node: corrupt.node },
    ];
    assert_eq!(cluster.steps, expected);
}

#[test]
fn two_corrupt_replicas_of_three_are_replaced_in_place_one_after_the_other() {
    let mut cluster = Cluster::settled(3, 1);
    let members = cluster.members(1);
    cluster.corrupt(members[0], ReplicaCondition::Corrupt);
    cluster.corrupt(members[1], ReplicaCondition::Unverified);
    cluster.settle();
    let expected = [
        Step::VerifyReplicas { group: GROUP },
        Step::RemoveReplica { group: GROUP, replica: members[0].id },
        Step::AddReplica { group: GROUP, node: members[0].node },
        Step::RemoveReplica { group: GROUP, replica: members[1].id },
        Step::AddReplica { group: GROUP, node: members[1].node },
    ];
    assert_eq!(cluster.steps, expected);
}

#[test]
fn nothing_is_removed_if_verification_finds_that_every_copy_is_corrupt() {
    for condition in [ReplicaCondition::Corrupt, ReplicaCondition::Stopped] {
        let mut cluster = Cluster::settled(3, 1);
        for (nth, member) in cluster.members(1).into_iter().enumerate() {
            cluster.corrupt(member, if nth == 0 { condition } else { ReplicaCondition::Unverified });
        }
        cluster.settle();
        assert_eq!(cluster.steps, [Step::VerifyReplicas { group: GROUP }]);
    }
}

#[test]
fn the_only_copy_stays_when_it_is_corrupt() {
    let mut cluster = Cluster::settled(1, 1);
    cluster.corrupt(cluster.members(1)[0], ReplicaCondition::Corrupt);
    assert_eq!(cluster.plan(), []);
}

#[test]
fn a_corrupt_replica_of_two_goes_once_the_other_is_verified() {
    let mut cluster = Cluster::settled(2, 1);
    let corrupt = cluster.members(1)[0];
    cluster.corrupt(corrupt, ReplicaCondition::Corrupt);
    assert_eq!(cluster.plan(), [Step::VerifyReplicas { group: GROUP }]);
    cluster.verify(&cluster.world.group(1));
    assert_eq!(cluster.plan(), [Step::RemoveReplica { group: GROUP, replica: corrupt.id }]);
}

#[test]
fn a_dead_node_keeps_its_replicas_if_no_node_is_free() {
    let mut cluster = Cluster::settled(3, 2);
    cluster.meet(&Event::Die { node: 1 });
    assert_eq!(cluster.plan(), []);
}

#[test]
fn a_dead_node_loses_its_votes_and_gets_replicas_again_when_it_returns() {
    let mut cluster = Cluster::settled(4, 4);
    let votes =
        |cluster: &Cluster| cluster.groups().iter().flat_map(Group::voters).filter(|own| own.node == NodeId(1)).count();
    assert_eq!(votes(&cluster), 4, "the catalog and three data groups");
    cluster.meet(&Event::Die { node: 1 });
    cluster.settle();
    assert_eq!((votes(&cluster), cluster.world.state_on(0, 1)), (0, Some(ReplicaState::Observer)));
    assert!(cluster.groups().iter().all(|group| group.members().count() == 3));
    cluster.meet(&Event::Return);
    cluster.settle();
    assert_eq!(votes(&cluster), 3);
}

#[test]
fn the_promotion_of_an_observer_is_cancelled_when_its_node_dies() {
    let mut cluster = Cluster::settled(4, 1);
    let catalog = cluster.world.group(0);
    let observer = catalog.replicas.iter().find(|own| own.state == ReplicaState::Observer).expect("the fourth node's");
    cluster.world.apply(PromoteReplica { group: catalog.id, replica: observer.id }).expect("an observer");
    cluster.meet(&Event::Die { node: observer.node.0 });
    cluster.settle();
    assert_eq!(cluster.world.group(0), catalog);
}
