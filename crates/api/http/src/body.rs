//! Buffers a request body and hashes it as it arrives.
//!
//! Memory is charged for the bytes received. Only for its first second does a large body have what it has declared, so
//! a client must send what it wants to keep.

use crate::connection::ConnectionState;
use crate::options::{HttpLimits, HttpTimeouts};
use crate::sigv4::BodyHash;
use anabranch_memory::{Charge, ClientWait, MemoryBudget, ReceiveBuffer, UNADMITTED_BYTES_MAX, charge_ahead};
use anabranch_runtime::SLOW_AFTER;
use anabranch_types::Holder;
use aws_lc_rs::digest::{Context, SHA256};
use bytes::Bytes;
use http::Version;
use http_body_util::BodyExt;
use hyper::body::Body;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Semaphore;
use tokio::time::{Instant, sleep_until, timeout_at};
use tokio_util::sync::CancellationToken;

/// The most that is charged in advance, so that not every small frame locks the budget.
const CHARGE_STEP_BYTES: usize = 64 << 10;
/// How much of an oversized body is read and dropped, as a multiple of the body limit.
const DISCARD_FACTOR: usize = 4;
/// The longest pause in a body, however much time its earlier bytes have earned.
const SILENCE_MAX: Duration = Duration::from_secs(30);

/// The memory cost of a body: the body, its records decoded from base64, and the command that carries them to the log.
/// The last two are each three quarters of the body.
pub(crate) fn cost(bytes: usize) -> usize {
    charge_ahead(bytes + bytes / 2 * 3, CHARGE_STEP_BYTES)
}

/// A complete body.
#[derive(Debug)]
pub(crate) struct Collected {
    pub(crate) bytes: Bytes,
    /// All zeroes if hashing is off.
    pub(crate) hash: BodyHash,
    /// Held until the response is ready.
    pub(crate) charge: Charge,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum BodyError {
    /// It exceeds the size limit.
    TooLarge,
    /// It got no memory in time, and none of it was read.
    NotAdmitted,
    /// The budget is exhausted, or faster requests reclaimed this one's share.
    NoMemory,
    /// It stalled, or arrived below the minimum rate.
    TooSlow,
    /// The client disconnected or violated the protocol.
    Broken,
}

/// Reads bodies within the limits on size, rate and memory.
#[derive(Debug, Clone)]
pub(crate) struct BodyReader {
    pub(crate) memory: MemoryBudget,
    /// See [`HttpLimits::waiting_bodies_max`].
    pub(crate) waits: Arc<Semaphore>,
    bytes_max: usize,
    grace: Duration,
    bytes_per_second_min: u32,
    hashing: bool,
}

impl BodyReader {
    pub(crate) fn new(limits: &HttpLimits, timeouts: &HttpTimeouts, memory: MemoryBudget, hashing: bool) -> Self {
        BodyReader {
            memory,
            waits: Arc::new(Semaphore::new(limits.waiting_bodies_max)),
            bytes_max: limits.body_bytes_max,
            grace: timeouts.body_grace,
            bytes_per_second_min: timeouts.body_bytes_per_second_min.max(1),
            hashing,
        }
    }

    /// The same reader, whose bodies count against `holder` and a client at `address`.
    pub(crate) fn of_client(&self, holder: Holder, connection: &ConnectionState) -> Self {
        BodyReader { memory: connection.memory_of(&self.memory, holder), waits: Arc::clone(&self.waits), ..*self }
    }

    /// Like [`BodyReader::collect`], but a large body first waits for its memory.
    pub(crate) async fn admit_and_collect<B: Body<Data = Bytes> + Unpin>(
        &self,
        body: &mut B,
        version: Version,
    ) -> Result<Collected, BodyError> {
        let declared = body.size_hint().exact().and_then(|bytes| usize::try_from(bytes).ok());
        let Some(bytes) = declared.filter(|bytes| UNADMITTED_BYTES_MAX < *bytes && *bytes <= self.bytes_max) else {
            return self.collect(body).await;
        };
        let waits = (version >= Version::HTTP_2).then_some(&*self.waits);
        // Boxed, so that small requests do not carry the wait.
        let charge = Box::pin(self.memory.admit(cost(bytes), waits)).await.map_err(|_| BodyError::NotAdmitted)?;
        Box::pin(self.collect_into(body, charge, true)).await
    }

    /// Reads `body` to its end. A body of one frame is not copied. Any other is usually copied once. Not cancel-safe.
    pub(crate) async fn collect<B: Body<Data = Bytes> + Unpin>(&self, body: &mut B) -> Result<Collected, BodyError> {
        self.collect_into(body, self.memory.open(), false).await
    }

