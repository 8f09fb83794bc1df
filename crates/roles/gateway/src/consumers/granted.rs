//! A client's read: it waits for a grant of memory, and then reads within it (D16).

use crate::gateway::Gateway;
use crate::shard_calls::WAIT_MIN;
use anabranch_cluster::{Attempt, Cause, NodeError, ReadReply, ReadRequest, ShardKey};
use anabranch_memory::{BudgetExhausted, Grant, MemoryBudget, response_cost};
use anabranch_runtime::{MOMENT, OnFailure, STALLED_AFTER};
use anabranch_service::RequestContext;
use anabranch_types::{Counter, Holder, Monotonic};
use futures::future::BoxFuture;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use tokio::time::timeout;

/// The waits whose readers have left to send an empty page. They would otherwise start again at the end of the queue,
/// and a large record might never get its turn. The number tells the waits at one position apart.
#[derive(Default)]
pub(crate) struct Waits(Mutex<BTreeMap<(Place, u64), Wait>>);

type Place = (Holder, ShardKey, Counter);

struct Wait {
    grant: BoxFuture<'static, Result<Grant, BudgetExhausted>>,
    /// That of the read which it waits for.
    attempt: Attempt,
}

impl Waits {
    fn resume(&self, memory: &MemoryBudget, request: &ReadRequest) -> Option<Wait> {
        let place = place_of(memory, request);
        let here = (place.clone(), 0)..=(place, u64::MAX);
        self.0.lock().extract_if(here, |_, _| true).next().map(|(_, wait)| wait)
    }
}

fn place_of(memory: &MemoryBudget, request: &ReadRequest) -> Place {
    (memory.clients(), request.shard, request.from)
}

/// The budget for the reads of `context`, which count against `holder`.
pub(crate) fn memory_of(gateway: &Gateway, context: &RequestContext, holder: Holder) -> MemoryBudget {
    let principal = &context.principal;
    let of_user = gateway.options.memory.of_client(Holder::of_user(principal.user()), principal.origin.address);
    of_user.of(holder).through(context.outflow.clone())
}

/// Reads once it has a grant for records of `bytes`, or of more if the next record needs that. A read at the tip has 0,
/// and only such a read waits there. Returns `None` if the grant has not come by `waits_until`.
///
/// # Errors
/// Those of [`anabranch_cluster::StorageNode::read`].
pub(crate) async fn read_granted(
    gateway: &Gateway,
    memory: &MemoryBudget,
    mut request: ReadRequest,
    mut bytes: usize,
    waits_until: Monotonic,
    deadline: Monotonic,
) -> Result<Option<(ReadReply, Grant)>, NodeError> {
    loop {
        let Some(grant) = await_grant(gateway, memory, &mut request, bytes, waits_until).await? else {
            return Ok(None);
        };
        if !grant.is_empty() {
            request.wait_max = request.wait_max.min(WAIT_MIN);
        }

        let reply = grant.scope(gateway.read_until(request, waits_until, deadline)).await;
        match (reply, grant.missed_bytes()) {
            (Ok(reply), _) => {
                grant.resize(response_cost(reply.records.plain_bytes()));
                return Ok(Some((reply, grant)));
            }
            (Err(_), Some(missed)) => {
                bytes = missed;
                // The dropped reply may have used up the shard's limit.
                request =
                    ReadRequest { attempt: Attempt::Retry, bytes_max: request.bytes_max.min(missed as u64), ..request };
            }
            // The leader lacks the memory.
            (Err(NodeError::Unavailable(Cause::NoMemory)), None) if gateway.time_left(waits_until) > MOMENT => {
                drop(grant);
                gateway.env.sleep(MOMENT).await;
            }
            (Err(error), None) => return Err(error),
        }
    }
}

async fn await_grant(
    gateway: &Gateway,
    memory: &MemoryBudget,
    request: &mut ReadRequest,
    bytes: usize,
    waits_until: Monotonic,
) -> Result<Option<Grant>, BudgetExhausted> {
    let mut wait = match gateway.waits.resume(memory, request) {
        Some(wait) => wait,
        None => match memory.try_grant(bytes) {
            Some(grant) => return Ok(Some(grant)),
            None => Wait { grant: Box::pin(memory.clone().grant(bytes)), attempt: request.attempt },
        },
    };
    request.attempt = wait.attempt;
    if let Ok(grant) = timeout(gateway.time_left(waits_until), &mut wait.grant).await {
        return grant.map(Some);
    }

    let key = (place_of(memory, request), gateway.env.random.u64());
    gateway.waits.0.lock().insert(key.clone(), wait);
    let owner = gateway.clone();
    gateway.env.tasks.spawn_until_stopped("memory_wait", OnFailure::Log, async move {
        owner.env.sleep(STALLED_AFTER).await;
        owner.waits.0.lock().remove(&key);
    });
    Ok(None)
}
