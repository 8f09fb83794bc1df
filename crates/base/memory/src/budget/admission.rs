//! Admits a large request before its body is read.
//!
//! Under overload, bodies that are charged only as they arrive fill their account together, and most fail halfway.

use super::{BudgetExhausted, Charge, MemoryBudget};
use crate::pool::Class;
use std::time::Duration;
use tokio::sync::Semaphore;
use tokio::time::timeout;

/// A body up to this length needs no admission. Larger ones leave room for it in their account.
pub const UNADMITTED_BYTES_MAX: usize = 64 << 10;
/// Below the 5 s after which the first clients give up on a call.
const WAIT_MAX: Duration = Duration::from_secs(3);

impl MemoryBudget {
    /// Waits until a request that will cost `bytes` may be read. Grow the charge as the body arrives. If that takes
    /// [`SLOW_AFTER`](anabranch_runtime::SLOW_AFTER), call [`Charge::lapse`]. Cancel-safe.
    ///
    /// The unread body of an HTTP/2 request fills the window of its connection, so it waits only with one of `waits`.
    ///
    /// # Errors
    /// [`BudgetExhausted`] if the request cannot wait, or has waited for too long.
    pub async fn admit(&self, bytes: usize, waits: Option<&Semaphore>) -> Result<Charge, BudgetExhausted> {
        let mut charge = self.open();
        if self.holder.is_claimed() {
            // Anyone can claim a user. So a claim reserves no memory, and at worst delays another one.
            let claims = &self.shared.claims;
            let mut gate = claims.open(self.clients(), None);
            let wait_max = if waits.is_some() { Duration::ZERO } else { WAIT_MAX };
            let _is_in_turn = timeout(wait_max, gate.grow_as(Class::Bulk, bytes.min(claims.capacity()))).await;
            charge.gate = Some(gate);
            return Ok(charge);
        }

        let class = charge.class_for(bytes);
        if charge.share.try_grow_as(class, bytes) {
            return Ok(charge);
        }
        let permit = waits.map(Semaphore::try_acquire).transpose();
        let may_wait = permit.is_ok() && bytes <= self.shared.pool.capacity();
        if may_wait && timeout(WAIT_MAX, charge.wait_for(class, bytes)).await.is_ok() {
            return Ok(charge);
        }
        Err(charge.reject())
    }
}

impl Charge {
    /// Ends an admission whose body is slow. It keeps the `bytes` for what has arrived.
    pub fn lapse(&mut self, bytes: usize) {
        self.shrink_to(bytes);
        self.gate = None;
    }
}
