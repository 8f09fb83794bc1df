//! Group commit for coordination writes: the requests that arrive while one entry commits share the next entry.

use crate::hosted_group::HostedGroup;
use anabranch_catalog::{TABLE_MEMORY_LEVEL, TABLE_WORK_LEVEL};
use anabranch_cluster::{NodeError, ViewWatch};
use anabranch_coordination::{Entry, EntryVersion, Executed, decode};
use bytes::Bytes;
use std::sync::Arc;
use tokio::sync::{mpsc, oneshot};

/// Further requests wait in their callers, which hold their memory and have deadlines.
const QUEUE_MAX: usize = 128;
/// Bounds the outcome of an entry, since every reply can hold an item.
const BATCH_REQUESTS_MAX: usize = 64;
/// A batch ends with the request that passes this size.
const BATCH_BYTES: usize = 1 << 20;

struct Waiting {
    request: Bytes,
    reply: oneshot::Sender<Result<Executed, NodeError>>,
}

pub(super) struct Batcher(mpsc::Sender<Waiting>);

impl Batcher {
    /// Returns the batcher and the future that proposes its batches.
    pub fn new(host: Arc<HostedGroup>, view: ViewWatch) -> (Batcher, impl Future<Output = ()>) {
        let (sender, queue) = mpsc::channel(QUEUE_MAX);
        (Batcher(sender), propose_batches(host, view, queue))
    }

    /// Returns once the request is durable on a majority and applied here. Dropping the future leaves the outcome unknown.
    ///
    /// `request` must be a valid encoded request, because an entry that cannot be decoded stops every replica.
    pub async fn submit(&self, request: Bytes) -> Result<Executed, NodeError> {
        let (reply, result) = oneshot::channel();
        // A failed send drops `reply`, which the next line reports.
        drop(self.0.send(Waiting { request, reply }).await);
        result.await.unwrap_or_else(|_| Err(NodeError::Unknown { reason: "the replica is stopping".to_owned() }))
    }
}

async fn propose_batches(host: Arc<HostedGroup>, view: ViewWatch, mut queue: mpsc::Receiver<Waiting>) {
    while let Some(first) = queue.recv().await {
        let (mut requests, mut replies, mut bytes) = (Vec::new(), Vec::new(), 0);
        let waiting = std::iter::once(first).chain(std::iter::from_fn(|| queue.try_recv().ok()));
        for waiting in waiting.filter(|waiting| !waiting.reply.is_closed()) {
            bytes += waiting.request.len();
            requests.push(waiting.request);
            replies.push(waiting.reply);
            if bytes >= BATCH_BYTES || requests.len() == BATCH_REQUESTS_MAX {
                break;
            }
        }
        if requests.is_empty() {
            continue;
        }
        // A caller may have timed out meanwhile.
        match propose(&host, &view, requests).await {
            Ok(results) => replies.into_iter().zip(results).for_each(|(reply, result)| drop(reply.send(Ok(result)))),
            Err(error) => replies.into_iter().for_each(|reply| drop(reply.send(Err(error.clone())))),
        }
    }
}

async fn propose(host: &HostedGroup, view: &ViewWatch, requests: Vec<Bytes>) -> Result<Vec<Executed>, NodeError> {
    let version = match view.load().feature_level {
        TABLE_MEMORY_LEVEL.. => EntryVersion::BoundedMemory,
        TABLE_WORK_LEVEL.. => EntryVersion::Bounded,
        _ => EntryVersion::Unbounded,
    };
    let entry = Entry::encode(version, host.env.now(), &requests);
    drop(requests);
    let proposed = host.group.propose(entry).await.map_err(|error| host.propose_failed(error))?;
    let results = super::sized_work(host, proposed.outcome.len(), move || decode(&proposed.outcome)).await?;
    results.map_err(|error| NodeError::Corrupt { reason: error.to_string() })
}
