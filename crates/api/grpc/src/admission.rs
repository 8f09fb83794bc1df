//! Makes the large message of a unary call wait for its memory, before the rest of it is read (D16).

use crate::charged_body::{CallMemory, cost, no_memory};
use crate::framing::PREFIX_BYTES;
use anabranch_memory::UNADMITTED_BYTES_MAX;
use anabranch_runtime::SLOW_AFTER;
use futures::FutureExt;
use futures::future::BoxFuture;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use tokio::sync::Semaphore;
use tokio::time::timeout;
use tonic::Status;

pub(crate) struct Admission {
    memory: CallMemory,
    waits: Arc<Semaphore>,
    stage: Stage,
}

enum Stage {
    Undeclared,
    Waiting(BoxFuture<'static, Result<(), Status>>),
    /// The call has the memory of its whole message until this completes.
    Admitted(BoxFuture<'static, ()>),
    /// Only the budget limits the rest.
    Lapsed,
}

impl Admission {
    pub fn new(memory: CallMemory, waits: Arc<Semaphore>) -> Self {
        Admission { memory, waits, stage: Stage::Undeclared }
    }

    /// Waits until the call may read another frame. `declared` is the length of a message that has begun to arrive.
    pub fn poll(&mut self, cx: &mut Context<'_>, declared: Option<usize>) -> Poll<Result<(), Status>> {
        loop {
            self.stage = match &mut self.stage {
                Stage::Undeclared => match declared.filter(|bytes| *bytes > UNADMITTED_BYTES_MAX) {
                    Some(bytes) => Stage::Waiting(admit(self.memory.clone(), Arc::clone(&self.waits), bytes).boxed()),
                    None => return Poll::Ready(Ok(())),
                },
                Stage::Waiting(admitted) => {
                    let result = ready!(admitted.poll_unpin(cx));
                    self.stage = Stage::Lapsed;
                    result?;
                    Stage::Admitted(timeout(SLOW_AFTER, std::future::pending::<()>()).map(drop).boxed())
                }
                Stage::Admitted(lapse) => {
                    if lapse.poll_unpin(cx).is_pending() {
                        return Poll::Ready(Ok(()));
                    }
                    self.memory.release(0);
                    Stage::Lapsed
                }
                Stage::Lapsed => return Poll::Ready(Ok(())),
            };
        }
    }
}

async fn admit(memory: CallMemory, waits: Arc<Semaphore>, declared: usize) -> Result<(), Status> {
    // The client is not the one that is slow.
    memory.complete();
    let missing = cost(PREFIX_BYTES + declared).saturating_sub(memory.charged());
    memory.absorb(memory.budget().admit(missing, Some(&waits)).await.map_err(|_| no_memory())?);
    memory.await_rest();
    Ok(())
}
