//! Charges the bytes of a call, in both directions, to the node's memory budget (D16).
//!
//! A request is charged as it arrives. A unary call holds that charge until its response is ready, and a Produce
//! stream releases it batch by batch. A response is charged until the client has read it.
//!
//! Bytes that wait for the client can be evicted: an incomplete message or an unread response. Records that Produce
//! has accepted are being written, and cannot.

use crate::message_lengths::MessageLengths;
use anabranch_runtime::{BudgetExhausted, Charge, ClientWait, MemoryBudget, charge_ahead};
use bytes::Bytes;
use hyper::body::{Body, Frame, Incoming, SizeHint};
use parking_lot::Mutex;
use std::error::Error;
use std::future::poll_fn;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use tokio_util::sync::CancellationToken;
use tonic::Status;

/// The most that is charged in advance, so that not every small frame locks the budget.
const CHARGE_STEP_BYTES: usize = 16 << 10;
/// Response chunks up to this size fit a connection's own buffers and are not charged.
const SMALL_PART_BYTES: usize = 4 << 10;

/// A received byte is held twice: in the request, and in the command that carries its record to the log.
const COST_PER_BYTE: usize = 2;

/// The memory charge of one call. Clones share it, and the last one releases it.
#[derive(Debug, Clone)]
pub(crate) struct CallMemory {
    state: Arc<Mutex<State>>,
    memory: MemoryBudget,
    /// Cancelled when a slow client holds memory that others need.
    pub evict: CancellationToken,
}

#[derive(Debug)]
struct State {
    charge: Charge,
    held: usize,
    lengths: MessageLengths,
    /// Set while a message has begun to arrive but has not been taken. Only this code can see that a message has
    /// stalled.
    wait: Option<ClientWait>,
}

fn cost(bytes: usize) -> usize {
    charge_ahead(bytes * COST_PER_BYTE, CHARGE_STEP_BYTES)
}

impl CallMemory {
    /// Creates an empty charge. Cancelling `evict` ends the call or its whole connection.
    pub fn new(memory: MemoryBudget, evict: CancellationToken) -> Self {
        let state = Arc::new(Mutex::new(State {
            charge: memory.open(),
            held: 0,
            lengths: MessageLengths::default(),
            wait: None,
        }));
        CallMemory { state, memory, evict }
    }

    fn arrived(&self, bytes: &[u8]) -> Result<(), BudgetExhausted> {
        let mut state = self.state.lock();
        let held = state.held + bytes.len();
        state.charge.grow_to(cost(held))?;
        state.held = held;
        state.lengths.pass(bytes);
        let taken = state.charge.bytes();
        state.wait.get_or_insert_with(|| self.wait_for_client(taken)).set_bytes(taken);
        Ok(())
    }

    /// Opens a separate charge for a call's other state. It cannot be evicted.
    pub fn open_charge(&self) -> Charge {
        self.memory.open()
    }

    /// Returns the wire size of the next message, including its prefix. Call it once per message, after decoding it.
    pub fn take_message_bytes(&self) -> usize {
        let mut state = self.state.lock();
        let message_bytes = state.lengths.next().unwrap_or_default();
        let waits_for_next = state.wait.take().is_some() && state.lengths.has_next();
        let taken = state.charge.bytes();
        state.wait = waits_for_next.then(|| self.wait_for_client(taken));
        message_bytes
    }

    /// The request's current charge.
    pub fn charged(&self) -> usize {
        self.state.lock().charge.bytes()
    }

    /// Marks the request as complete, so that its bytes can no longer be evicted.
    pub fn complete(&self) {
        self.state.lock().wait = None;
    }

    /// Marks `bytes` as waiting for the client, and thus evictable, until the guard is dropped.
    pub fn wait_for_client(&self, bytes: usize) -> ClientWait {
        self.memory.wait_for_client(bytes, self.evict.clone())
    }

    /// Charges a response chunk until the client has read it.
    pub fn outgoing(&self, part: Bytes) -> Result<Bytes, BudgetExhausted> {
        if part.len() <= SMALL_PART_BYTES {
            return Ok(part);
        }
        Ok(self.memory.charge(part.len())?.hold_for_client(part, self.evict.clone()))
    }

    /// Like [`CallMemory::outgoing`], for a chunk that the client must receive. It takes over the charge of a
    /// completed request, and is sent even if that charge cannot grow.
    pub fn outgoing_unconditionally(&self, part: Bytes, request_charge: Option<Charge>) -> Bytes {
        if part.len() <= SMALL_PART_BYTES {
            return part;
        }
        let mut charge = request_charge.unwrap_or_else(|| self.open_charge());
        charge.shrink_to(part.len());
        let _room = charge.grow_to(part.len());
        charge.hold_for_client(part, self.evict.clone())
    }

    /// Takes the charge of a fully processed request, so that a long-lived response does not keep it.
    pub fn take_charge(&self) -> Charge {
        let mut state = self.state.lock();
        state.held = 0;
        state.wait = None;
        std::mem::replace(&mut state.charge, self.open_charge())
    }

    /// Releases the whole charge.
    pub fn release_all(&self) {
        drop(self.take_charge());
    }

    /// Releases the charge for `bytes` that have been freed.
    pub fn release(&self, bytes: usize) {
        let mut state = self.state.lock();
        state.held = state.held.saturating_sub(bytes);
        let keep = cost(state.held);
        state.charge.shrink_to(keep);
        if let Some(wait) = &state.wait {
            wait.set_bytes(keep);
        }
    }
}

