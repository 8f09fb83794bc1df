//! Reads share one stream, and each keeps its own memory charge, cancellation and outcome.

use crate::fakes::{Script, storing};
use crate::net::{Node, pair_with, soon};
use crate::remote::{read, records_of};
use anabranch_cluster::{Cause, NodeError, PeerOptions, ReadRequest, StorageNode};
use anabranch_memory::MemoryBudget;
use anabranch_types::{GroupId, NodeId};
use futures::FutureExt;
use futures::future::join_all;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::mpsc;

const STUCK: GroupId = GroupId(2);

/// A caller with an open stream for `request`, and a callee that accepts no unary read.
async fn streaming_pair(script: Arc<Script>, memory: MemoryBudget, request: ReadRequest) -> (Node, Node) {
    streaming_pair_with(script, [memory, MemoryBudget::unbounded()], request).await
}

async fn streaming_pair_with(script: Arc<Script>, memories: [MemoryBudget; 2], request: ReadRequest) -> (Node, Node) {
    let [caller, callee] = memories.map(|memory| PeerOptions { memory, ..PeerOptions::default() });
    let callee = PeerOptions { call_bytes_max: 8, drain_max: Duration::ZERO, ..callee };
    let (caller, callee, _) = pair_with(storing(script), [caller, callee]).await;
    let remote = caller.links.storage(NodeId(2));
    soon("the stream to open", async { while remote.read(request).await.is_err() {} }).await;
    (caller, callee)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn replies_of_several_pieces_arrive_whole_and_are_charged() {
    const MEMORY_BYTES: usize = 64 << 20;
    let script = Arc::new(Script::default());
    let memory = MemoryBudget::new(MEMORY_BYTES);
    let (caller, callee) = streaming_pair(Arc::clone(&script), memory.clone(), read()).await;
    let remote = caller.links.storage(NodeId(2));
    let expected = records_of(&[0, 1, 100_000]);
    *script.read.lock() = Ok(expected.clone());

    let replies = join_all((0..100).map(|_| remote.read(read()))).await;
    assert!(memory.free_bytes() < MEMORY_BYTES - 100 * 100_000);
    for reply in replies {
        assert_eq!(reply.unwrap().records.to_vec(), expected.records.to_vec());
    }
    assert_eq!(memory.free_bytes(), MEMORY_BYTES);

    let busy = memory.charge(MEMORY_BYTES - 50_000).unwrap();
    assert!(matches!(remote.read(read()).await, Err(NodeError::Unavailable(Cause::NoMemory))));
    drop(busy);
    *script.read.lock() = Ok(records_of(&[10 << 20]));
    assert_eq!(remote.read(read()).await.unwrap().records.to_vec()[0].data.len(), 10 << 20);
    assert!(remote.read(read()).await.is_err(), "the read after a large one is a unary call");
    caller.stop().await;
    callee.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_waiting_read_delays_no_other_and_ends_with_its_caller_or_its_stream() {
    let (cancelled, mut cancellations) = mpsc::channel(8);
    let script = Script { holds_reads_of: Some((STUCK, cancelled)), ..Script::default() };
    let (caller, callee) = streaming_pair(Arc::new(script), MemoryBudget::unbounded(), read()).await;
    let remote = caller.links.storage(NodeId(2));
    let [mut abandoned, mut stuck] = [(); 2].map(|()| remote.read(ReadRequest { group: STUCK, ..read() }));
    assert!((&mut abandoned).now_or_never().is_none() && (&mut stuck).now_or_never().is_none());
    remote.read(read()).await.unwrap();

    drop(abandoned);
    remote.read(read()).await.unwrap();
    assert!(cancellations.try_recv().is_ok() && cancellations.try_recv().is_err(), "only that read was cancelled");

    callee.stop().await;
    let error = soon("the end of the stream", stuck).await.unwrap_err();
    assert!(matches!(&error, NodeError::Unknown { reason } if reason.contains("stream")), "{error}");
    caller.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn any_number_of_waiting_reads_leaves_memory_for_puts() {
    const MEMORY_BYTES: usize = 1 << 20;
    const READS: usize = 300;
    let (cancelled, _cancellations) = mpsc::channel(READS);
    let script = Script { holds_reads_of: Some((STUCK, cancelled)), ..Script::default() };
    let memory = MemoryBudget::new(MEMORY_BYTES);
    let (caller, callee) =
        streaming_pair_with(Arc::new(script), [MemoryBudget::unbounded(), memory.clone()], read()).await;
    let remote = caller.links.storage(NodeId(2));
    let mut waiting = Vec::from_iter((0..READS).map(|_| remote.read(ReadRequest { group: STUCK, ..read() })));
    assert!(waiting.iter_mut().all(|read| tokio::task::unconstrained(read).now_or_never().is_none()));

    // The stream keeps its order, so the callee has seen them all.
    assert!(remote.read(read()).await.is_err(), "a further read is a unary call");
    assert!((MEMORY_BYTES / 5..MEMORY_BYTES / 3).contains(&memory.free_bytes()), "{}", memory.free_bytes());
    drop(waiting);
    caller.stop().await;
    callee.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_read_that_does_not_wait_uses_a_stream_too() {
    let script = Arc::new(Script::default());
    let poll = ReadRequest { wait_max: Duration::ZERO, ..read() };
    let (caller, callee) = streaming_pair(Arc::clone(&script), MemoryBudget::unbounded(), poll).await;
    assert_eq!(script.calls.lock().len(), 1);
    caller.stop().await;
    callee.stop().await;
}
