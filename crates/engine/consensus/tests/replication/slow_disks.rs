//! Elections, leases and reads while syncs are slow. Time is paused, so durations do not depend on the machine.

#![allow(clippy::disallowed_methods, reason = "time is paused, so a sleep only advances it")]

use crate::cluster::wires::{Wire, Wires};
use crate::cluster::{Cluster, GROUP, replica, soon};
use crate::memory::{Disk, Memory};
use anabranch_consensus::{Fork, Group, GroupOptions, Machine, replay};
use anabranch_runtime::BlockingInPlace;
use anabranch_types::{GroupId, NodeId};
use bytes::Bytes;
use futures::FutureExt;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, sleep};

const ALL: [usize; 3] = [0, 1, 2];
const SECOND: Duration = Duration::from_secs(1);

pub fn others(at: usize) -> [usize; 2] {
    [(at + 1) % 3, (at + 2) % 3]
}

/// Proposes to each of `among` in turn, and returns the one that acknowledges. Sleeps between attempts, because paused
/// time advances only while all tasks are idle.
pub async fn acknowledged_by(cluster: &Cluster, among: &[usize]) -> usize {
    let acknowledged = async {
        loop {
            for at in among {
                if cluster.group(*at).propose(Bytes::from_static(b"command")).await.is_ok() {
                    return *at;
                }
            }
            sleep(Duration::from_millis(5)).await;
        }
    };
    soon("a proposal to succeed", acknowledged).await
}

/// Starts a cluster with fast disks, and returns it with its leader once it is idle.
pub async fn settled() -> (Cluster, usize) {
    let cluster = Cluster::start_driven().await;
    let leader = acknowledged_by(&cluster, &ALL).await;
    sleep(SECOND).await;
    (cluster, leader)
}

/// Disconnects the leader, and returns the time until the others acknowledge a command. Their syncs take `sync_ms`.
/// The second one lacks the last entry if `one_lags`.
async fn failover(sync_ms: [u64; 2], one_lags: bool) -> Duration {
    let (cluster, leader) = settled().await;
    let survivors = others(leader);
    if one_lags {
        cluster.wires.cut(replica(leader), replica(survivors[1]));
        acknowledged_by(&cluster, &[leader]).await;
    }
    for (at, millis) in survivors.into_iter().zip(sync_ms) {
        cluster.set_sync_time(at, Duration::from_millis(millis));
        cluster.wires.cut(replica(leader), replica(at));
    }
    let began = Instant::now();
    acknowledged_by(&cluster, &survivors).await;
    let took = began.elapsed();
    cluster.stop().await;
    took
}

