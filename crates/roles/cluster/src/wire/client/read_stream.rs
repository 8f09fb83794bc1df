//! Sends reads on a [`CallStream`]. Their replies arrive in pieces.

use super::call_stream::{self, CallStream, Caller, Callers, timeout_ms};
use super::connection::Connection;
use super::failure::CallFailure;
use super::lane::Lane;
use super::role_call::RoleCall;
use crate::call_deadline;
use crate::wire::charged::{MessageCharge, exhausted};
use crate::wire::config::{PeerOptions, REPLY_PIECE_BYTES_MAX};
use crate::wire::untyped::AnyMessage;
use anabranch_memory::{BudgetExhausted, response_cost};
use anabranch_proto::peer::v1::{ForwardedRead, ReadOutcome, ReplyPiece, storage_reads_server};
use anabranch_runtime::Clock;
use bytes::Bytes;
use std::time::Duration;
use tokio::sync::oneshot;

/// The encoded reply. `None` if the call was not executed and needs a unary call.
type Outcome = Result<Option<Bytes>, CallFailure>;

pub(super) type ReadStream = CallStream<ReadCaller>;

pub(super) struct ReadCaller {
    outcome: oneshot::Sender<Outcome>,
    within: Duration,
    charge: Option<MessageCharge>,
    bytes_max: usize,
    received: Vec<u8>,
}

/// Makes `call` on the stream of `lane`.
pub(super) async fn call(lane: &Lane, call: &RoleCall) -> Outcome {
    let Some(connection) = lane.connected() else { return Ok(None) };
    let options = &lane.common.options;
    let now = lane.common.env.clock.monotonic();
    let within = call_deadline::left(now).unwrap_or(options.call_max).min(options.transfer_max);

    let request = call.message.to_bytes();
    let read = ForwardedRead { tag: 0, timeout_ms: timeout_ms(within), method: call.method.to_owned(), request };
    let (outcome, replied) = oneshot::channel();
    let bytes_max = options.call_bytes_max;
    let caller = ReadCaller { outcome, within, charge: call.charge.clone(), bytes_max, received: Vec::new() };
    let Some(_sent) = call_stream::send(&lane.common, &connection, read, caller) else { return Ok(None) };

    match lane.await_response(&connection, within, replied).await {
        Some(Ok(outcome)) => outcome,
        Some(Err(_)) => Err(CallFailure::Broke(format!("the read stream to node {} ended", lane.node))),
        None => Err(CallFailure::Late(within)),
    }
}

impl Caller for ReadCaller {
    const SERVICE: &str = storage_reads_server::SERVICE_NAME;
    const QUEUE_MAX: usize = 4096;
    type Queued = ForwardedRead;
    type Reply = ReplyPiece;

    fn stream(connection: &Connection) -> &ReadStream {
        connection.reads()
    }

    fn reply_bytes_max(_: &PeerOptions) -> usize {
        2 * REPLY_PIECE_BYTES_MAX
    }

    fn message(tag: u64, read: ForwardedRead, _: &dyn Clock) -> Option<AnyMessage> {
        Some(AnyMessage::new(ForwardedRead { tag, ..read }))
    }

    /// The leader would otherwise charge records that no reader gets.
    fn cancellation() -> Option<ForwardedRead> {
        Some(ForwardedRead::default())
    }

    fn deliver(callers: &Callers<Self>, piece: ReplyPiece) {
        let mut callers = callers.lock();
        let Some(caller) = callers.get_mut(&piece.tag) else { return };
        let outcome = match piece.outcome() {
            ReadOutcome::Replied => match caller.append(&piece) {
                Ok(()) if piece.remaining_bytes > 0 => return,
                Ok(()) => Ok(Some(Bytes::from(std::mem::take(&mut caller.received)))),
                Err(failure) => Err(failure),
            },
            ReadOutcome::Declined => Ok(None),
            ReadOutcome::Late => Err(CallFailure::Late(caller.within)),
            ReadOutcome::NoMemory => Err(CallFailure::Rejected(exhausted(BudgetExhausted))),
            ReadOutcome::Unspecified => Err(CallFailure::Broke(format!("unknown outcome {} of a read", piece.outcome))),
        };

        let sender = callers.remove(&piece.tag).map(|caller| caller.outcome);
        drop(callers);
        // The caller may have been cancelled.
        let _ = sender.expect("the caller was found above").send(outcome);
    }
}

impl ReadCaller {
    /// Copies the piece, because a slice would keep the stream's whole buffer in memory for a slow client.
    fn append(&mut self, piece: &ReplyPiece) -> Result<(), CallFailure> {
        let bytes_max = self.bytes_max;
        let remaining = usize::try_from(piece.remaining_bytes).unwrap_or(usize::MAX);
        let bytes = remaining.saturating_add(self.received.len() + piece.data.len());
        if bytes > bytes_max {
            return Err(CallFailure::Broke(format!("reply of {bytes} bytes exceeds the limit of {bytes_max}")));
        }
        if let Some(charge) = &self.charge {
            charge.grow_to(response_cost(bytes))?;
        }
        self.received.reserve_exact(piece.data.len() + remaining);
        self.received.extend_from_slice(&piece.data);
        Ok(())
    }
}
