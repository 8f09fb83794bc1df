//! Charges the bytes of a call, in both directions, to the node's memory budget (D16).
//!
//! A request is charged as it arrives. A unary call holds that charge until its response is ready, and a Produce
//! stream releases it batch by batch. A response is charged until the client has read it.
//!
//! Bytes that wait for the client can be evicted: an incomplete message or an unread response. Records that Produce
//! has accepted are being written, and cannot.

use anabranch_memory::{BudgetExhausted, Charge, ClientWait, Grant, MemoryBudget, UNCHARGED_BYTES_MAX, charge_ahead};
use anabranch_types::{Holder, StreamName};
use bytes::Bytes;
use hyper::body::{Body, Frame, Incoming};
use parking_lot::Mutex;
use std::future::poll_fn;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use tokio_util::sync::CancellationToken;
use tonic::Status;

/// The most that is charged in advance, so that not every small frame locks the budget.
const CHARGE_STEP_BYTES: usize = 16 << 10;

/// A received byte is held twice: in the request, and in the command that carries its record to the log.
pub(crate) const COST_PER_BYTE: usize = 2;
/// The decoded size of a repeated field's element, including the spare capacity of its vector.
const COST_PER_ELEMENT: usize = 192;

/// The memory charge of one call. Clones share it, and the last one releases it.
#[derive(Debug, Clone)]
pub(crate) struct CallMemory {
    state: Arc<Mutex<State>>,
    /// Cancelled when a slow client holds memory that others need.
    pub evict: CancellationToken,
}

#[derive(Debug)]
struct State {
    /// It also has the holder of all new charges.
    charge: Charge,
    held: usize,
    /// The part of `held` that belongs to messages that have not been taken.
    untaken: usize,
    /// The part of `untaken` that belongs to the message that was decoded last.
    message_bytes: usize,
    /// The charge for the decoded elements of a message, until it is taken.
    elements: Charge,
    /// Set while a message has begun to arrive but has not been taken. Only this code can see that a message has
    /// stalled.
    wait: Option<ClientWait>,
    /// Whether the taken messages have records without a result.
    is_writing: bool,
    /// The data stream of a Produce call, until its backpressure has taken it.
    data_stream: Option<StreamName>,
    /// Those of the messages that are being encoded.
    grants: Vec<Grant>,
}

pub(crate) fn cost(bytes: usize) -> usize {
    charge_ahead(bytes * COST_PER_BYTE, CHARGE_STEP_BYTES)
}

impl CallMemory {
    /// Creates an empty charge. Cancelling `evict` ends the call.
    pub fn new(memory: MemoryBudget, evict: CancellationToken) -> Self {
        let state = Arc::new(Mutex::new(State {
            charge: memory.open(),
            held: 0,
            untaken: 0,
            message_bytes: 0,
            elements: memory.open(),
            wait: None,
            is_writing: false,
            data_stream: None,
            grants: Vec::new(),
        }));
        CallMemory { state, evict }
    }

    /// Charges the call to `holder` from now on.
    pub fn set_holder(&self, holder: Holder) {
        let mut state = self.state.lock();
        state.elements.transfer(holder.clone());
        state.charge.transfer(holder);
    }

    /// Adds `charge`, which covers bytes that are still to arrive.
    pub fn absorb(&self, charge: Charge) {
        self.state.lock().charge.absorb(charge);
    }

    /// Charges received bytes. They are evictable until their message is taken or the request is complete.
    pub fn arrived(&self, bytes: usize) -> Result<(), BudgetExhausted> {
        self.grow_by(bytes)?;
        self.await_rest();
        Ok(())
    }

    /// Makes the request evictable, because the client owes the rest of a message.
    pub fn await_rest(&self) {
        let State { charge, wait, .. } = &mut *self.state.lock();
        wait.get_or_insert_with(|| self.wait_for_request(charge)).set_bytes(charge.bytes());
    }

    fn wait_for_request(&self, charge: &Charge) -> ClientWait {
        charge.budget().wait_for_client(charge.bytes(), self.evict.clone())
    }