#[tokio::test(start_paused = true)]
async fn commands_resume_within_ten_seconds_of_losing_the_leader_on_slow_disks() {
    let _in_place = BlockingInPlace::on_this_thread();
    for sync_ms in [[300, 300], [600, 300], [0, 600], [600, 0], [1000, 1000]] {
        for one_lags in [false, true] {
            let took = failover(sync_ms, one_lags).await;
            assert!(took < 10 * SECOND, "{took:?} with syncs of {sync_ms:?} ms; one lags: {one_lags}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_failover_on_fast_disks_takes_one_lease_and_one_election_timeout() {
    let _in_place = BlockingInPlace::on_this_thread();
    // The replica that lags cannot win, which rules out a split vote.
    let took = failover([0, 0], true).await;
    assert!(took < Duration::from_millis(850), "{took:?}");
}

#[tokio::test(start_paused = true)]
async fn a_new_leader_sends_its_first_entry_at_once_even_if_its_vote_took_longer_than_a_lease() {
    let _in_place = BlockingInPlace::on_this_thread();
    // It syncs its vote, the committed vote and the entries.
    let took = failover([600, 0], true).await;
    assert!(took < Duration::from_millis(850 + 3 * 600), "{took:?}");
}

#[tokio::test(start_paused = true)]
async fn two_simultaneous_candidates_on_slow_disks_do_not_wait_for_each_other() {
    let _in_place = BlockingInPlace::on_this_thread();
    for sync_ms in [300, 1000] {
        let (cluster, leader) = settled().await;
        let (term, survivors) = (cluster.group(leader).term(), others(leader));
        for at in survivors {
            cluster.set_sync_time(at, Duration::from_millis(sync_ms));
            cluster.wires.cut(replica(leader), replica(at));
        }
        cluster.wires.pair_pre_votes();
        let began = Instant::now();
        let next = acknowledged_by(&cluster, &survivors).await;
        let took = began.elapsed();

        // The random timeouts can also split later votes.
        let further_splits = cluster.group(next).term().checked_sub(term + 2).expect("the first vote was split");
        assert!(further_splits <= 2, "{further_splits} further split votes");
        assert!(took < Duration::from_secs(9 + 4 * further_splits), "{took:?} with syncs of {sync_ms} ms");
        cluster.stop().await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_leader_keeps_its_term_while_syncs_take_a_second() {
    let _in_place = BlockingInPlace::on_this_thread();
    let (cluster, leader) = settled().await;
    let term = cluster.group(leader).term();
    ALL.into_iter().for_each(|at| cluster.set_sync_time(at, SECOND));
    for _ in 0..10 {
        let proposed = cluster.group(leader).propose(Bytes::from_static(b"command"));
        soon("a commit", proposed).await.expect("the leader has its lease");
        // Each flush is followed by a purge, which needs a sync too.
        for group in cluster.running() {
            group.request_flush().await;
        }
    }
    for node in cluster.nodes.iter().flatten() {
        assert!(node.log.group(node.group.id()).state().purged.is_some());
        assert_eq!(node.group.term(), term);
    }
    cluster.stop().await;
}

#[tokio::test(start_paused = true)]
async fn a_read_does_not_wait_for_the_syncs_of_followers() {
    let _in_place = BlockingInPlace::on_this_thread();
    let (cluster, leader) = settled().await;
    others(leader).into_iter().for_each(|at| cluster.set_sync_time(at, SECOND));
    let group = cluster.group(leader);
    let mut proposal = Box::pin(group.propose(Bytes::from_static(b"command")));
    for _ in 0..9 {
        assert!(proposal.as_mut().now_or_never().is_none(), "a commit needs the sync of a follower");
        sleep(Duration::from_millis(100)).await;
        let began = Instant::now();
        group.read_barrier().await.expect("the followers confirm the leader");
        assert_eq!(began.elapsed(), Duration::ZERO);
    }
    soon("the commit", proposal).await.expect("the leader kept its term");
    cluster.stop().await;
}

#[tokio::test(start_paused = true)]
async fn i5_a_follower_that_is_syncing_its_vote_for_another_candidate_confirms_no_read() {
    let _in_place = BlockingInPlace::on_this_thread();
    let (cluster, leader) = settled().await;
    let followers = others(leader);
    for at in followers {
        cluster.set_sync_time(at, SECOND);
        cluster.wires.cut(replica(leader), replica(at));
    }
    let is_syncing = |at: usize| cluster.nodes[at].as_ref().unwrap().log.stats().queued_bytes > 0;
    let voting = async {
        while !followers.into_iter().all(is_syncing) {
            sleep(Duration::from_millis(1)).await;
        }
    };
    soon("both followers to vote", voting).await;
    cluster.wires.heal_all();
    // This spans the leader's next attempt to reach a majority.
    let began = Instant::now();
    while began.elapsed() < 2 * SECOND && cluster.group(leader).is_leader() {
        assert!(cluster.group(leader).read_barrier().await.is_err());
    }
    cluster.stop().await;
}

#[tokio::test(start_paused = true)]
async fn a_follower_whose_disk_hangs_stops_responding() {
    let _in_place = BlockingInPlace::on_this_thread();
    let (cluster, leader) = settled().await;
    let [hung, _] = others(leader);
    cluster.set_sync_time(hung, Duration::MAX);
    acknowledged_by(&cluster, &[leader]).await;
    let is_responsive = || {
        let progress = cluster.group(leader).status().progress;
        progress.iter().any(|other| other.replica == replica(hung) && other.is_responsive())
    };
    sleep(4 * SECOND).await;
    assert!(is_responsive());
    sleep(2 * SECOND).await;
    assert!(!is_responsive());
    cluster.set_sync_time(hung, Duration::ZERO);
    sleep(SECOND).await;
    assert!(is_responsive());
    cluster.stop().await;
}

#[tokio::test(start_paused = true)]
async fn the_first_leader_of_a_fork_needs_no_election_and_no_sync() {
    let _in_place = BlockingInPlace::on_this_thread();
    let (cluster, _) = settled().await;
    let wires = Arc::<Wires>::default();
    let mut forks = Vec::new();
    for (at, node) in cluster.nodes.iter().flatten().enumerate() {
        let mut machine = Memory(Disk::default());
        *machine.0.shown.lock() = cluster.disks[at].shown.lock().clone();
        let last = machine.applied().last.unwrap();
        let log = node.log.group(GroupId(GROUP.0 + 1));
        let members = ALL.map(|at| (replica(at), NodeId(replica(at).0))).to_vec();
        let fork = Fork { log: log.clone(), leader: replica(2), flushed: last, last, command: "adopt".into(), members };
        node.group.fork_log(fork).await.unwrap();
        replay(&log, &mut machine, &mut |_| true).unwrap();

        cluster.set_sync_time(at, Duration::from_millis(100));
        let transport = Arc::new(Wire { from: replica(at), wires: Arc::clone(&wires) });
        let options = GroupOptions { transport, ..GroupOptions::default() };
        let began = Instant::now();
        let fork = Group::start_fork(replica(at), log, Box::new(machine), &options).await.unwrap();
        assert_eq!(began.elapsed(), Duration::ZERO);
        wires.connect(Arc::new(fork.clone()));
        forks.push(fork);
    }
    sleep(Duration::from_millis(1)).await;
    assert!(forks[2].is_leader());

    // Only its heartbeats can keep the lease for this long.
    forks.iter().for_each(Group::enable_elections);
    sleep(3 * SECOND).await;
    forks[2].propose("command".into()).await.unwrap();
    for fork in forks {
        assert_eq!(fork.term(), cluster.group(0).term() + 1);
        fork.shutdown().await;
    }
    cluster.stop().await;
}
