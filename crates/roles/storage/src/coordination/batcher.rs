//! Group commit for coordination writes: the requests that arrive while one entry commits share the next entry.
//!
//! An expensive request needs a [`Turn`] and gets an entry of its own, so a cheap one waits for at most one of them.

use super::turns::Turn;
use crate::hosted_group::HostedGroup;
use anabranch_catalog::{TABLE_MEMORY_LEVEL, TABLE_WORK_LEVEL};
use anabranch_cluster::{NodeError, ViewWatch};
use anabranch_coordination::{Entry, EntryVersion, Executed, Request, decode};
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
    turn: Option<Turn>,
    reply: oneshot::Sender<Result<Option<Executed>, NodeError>>,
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
    /// An expensive request without a `turn` is not proposed, and gets `None`.
    pub async fn submit(&self, request: Bytes, turn: Option<Turn>) -> Result<Option<Executed>, NodeError> {
        let (reply, result) = oneshot::channel();
        // A failed send drops `reply`, which the next line reports.
        drop(self.0.send(Waiting { request, turn, reply }).await);
        result.await.unwrap_or_else(|_| Err(NodeError::Unknown { reason: "the replica is stopping".to_owned() }))
    }
}

async fn propose_batches(host: Arc<HostedGroup>, view: ViewWatch, mut queue: mpsc::Receiver<Waiting>) {
    while let Some(first) = queue.recv().await {
        let (mut batch, mut expensive, mut bytes) = (Vec::new(), Vec::new(), 0);
        let waiting = std::iter::once(first).chain(std::iter::from_fn(|| queue.try_recv().ok()));
        for waiting in waiting.filter(|waiting| !waiting.reply.is_closed()) {
            if waiting.turn.is_some() {
                expensive.push(waiting);
                continue;
            }
            bytes += waiting.request.len();
            batch.push(waiting);
            if bytes >= BATCH_BYTES || batch.len() == BATCH_REQUESTS_MAX {
                break;
            }
        }
        commit(&host, &view, keep_cheap(&host, batch).await).await;
        commit(&host, &view, expensive).await;
    }
}

/// Returns the other requests to their callers. No entry is in flight, so this sees the items that the batch will find.
async fn keep_cheap(host: &HostedGroup, batch: Vec<Waiting>) -> Vec<Waiting> {
    if !batch.iter().any(|waiting| Request::is_table(&waiting.request)) {
        return batch;
    }
    let shared = host.current.load();
    let sorted = anabranch_runtime::blocking(move || {
        let state = shared.coordination.read();
        let is_cheap = |waiting: &Waiting| decode(&waiting.request).is_ok_and(|request| state.is_cheap(&request));
        batch.into_iter().partition(is_cheap)
    });
    let (cheap, expensive): (Vec<_>, Vec<_>) = sorted.await.unwrap_or_default();
    expensive.into_iter().for_each(|waiting| drop(waiting.reply.send(Ok(None))));
    cheap
}

/// Proposes the requests that still have a caller as one entry, and holds their turns until it is applied.
async fn commit(host: &HostedGroup, view: &ViewWatch, mut batch: Vec<Waiting>) {
    batch.retain(|waiting| !waiting.reply.is_closed());
    if batch.is_empty() {
        return;
    }
    let requests = batch.iter_mut().map(|waiting| std::mem::take(&mut waiting.request)).collect();
    // A caller may have timed out meanwhile.
    match propose(host, view, requests).await {
        Ok(results) => batch.into_iter().zip(results).for_each(|(own, result)| drop(own.reply.send(Ok(Some(result))))),
        Err(error) => batch.into_iter().for_each(|own| drop(own.reply.send(Err(error.clone())))),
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
    let results = if proposed.outcome.len() <= super::INLINE_BYTES {
        decode(&proposed.outcome)
    } else {
        super::holding((), move || decode(&proposed.outcome)).await?.0
    };
    results.map_err(|error| NodeError::Corrupt { reason: error.to_string() })
}