/// A streaming request body. Clones share it.
#[derive(Debug, Clone)]
pub(crate) struct RequestBody(Arc<Mutex<Incoming>>);

impl RequestBody {
    pub fn new(body: Incoming) -> Self {
        RequestBody(Arc::new(Mutex::new(body)))
    }

    fn poll_frame(&self, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, hyper::Error>>> {
        Pin::new(&mut *self.0.lock()).poll_frame(cx)
    }

    /// Drops the next frame without charging it. Returns `None` at the end. Cancel-safe.
    ///
    /// Unread frames would use up the flow-control window of the other calls on the connection.
    pub async fn skip(&self) -> Option<()> {
        let part = poll_fn(|cx| self.poll_frame(cx)).await?;
        part.ok().map(drop)
    }
}

/// A request body that is charged as it arrives. It fails with [`no_memory`] when the budget is exhausted.
pub(crate) struct ChargedBody {
    pub body: RequestBody,
    pub bytes: CallMemory,
}

impl Body for ChargedBody {
    type Data = Bytes;
    type Error = Box<dyn Error + Send + Sync>;

    fn poll_frame(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, Self::Error>>> {
        let frame = match ready!(self.body.poll_frame(cx)) {
            None => {
                self.bytes.complete();
                return Poll::Ready(None);
            }
            Some(Err(error)) => return Poll::Ready(Some(Err(error.into()))),
            Some(Ok(frame)) => frame,
        };
        let data = frame.data_ref().map_or(&[][..], |data| data);
        Poll::Ready(Some(match self.bytes.arrived(data) {
            Ok(()) => {
                if self.is_end_stream() {
                    self.bytes.complete();
                }
                Ok(frame)
            }
            Err(BudgetExhausted) => Err(Box::new(no_memory())),
        }))
    }

    fn is_end_stream(&self) -> bool {
        self.body.0.lock().is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.0.lock().size_hint()
    }
}

/// The status for an exhausted memory budget.
pub(crate) fn no_memory() -> Status {
    Status::unavailable("Too many bytes of requests and responses are in flight on this node; retry.")
}

#[cfg(test)]
mod tests {
    use super::*;
    use anabranch_runtime::SLOW_AFTER;

    fn call(memory: &MemoryBudget) -> (CallMemory, CancellationToken) {
        let connection = CancellationToken::new();
        (CallMemory::new(memory.clone(), connection.clone()), connection)
    }

    #[tokio::test]
    async fn received_bytes_are_charged_until_they_are_released() {
        let memory = MemoryBudget::new(100_000);
        let (bytes, _) = call(&memory);
        bytes.arrived(&[0; 20_000]).expect("it fits");
        assert_eq!(memory.free_bytes(), 100_000 - 49_152);
        assert_eq!(bytes.arrived(&[0; 30_000]), Err(BudgetExhausted));
        bytes.release(15_000);
        assert_eq!(memory.free_bytes(), 100_000 - 16_384);
        bytes.arrived(&[0; 45_000]).expect_err("the last step is not there");
        drop(bytes);
        assert_eq!(memory.free_bytes(), 100_000);
    }

    #[tokio::test(start_paused = true)]
    async fn only_an_incomplete_request_is_evicted() {
        let memory = MemoryBudget::new(100_000);
        let ((part, of_part), (whole, of_whole)) = (call(&memory), call(&memory));
        part.arrived(&[0; 20_000]).expect("it fits");
        whole.arrived(&[0; 20_000]).expect("it fits");
        whole.complete();
        tokio::time::advance(SLOW_AFTER).await;
        let (late, of_late) = call(&memory);
        assert_eq!(late.arrived(&[0; 20_000]), Err(BudgetExhausted));
        assert_eq!((of_part.is_cancelled(), of_whole.is_cancelled(), of_late.is_cancelled()), (true, false, false));
    }

    #[tokio::test(start_paused = true)]
    async fn a_stream_is_evictable_only_while_a_message_is_incomplete() {
        let memory = MemoryBudget::new(100_000);
        let (stream, connection) = call(&memory);
        let message = [&[0, 0, 0, 0x27, 0x10][..], &[7_u8; 10_000]].concat();
        stream.arrived(&message).expect("it fits");
        assert_eq!(stream.take_message_bytes(), message.len());
        tokio::time::advance(SLOW_AFTER).await;
        assert!(memory.charge(90_000).is_err());
        assert!(!connection.is_cancelled(), "the message is accepted and pending");
        stream.arrived(&message[..5_000]).expect("it fits");
        tokio::time::advance(SLOW_AFTER).await;
        assert!(memory.charge(90_000).is_err());
        assert!(connection.is_cancelled(), "the rest does not come");
    }

    #[tokio::test]
    async fn a_streaming_call_can_release_its_whole_request() {
        let memory = MemoryBudget::new(100_000);
        let (bytes, _) = call(&memory);
        bytes.arrived(&[0; 5]).expect("it fits");
        bytes.release_all();
        assert_eq!(memory.free_bytes(), 100_000);
    }

    #[tokio::test]
    async fn response_chunks_are_charged_until_they_are_read() {
        let memory = MemoryBudget::new(10_000);
        let (bytes, _) = call(&memory);
        let part = bytes.outgoing(Bytes::from(vec![7; 9_000])).expect("it fits");
        assert_eq!(memory.free_bytes(), 1_000);
        assert_eq!(bytes.outgoing(Bytes::from(vec![7; 9_000])), Err(BudgetExhausted));
        assert!(bytes.outgoing(Bytes::from_static(b"small")).is_ok());
        drop(part);
        assert_eq!(memory.free_bytes(), 10_000);
    }
}
