//! The limits of one node's store.
//!
//! A series takes at most 8 KiB for its points, and a client's metric at most 5 KiB more for its names. A table that
//! would exceed its memory keeps fewer points of each series, so the three tables take about [`memory_bytes`].

/// How long points are kept. A series also has at most this many points.
pub const RETENTION_MINUTES: u32 = 180;
/// A full table evicts the series that have received nothing for this long.
pub const IDLE_MINUTES: u32 = 15;
/// Series in the table of clients, and in that of shards.
pub const SERIES_MAX: usize = 5_000;
/// The memory of the table of client metrics.
pub const CLIENT_TABLE_BYTES: usize = 32 << 20;
/// The memory of the table of shards, and the least of that of streams.
pub const KINESIS_TABLE_BYTES: usize = 16 << 20;
/// Series of streams per [`KINESIS_TABLE_BYTES`]: 1,000 streams with all their 20 series, and a consumer's 6 each.
pub const STREAM_SERIES: usize = 25_000;
/// The table of streams grows once the node's budget exceeds its default of 384 MiB.
const BUDGET_DIVISOR: u64 = 24;
/// Dimensions of a metric. Source: AWS API model.
pub const DIMENSIONS_MAX: usize = 30;
/// Characters of a namespace, metric name or dimension name. Source: AWS API model.
pub const NAME_CHARACTERS_MAX: usize = 255;
/// Characters of a dimension value. Source: AWS API model.
pub const VALUE_CHARACTERS_MAX: usize = 1_024;
/// Bytes of a metric's namespace, name and dimensions together.
pub const METRIC_BYTES_MAX: usize = 2_048;
/// Metrics on one page of a listing. Source: AWS ListMetrics API reference.
pub const PAGE_METRICS_MAX: usize = 500;
/// Bytes of Prometheus samples per table, so that clients cannot make `/metrics` too large to serve.
pub const EXPORT_BYTES_MAX: usize = 2 << 20;

pub(crate) fn stream_table_bytes(budget_bytes: u64) -> usize {
    KINESIS_TABLE_BYTES.max((budget_bytes / BUDGET_DIVISOR) as usize)
}

/// The memory of all three tables on a node with this budget.
pub fn memory_bytes(budget_bytes: u64) -> u64 {
    (CLIENT_TABLE_BYTES + KINESIS_TABLE_BYTES + stream_table_bytes(budget_bytes)) as u64
}
