//! Replication over distant and narrow links. Time is paused, so durations do not depend on the machine.

#![allow(clippy::disallowed_methods, reason = "time is paused, so a sleep only advances it")]

use crate::cluster::{replica, soon};
use crate::slow_disks::{acknowledged_by, others, settled};
use anabranch_consensus::BarrierError;
use anabranch_runtime::BlockingInPlace;
use bytes::Bytes;
use futures::FutureExt;
use futures::future::join_all;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, sleep};

const COMMAND: Bytes = Bytes::from_static(&[b'x'; 16_000]);

#[tokio::test(start_paused = true)]
async fn a_quiet_leader_with_one_distant_follower_keeps_serving_until_it_is_cut_off() {
    let _in_place = BlockingInPlace::on_this_thread();
    let (cluster, leader) = settled().await;
    let group = cluster.group(leader);
    let term = group.term();
    let [down, distant] = others(leader);
    cluster.wires.cut(replica(leader), replica(down));
    *cluster.wires.delay.lock() = Duration::from_millis(75);
    for _ in 0..5 {
        sleep(Duration::from_secs(3)).await;
        group.read_barrier().await.unwrap();
        group.propose(Bytes::new()).await.unwrap();
    }
    assert_eq!(group.term(), term);
    // Responses to earlier heartbeats still arrive, and must not confirm a later read.
    cluster.wires.cut_one_way(replica(leader), replica(distant));
    assert!(group.read_barrier().await.is_err());
    cluster.stop().await;
}

#[tokio::test(start_paused = true)]
async fn an_entry_that_takes_sixteen_seconds_to_arrive_is_sent_once() {
    let _in_place = BlockingInPlace::on_this_thread();
    let (cluster, leader) = settled().await;
    *cluster.wires.byte_time.lock() = Duration::from_millis(1);
    soon("the commit", cluster.group(leader).propose(COMMAND)).await.unwrap();
    assert_eq!(*cluster.wires.appended_bytes.lock() / COMMAND.len(), 2);
    cluster.stop().await;
}

#[tokio::test(start_paused = true)]
async fn a_new_leader_does_not_send_the_entries_that_its_follower_has() {
    let _in_place = BlockingInPlace::on_this_thread();
    let (cluster, leader) = settled().await;
    for _ in 0..30 {
        cluster.group(leader).propose(COMMAND).await.unwrap();
    }
    sleep(Duration::from_secs(1)).await;
    // One follower lacks the last entry, so the next leader must search for the end of its log.
    cluster.wires.cut(replica(leader), replica(others(leader)[0]));
    acknowledged_by(&cluster, &[leader]).await;
    *cluster.wires.appended_bytes.lock() = 0;
    others(leader).into_iter().for_each(|other| cluster.wires.cut(replica(leader), replica(other)));
    acknowledged_by(&cluster, &others(leader)).await;
    // The last steps of the search are too small to be trimmed.
    let resent = *cluster.wires.appended_bytes.lock() / COMMAND.len();
    assert!(resent <= 4, "{resent} of 30 entries");
    cluster.stop().await;
}

#[tokio::test(start_paused = true)]
async fn i5_each_of_eight_overlapping_reads_waits_for_exactly_its_own_round_trip() {
    let _in_place = BlockingInPlace::on_this_thread();
    let (cluster, leader) = settled().await;
    let group = cluster.group(leader);
    *cluster.wires.delay.lock() = Duration::from_millis(15);
    assert_eq!(group.round_trip(), Duration::from_millis(30));
    let reads = (0..8).map(|nth| async move {
        sleep(Duration::from_millis(3 * nth)).await;
        let began = Instant::now();
        group.read_barrier().await.unwrap();
        began.elapsed()
    });
    assert_eq!(join_all(reads).await, [group.round_trip(); 8]);
    cluster.stop().await;
}

#[tokio::test(start_paused = true)]
async fn reads_have_one_heartbeat_in_flight_to_a_nearby_follower_and_survive_its_loss() {
    let _in_place = BlockingInPlace::on_this_thread();
    let (cluster, leader) = settled().await;
    let group = cluster.group(leader);
    others(leader).into_iter().for_each(|other| cluster.wires.cut_one_way(replica(other), replica(leader)));
    *cluster.wires.heartbeats.lock() = 0;
    let reads = (0..8).map(|nth| async move {
        sleep(Duration::from_millis(nth)).await;
        group.read_barrier().await.unwrap();
    });
    let count = async {
        sleep(Duration::from_millis(10)).await;
        let sent = *cluster.wires.heartbeats.lock();
        assert!((2..=4).contains(&sent), "one for the reads, and at most one periodic, to each follower: {sent}");
        cluster.wires.heal_all();
    };
    tokio::join!(join_all(reads), count);
    cluster.stop().await;
}