    pub fn set_data_stream(&self, name: Option<StreamName>) {
        self.state.lock().data_stream = name;
    }

    pub fn take_data_stream(&self) -> Option<StreamName> {
        self.state.lock().data_stream.take()
    }

    pub fn set_writing(&self, is_writing: bool) {
        self.state.lock().is_writing = is_writing;
    }

    /// The bytes of the taken messages. 0 once they only wait for the client to read their results.
    pub fn bytes_being_written(&self) -> usize {
        let state = self.state.lock();
        if state.is_writing { state.held.saturating_sub(state.untaken) } else { 0 }
    }

    /// Charges more bytes for a message that has not been taken.
    pub fn grow_by(&self, bytes: usize) -> Result<(), BudgetExhausted> {
        let mut state = self.state.lock();
        let held = state.held + bytes;
        state.charge.grow_to(cost(held))?;
        state.held = held;
        state.untaken += bytes;
        if let Some(wait) = &state.wait {
            wait.set_bytes(state.charge.bytes());
        }
        Ok(())
    }

    /// Charges the elements of the message that is decoded next. `message_bytes` have already been charged for it.
    pub fn decoding(&self, message_bytes: usize, elements: usize) -> Result<(), BudgetExhausted> {
        let mut state = self.state.lock();
        state.message_bytes = message_bytes;
        state.elements.grow_to((elements * COST_PER_ELEMENT).saturating_sub(UNCHARGED_BYTES_MAX))
    }

    /// The budget that the call is charged to.
    pub fn budget(&self) -> MemoryBudget {
        self.state.lock().charge.budget().clone()
    }

    /// Opens a separate charge for a call's other state. It cannot be evicted.
    pub fn open_charge(&self) -> Charge {
        self.state.lock().charge.budget().open()
    }

    /// Returns the bytes that a message is charged for, including its prefix. Call it once per message, after decoding
    /// it.
    pub fn take_message_bytes(&self) -> usize {
        let mut state = self.state.lock();
        let message_bytes = std::mem::take(&mut state.message_bytes);
        state.untaken = state.untaken.saturating_sub(message_bytes);
        state.elements.shrink_to(0);
        let waits_for_next = state.wait.take().is_some() && state.untaken > 0;
        state.wait = waits_for_next.then(|| self.wait_for_request(&state.charge));
        message_bytes
    }

    /// The request's current charge.
    pub fn charged(&self) -> usize {
        self.state.lock().charge.bytes()
    }

    /// Marks the request as complete, or as held up by this node, so that its bytes can no longer be evicted.
    pub fn complete(&self) {
        self.state.lock().wait = None;
    }

    /// Marks `bytes` as waiting for the client, and thus evictable, until the guard is dropped.
    pub fn wait_for_client(&self, bytes: usize) -> ClientWait {
        self.budget().wait_for_client(bytes, self.evict.clone())
    }

    /// Makes `grant` cover the next response chunk.
    pub fn send_next_with(&self, grant: Option<Grant>) {
        if let Some(grant) = grant {
            self.state.lock().grants.push(grant);
        }
    }

    /// Charges a response chunk until the client has read it.
    pub fn outgoing(&self, part: Bytes) -> Result<Bytes, BudgetExhausted> {
        let mut grants = std::mem::take(&mut self.state.lock().grants);
        if part.len() <= UNCHARGED_BYTES_MAX {
            return Ok(part);
        }
        // tonic ends a chunk after its first large message, so any earlier ones are small.
        match grants.pop() {
            Some(grant) => Ok(Grant::hold(Some(grant), part)),
            None => Ok(self.budget().charge(part.len())?.hold_for_client(part, self.evict.clone())),
        }
    }

