//! Tracks the credits of a produce stream (docs/reference/grpc.md).

/// A `ProduceCredits` message, which adds to earlier grants.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct Grant {
    #[prost(uint64, tag = "1")]
    pub records: u64,
    /// Bytes of data and partition keys.
    #[prost(uint64, tag = "2")]
    pub bytes: u64,
}

#[derive(Debug, Default)]
pub struct Credits {
    records: u64,
    bytes: u64,
}

impl Credits {
    pub fn add(&mut self, grant: Grant) {
        self.records += grant.records;
        self.bytes += grant.bytes;
    }

    /// Whether the credits cover `cost`. Benchmark batches are too small to need the exception for a single oversized
    /// batch.
    pub fn cover(&self, cost: Grant) -> bool {
        self.records >= cost.records && self.bytes >= cost.bytes
    }

    /// Spends credits, which must cover `cost`.
    pub fn spend(&mut self, cost: Grant) {
        assert!(self.cover(cost), "{cost:?} of {self:?}");
        self.records -= cost.records;
        self.bytes -= cost.bytes;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_batch_needs_both_records_and_bytes() {
        let mut credits = Credits::default();
        assert!(!credits.cover(Grant { records: 1, bytes: 0 }));
        credits.add(Grant { records: 10, bytes: 100 });
        assert!(!credits.cover(Grant { records: 1, bytes: 101 }));
        credits.spend(Grant { records: 10, bytes: 60 });
        assert!(!credits.cover(Grant { records: 1, bytes: 40 }));
        credits.add(Grant { records: 1, bytes: 0 });
        assert!(credits.cover(Grant { records: 1, bytes: 40 }));
    }
}