#[tokio::test(start_paused = true)]
async fn a_read_sends_heartbeats_only_to_a_majority() {
    let _in_place = BlockingInPlace::on_this_thread();
    let (cluster, leader) = settled().await;
    *cluster.wires.heartbeats.lock() = 0;
    for _ in 0..20 {
        cluster.group(leader).read_barrier().await.unwrap();
    }
    let sent = *cluster.wires.heartbeats.lock();
    assert!((20..=22).contains(&sent), "one for each read, and at most one periodic to each follower: {sent}");
    cluster.stop().await;
}

#[tokio::test(start_paused = true)]
async fn a_read_that_carries_a_confirmation_needs_no_heartbeat_until_another_replica_leads() {
    let _in_place = BlockingInPlace::on_this_thread();
    let (cluster, leader) = settled().await;
    let followers = others(leader);
    let read_through = |follower| cluster.group(leader).leader_barrier(cluster.group(follower).confirmation());
    for follower in followers {
        cluster.wires.cut_one_way(replica(leader), replica(follower));
        cluster.wires.cut_one_way(replica(follower), replica(leader));
    }
    read_through(followers[0]).await.unwrap();

    acknowledged_by(&cluster, &followers).await;
    for follower in followers {
        assert!(cluster.group(follower).confirmation().unwrap().term > cluster.group(leader).term());
        assert!(read_through(follower).await.is_err());
    }
    cluster.stop().await;
}

#[tokio::test(start_paused = true)]
async fn a_silent_follower_delays_only_one_read() {
    let _in_place = BlockingInPlace::on_this_thread();
    for nth in 0..2 {
        let (cluster, leader) = settled().await;
        cluster.wires.cut_one_way(replica(others(leader)[nth]), replica(leader));
        let began = Instant::now();
        for _ in 0..20 {
            cluster.group(leader).read_barrier().await.unwrap();
        }
        assert!(began.elapsed() < Duration::from_millis(6), "{:?} of simulated time", began.elapsed());
        cluster.stop().await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_waiting_read_is_redirected_when_its_leader_is_replaced() {
    let _in_place = BlockingInPlace::on_this_thread();
    let (cluster, leader) = settled().await;
    let group = cluster.group(leader);
    others(leader).into_iter().for_each(|other| cluster.wires.cut_one_way(replica(leader), replica(other)));
    // Still within openraft's lease, which must not serve the read.
    sleep(Duration::from_millis(300)).await;
    let mut read = Box::pin(group.read_barrier());
    assert!(read.as_mut().now_or_never().is_none());
    acknowledged_by(&cluster, &others(leader)).await;
    assert!(matches!(read.await, Err(BarrierError::NotLeader { .. })));
    cluster.stop().await;
}

#[tokio::test(start_paused = true)]
async fn a_stopped_leader_releases_its_machine_while_its_entries_are_still_in_flight() {
    let _in_place = BlockingInPlace::on_this_thread();
    let (mut cluster, leader) = settled().await;
    *cluster.wires.byte_time.lock() = Duration::from_millis(1);
    assert!(cluster.group(leader).propose(COMMAND).now_or_never().is_none());
    sleep(Duration::from_secs(1)).await;
    assert_eq!(Arc::strong_count(&cluster.disks[leader].shown), 2);

    cluster.kill(leader).await;
    sleep(Duration::from_millis(1)).await;
    assert_eq!(Arc::strong_count(&cluster.disks[leader].shown), 1);
    cluster.stop().await;
}

#[tokio::test(start_paused = true)]
async fn a_leader_votes_for_its_successor_within_its_own_lease() {
    let _in_place = BlockingInPlace::on_this_thread();
    let (mut cluster, leader) = settled().await;
    let [next, down] = others(leader);
    cluster.kill(down).await;
    cluster.group(leader).transfer_leader(replica(next), Duration::from_millis(100)).await.unwrap();
    cluster.stop().await;
}

#[tokio::test(start_paused = true)]
async fn a_leader_keeps_its_term_when_the_machine_stalls_for_longer_than_its_lease() {
    let _in_place = BlockingInPlace::on_this_thread();
    let (cluster, leader) = settled().await;
    let term = cluster.group(leader).term();
    tokio::time::advance(Duration::from_millis(550)).await;
    cluster.group(leader).read_barrier().await.unwrap();
    sleep(Duration::from_secs(2)).await;
    assert!(cluster.running().all(|group| group.term() == term));
    cluster.stop().await;
}

#[tokio::test(start_paused = true)]
async fn reads_do_not_keep_a_leader_that_receives_no_responses_from_being_replaced() {
    let _in_place = BlockingInPlace::on_this_thread();
    let (cluster, leader) = settled().await;
    let followers = others(leader);
    followers.into_iter().for_each(|other| cluster.wires.cut_one_way(replica(other), replica(leader)));
    let reads =
        async { while cluster.group(leader).read_barrier().await.is_err() && cluster.group(leader).is_leader() {} };
    tokio::select! {
        _ = acknowledged_by(&cluster, &followers) => {}
        () = reads => panic!("the old leader received a response"),
    }
    cluster.stop().await;
}
