use super::*;
use crate::view::ClusterView;
use anabranch_catalog::{
    AddReplica, Bootstrap, Catalog, Command, FEATURE_LEVEL, NodeAddresses, RegisterNode, RemoveReplica, Replica,
    TokenSecret,
};
use anabranch_types::{ClusterId, Incarnation, Timestamp};
use std::cell::Cell;
use std::future::ready;

fn row(replicas: &[(u64, ReplicaState)]) -> GroupRow {
    let replica = |(id, state): &(u64, ReplicaState)| Replica { id: ReplicaId(*id), node: NodeId(*id), state: *state };
    GroupRow { id: GroupId(7), replicas: replicas.iter().map(replica).collect(), replacement: None }
}

/// Replica 1 leads; the others lack `lag` entries.
fn status(voters: &[u64], learners: &[u64], lag: u64) -> GroupStatus {
    let ids = |ids: &[u64]| ids.iter().map(|id| ReplicaId(*id)).collect::<Vec<_>>();
    let members = ids(&[voters, learners].concat());
    let progress = |replica: &ReplicaId| Progress {
        replica: *replica,
        matched_index: Some(1000 - lag.min(1000)),
        lag_entries: lag,
        needs_snapshot: false,
        heard_ago: Some(Duration::ZERO),
    };
    GroupStatus {
        group: GroupId(7),
        replica: ReplicaId(1),
        role: Role::Leader,
        leader: Some(ReplicaId(1)),
        term: 1,
        last_index: Some(1000),
        applied_index: Some(1000),
        flushed_index: None,
        members: members.iter().map(|id| (*id, NodeId(id.0))).collect(),
        voters: ids(voters),
        is_committed: true,
        is_joint: false,
        progress: members.iter().filter(|id| id.0 != 1).map(progress).collect(),
        failure: None,
    }
}

use ReplicaState::{Joining, Leaving, Member, Observer, Retired};

#[test]
fn a_group_that_matches_the_catalog_is_left_alone() {
    let row = row(&[(1, Member), (2, Member), (3, Member), (4, Observer), (5, Retired)]);
    assert_eq!(next_step(&row, &status(&[1, 2, 3], &[4], 0)), None);
}

#[test]
fn a_follower_does_nothing() {
    let row = row(&[(1, Member), (2, Joining)]);
    let follower = GroupStatus { role: Role::Follower, ..status(&[1], &[], 0) };
    assert_eq!(next_step(&row, &follower), None);
}

#[test]
fn a_replica_that_joins_is_added_then_waited_for_then_votes_then_reported() {
    let row = row(&[(1, Member), (2, Joining)]);
    let added = Some(Step::AddLearner(ReplicaId(2), NodeId(2)));
    assert_eq!(next_step(&row, &status(&[1], &[], 0)), added);
    assert_eq!(next_step(&row, &status(&[1], &[2], 5000)), None, "it catches up");
    let votes = Some(Step::ChangeVoters(vec![ReplicaId(1), ReplicaId(2)]));
    assert_eq!(next_step(&row, &status(&[1], &[2], 3)), votes);
    assert_eq!(next_step(&row, &status(&[1, 2], &[], 3)), Some(Step::ReportJoined(ReplicaId(2))));
}

#[test]
fn a_replica_that_is_seconds_behind_gets_no_vote_however_few_entries_it_lacks() {
    let row = row(&[(1, Member), (2, Joining)]);
    let mut recent = RecentIndexes::default();
    for (millis, applied) in [(1_000, 990), (1_500, 995), (2_000, 1000)] {
        recent.sample(Monotonic::from_millis(millis), || Some(applied));
    }
    let step = |lag| next_step(&row, &recent.without_late_learners(status(&[1], &[2], lag)));
    assert_eq!(step(11), None);
    assert_eq!(step(10), Some(Step::ChangeVoters(vec![ReplicaId(1), ReplicaId(2)])));
}

#[test]
fn a_replica_that_needs_a_snapshot_gets_no_vote_however_small_its_lag() {
    let mut leading = status(&[1], &[2], 3);
    leading.progress[0].needs_snapshot = true;
    assert_eq!(next_step(&row(&[(1, Member), (2, Joining)]), &leading), None);
}

