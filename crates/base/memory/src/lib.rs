//! Accounts for the memory and the other pools that a node's clients share, so that none can take the others' part.
//!
//! A [`Pool`] divides an amount among its holders. The [`MemoryBudget`] is the pool of requests and responses.

mod budget;
mod pool;

pub use budget::{
    BudgetExhausted, Charge, ClientWait, Grant, MemoryBudget, MemoryUse, Outflow, PAGE_BYTES_MIN, ReceiveBuffer,
    UNADMITTED_BYTES_MAX, UNCHARGED_BYTES_MAX, charge_ahead, response_cost,
};
pub use pool::{Pool, Share, leaves_room};
