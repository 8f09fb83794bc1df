//! Shares the memory for reads in flight, so that a burst on one table does not hold up the others.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};

use anabranch_memory::{BudgetExhausted, Charge, MemoryBudget};
use anabranch_table::Query;
use anabranch_table::limits::MAX_OPERATION_BYTES;
use parking_lot::Mutex;

/// The memory that reads in flight may reserve for their items. Further reads wait, so they cannot crowd out puts.
const BYTES_MAX: usize = 16 << 20;
/// The share of one table, and that of all reads with a filter, which can be slow. The largest read just fits.
const SHARE_BYTES: usize = 2 * MAX_OPERATION_BYTES;

pub(crate) struct ReadMemory {
    all: MemoryBudget,
    filtered: MemoryBudget,
    tables: Mutex<BTreeMap<String, Weak<MemoryBudget>>>,
}

pub(crate) struct Reservation {
    _charges: (Charge, Option<Charge>, Charge),
    _table: Arc<MemoryBudget>,
}

impl ReadMemory {
    pub fn new() -> Self {
        let all = MemoryBudget::new(BYTES_MAX);
        let filtered = MemoryBudget::new(SHARE_BYTES);
        ReadMemory { all, filtered, tables: Mutex::default() }
    }

    /// Waits until `bytes` are free in each share of `query`.
    pub async fn reserve(&self, query: &Query, bytes: usize) -> Result<Reservation, BudgetExhausted> {
        let table = self.share_of(query.first_table());
        let own = table.charge_when_free(bytes).await?;
        let filtered = if query.has_filter() { Some(self.filtered.charge_when_free(bytes).await?) } else { None };
        Ok(Reservation { _charges: (own, filtered, self.all.charge_when_free(bytes).await?), _table: table })
    }

    fn share_of(&self, table: &str) -> Arc<MemoryBudget> {
        let mut tables = self.tables.lock();
        tables.get(table).and_then(Weak::upgrade).unwrap_or_else(|| {
            let share = Arc::new(MemoryBudget::new(SHARE_BYTES));
            tables.retain(|_, other| other.strong_count() > 0);
            tables.insert(table.to_owned(), Arc::downgrade(&share));
            share
        })
    }
}
