//! One node's CloudWatch metrics: a statistic set per series and minute, in bounded memory.
//!
//! The crate does no I/O and reads no clock. It knows no wire protocol of clients. A cluster-wide read sends one
//! [`Query`] to the store of every node and merges the results with [`Reply::merge`].
//!
//! Start with `store.rs`.

mod kinesis;
pub mod limits;
mod metric;
mod prometheus;
mod query;
mod rank;
mod store;
mod table;
#[cfg(test)]
mod tests;

pub use kinesis::{KinesisMetric, Scope, Source};
pub use metric::{Datum, InvalidMetric, Metric, Minute, Statistics, Unit};
pub use query::{Filter, Points, Query, Reply, Selection, Undecodable, decode, encode};
pub use store::{Exists, MetricStore, TooManySeries};
