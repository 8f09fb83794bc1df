//! Entries of small puts overlap only between distant nodes.

use crate::corruption::Cluster;
use crate::world::{FIRST, GROUP, item, new_shards, one_item, read_of, stored, texts};
use anabranch_cluster::{Attempt, PutRequest, StorageNode};
use anabranch_types::{Counter, RequestId};
use futures::future::join_all;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

/// Sends seven puts and a retry of the first, and holds the follower's responses until it has `in_flight` more entries.
/// Returns the number of entries that store the records.
async fn entries_of_seven_puts(round_trip: Duration, in_flight: u64) -> usize {
    let cluster = Cluster::start(2).await;
    let leader = &cluster.nodes[0];
    leader.storage.create_shards(GROUP, Arc::new(new_shards())).await.unwrap();
    let put = |id: u128, attempt| {
        let items = vec![item(FIRST, &[&id.to_string()])];
        let request =
            PutRequest { group: GROUP, request_id: RequestId(id), issued: leader.env.now(), items, routed_by: None };
        leader.storage.put(Arc::new(request), attempt)
    };
    let before = stored(&one_item(put(0, Attempt::First).await.unwrap()))[0].log_index();
    *cluster.transport.round_trip.lock() = round_trip;
    let held = cluster.transport.responses.write().await;
    let mut puts: Vec<_> = (1..8).map(|id| put(id, Attempt::First)).chain([put(1, Attempt::Retry)]).collect();
    let follower = cluster.nodes[1].group();
    let arrived = follower.wait_status(|status| status.last_index >= Some(before + in_flight));
    tokio::select! {
        biased;
        _ = futures::future::select_all(&mut puts) => panic!("a put ended without a majority"),
        arrived = tokio::time::timeout(Duration::from_secs(60), arrived) => drop(arrived.unwrap().unwrap()),
    }
    drop(held);
    let counters: Vec<_> = join_all(puts).await.into_iter().map(|reply| stored(&one_item(reply.unwrap()))[0]).collect();
    assert_eq!(counters[7], counters[0], "the retry gets the first result");
    assert_eq!(texts(&leader.storage.read(read_of(FIRST, Counter::ZERO)).await.unwrap()).concat(), "01234567");
    cluster.stop().await;
    counters.iter().map(|counter| counter.log_index()).collect::<BTreeSet<_>>().len()
}

#[tokio::test]
async fn i12_eight_distant_puts_are_in_flight_together_in_order_and_deduplicated() {
    assert_eq!(entries_of_seven_puts(Duration::from_millis(60), 8).await, 7);
}

#[tokio::test]
async fn nearby_puts_share_the_next_entry() {
    assert_eq!(entries_of_seven_puts(Duration::from_micros(900), 1).await, 2);
}
