//! The CloudWatch and STS wire protocols, as far as Kinesis clients and dashboards need them.
//!
//! The crate decodes and validates requests and renders responses. The gateway authorizes calls, and
//! `anabranch-metric-store` keeps the metrics. Requests in the query, JSON and CBOR protocols all become one value tree,
//! so each operation is written once.
//!
//! Start with `cloudwatch.rs`.

mod cloudwatch;
mod fault;
mod input;
mod protocol;
mod sts;
#[cfg(test)]
mod tests;
mod value;

pub use cloudwatch::CloudWatchService;
pub use sts::StsService;
