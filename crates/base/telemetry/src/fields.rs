//! The field names that spans and events share.
//!
//! Used as `info_span!("put_records", { fields::STREAM } = %stream)`. A field that is not listed here belongs to a
//! single event.

/// A stream's name.
pub const STREAM: &str = "stream";
/// A shard's id, as AWS prints it.
pub const SHARD: &str = "shard";
/// A replication group's number; 0 is the catalog's.
pub const GROUP: &str = "group";
/// A replica's id.
pub const REPLICA: &str = "replica";
/// A node's number.
pub const NODE: &str = "node";
/// A consensus term.
pub const TERM: &str = "term";
/// An index in a group's log.
pub const INDEX: &str = "index";
/// The id of one client call, as the client sees it in `x-amzn-RequestId`.
pub const REQUEST_ID: &str = "request_id";
/// The operation's name in the AWS API, such as `PutRecords`.
pub const OPERATION: &str = "operation";
/// A registered consumer's name.
pub const CONSUMER: &str = "consumer";
/// The client's address.
pub const PEER: &str = "peer";
/// The kind of an exported span. Declare it as empty, and [`crate::continue_trace`] sets it.
pub const SPAN_KIND: &str = "otel.kind";
/// A number of records.
pub const RECORDS: &str = "records";
/// A number of bytes.
pub const BYTES: &str = "bytes";
/// The target of the audit log.
pub const AUDIT_TARGET: &str = "anabranch_audit";
/// The name of the audit events that the rate limit never suppresses.
pub const AUDIT_CHANGE: &str = "audited change";
