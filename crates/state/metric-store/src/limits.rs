//! The limits of one node's store.
//!
//! A series takes at most 8 KiB for its points, and a client's metric at most 5 KiB more for its names. A table that
//! would exceed its memory keeps fewer points of each series, so the three tables take about 64 MiB at most.

/// How long points are kept. A series also has at most this many points.
pub const RETENTION_MINUTES: u32 = 180;
/// A full table evicts the series that have received nothing for this long.
pub const IDLE_MINUTES: u32 = 15;
/// Series in each of the three tables: clients, streams and shards.
pub const SERIES_MAX: usize = 5_000;
/// The memory of the table of client metrics.
pub const CLIENT_TABLE_BYTES: usize = 32 << 20;
/// The memory of the table of streams, and of that of shards.
pub const KINESIS_TABLE_BYTES: usize = 16 << 20;
/// The memory of all three tables.
pub const MEMORY_BYTES: usize = CLIENT_TABLE_BYTES + 2 * KINESIS_TABLE_BYTES;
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
