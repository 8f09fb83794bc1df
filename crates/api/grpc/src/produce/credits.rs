//! Credits limit what a client may send ahead, and so bound the memory of a Produce stream (D16).
//!
//! Client and server compute the same balance: granted minus sent.

use anabranch_proto::v1::ProduceCredits;

/// The credits of one stream. `free + spent + owed` always equals the limit.
#[derive(Debug)]
pub(super) struct Credits {
    records: Account,
    bytes: Account,
}

#[derive(Debug)]
struct Account {
    limit: u64,
    /// Granted and not spent. Negative after a batch that exceeds the limit.
    free: i128,
    /// Refunded and not granted again yet.
    owed: u64,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("a batch of {records} records and {bytes} bytes, with credits for {free_records} and {free_bytes}")]
pub(super) struct InsufficientCredits {
    records: u64,
    bytes: u64,
    free_records: i128,
    free_bytes: i128,
}

impl Credits {
    /// Starts with all credits owed, so that the first grant hands them out.
    pub fn new(records: u64, bytes: u64) -> Self {
        let account = |limit| Account { limit, free: 0, owed: limit };
        Credits { records: account(records), bytes: account(bytes) }
    }

    /// Spends the credits for a batch. A batch above the byte limit is allowed if no bytes are outstanding.
    pub fn spend(&mut self, records: u64, bytes: u64) -> Result<(), InsufficientCredits> {
        let fits = |account: &Account, cost: u64| i128::from(cost) <= account.free;
        let alone = self.bytes.free == i128::from(self.bytes.limit);
        if !fits(&self.records, records) || !(alone || fits(&self.bytes, bytes)) {
            let free_records = self.records.free;
            let free_bytes = self.bytes.free;
            return Err(InsufficientCredits { records, bytes, free_records, free_bytes });
        }
        self.records.free -= i128::from(records);
        self.bytes.free -= i128::from(bytes);
        Ok(())
    }

    /// Refunds records and bytes that have been freed.
    pub fn refund(&mut self, records: u64, bytes: u64) {
        self.records.owed += records;
        self.bytes.owed += bytes;
    }

    /// Whether there is something to grant.
    pub fn owes(&self) -> bool {
        self.records.owed > 0 || self.bytes.owed > 0
    }

    /// Grants all refunded credits, if there are any.
    pub fn grant(&mut self) -> Option<ProduceCredits> {
        if !self.owes() {
            return None;
        }
        let grant = |account: &mut Account| {
            let granted = std::mem::take(&mut account.owed);
            account.free += i128::from(granted);
            granted
        };
        Some(ProduceCredits { records: grant(&mut self.records), bytes: grant(&mut self.bytes) })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn granted(records: u64, bytes: u64) -> Credits {
        let mut credits = Credits::new(records, bytes);
        assert_eq!(credits.grant(), Some(ProduceCredits { records, bytes }));
        credits
    }

    #[test]
    fn nothing_may_be_sent_before_the_first_grant() {
        assert!(Credits::new(10, 100).spend(1, 0).is_err());
    }

    #[test]
    fn a_batch_needs_credits_of_both_kinds() {
        let mut credits = granted(10, 100);
        assert_eq!(credits.spend(4, 60), Ok(()));
        assert!(credits.spend(7, 1).is_err());
        let last_error = credits.spend(1, 41).expect_err("41 of 40 bytes");
        assert_eq!(last_error.to_string(), "a batch of 1 records and 41 bytes, with credits for 6 and 40");
        assert_eq!(credits.spend(6, 40), Ok(()));
    }

    #[test]
    fn a_batch_above_the_limit_passes_alone() {
        let mut credits = granted(10, 100);
        assert_eq!(credits.spend(1, 1_000), Ok(()));
        assert!(credits.spend(1, 0).is_err(), "it has to be paid off first");
        credits.refund(1, 1_000);
        assert_eq!(credits.grant(), Some(ProduceCredits { records: 1, bytes: 1_000 }));
        assert_eq!(credits.spend(1, 100), Ok(()));
        assert!(credits.spend(1, 1_000).is_err(), "not alone any more");
    }

    proptest! {
        #[test]
        fn outstanding_credits_never_exceed_the_limit_or_one_batch(
            batches in proptest::collection::vec((1u64..20, 0u64..300, any::<bool>()), 1..100)
        ) {
            let mut credits = granted(50, 200);
            let mut open: Vec<(u64, u64)> = Vec::new();
            for (records, bytes, results) in batches {
                if credits.spend(records, bytes).is_ok() {
                    open.push((records, bytes));
                }
                let total = open.iter().fold((0, 0), |sum, batch| (sum.0 + batch.0, sum.1 + batch.1));
                prop_assert!(total.0 <= 50);
                prop_assert!(total.1 <= 200 || open.iter().filter(|batch| batch.1 > 0).count() == 1, "{:?}", open);
                if results && !open.is_empty() {
                    let (records, bytes) = open.remove(0);
                    credits.refund(records, bytes);
                    prop_assert!(credits.grant().is_some());
                }
            }
        }
    }
}
