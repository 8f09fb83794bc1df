//! Replicas that need purged entries catch up by snapshot, despite failures during the transfer.

use crate::cluster::{Cluster, GROUP, long_timeouts, poll_pause, replica, soon};
use crate::memory::log_options;
use anabranch_consensus::{GroupOptions, ReservedSpace};
use anabranch_types::{NodeId, ReplicaId};
use anabranch_walog::Options;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

/// Eight full pieces and a partial one, for tests that interrupt a pull.
const BALLAST_BYTES: u64 = (8 << 20) + 1000;
/// The manifest, applied row, commands, and the ballast.
const PIECES: u64 = 3 + 9;

fn others(at: usize) -> [usize; 2] {
    [(at + 1) % 3, (at + 2) % 3]
}

/// A cluster with one replica down. The other two have purged entries that it needs.
async fn with_one_behind(ballast_bytes: u64) -> (Cluster, usize, usize) {
    let (cluster, leader, behind) = with_one_down(GroupOptions::default(), ballast_bytes).await;
    for at in others(behind) {
        cluster.purge(at).await;
    }
    (cluster, leader, behind)
}

/// A cluster with one replica down. The other two still have all entries that it needs.
async fn with_one_down(options: GroupOptions, ballast_bytes: u64) -> (Cluster, usize, usize) {
    // A log under pressure would be purged past a copy that is being pulled.
    let large_quota = Options { quota_bytes: 256 << 20, ..log_options() };
    let mut cluster = Cluster::start_with(options, large_quota).await;
    for disk in &cluster.disks {
        disk.ballast_bytes.store(ballast_bytes, Ordering::Relaxed);
    }
    let leader = cluster.leader().await;
    let [behind, follower] = others(leader);
    cluster.kill(behind).await;
    let last = propose(&cluster, &[leader, follower], "while it was down", 50).await;
    for at in [leader, follower] {
        cluster.applied(at, last).await;
    }
    (cluster, leader, behind)
}

async fn propose(cluster: &Cluster, among: &[usize], what: &str, count: usize) -> u64 {
    let mut last = 0;
    for number in 0..count {
        last = cluster.propose(among, &format!("{what} {number}")).await;
    }
    last
}

/// Asserts that all of `among` have the same acknowledged commands at the same indexes (I1, I9).
async fn assert_converged(cluster: &Cluster, among: &[usize]) {
    let last = cluster.propose(among, "together").await;
    for at in among {
        cluster.applied(*at, last).await;
    }
    for pair in among.windows(2) {
        assert_eq!(cluster.disks[pair[0]].commands(), cluster.disks[pair[1]].commands());
    }
    assert_eq!(cluster.shown(among[0], "while it was down 49"), 1);
}

fn installs(cluster: &Cluster, at: usize) -> u64 {
    cluster.disks[at].installs.load(Ordering::Relaxed)
}

