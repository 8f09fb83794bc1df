//! The service behind the DynamoDB frontend.

use crate::{ApiError, RequestContext};
use anabranch_table::{Command, Query, Response, TableError};
use futures::future::BoxFuture;

/// The result of a table operation. The outer error is about access or the cluster, the inner one about the tables.
pub type TableResult = Result<Result<Response, TableError>, ApiError>;

/// Replicated, linearizable tables. Both methods authorize the caller first.
pub trait TableService: Send + Sync + 'static {
    /// Applies a command at most once, and returns when it is durable on a majority.
    fn execute<'a>(&'a self, context: &'a RequestContext, command: Command) -> BoxFuture<'a, TableResult>;

    /// Evaluates a query that sees every command acknowledged before it.
    fn query<'a>(&'a self, context: &'a RequestContext, query: Query) -> BoxFuture<'a, TableResult>;
}