    async fn collect_into<B: Body<Data = Bytes> + Unpin>(
        &self,
        body: &mut B,
        mut charge: Charge,
        mut is_admitted: bool,
    ) -> Result<Collected, BodyError> {
        let declared = body.size_hint().exact();
        if declared.is_some_and(|bytes| bytes > self.bytes_max as u64) {
            return Err(BodyError::TooLarge);
        }

        let mut client_wait: Option<ClientWait> = None;
        let reclaimed = CancellationToken::new();
        let mut hash = self.hashing.then(|| Context::new(&SHA256));
        let mut chunks = Chunks::new(declared.map(|bytes| bytes as usize));
        let started = Instant::now();
        loop {
            let next = tokio::select! {
                biased;
                next = self.next(body, started, chunks.len()) => next?,
                () = sleep_until(started + SLOW_AFTER), if is_admitted => {
                    is_admitted = false;
                    charge.lapse(cost(chunks.len()));
                    client_wait.iter().for_each(|wait| wait.set_bytes(charge.bytes()));
                    continue;
                }
                () = reclaimed.cancelled() => return Err(BodyError::NoMemory),
            };
            let Some(data) = next else { break };

            let length = chunks.len().saturating_add(data.len());
            if length > self.bytes_max {
                return Err(BodyError::TooLarge);
            }
            charge.grow_to_reclaiming(cost(length)).await.map_err(|_| BodyError::NoMemory)?;
            if let Some(hash) = &mut hash {
                hash.update(&data);
            }
            chunks.push(data, &self.memory);
            if !body.is_end_stream() {
                let wait = || self.memory.wait_for_client(charge.bytes(), reclaimed.clone());
                client_wait.get_or_insert_with(wait).set_bytes(charge.bytes());
            }
        }

        let hash = hash.map(|context| context.finish());
        let hash = hash.and_then(|digest| digest.as_ref().try_into().ok()).unwrap_or_default();
        Ok(Collected { bytes: chunks.join(), hash, charge })
    }

    /// Reads and drops up to a few times the body limit, so that a client that writes before it reads sees its
    /// response. Returns whether the body has ended.
    pub(crate) async fn discard<B: Body<Data = Bytes> + Unpin>(&self, body: &mut B) -> bool {
        let started = Instant::now();
        let mut discarded = 0_usize;
        while discarded <= self.bytes_max.saturating_mul(DISCARD_FACTOR) {
            match self.next(body, started, discarded).await {
                Ok(Some(data)) => discarded = discarded.saturating_add(data.len()),
                Ok(None) => return true,
                Err(_) => return false,
            }
        }
        false
    }

    /// Returns the next chunk, or `None` at the end. `received` bytes have arrived since `started`.
    async fn next<B: Body<Data = Bytes> + Unpin>(
        &self,
        body: &mut B,
        started: Instant,
        received: usize,
    ) -> Result<Option<Bytes>, BodyError> {
        let earned = Duration::from_secs(received as u64 / u64::from(self.bytes_per_second_min));
        let deadline = (started + self.grace + earned).min(Instant::now() + SILENCE_MAX);
        loop {
            match timeout_at(deadline, body.frame()).await {
                Err(_) => return Err(BodyError::TooSlow),
                Ok(None) => return Ok(None),
                Ok(Some(Err(_))) => return Err(BodyError::Broken),
                // Trailers are ignored.
                Ok(Some(Ok(frame))) => match frame.into_data() {
                    Ok(data) => return Ok(Some(data)),
                    Err(_) => continue,
                },
            }
        }
    }
}

/// The chunks so far. A single chunk stays in `only`. Several are copied into `joined`.
struct Chunks {
    expected_bytes: Option<usize>,
    only: Bytes,
    joined: ReceiveBuffer,
}

impl Chunks {
    fn new(expected_bytes: Option<usize>) -> Self {
        Chunks { expected_bytes, only: Bytes::new(), joined: ReceiveBuffer::default() }
    }

    fn len(&self) -> usize {
        self.only.len() + self.joined.arrived()
    }

    fn push(&mut self, data: Bytes, memory: &MemoryBudget) {
        if self.len() == 0 {
            self.only = data;
            return;
        }
        // The buffer may use the whole charge, because the other costs begin only when the body is complete.
        let charged = cost(self.len() + data.len());
        for piece in [std::mem::take(&mut self.only), data] {
            self.joined.extend(&piece, self.expected_bytes, charged, memory);
        }
    }

