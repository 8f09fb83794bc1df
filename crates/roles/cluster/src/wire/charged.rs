//! Charges the bodies of peer calls and replies to the node's memory budget (D16). The public API's limits bound only a
//! node's own clients, and calls from other nodes come on top.

use crate::wire::rejection::{RejectedField, Rejection};
use anabranch_memory::{BudgetExhausted, Charge, Grant, MemoryBudget};
use bytes::Bytes;
use hyper::body::{Body, Frame, SizeHint};
use parking_lot::Mutex;
use std::error::Error;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

/// Granularity of charges, so that small frames do not each touch the budget.
const CHARGE_STEP_BYTES: usize = 16 << 10;
/// Reply frames up to this size fit in the connection's buffers and are not charged.
const SMALL_PART_BYTES: usize = 64 << 10;

type BoxError = Box<dyn Error + Send + Sync>;

/// The memory charge of one message. Clones share it, and the last one releases it.
#[derive(Debug, Clone)]
pub(super) enum MessageCharge {
    Own(Arc<Mutex<Charge>>),
    /// The reply to a read.
    Granted(Grant),
}

impl MessageCharge {
    pub fn new(charge: Charge) -> Self {
        MessageCharge::Own(Arc::new(Mutex::new(charge)))
    }

    /// Wraps `part` so that it keeps the whole message's charge alive.
    pub fn hold(&self, part: Bytes) -> Bytes {
        if part.is_empty() { part } else { Bytes::from_owner(Part { part, _charge: self.clone() }) }
    }

    pub fn grow_to(&self, bytes: usize) -> Result<(), Rejection> {
        let grown = match self {
            MessageCharge::Own(charge) => charge.lock().grow_to(bytes.next_multiple_of(CHARGE_STEP_BYTES)),
            MessageCharge::Granted(grant) => grant.cover(bytes),
        };
        grown.map_err(exhausted)
    }

    fn shrink_to(&self, bytes: usize) {
        if let MessageCharge::Own(charge) = self {
            charge.lock().shrink_to(bytes.next_multiple_of(CHARGE_STEP_BYTES));
        }
    }
}

pub(super) fn exhausted(spent: BudgetExhausted) -> Rejection {
    Rejection::new(RejectedField::Memory, spent.to_string())
}

struct Part {
    part: Bytes,
    _charge: MessageCharge,
}

impl AsRef<[u8]> for Part {
    fn as_ref(&self) -> &[u8] {
        &self.part
    }
}

/// A body whose bytes are charged as they pass. Fails with a rejection if the budget is exhausted.
pub(super) struct Charged<B> {
    body: B,
    direction: Direction,
}

enum Direction {
    /// Charged on arrival, until the message is dropped.
    Arriving {
        charge: MessageCharge,
        /// Maps received bytes to charged bytes.
        cost: fn(usize) -> usize,
        arrived: usize,
    },
    /// Large frames are charged until they are sent.
    Leaving { memory: MemoryBudget, on_exhaustion: OnExhaustion },
}

/// What to do with a reply that does not fit in the budget.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum OnExhaustion {
    /// Fail the call, which can be retried.
    Reject,
    /// Send it uncharged. A caller that misses the result of a write would repeat the write.
    SendUncharged,
}

impl<B> Charged<B> {
    /// Charges `body` as it arrives. Any excess in `charge` is released at the end of the body.
    pub fn arriving(body: B, charge: MessageCharge, cost: fn(usize) -> usize) -> Self {
        Charged { body, direction: Direction::Arriving { charge, cost, arrived: 0 } }
    }

    /// Charges the large frames of `body` until they are sent.
    pub fn leaving(body: B, memory: MemoryBudget, on_exhaustion: OnExhaustion) -> Self {
        Charged { body, direction: Direction::Leaving { memory, on_exhaustion } }
    }
}

impl Direction {
    fn charged(&mut self, frame: Frame<Bytes>) -> Result<Frame<Bytes>, Rejection> {
        match self {
            Direction::Arriving { charge, cost, arrived } => {
                *arrived += frame.data_ref().map_or(0, Bytes::len);
                charge.grow_to(cost(*arrived))?;
                if frame.is_trailers() {
                    self.at_end();
                }
                Ok(frame)
            }
            Direction::Leaving { memory, on_exhaustion } => match frame.into_data() {
                Ok(data) if data.len() > SMALL_PART_BYTES => match memory.charge(data.len()) {
                    Ok(charge) => Ok(Frame::data(charge.hold(data))),
                    Err(_) if *on_exhaustion == OnExhaustion::SendUncharged => Ok(Frame::data(data)),
                    Err(spent) => Err(exhausted(spent)),
                },
                Ok(data) => Ok(Frame::data(data)),
                Err(frame) => Ok(frame),
            },
        }
    }

    fn at_end(&self) {
        if let Direction::Arriving { charge, cost, arrived } = self {
            charge.shrink_to(cost(*arrived));
        }
    }
}

impl<B> Body for Charged<B>
where
    B: Body<Data = Bytes, Error: Into<BoxError>> + Unpin,
{
    type Data = Bytes;
    type Error = BoxError;

    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, BoxError>>> {
        Poll::Ready(match ready!(Pin::new(&mut self.body).poll_frame(cx)) {
            None => {
                self.direction.at_end();
                None
            }
            Some(Err(error)) => Some(Err(error.into())),
            Some(Ok(frame)) => Some(self.direction.charged(frame).map_err(|rejection| rejection.into_status().into())),
        })
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use http_body_util::{BodyExt, Full};
    use tonic::Status;

    fn rejection_of(error: &BoxError) -> Option<RejectedField> {
        Rejection::of_status(error.downcast_ref::<Status>()?).map(|rejection| rejection.field)
    }

    #[tokio::test]
    async fn a_received_body_is_charged_until_its_last_slice_is_dropped() {
        let memory = MemoryBudget::new(64 << 10);
        let charge = MessageCharge::new(memory.open());
        let arriving = Charged::arriving(Full::new(Bytes::from(vec![7; 20 << 10])), charge.clone(), |bytes| 2 * bytes);
        let bytes = arriving.collect().await.expect("it fits").to_bytes();
        assert_eq!(memory.free_bytes(), 16 << 10);
        let part = charge.hold(bytes.slice(5..6));
        drop((bytes, charge));
        assert_eq!(memory.free_bytes(), 16 << 10);
        drop(part);
        assert_eq!(memory.free_bytes(), 64 << 10);
    }

    #[tokio::test]
    async fn bodies_that_exceed_the_budget_are_rejected() {
        let memory = MemoryBudget::new(64 << 10);
        let body = || Full::new(Bytes::from(vec![7; 65 << 10]));
        let arriving = Charged::arriving(body(), MessageCharge::new(memory.open()), |bytes| bytes);
        let error = arriving.collect().await.expect_err("64 KiB are free");
        assert_eq!(rejection_of(&error), Some(RejectedField::Memory));
        let leaving = |on_exhaustion| Charged::leaving(body(), memory.clone(), on_exhaustion).collect();
        let error = leaving(OnExhaustion::Reject).await.expect_err("64 KiB are free");
        assert_eq!(rejection_of(&error), Some(RejectedField::Memory));
        leaving(OnExhaustion::SendUncharged).await.expect("the result of a write is always sent");
        assert_eq!(memory.free_bytes(), 64 << 10);
    }
}
