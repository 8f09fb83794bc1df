//! Sizes the responses to reads. They get shorter as their account fills, so that few are rejected.

use super::{BudgetExhausted, Charge, MemoryBudget, RESERVE_DIVISOR};
use crate::pool::{PressureKind, room};

/// The cost of one response byte, as a fraction. The API frontend encodes records as base64 before it drops them.
const RESPONSE_COST: (usize, usize) = (3, 2);
/// Pages may use the reserve while their account is below the budget divided by this.
const LIGHT_DIVISOR: usize = 32;
/// A shorter page counts as pressure, because a client that polls once a second gets less than its shard's limit.
const FULL_PAGE_BYTES: usize = 2 << 20;
/// A page from another node may always cost the allowance divided by this, because most expected pages arrive nearly
/// empty. By default that is half a MiB, which is what a shard returns in one of its five calls per second.
const REMOTE_PAGE_DIVISOR: usize = 96;
/// In a shortage, a batch gets the allowance divided by this.
const BATCH_DIVISOR: usize = 256;
/// The batches of the readers that catch up share the allowance divided by this. A slow client holds two batches of
/// each shard, and base64 adds a third, so together they hold about a third of the account's limit.
const BACKLOG_DIVISOR: usize = 6;
/// The smallest size limit of a streaming read's batch.
pub const BATCH_BYTES_MIN: u64 = 16 << 10;

/// The charge for a response of `bytes`.
pub fn response_cost(bytes: usize) -> usize {
    bytes.div_ceil(RESPONSE_COST.1).saturating_mul(RESPONSE_COST.0)
}

fn bytes_for(cost: usize) -> usize {
    cost / RESPONSE_COST.0 * RESPONSE_COST.1
}

/// An account and its budget at one moment.
#[derive(Clone, Copy)]
struct Standing {
    held: usize,
    free: usize,
    capacity: usize,
}

impl Standing {
    fn allowance(self) -> usize {
        room(self.held, self.free)
    }

    /// Whether the account has used two thirds of its limit.
    fn is_short(self) -> bool {
        self.held / 2 > self.allowance()
    }

    /// The most that a new page may cost.
    fn page_cost_max(self) -> usize {
        // Half of the allowance, and a smaller part as the account fills. Many readers then leave room for a page to be
        // charged again when it is encoded.
        let allowance = self.allowance() as u128;
        let part = (allowance * allowance).checked_div(2 * (allowance + self.held as u128)).unwrap_or(0);

        let outside_reserve = self.free.saturating_sub(self.capacity / RESERVE_DIVISOR) / 2;
        let while_light = (self.capacity / LIGHT_DIVISOR).saturating_sub(self.held);
        outside_reserve.max(while_light).min(part as usize)
    }
}

impl MemoryBudget {
    fn standing(&self) -> Standing {
        let pool = &self.shared.pool;
        let capacity = pool.capacity();
        pool.inspect(|accounts| Standing { held: accounts.held_by(&self.holder), free: accounts.free(), capacity })
    }

    /// What the holder may still take.
    pub(super) fn allowance(&self) -> usize {
        self.standing().allowance()
    }

    /// Whether the holder should give up what it has read ahead.
    pub fn is_short(&self) -> bool {
        self.standing().is_short()
    }

    /// The size limit of a streaming read's next batch, which is at most `wanted`.
    ///
    /// A client that reads slowly but steadily keeps a few batches for each shard, so these shrink before pages.
    pub fn batch_bytes(&self, wanted: u64) -> u64 {
        let standing = self.standing();
        let bytes_max = if standing.is_short() {
            standing.allowance() / BATCH_DIVISOR
        } else {
            bytes_for(standing.page_cost_max())
        };
        wanted.min((bytes_max as u64).max(BATCH_BYTES_MIN))
    }

    /// The size limit of a batch while the node has this many `readers` that are behind the tip.
    ///
    /// Readers that start together all find the account empty, so their number must limit them. Readers that start one
    /// by one each find too small a number, so what the earlier ones hold must limit them too.
    pub fn backlog_batch_bytes(&self, readers: usize) -> u64 {
        let share = self.standing().allowance() / BACKLOG_DIVISOR / readers.max(1);
        (share as u64).max(BATCH_BYTES_MIN)
    }

    /// Chooses the size limit for a response from another node. It is `wanted`, reduced if the holder has or expects
    /// much, but not below `minimum`.
    ///
    /// Nothing is charged, because the response may never arrive. Charge its bytes as they do.
    ///
    /// # Errors
    /// [`BudgetExhausted`] if even `minimum` does not fit now.
    pub fn expect_response(&self, wanted: usize, minimum: usize) -> Result<ExpectedResponse, BudgetExhausted> {
        // Released immediately. A failed charge starts reclaiming memory from slow clients.
        drop(self.charge(response_cost(wanted.min(minimum)))?);
        let now = self.standing();

        let mut by_holder = self.shared.expected.lock();
        let expected = by_holder.entry(self.holder.clone()).or_default();
        let later = Standing { held: now.held + *expected, free: now.free.saturating_sub(*expected), ..now };
        let cost_max = later.page_cost_max().max(now.page_cost_max().min(now.allowance() / REMOTE_PAGE_DIVISOR));
        let bytes = wanted.min(minimum.max(bytes_for(cost_max)));
        *expected += response_cost(bytes);
        Ok(ExpectedResponse { budget: self.clone(), bytes, is_reduced: bytes < wanted })
    }

    fn note_page_cut_at(&self, bytes: usize) {
        if bytes < FULL_PAGE_BYTES {
            self.shared.pool.note(PressureKind::Shortened);
        }
    }
}

impl Charge {
    /// Adds the cost of `bytes` for a page that already holds `held` bytes, in this charge or in others. Only the
    /// account's limit applies to its first bytes.
    ///
    /// # Errors
    /// [`BudgetExhausted`] if the page must end here.
    pub fn grow_response(&mut self, bytes: usize, held: usize) -> Result<(), BudgetExhausted> {
        let total = self.bytes() + response_cost(bytes);
        if held == 0 {
            return self.grow_to(total);
        }

        let now = self.budget.standing();
        let own = response_cost(held).min(now.held);
        let before = Standing { held: now.held - own, free: now.free + own, ..now };
        if response_cost(held + bytes) <= before.page_cost_max() && self.share.try_grow_to(total) {
            return Ok(());
        }
        self.budget.note_page_cut_at(held);
        Err(BudgetExhausted)
    }
}

/// A response expected from another node. It counts against its holder's other responses until this is dropped.
#[derive(Debug)]
pub struct ExpectedResponse {
    budget: MemoryBudget,
    bytes: usize,
    is_reduced: bool,
}

impl ExpectedResponse {
    /// Its size limit.
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// Reports that the response ends before the newest record.
    pub fn note_cut(&self) {
        if self.is_reduced {
            self.budget.note_page_cut_at(self.bytes);
        }
    }
}

impl Drop for ExpectedResponse {
    fn drop(&mut self) {
        let mut by_holder = self.budget.shared.expected.lock();
        // An empty response may outlast its holder's entry.
        if let Some(expected) = by_holder.get_mut(&self.budget.holder) {
            *expected -= response_cost(self.bytes);
            if *expected == 0 {
                by_holder.remove(&self.budget.holder);
            }
        }
    }
}