async fn until(what: &str, condition: impl Fn() -> bool) {
    let waited = async {
        while !condition() {
            poll_pause().await;
        }
    };
    soon(what, waited).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_replica_that_is_behind_the_log_catches_up_by_snapshot() {
    let (mut cluster, _, behind) = with_one_behind(0).await;
    cluster.boot(behind).await;
    assert_converged(&cluster, &[0, 1, 2]).await;
    assert_eq!(installs(&cluster, behind), 1);

    tracing::info!("a restart finds the installed state and the log that follows it");
    cluster.kill(behind).await;
    cluster.boot(behind).await;
    assert_converged(&cluster, &[0, 1, 2]).await;
    assert_eq!(installs(&cluster, behind), 1);
    cluster.stop().await;
}

/// Flushes and purges on all of `among` until each has purged `index`.
async fn reclaim_until_purged(cluster: &Cluster, among: &[usize], index: u64) {
    let has_purged = |at: &usize| {
        let purged = cluster.nodes[*at].as_ref().unwrap().log.group(GROUP).state().purged;
        purged.is_some_and(|purged| purged.index >= index)
    };
    let purged = async {
        while !among.iter().all(has_purged) {
            for at in among {
                cluster.group(*at).request_flush().await;
                cluster.group(*at).reclaim_log_space().await;
            }
            poll_pause().await;
        }
    };
    soon("a purge", purged).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_follower_keeps_the_log_for_a_voter_that_is_down_and_serves_it_as_the_next_leader() {
    let options = GroupOptions { keeps_log_for_voters: true, ..GroupOptions::default() };
    let mut cluster = Cluster::start_with(options, log_options()).await;
    let leader = cluster.leader().await;
    let [behind, follower] = others(leader);
    let together = cluster.propose(&[0, 1, 2], "together before").await;
    reclaim_until_purged(&cluster, &[0, 1, 2], together).await;
    cluster.kill(behind).await;
    let last = propose(&cluster, &[leader, follower], "while it was down", 50).await;
    for at in [leader, follower] {
        cluster.applied(at, last).await;
        while cluster.group(at).status().flushed_index < Some(last) {
            cluster.group(at).request_flush().await;
            poll_pause().await;
        }
        cluster.group(at).reclaim_log_space().await;
    }
    cluster.kill(leader).await;
    cluster.boot(behind).await;
    assert_converged(&cluster, &[follower, behind]).await;
    assert_eq!(installs(&cluster, behind), 0);

    tracing::info!("the log is purged once every voter has caught up");
    cluster.boot(leader).await;
    reclaim_until_purged(&cluster, &[0, 1, 2], last).await;
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_voter_that_misses_more_than_the_log_may_keep_gets_a_snapshot() {
    let options = GroupOptions { keeps_log_for_voters: true, ..GroupOptions::default() };
    let mut cluster = Cluster::start_with(options, Options { lag_bytes_max: 64 << 10, ..log_options() }).await;
    let leader = cluster.leader().await;
    let [behind, follower] = others(leader);
    cluster.kill(behind).await;
    // Each entry needs both replicas, and so takes a block of 4 KiB in both logs.
    let last = propose(&cluster, &[leader, follower], "while it was down", 50).await;
    reclaim_until_purged(&cluster, &[leader, follower], last - 20).await;
    cluster.boot(behind).await;
    assert_converged(&cluster, &[0, 1, 2]).await;
    assert_eq!(installs(&cluster, behind), 1);
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_empty_replica_catches_up_by_snapshot_and_then_votes() {
    let (mut cluster, leader, gone) = with_one_behind(0).await;
    cluster.boot_new(gone, ReplicaId(4)).await;
    let up = [leader, 3 - leader - gone];
    cluster.add_learner(&up, ReplicaId(4), NodeId(4)).await;
    cluster.change_voters(&up, &[replica(up[0]), replica(up[1]), ReplicaId(4)]).await;
    assert_eq!(installs(&cluster, gone), 1, "it votes once it has caught up");
    assert_converged(&cluster, &[0, 1, 2]).await;
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_replica_catches_up_by_one_snapshot_while_others_write_and_purge() {
    let (mut cluster, leader, behind) = with_one_behind(BALLAST_BYTES).await;
    let up = [leader, 3 - leader - behind];
    cluster.wires.pass_pieces(4);
    cluster.boot(behind).await;
    until("a pull that is half done", || cluster.wires.pieces_carried() == 4).await;
    for round in 0..20 {
        propose(&cluster, &up, &format!("round {round}"), 10).await;
        for at in up {
            cluster.group(at).request_flush().await;
        }
    }
    cluster.wires.pass_pieces(u64::MAX);
    let load = async {
        let mut number = 0;
        loop {
            cluster.propose(&up, &format!("meanwhile {number}")).await;
            for at in up {
                cluster.group(at).request_flush().await;
            }
            number += 1;
        }
    };
    let caught_up = until("the snapshot and what came after it", || {
        let applied = cluster.group(behind).status().applied_index;
        installs(&cluster, behind) > 0
            && applied.is_some_and(|at| cluster.group(leader).status().last_index <= Some(at + 50))
    });
    tokio::select! {
        () = caught_up => {}
        () = load => {}
    }
    assert_converged(&cluster, &[0, 1, 2]).await;
    assert_eq!(installs(&cluster, behind), 1, "the entries after the copy were retained");
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_slow_follower_gets_a_snapshot_when_the_log_is_under_pressure() {
    // With one entry per message, the follower still lags after it responds. As on a busy node, the log holds more than
    // the kept entries.
    let wait_max = Duration::ZERO;
    let options =
        GroupOptions { payload_entries_max: 1, kept_entries: 20, purge_wait_max: wait_max, ..long_timeouts() };
    let small = Options { quota_bytes: 4 << 20, ..log_options() };
    let cluster = Cluster::start_with(options, small).await;
    let leader = cluster.leader().await;
    let [slow, _] = others(leader);
    let (group, log) = (cluster.group(leader), cluster.nodes[leader].as_ref().unwrap().log.group(GROUP));
    cluster.wires.pass_messages(replica(leader), replica(slow), 0);
    let mut last = 0;
    while !log.is_under_pressure() {
        last = cluster.propose(&[leader], &"x".repeat(8 << 10)).await;
    }

    tracing::info!("a purge waits for the follower, and a flush happens before the next check");
    let wanted = last;
    for _ in 0..2 {
        group.request_flush().await;
        let flushed = group.wait_status(|status| status.flushed_index >= Some(last));
        soon("a flush", flushed).await.expect("the replica is running");
        group.reclaim_log_space().await;
        last = cluster.propose(&[leader], "more").await;
    }

    tracing::info!("the follower resumes and responds");
    cluster.wires.pass_messages(replica(leader), replica(slow), 8);
    until("the purge", || log.state().purged.is_some_and(|purged| purged.index >= wanted)).await;
    cluster.wires.pass_messages(replica(leader), replica(slow), u64::MAX);
    let last = cluster.propose(&[leader], "after it").await;
    cluster.applied(slow, last).await;
    assert_eq!(cluster.disks[slow].commands(), cluster.disks[leader].commands());
    assert!(installs(&cluster, slow) > 0, "it caught up from entries that should have been purged");
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_killed_receiver_resumes_its_pull() {
    let (mut cluster, _, behind) = with_one_behind(BALLAST_BYTES).await;
    cluster.wires.pass_pieces(7);
    cluster.boot(behind).await;
    until("a pull that is half done", || cluster.wires.pieces_carried() == 7).await;
    let staged = cluster.snapshots_dir(&behind.to_string()).join("00007.incoming/files/ballast");
    // Delivered pieces may not be written yet, but at least four will be.
    until("four pieces on disk", || staged.metadata().is_ok_and(|file| file.len() >= 4 << 20)).await;
    cluster.kill(behind).await;
    cluster.wires.pass_pieces(u64::MAX);
    cluster.boot(behind).await;
    assert_converged(&cluster, &[0, 1, 2]).await;
    assert_eq!(installs(&cluster, behind), 1);
    let again = cluster.wires.pieces_carried() - 7;
    assert!(again <= PIECES - 4, "{again} pieces of {PIECES} were pulled after seven");
    until("the staged files to be removed", || !staged.exists()).await;
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_pull_deletes_its_files_when_the_node_needs_the_space() {
    let (mut cluster, _, behind) = with_one_behind(BALLAST_BYTES).await;
    let needed = Arc::new(AtomicU64::new(0));
    let reserved = Arc::clone(&needed);
    cluster.snapshots.reserved_space = ReservedSpace::new(move || reserved.load(Ordering::Relaxed));
    // Held fetches must time out quickly.
    cluster.snapshots.fetch_timeout = Duration::from_secs(1);
    cluster.wires.pass_pieces(7);
    cluster.boot(behind).await;
    let env = &cluster.nodes[behind].as_ref().unwrap().env;
    env.disk_space.watch(&env.fs, &cluster.snapshots.dir);
    until("a pull that is half done", || cluster.wires.pieces_carried() == 7).await;
    let staged = cluster.snapshots_dir(&behind.to_string()).join("00007.incoming/files/ballast");
    assert!(staged.exists());

    tracing::info!("other writers fill the disk");
    needed.store(u64::MAX / 2, Ordering::Relaxed);
    cluster.wires.pass_pieces(u64::MAX);
    until("the pulled files to be removed", || !staged.exists()).await;
    assert_eq!(installs(&cluster, behind), 0);

    tracing::info!("there is space again");
    needed.store(0, Ordering::Relaxed);
    assert_converged(&cluster, &[0, 1, 2]).await;
    assert_eq!(installs(&cluster, behind), 1);
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_partial_pull_is_removed_once_replication_overtakes_it() {
    // No election may interfere, and a stopped replica must not delay a purge for long.
    let append_timeout = GroupOptions::default().append_timeout;
    let options = GroupOptions { append_timeout, ..long_timeouts() };
    let (mut cluster, leader, behind) = with_one_down(options, BALLAST_BYTES).await;
    let successor = 3 - leader - behind;
    cluster.purge(leader).await;
    // Held fetches must time out quickly.
    cluster.snapshots.fetch_timeout = Duration::from_secs(1);
    cluster.wires.pass_pieces(7);
    cluster.boot(behind).await;
    until("a pull that is half done", || cluster.wires.pieces_carried() == 7).await;

    tracing::info!("the next leader has the whole log");
    cluster.hand_over(successor).await;
    cluster.kill(leader).await;
    cluster.wires.pass_pieces(u64::MAX);
    let last = cluster.propose(&[successor], "by the log").await;
    cluster.applied(behind, last).await;
    assert_eq!(installs(&cluster, behind), 0);
    let staged = cluster.snapshots_dir(&behind.to_string()).join("00007.incoming");
    assert!(staged.exists());
    let removed = async {
        while staged.exists() {
            cluster.group(behind).reclaim_log_space().await;
            poll_pause().await;
        }
    };
    soon("the staged files to be removed", removed).await;
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_sender_that_is_killed_is_replaced_by_the_next_leader() {
    let (mut cluster, leader, behind) = with_one_behind(BALLAST_BYTES).await;
    let follower = 3 - leader - behind;
    cluster.wires.pass_pieces(5);
    cluster.boot(behind).await;
    until("a pull that is half done", || cluster.wires.pieces_carried() == 5).await;
    let sender = cluster.leader_above(0, &[leader, follower]).await;
    let successor = leader + follower - sender;
    cluster.kill(sender).await;
    cluster.wires.pass_pieces(u64::MAX);
    assert_converged(&cluster, &[successor, behind]).await;
    assert_eq!(installs(&cluster, behind), 1);
    cluster.boot(sender).await;
    assert_converged(&cluster, &[0, 1, 2]).await;
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_corrupt_piece_is_pulled_again() {
    let (mut cluster, _, behind) = with_one_behind(BALLAST_BYTES).await;
    cluster.wires.corrupt_next_piece(1 << 20);
    cluster.boot(behind).await;
    assert_converged(&cluster, &[0, 1, 2]).await;
    assert!(cluster.wires.was_piece_corrupted());
    assert_eq!((installs(&cluster, behind), cluster.wires.pieces_carried()), (1, PIECES + 1));
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_snapshot_older_than_what_the_replica_has_changes_nothing() {
    let (mut cluster, _, behind) = with_one_behind(0).await;
    cluster.boot(behind).await;
    assert_converged(&cluster, &[0, 1, 2]).await;
    let (before, pieces) = (cluster.disks[behind].commands(), cluster.wires.pieces_carried());
    let response = cluster.wires.repeat_offer(replica(behind)).await.expect("the replica responds");
    assert_eq!(response[..3], [1, 6, 2], "the response is Installed");
    assert_eq!((cluster.disks[behind].commands(), cluster.wires.pieces_carried()), (before, pieces));
    assert_eq!(installs(&cluster, behind), 1);
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_idle_copy_is_removed_and_releases_the_log() {
    let (mut cluster, leader, behind) = with_one_behind(0).await;
    for at in others(behind) {
        cluster.kill(at).await;
    }
    cluster.snapshots.idle_max = Duration::from_millis(100);
    cluster.wires.pass_pieces(0);
    for at in 0..3 {
        cluster.boot(at).await;
    }
    let follower = 3 - leader - behind;
    let sender = cluster.leader_above(0, &[leader, follower]).await;
    let copies = cluster.snapshots_dir(&sender.to_string()).join("00007.outgoing");
    let copies_there = || std::fs::read_dir(&copies).map_or(0, Iterator::count);
    until("a copy", || copies_there() > 0).await;
    tracing::info!("the receiver is gone");
    cluster.kill(behind).await;
    until("the copy to be removed", || copies_there() == 0).await;
    propose(&cluster, &[leader, follower], "after it", 5).await;
    cluster.purge(sender).await;
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn snapshot_files_left_by_a_crash_are_removed_at_start() {
    let (mut cluster, leader, behind) = with_one_behind(0).await;
    cluster.boot(behind).await;
    assert_converged(&cluster, &[0, 1, 2]).await;
    cluster.kill(leader).await;
    let dir = cluster.snapshots_dir(&leader.to_string());
    // The killed node shares this process, and one of its threads may still be removing the copy that it has served.
    let copy = dir.join("00007.outgoing/99");
    let pull = dir.join("00007.incoming/files");
    for leftover in [&copy, &pull] {
        std::fs::create_dir_all(leftover).unwrap();
        std::fs::write(leftover.join("000001.sst"), "half a table").unwrap();
    }
    cluster.boot(leader).await;
    assert!(!copy.exists() && !pull.exists());
    assert_converged(&cluster, &[0, 1, 2]).await;
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_replica_recovers_from_a_crash_between_install_and_purge() {
    let (mut cluster, leader, behind) = with_one_behind(0).await;
    // Such a crash leaves the leader's state with the replica's old log.
    let swapped_in = cluster.disks[leader].flushed.lock().clone();
    let covered = swapped_in.applied.last.unwrap();
    *cluster.disks[behind].flushed.lock() = swapped_in;
    cluster.boot(behind).await;
    let log = cluster.nodes[behind].as_ref().unwrap().log.group(GROUP).state();
    assert!(log.purged >= Some(covered), "the log begins after the state: {log:?}");
    // An earlier proposal could end up in the leader's snapshot and force an install.
    until("the leader to learn the replica's progress", || {
        let status = cluster.group(leader).status();
        status
            .progress
            .iter()
            .any(|other| other.replica == replica(behind) && other.matched_index >= Some(covered.index))
    })
    .await;
    assert_converged(&cluster, &[0, 1, 2]).await;
    assert_eq!(installs(&cluster, behind), 0);
    cluster.stop().await;
}