    /// Like [`CallMemory::outgoing`], for a chunk that the client must receive. It takes over the charge of a
    /// completed request, and is sent even if that charge cannot grow.
    pub fn outgoing_unconditionally(&self, part: Bytes, request_charge: Option<Charge>) -> Bytes {
        if part.len() <= UNCHARGED_BYTES_MAX {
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
        state.untaken = 0;
        state.elements.shrink_to(0);
        state.wait = None;
        let empty = state.charge.budget().open();
        std::mem::replace(&mut state.charge, empty)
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

    pub fn is_end_stream(&self) -> bool {
        self.0.lock().is_end_stream()
    }

    pub fn poll_frame(&self, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, hyper::Error>>> {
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
        bytes.arrived(20_000).expect("it fits");
        assert_eq!(memory.free_bytes(), 100_000 - 49_152);
        assert_eq!(bytes.arrived(30_000), Err(BudgetExhausted));
        bytes.release(15_000);
        assert_eq!(memory.free_bytes(), 100_000 - 16_384);
        bytes.arrived(45_000).expect_err("the last step is not there");
        drop(bytes);
        assert_eq!(memory.free_bytes(), 100_000);
    }

    #[tokio::test(start_paused = true)]
    async fn only_an_incomplete_request_is_evicted() {
        let memory = MemoryBudget::new(100_000);
        let ((part, of_part), (whole, of_whole)) = (call(&memory), call(&memory));
        part.arrived(20_000).expect("it fits");
        whole.arrived(20_000).expect("it fits");
        whole.complete();
        tokio::time::advance(SLOW_AFTER).await;
        let (late, of_late) = call(&memory);
        assert_eq!(late.arrived(20_000), Err(BudgetExhausted));
        assert_eq!((of_part.is_cancelled(), of_whole.is_cancelled(), of_late.is_cancelled()), (true, false, false));
    }

    #[tokio::test(start_paused = true)]
    async fn a_stream_is_evictable_only_while_a_message_is_incomplete() {
        let memory = MemoryBudget::new(100_000);
        let (stream, connection) = call(&memory);
        stream.arrived(10_005).expect("it fits");
        stream.decoding(10_005, 0).expect("it fits");
        assert_eq!(stream.take_message_bytes(), 10_005);
        tokio::time::advance(SLOW_AFTER).await;
        assert!(memory.charge(90_000).is_err());
        assert!(!connection.is_cancelled(), "the message is accepted and pending");
        stream.arrived(5_000).expect("it fits");
        tokio::time::advance(SLOW_AFTER).await;
        assert!(memory.charge(90_000).is_err());
        assert!(connection.is_cancelled(), "the rest does not come");
    }

    #[tokio::test]
    async fn decoded_elements_are_charged_until_their_message_is_taken() {
        let memory = MemoryBudget::new(100_000);
        let (bytes, _) = call(&memory);
        assert_eq!(bytes.decoding(0, 1_000), Err(BudgetExhausted));
        bytes.decoding(0, 500).expect("it fits");
        assert_eq!(memory.free_bytes(), 100_000 - (500 * COST_PER_ELEMENT - UNCHARGED_BYTES_MAX));
        bytes.take_message_bytes();
        assert_eq!(memory.free_bytes(), 100_000);
    }

    #[tokio::test]
    async fn a_streaming_call_can_release_its_whole_request() {
        let memory = MemoryBudget::new(100_000);
        let (bytes, _) = call(&memory);
        bytes.arrived(5).expect("it fits");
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

    #[test]
    fn a_grant_passes_to_the_next_chunk_although_its_account_has_filled() {
        let budget = MemoryBudget::new(100_000);
        let stream = budget.of(Holder::Stream(anabranch_types::StreamUid(1)));
        let memory = CallMemory::new(budget.clone(), CancellationToken::new());
        memory.send_next_with(stream.try_grant(4_000));
        let _other_reads = stream.charge(70_000).expect("it fits");
        let chunk = memory.outgoing(vec![0; 20_000].into()).expect("it needs no charge of its own");
        assert_eq!(budget.free_bytes(), 10_000);
        drop(chunk);
        assert_eq!(budget.free_bytes(), 30_000);
    }
}
