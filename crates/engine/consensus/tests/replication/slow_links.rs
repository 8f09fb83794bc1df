//! Replication over distant and narrow links. Time is paused, so durations do not depend on the machine.

#![allow(clippy::disallowed_methods, reason = "time is paused, so a sleep only advances it")]

use crate::cluster::{replica, soon};
use crate::slow_disks::{acknowledged_by, others, settled};
use anabranch_runtime::BlockingInPlace;
use bytes::Bytes;
use std::time::Duration;
use tokio::time::sleep;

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
    *cluster.wires.appended_bytes.lock() = 0;
    others(leader).into_iter().for_each(|other| cluster.wires.cut(replica(leader), replica(other)));
    acknowledged_by(&cluster, &others(leader)).await;
    // The last steps of the search are too small to be trimmed.
    let resent = *cluster.wires.appended_bytes.lock() / COMMAND.len();
    assert!(resent <= 4, "{resent} of 30 entries");
    cluster.stop().await;
}