    fn join(self) -> Bytes {
        if self.joined.arrived() == 0 { self.only } else { self.joined.finish() }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures::StreamExt;
    use http_body_util::{Full, StreamBody};
    use hyper::body::{Frame, SizeHint};
    use std::convert::Infallible;
    use std::pin::Pin;
    use std::task::{self, Poll};

    fn reader() -> BodyReader {
        let limits = HttpLimits { body_bytes_max: 100_000, ..HttpLimits::default() };
        BodyReader::new(&limits, &HttpTimeouts::default(), MemoryBudget::new(400_000), true)
    }

    fn frames(sizes: &'static [usize]) -> impl Body<Data = Bytes, Error = Infallible> + Unpin {
        StreamBody::new(futures::stream::iter(sizes.iter().map(|size| Ok(Frame::data(Bytes::from(vec![7; *size]))))))
    }

    #[tokio::test]
    async fn a_body_of_one_frame_is_not_copied() {
        let sent = Bytes::from(vec![1; 5000]);
        let collected = reader().collect(&mut Full::new(sent.clone())).await.expect("it fits");
        assert_eq!(collected.bytes.as_ptr(), sent.as_ptr());
    }

    #[tokio::test]
    async fn chunks_are_joined_in_order_and_hashed_as_one() {
        let collected = reader().collect(&mut frames(&[1, 0, 70_000, 5])).await.expect("it fits");
        assert_eq!(collected.bytes, vec![7; 70_006]);
        assert_eq!(collected.hash.as_slice(), aws_lc_rs::digest::digest(&SHA256, &collected.bytes).as_ref());
    }

    #[test]
    fn a_complete_body_has_no_spare_capacity_with_or_without_the_allowance() {
        let declared = 5 << 20;
        for memory in [MemoryBudget::unbounded(), MemoryBudget::new(0)] {
            let mut chunks = Chunks::new(Some(declared));
            (0..declared / 1024).for_each(|_| chunks.push(Bytes::from(vec![7; 1024]), &memory));
            assert_eq!(chunks.join().try_into_mut().expect("it has one owner").capacity(), declared);
        }
    }

    #[tokio::test]
    async fn a_small_body_costs_little() {
        let one_byte = reader().collect(&mut frames(&[1])).await.expect("it fits");
        let two_chunks = reader().collect(&mut frames(&[100, 100])).await.expect("it fits");
        assert_eq!((one_byte.charge.bytes(), two_chunks.charge.bytes()), (1, 512));
    }

    #[tokio::test]
    async fn oversized_bodies_are_rejected_with_or_without_a_declared_length() {
        let declared = reader().collect(&mut Full::new(Bytes::from(vec![0; 100_001]))).await;
        assert_eq!(declared.err(), Some(BodyError::TooLarge));
        assert_eq!(reader().collect(&mut frames(&[100_000, 1])).await.err(), Some(BodyError::TooLarge));
        assert!(reader().collect(&mut frames(&[100_000])).await.is_ok());
    }

    #[tokio::test]
    async fn an_exhausted_budget_rejects_bodies_until_a_request_completes() {
        let reader = reader();
        let held = reader.collect(&mut frames(&[100_000])).await.expect("the budget is free");
        assert_eq!(reader.collect(&mut frames(&[90_000])).await.err(), Some(BodyError::NoMemory));
        drop(held);
        assert_eq!(reader.memory.free_bytes(), 400_000);
        assert!(reader.collect(&mut frames(&[90_000])).await.is_ok());
    }

    #[tokio::test(start_paused = true)]
    async fn a_fast_body_reclaims_the_memory_of_a_slow_one() {
        let reader = reader();
        let half = futures::stream::iter([Ok::<_, Infallible>(Frame::data(Bytes::from(vec![7; 60_000])))]);
        let mut slow = StreamBody::new(half.chain(futures::stream::pending()));
        let mut collecting = Box::pin(reader.collect(&mut slow));
        assert!(futures::poll!(collecting.as_mut()).is_pending(), "the rest does not come");
        let taken = 400_000 - reader.memory.free_bytes();
        tokio::time::advance(SLOW_AFTER).await;
        let mut large = frames(&[100_000]);
        let quick = reader.collect(&mut large);
        let (slow, quick) = futures::join!(collecting, quick);
        assert!(taken > 400_000 - cost(100_000), "the budget does not fit both");
        assert_eq!((slow.err(), quick.is_ok()), (Some(BodyError::NoMemory), true));
    }

    #[tokio::test(start_paused = true)]
    async fn a_body_that_stalls_after_a_fast_start_is_rejected_after_30_seconds() {
        let reader =
            BodyReader::new(&HttpLimits::default(), &HttpTimeouts::default(), MemoryBudget::unbounded(), false);
        let start = futures::stream::iter([Ok::<_, Infallible>(Frame::data(Bytes::from(vec![7; 10 << 20])))]);
        let begun = Instant::now();
        let collected = reader.collect(&mut StreamBody::new(start.chain(futures::stream::pending()))).await;
        assert_eq!((collected.err(), begun.elapsed().as_secs()), (Some(BodyError::TooSlow), 30));
    }

    /// A body that declares `bytes`, and sends nothing.
    struct Silent(u64);

    impl Body for Silent {
        type Data = Bytes;
        type Error = Infallible;

        fn poll_frame(
            self: Pin<&mut Self>,
            _: &mut task::Context<'_>,
        ) -> Poll<Option<Result<Frame<Bytes>, Infallible>>> {
            Poll::Pending
        }

        fn size_hint(&self) -> SizeHint {
            SizeHint::with_exact(self.0)
        }
    }

    fn reader_of(holder: Holder) -> BodyReader {
        reader().of_client(holder, &ConnectionState::default())
    }

    #[tokio::test(start_paused = true)]
    async fn a_large_body_waits_for_memory_for_three_seconds_and_over_http2_needs_a_permit() {
        for (version, permits, seconds) in [(Version::HTTP_11, 0, 3), (Version::HTTP_2, 1, 3), (Version::HTTP_2, 0, 0)]
        {
            let reader = BodyReader { waits: Arc::new(Semaphore::new(permits)), ..reader_of(Holder::Anonymous) };
            let _others = reader.memory.charge(300_000).expect("it is free");
            let begun = Instant::now();
            let collected = reader.admit_and_collect(&mut Silent(100_000), version).await;
            assert_eq!((collected.err(), begun.elapsed().as_secs()), (Some(BodyError::NotAdmitted), seconds));
        }
    }

    #[tokio::test(start_paused = true)]
    async fn an_admission_lapses_after_a_second_and_a_claim_reserves_nothing() {
        for (holder, reserved) in [(Holder::User("alice".into()), cost(100_000)), (Holder::Claimed("alice".into()), 0)]
        {
            let reader = reader_of(holder);
            let mut body = Silent(100_000);
            let mut collecting = Box::pin(reader.admit_and_collect(&mut body, Version::HTTP_11));
            assert!(futures::poll!(&mut collecting).is_pending());
            assert_eq!(reader.memory.free_bytes(), 400_000 - reserved);
            assert!(tokio::time::timeout(2 * SLOW_AFTER, &mut collecting).await.is_err());
            assert_eq!(reader.memory.free_bytes(), 400_000);
        }
    }

    /// Sends 100,000 bytes in 5 s, and starts again after each rejection.
    #[allow(clippy::disallowed_methods, reason = "the time of its test is paused")]
    async fn upload_forever(reader: &BodyReader, delay: Duration, completed: &std::cell::Cell<u32>) {
        tokio::time::sleep(delay).await;
        loop {
            let chunks = futures::stream::iter(0..50).then(|_| async {
                tokio::time::sleep(Duration::from_millis(100)).await;
                Ok::<_, Infallible>(Frame::data(Bytes::from(vec![7; 2000])))
            });
            let collected = reader.collect(&mut StreamBody::new(Box::pin(chunks))).await;
            completed.set(completed.get() + u32::from(collected.is_ok()));
        }
    }

    #[tokio::test(start_paused = true)]
    async fn slow_uploads_that_exceed_the_budget_together_keep_completing() {
        let reader = BodyReader { memory: MemoryBudget::new(12 * cost(100_000)), ..reader() };
        let completed = std::cell::Cell::new(0);
        let clients = (0..30).map(|nth| upload_forever(&reader, Duration::from_millis(nth * 167), &completed));
        let _ = tokio::time::timeout(Duration::from_secs(100), futures::future::join_all(clients)).await;
        assert!(completed.get() >= 50, "{completed:?}");
    }

    #[tokio::test(start_paused = true)]
    #[allow(clippy::disallowed_methods, reason = "the time of this test is paused")]
    async fn a_body_is_rejected_only_below_the_minimum_rate() {
        let slow = HttpTimeouts { body_bytes_per_second_min: 1000, ..HttpTimeouts::default() };
        let reader = BodyReader::new(&HttpLimits::default(), &slow, MemoryBudget::unbounded(), false);
        let drip = |seconds: u64| {
            let chunks = futures::stream::unfold(0, move |sent| async move {
                tokio::time::sleep(Duration::from_secs(seconds)).await;
                (sent < 60).then(|| (Ok::<_, Infallible>(Frame::data(Bytes::from(vec![7; 1000]))), sent + 1))
            });
            StreamBody::new(Box::pin(chunks))
        };
        assert!(reader.collect(&mut drip(1)).await.is_ok());
        assert_eq!(reader.collect(&mut drip(2)).await.err(), Some(BodyError::TooSlow));
    }
}