#[test]
fn a_silent_replica_gets_no_vote_and_a_voter_needed_for_the_majority_stays() {
    // The catalog does not know yet that node 2 is down.
    let silent = |voters: &[u64], learners: &[u64]| {
        let mut leading = status(voters, learners, 0);
        leading.progress[0].heard_ago = Some(Duration::from_secs(3));
        leading
    };
    assert_eq!(next_step(&row(&[(1, Member), (2, Joining)]), &silent(&[1], &[2])), None);
    let leaving = row(&[(1, Member), (2, Member), (3, Leaving)]);
    assert_eq!(next_step(&leaving, &silent(&[1, 2, 3], &[])), None, "1 and 2 alone could write nothing");
    let begun = GroupStatus { is_joint: true, ..silent(&[1, 2, 3], &[]) };
    assert!(next_step(&leaving, &begun).is_some(), "a joint configuration is completed");
}

#[test]
fn an_interrupted_change_is_completed_before_it_is_reported() {
    let row = row(&[(1, Member), (2, Joining)]);
    let joint = GroupStatus { is_joint: true, ..status(&[1, 2], &[], 0) };
    assert_eq!(next_step(&row, &joint), Some(Step::ChangeVoters(vec![ReplicaId(1), ReplicaId(2)])));
}

#[test]
fn a_replica_that_leaves_loses_its_vote_then_is_reported() {
    let row = row(&[(1, Member), (2, Member), (3, Leaving)]);
    let without = Some(Step::ChangeVoters(vec![ReplicaId(1), ReplicaId(2)]));
    assert_eq!(next_step(&row, &status(&[1, 2, 3], &[], 0)), without);
    assert_eq!(next_step(&row, &status(&[1, 2], &[3], 0)), Some(Step::RemoveLearner(ReplicaId(3))));
    assert_eq!(next_step(&row, &status(&[1, 2], &[], 0)), Some(Step::ReportLeft(ReplicaId(3))));
}

#[test]
fn an_uncommitted_change_is_not_reported() {
    let (leaving, joining) = (row(&[(1, Member), (2, Leaving)]), row(&[(1, Member), (2, Joining)]));
    let uncommitted = |voters: &[u64]| GroupStatus { is_committed: false, ..status(voters, &[], 0) };
    assert_eq!(next_step(&leaving, &uncommitted(&[1])), None);
    assert_eq!(next_step(&joining, &uncommitted(&[1, 2])), None);
}

#[test]
fn a_retired_replica_that_came_back_is_dropped_again() {
    let row = row(&[(1, Member), (2, Retired)]);
    assert_eq!(next_step(&row, &status(&[1], &[2], 0)), Some(Step::RemoveLearner(ReplicaId(2))));
    assert_eq!(next_step(&row, &status(&[1], &[], 0)), None);
}

#[test]
fn a_leader_that_leaves_hands_over_to_a_voter_first() {
    let row = row(&[(1, Leaving), (2, Member), (3, Member)]);
    let mut leading = status(&[1, 2, 3], &[], 9);
    leading.progress[1].lag_entries = 0;
    assert_eq!(next_step(&row, &leading), Some(Step::HandOver(ReplicaId(3))));
}

#[test]
fn a_voter_missing_from_a_stale_view_stays() {
    // The view is stale: replica 3 has joined since.
    let row = row(&[(1, Member), (2, Member)]);
    assert_eq!(next_step(&row, &status(&[1, 2, 3], &[], 0)), None);
}

#[test]
fn the_last_voter_is_never_removed() {
    assert_eq!(next_step(&row(&[(1, Leaving)]), &status(&[1], &[], 0)), None);
}

/// A catalog with two nodes and one group, which has a joining replica on node 2.
struct Fixture {
    catalog: Catalog,
    view: ViewWatch,
    index: u64,
    leading: ReplicaId,
    joining: ReplicaId,
}

const GROUP: GroupId = GroupId(1);

impl Fixture {
    fn new() -> Self {
        let view = ViewWatch::new(ClusterView { map: Arc::default(), keys: None, feature_level: FEATURE_LEVEL });
        let (catalog, none) = (Catalog::default(), ReplicaId(0));
        let mut fixture = Fixture { catalog, view, index: 0, leading: none, joining: none };
        let addresses = |host: u8| NodeAddresses::new(&format!("10.0.0.{host}:4600"), "").expect("valid");
        fixture.apply(Bootstrap {
            cluster: ClusterId(7),
            node: NodeId(1),
            incarnation: Incarnation(11),
            addresses: addresses(1),
            feature_level: FEATURE_LEVEL,
            data_groups: 1,
            token_secret: TokenSecret::new([1; 32]),
            now: Timestamp::from_millis(1),
        });
        fixture.apply(RegisterNode {
            incarnation: Incarnation(12),
            addresses: addresses(2),
            feature_level: FEATURE_LEVEL,
            now: Timestamp::from_millis(2),
        });
        fixture.leading = fixture.catalog.shard_map().group(GROUP).expect("bootstrapped").replicas[0].id;
        fixture.joining = fixture.apply(AddReplica { group: GROUP, node: NodeId(2) }).replica;
        fixture.publish();
        fixture
    }

