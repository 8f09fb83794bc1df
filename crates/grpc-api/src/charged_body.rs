//! The bytes of a call in both directions, charged to the node's memory (D16).
//!
//! Of a request, charged is what has arrived and not been given back: a call that is no stream keeps
//! its charge until it is answered, a produce stream gives back what it has answered. Of an answer,
//! what the client has not taken yet.
//!
//! Charged bytes give way to others while they wait for their client: a message that has not come to its end, an answer
//! that is not taken. What a produce stream has taken in is on its way to the disks, and does not.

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

/// What is charged ahead at the most, so that small frames do not each ask the budget.
const CHARGE_STEP_BYTES: usize = 16 << 10;
/// Parts of an answer up to this size fit the buffers that every connection has anyway.
const SMALL_PART_BYTES: usize = 4 << 10;

/// What an arrived byte costs: itself, and the command that carries its record to the log.
const COST_PER_BYTE: usize = 2;

/// What the bytes of one call cost. Clones share it; all is given back with the last.
#[derive(Debug, Clone)]
pub(crate) struct CallMemory {
    state: Arc<Mutex<State>>,
    memory: MemoryBudget,
    /// Cancelled when the client keeps memory waiting that others need.
    pub evict: CancellationToken,
}

#[derive(Debug)]
struct State {
    charge: Charge,
    held: usize,
    lengths: MessageLengths,
    /// While a message has begun that nobody has taken: of one that does not come to its end, nobody else can tell.
    wait: Option<ClientWait>,
}

fn cost(bytes: usize) -> usize {
    charge_ahead(bytes * COST_PER_BYTE, CHARGE_STEP_BYTES)
}

impl CallMemory {
    /// No bytes yet. `gives_up` ends the call, or its whole connection, when its client keeps memory waiting
    /// that others need.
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

    /// An empty charge, for what a call keeps beside its bytes: it does not wait for the client.
    pub fn open_charge(&self) -> Charge {
        self.memory.open()
    }

    /// Takes the next message: the bytes that it took on its way here, with its frame. To be asked once for each
    /// message, when it has been read.
    pub fn take_message_bytes(&self) -> usize {
        let mut state = self.state.lock();
        let message_bytes = state.lengths.next().unwrap_or_default();
        let waits_for_next = state.wait.take().is_some() && state.lengths.has_next();
        let taken = state.charge.bytes();
        state.wait = waits_for_next.then(|| self.wait_for_client(taken));
        message_bytes
    }

    /// What is charged of the request now.
    pub fn charged(&self) -> usize {
        self.state.lock().charge.bytes()
    }

    /// No more of the request is waited for: what it holds waits for its client no more.
    pub fn complete(&self) {
        self.state.lock().wait = None;
    }

    /// Says that so many bytes wait for the client, until the guard is dropped.
    pub fn wait_for_client(&self, bytes: usize) -> ClientWait {
        self.memory.wait_for_client(bytes, self.evict.clone())
    }

    /// A part of the answer, charged until the client has taken it.
    pub fn outgoing(&self, part: Bytes) -> Result<Bytes, BudgetExhausted> {
        if part.len() <= SMALL_PART_BYTES {
            return Ok(part);
        }
        Ok(self.memory.charge(part.len())?.hold_for_client(part, self.evict.clone()))
    }

    /// The same for what a client has to hear. It takes over what its request was charged, if that is done with, which
    /// has to do where there is no room for more.
    pub fn outgoing_unconditionally(&self, part: Bytes, request_charge: Option<Charge>) -> Bytes {
        if part.len() <= SMALL_PART_BYTES {
            return part;
        }
        let mut charge = request_charge.unwrap_or_else(|| self.open_charge());
        charge.shrink_to(part.len());
        let _room = charge.grow_to(part.len());
        charge.hold_for_client(part, self.evict.clone())
    }

    /// Hands over what the request was charged: it is read, and what follows needs nothing of it for as long as
    /// the client likes.
    pub fn take_charge(&self) -> Charge {
        let mut state = self.state.lock();
        state.held = 0;
        state.wait = None;
        std::mem::replace(&mut state.charge, self.open_charge())
    }

    /// Gives back all.
    pub fn release_all(&self) {
        drop(self.take_charge());
    }

    /// Gives back bytes that are not in memory any more.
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

/// A request's body as it comes. Clones share it.
#[derive(Debug, Clone)]
pub(crate) struct RequestBody(Arc<Mutex<Incoming>>);

impl RequestBody {
    pub fn new(body: Incoming) -> Self {
        RequestBody(Arc::new(Mutex::new(body)))
    }

    fn poll_frame(&self, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, hyper::Error>>> {
        Pin::new(&mut *self.0.lock()).poll_frame(cx)
    }

    /// Drops the next part, uncharged; none when there is none. What is left unread takes room from the other calls
    /// on its connection. Cancel-safe.
    pub async fn skip(&self) -> Option<()> {
        let part = poll_fn(|cx| self.poll_frame(cx)).await?;
        part.ok().map(drop)
    }
}

/// The body. When the budget is used up, it fails with a status that says so.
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

/// What a client is told when the budget is used up.
pub(crate) fn no_memory() -> Status {
    Status::unavailable("Too many bytes of requests and answers are in flight on this node; retry.")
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
    async fn what_arrives_is_charged_and_what_is_answered_is_given_back() {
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
    async fn a_request_that_does_not_come_to_its_end_gives_way_and_a_whole_one_does_not() {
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
    async fn a_stream_waits_for_its_client_only_while_a_message_does_not_come_to_its_end() {
        let memory = MemoryBudget::new(100_000);
        let (stream, connection) = call(&memory);
        let message = [&[0, 0, 0, 0x27, 0x10][..], &[7_u8; 10_000]].concat();
        stream.arrived(&message).expect("it fits");
        assert_eq!(stream.take_message_bytes(), message.len());
        tokio::time::advance(SLOW_AFTER).await;
        assert!(memory.charge(90_000).is_err());
        assert!(!connection.is_cancelled(), "it is taken, and not answered");
        stream.arrived(&message[..5_000]).expect("it fits");
        tokio::time::advance(SLOW_AFTER).await;
        assert!(memory.charge(90_000).is_err());
        assert!(connection.is_cancelled(), "the rest does not come");
    }

    #[tokio::test]
    async fn a_call_that_goes_on_keeps_nothing_of_its_request() {
        let memory = MemoryBudget::new(100_000);
        let (bytes, _) = call(&memory);
        bytes.arrived(&[0; 5]).expect("it fits");
        bytes.release_all();
        assert_eq!(memory.free_bytes(), 100_000);
    }

    #[tokio::test]
    async fn parts_of_an_answer_are_charged_until_they_are_taken() {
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
