//! Bounds the commands that are proposed but not yet durable, across all groups of a node.
//!
//! When the log becomes full, the commands in flight must fit its reserved segments, because a group that waits for
//! space inside openraft can neither flush nor purge. The limit also bounds memory (D16).

use parking_lot::Mutex;
use std::sync::Arc;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// The overhead of a command's frame and of a batch that holds only this command.
const OVERHEAD_BYTES: usize = 128;
/// Log batches are padded to whole blocks.
const BLOCK_BYTES: usize = 4096;

/// The most log space that a command of `bytes` can use.
fn cost(bytes: usize) -> usize {
    (bytes + OVERHEAD_BYTES).next_multiple_of(BLOCK_BYTES)
}

/// The limit on bytes in flight, shared by all groups of a node. Clones share the limit.
#[derive(Debug, Clone)]
pub struct InFlight {
    left: Arc<Semaphore>,
    bytes_max: u32,
    /// Bytes of replicated entries admitted since the log became full.
    into_full_log_bytes: Arc<Mutex<u64>>,
}

/// One command's share of the in-flight limit. Released on drop.
#[derive(Debug, Clone)]
pub struct Admission {
    permit: Arc<OwnedSemaphorePermit>,
}

impl Admission {
    /// Releases what a command of `bytes` does not need. Does nothing if the admission has been cloned.
    pub(crate) fn shrunk_to(mut self, bytes: usize) -> Self {
        if let Some(permit) = Arc::get_mut(&mut self.permit) {
            let surplus = permit.num_permits().saturating_sub(cost(bytes));
            drop(permit.split(surplus));
        }
        self
    }
}

impl InFlight {
    /// The largest limit that fits a reserve of one segment of `segment_bytes`. It is a third of the segment, which
    /// leaves space for half as much again from followers and for unused segment tails.
    pub fn bytes_for_segments(segment_bytes: u64) -> u32 {
        u32::try_from(segment_bytes / 3).unwrap_or(u32::MAX)
    }

    /// Creates a limit of `bytes_max`. A larger command waits until nothing else is in flight.
    pub fn new(bytes_max: u32) -> Self {
        InFlight { left: Arc::new(Semaphore::new(bytes_max as usize)), bytes_max, into_full_log_bytes: Arc::default() }
    }

    /// Waits in FIFO order until a command of `bytes` fits. Cancel-safe.
    pub(crate) async fn admit(&self, bytes: usize) -> Admission {
        let wanted = u32::try_from(cost(bytes)).unwrap_or(u32::MAX).min(self.bytes_max);
        let permit = Arc::clone(&self.left).acquire_many_owned(wanted).await;
        Admission { permit: Arc::new(permit.expect("the semaphore is never closed")) }
    }

    /// Whether a follower with a full log accepts entries of `bytes`.
    ///
    /// Commands that free space are replicated like any other, so some entries must enter the reserve. Up to half the
    /// in-flight limit is admitted until the log has space again.
    pub(crate) fn admit_into_full_log(&self, bytes: usize) -> bool {
        let mut admitted = self.into_full_log_bytes.lock();
        let with_these = *admitted + cost(bytes) as u64;
        let fits = with_these <= u64::from(self.bytes_max / 2);
        if fits {
            *admitted = with_these;
        }
        fits
    }

    /// Resets the allowance of [`InFlight::admit_into_full_log`].
    pub(crate) fn log_has_space(&self) {
        *self.into_full_log_bytes.lock() = 0;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures::FutureExt;

    #[test]
    fn commands_wait_for_each_other_and_an_oversized_one_for_all() {
        let in_flight = InFlight::new(10_000);
        let small = in_flight.admit(1).now_or_never().expect("fits");
        let also = in_flight.admit(3_000).now_or_never().expect("it fits in addition to the first block");
        assert!(in_flight.admit(1).now_or_never().is_none(), "no whole block is left");
        let mut oversized = Box::pin(in_flight.admit(1 << 20));
        assert!(oversized.as_mut().now_or_never().is_none());
        drop((small, also));
        assert!(oversized.now_or_never().is_some());
    }

    #[test]
    fn shrinking_an_admission_releases_the_surplus() {
        let in_flight = InFlight::new(8_192);
        let wide = in_flight.admit(8_000).now_or_never().expect("fits");
        assert!(in_flight.admit(1).now_or_never().is_none());
        let _narrow = wide.shrunk_to(1);
        let _beside = in_flight.admit(1).now_or_never().expect("a block is left");
        assert!(in_flight.admit(1).now_or_never().is_none(), "each admission holds one block");
    }

    #[test]
    fn a_full_log_admits_half_the_in_flight_limit_until_it_has_space_again() {
        let in_flight = InFlight::new(16_384);
        assert!(in_flight.admit_into_full_log(1) && in_flight.admit_into_full_log(1), "a block each");
        assert!(!in_flight.admit_into_full_log(1), "a third one is more than half");
        in_flight.log_has_space();
        assert!(in_flight.admit_into_full_log(5_000));
        assert!(!in_flight.admit_into_full_log(1));
    }
}
