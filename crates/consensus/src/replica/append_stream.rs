//! The receiving side of an append stream.
//!
//! Entries are let in here like proposals are on the leader: while the log has room, and as many as
//! may be in flight. openraft gets only what the log then takes, so that a follower whose log
//! is full still flushes, purges, votes and hears heartbeats, and goes on once it has room.

use crate::group::Group;
use crate::machine::Machine;
use crate::message::response::append_response;
use crate::message::{KIND_APPEND, decode_append_request};
use crate::raft_types::RaftTypes;
use crate::replica::{ReplicaError, ReplicaResponses, stopped};
use bytes::Bytes;
use futures::stream::BoxStream;
use futures::{FutureExt, Stream, StreamExt};
use openraft::EntryPayload;
use openraft::raft::AppendEntriesRequest;
use parking_lot::Mutex;
use std::sync::Arc;
use tokio::sync::oneshot;

/// Why the messages of a stream are taken no more.
type End = Arc<Mutex<Option<ReplicaError>>>;

pub(crate) fn append_stream<M: Machine>(group: Group<M>, messages: BoxStream<'static, Bytes>) -> ReplicaResponses {
    let end = End::default();
    // openraft's task holds the messages until the next one comes; it is to let go with the answers.
    let (responses_live, responses_dropped) = oneshot::channel::<()>();
    let requests = requests(group.clone(), messages, Arc::clone(&end));
    let requests = requests.take_until(responses_dropped.map(drop));
    let responses = group.raft().stream_append(requests).map(|response| match response {
        Ok(response) => Ok(append_response(KIND_APPEND, &response)),
        Err(fatal) => Err(stopped(fatal)),
    });
    let error = futures::stream::once(async move { end.lock().take() }).filter_map(|end| async { end.map(Err) });
    let responses = responses.chain(error);
    let responses = responses.map(move |response| {
        let _live = &responses_live;
        response
    });
    responses.boxed()
}

/// The requests in `messages`, once there is room for each. Ends at the first that is refused.
fn requests<M: Machine>(
    group: Group<M>,
    messages: BoxStream<'static, Bytes>,
    end: End,
) -> impl Stream<Item = AppendEntriesRequest<RaftTypes>> + Send + 'static {
    futures::stream::unfold((group, messages, end), |(group, mut messages, end)| async {
        match request(&group, messages.next().await?).await {
            Ok(request) => Some((request, (group, messages, end))),
            Err(rejected) => {
                *end.lock() = Some(rejected);
                None
            }
        }
    })
}

async fn request<M: Machine>(
    group: &Group<M>,
    message: Bytes,
) -> Result<AppendEntriesRequest<RaftTypes>, ReplicaError> {
    let (envelope, mut request) = decode_append_request(message, KIND_APPEND)?;
    group.check_envelope(envelope)?;
    let commands = || {
        request.entries.iter().filter_map(|entry| match &entry.payload {
            EntryPayload::Normal(command) => Some(command.bytes.len()),
            EntryPayload::Blank | EntryPayload::Membership(_) => None,
        })
    };
    if commands().next().is_none() {
        return Ok(request);
    }
    let admission = group.admit_replicated(commands().sum()).await.map_err(stopped)?;
    for entry in &mut request.entries {
        if let EntryPayload::Normal(command) = &mut entry.payload {
            command.admission = Some(admission.clone());
        }
    }
    Ok(request)
}