    fn apply<C: Command>(&mut self, command: C) -> C::Output {
        self.index += 1;
        let outcome = self.catalog.apply(self.index, &command.encode(), &mut Vec::new()).expect("of this build");
        C::decode_outcome(&outcome).expect("its outcome").map_err(|_| ()).expect("the command is accepted")
    }

    fn remove_joining(&mut self) {
        self.apply(RemoveReplica { group: GROUP, replica: self.joining });
    }

    fn publish(&self) {
        self.view.publish(ClusterView { map: self.catalog.shard_map(), ..(*self.view.load()).clone() });
    }

    fn version(&self) -> MapVersion {
        self.catalog.shard_map().version()
    }

    fn status(&self, learners: &[u64]) -> GroupStatus {
        GroupStatus { group: GROUP, replica: self.leading, ..status(&[self.leading.0], learners, 0) }
    }

    /// The step that adds the joining replica.
    fn added(&self) -> Step {
        Step::AddLearner(self.joining, NodeId(2))
    }
}

#[tokio::test]
async fn a_replica_is_added_when_the_newest_view_has_it() {
    let fixture = Fixture::new();
    let step = step_now(|| fixture.status(&[]), &fixture.view, || ready(Ok(fixture.version())), || ready(Ok(()))).await;
    assert_eq!(step.expect("the catalog responds"), Some(fixture.added()));
}

#[tokio::test]
async fn a_stale_view_does_not_add_a_replica_that_was_removed() {
    // Its data may already be being deleted.
    let mut fixture = Fixture::new();
    fixture.remove_joining();
    let version = fixture.version();
    let step = step_now(|| fixture.status(&[]), &fixture.view, || ready(Ok(version)), || ready(Ok(()))).await;
    assert_eq!(step.expect("the catalog responds"), None, "the view is not there yet");
    let step = step_now(
        || fixture.status(&[]),
        &fixture.view,
        async || {
            fixture.publish();
            Ok(version)
        },
        || ready(Ok(())),
    );
    assert_ne!(step.await.expect("the catalog responds"), Some(fixture.added()));
}

#[tokio::test]
async fn no_replica_is_added_if_the_term_changed_meanwhile() {
    let fixture = Fixture::new();
    let term = Cell::new(1);
    let status = || GroupStatus { term: term.get(), ..fixture.status(&[]) };
    let step = step_now(
        status,
        &fixture.view,
        async || {
            term.set(2);
            Ok(fixture.version())
        },
        || ready(Ok(())),
    );
    assert_eq!(step.await.expect("the catalog responds"), None);
}

#[tokio::test]
async fn adding_a_replica_needs_the_catalog_and_removing_one_does_not() {
    let silent = || ready(Err(NodeError::unavailable("no leader")));
    let mut fixture = Fixture::new();
    let result = step_now(|| fixture.status(&[]), &fixture.view, silent, || ready(Ok(()))).await;
    result.expect_err("it is not known whether the view is the newest");
    fixture.remove_joining();
    fixture.publish();
    let learner = [fixture.joining.0];
    let step = step_now(|| fixture.status(&learner), &fixture.view, silent, || ready(Ok(()))).await;
    assert_eq!(step.expect("the catalog is not queried"), Some(Step::RemoveLearner(fixture.joining)));
}

#[tokio::test]
async fn i1_only_a_confirmed_leader_reports_a_removal() {
    let mut fixture = Fixture::new();
    fixture.remove_joining();
    fixture.publish();
    let version = || ready(Ok(fixture.version()));
    let cut_off = || ready(Err(NodeError::unavailable("no majority responded")));
    let step = step_now(|| fixture.status(&[]), &fixture.view, version, cut_off).await;
    step.expect_err("another leader may have given it a vote");
    let step = step_now(|| fixture.status(&[]), &fixture.view, version, || ready(Ok(()))).await;
    assert_eq!(step.expect("it leads"), Some(Step::ReportLeft(fixture.joining)));

    let term = Cell::new(1);
    let status = || GroupStatus { term: term.get(), ..fixture.status(&[]) };
    let step = step_now(status, &fixture.view, version, async || {
        term.set(2);
        Ok(())
    });
    assert_eq!(step.await.expect("it leads"), None, "another one led meanwhile");
}
