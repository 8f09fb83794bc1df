//! Producers whose records have identities, and that send them again when a response is lost (I13).
//!
//! One behaves like an SDK: each call is a writer, and a retry repeats the whole call. Two more are the lanes of one
//! gRPC writer: they share its numbers, and resend only the records without an acknowledgement.

use crate::client::{PutOutcome, RESPONSE_TIMEOUT, Record, World, context, entry, outcomes, stream};
use crate::client_port::NoResponse;
use anabranch_checker::Event;
use anabranch_service::{ErrorCode, Kinesis, Numbering, PutRecords, RequestContext};
use anabranch_types::{RecordId, RequestId, WriterId};
use parking_lot::Mutex;
use rand::RngExt;
use rand::rngs::StdRng;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tokio::task::JoinSet;
use tokio::time::sleep;

/// Above the numbers of all other clients.
const FIRST_CLIENT: usize = 1_000;
const ATTEMPTS_MAX: u32 = 4;
/// Long enough for a reshard to fall between two attempts.
const BACKOFF_MS_MAX: u64 = 1_000;

/// A gRPC writer.
#[derive(Default)]
struct Writer {
    id: u128,
    next_number: u64,
    /// The numbers that may be sent again.
    unsettled: BTreeSet<u64>,
}

impl Writer {
    fn number(&mut self) -> u64 {
        self.next_number += 1;
        self.unsettled.insert(self.next_number);
        self.next_number
    }

    fn numbering(&self, pending: &[Pending]) -> Numbering {
        let (writer, settled_below) = (WriterId(self.id), self.unsettled.first().copied().unwrap_or_default());
        Numbering::Given(pending.iter().map(|own| RecordId { writer, number: own.number, settled_below }).collect())
    }
}

/// A record without a final result.
struct Pending {
    record: Record,
    number: u64,
    may_be_stored: bool,
}

impl World {
    /// Starts the three producers, which run until `stop` is set.
    pub fn spawn_resenders(&self, clients: &mut JoinSet<()>, stop: &Arc<AtomicBool>) {
        let writer = Writer { id: self.plan.random_for("writer").random(), ..Writer::default() };
        let writer = Arc::new(Mutex::new(writer));
        for (client, writer) in (FIRST_CLIENT..).zip([None, Some(Arc::clone(&writer)), Some(writer)]) {
            let (world, stop) = (self.clone(), Arc::clone(stop));
            clients.spawn_local(async move {
                let mut rng = world.plan.random_for(&format!("resender {client}"));
                while !stop.load(Ordering::Relaxed) {
                    world.put_with_retries(&mut rng, client, writer.as_deref()).await;
                }
            });
        }
    }

    async fn put_with_retries(&self, rng: &mut StdRng, client: usize, writer: Option<&Mutex<Writer>>) {
        let mut pending = Vec::new();
        for _ in 0..rng.random_range(1..=self.plan.records_max) {
            let key = format!("p{client}-k{}", rng.random_range(0..4 * self.plan.keys));
            let record = self.begin_put(rng, client, key);
            let number = writer.map_or(0, |writer| writer.lock().number());
            pending.push(Pending { record, number, may_be_stored: false });
        }
        // The other lane overtakes this one meanwhile.
        sleep(Duration::from_millis(rng.random_range(1..=200))).await;
        let invocation = Numbering::ByPosition(WriterId(rng.random()));
        // A node that starts with a wrong clock shortens the window, so a resend may rightly be stored again.
        let attempts = if self.plan.has_clock_jumps() { 1 } else { ATTEMPTS_MAX };
        for attempt in 1..=attempts {
            let is_last = attempt == attempts;
            let numbering = writer.map_or_else(|| invocation.clone(), |writer| writer.lock().numbering(&pending));
            let (results, has_response) = self.attempt(rng, &pending, numbering, is_last).await;
            // An SDK hands a response with failed records to its caller.
            let is_final = is_last || (writer.is_none() && has_response);
            for (mut own, outcome) in std::mem::take(&mut pending).into_iter().zip(results) {
                let op = own.record.op;
                own.may_be_stored |= matches!(outcome, PutOutcome::Unknown);
                self.history.record(match outcome {
                    PutOutcome::Stored { shard, sequence } => Event::Stored { op, shard: shard.0, sequence },
                    _ if !is_final => {
                        self.history.record(Event::Resent { op });
                        pending.push(own);
                        continue;
                    }
                    _ if own.may_be_stored => Event::Unknown { op },
                    _ => Event::Refused { op },
                });
                if let Some(writer) = writer {
                    writer.lock().unsettled.remove(&own.number);
                }
            }
            if pending.is_empty() {
                return;
            }
            let backoff_ms = if rng.random_bool(0.5) { 0 } else { rng.random_range(0..=BACKOFF_MS_MAX) };
            sleep(Duration::from_millis(backoff_ms)).await;
        }
    }

    /// Sends the records once. Returns their outcomes, and whether the call succeeded. Unless it `is_last`, the
    /// response may be dropped, or the call abandoned so early that it races with the next attempt.
    async fn attempt(
        &self,
        rng: &mut StdRng,
        pending: &[Pending],
        numbering: Numbering,
        is_last: bool,
    ) -> (Vec<PutOutcome>, bool) {
        let (request, fate) = (RequestId(rng.random()), if is_last { u32::MAX } else { rng.random_range(0..6) });
        let within = if fate == 0 { Duration::from_millis(rng.random_range(1..=40)) } else { RESPONSE_TIMEOUT };
        let entries = pending.iter().map(|own| entry(&own.record, None)).collect();
        let put = self.any_node(rng).call(within, move |serving| async move {
            let call = RequestContext { numbering, ..context(&serving, request) };
            Some(serving.gateway.put_records(&call, PutRecords { stream: stream(), entries }).await)
        });
        let mut response = put.await.and_then(|response| response.ok_or(NoResponse::NotSent));
        if let Ok(Ok(output)) = &response {
            let mut errors = output.results.iter().filter_map(|result| result.as_ref().err());
            assert!(errors.all(|error| error.code != ErrorCode::NumberSettled), "an unsettled number was rejected");
            if (1..=2).contains(&fate) {
                response = Err(NoResponse::Unknown);
            }
        }
        let has_response = matches!(response, Ok(Ok(_)));
        (outcomes(response, pending.len()), has_response)
    }
}
