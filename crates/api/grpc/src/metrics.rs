//! The metrics of the gRPC API.

use metrics::{counter, gauge, histogram};
use std::time::Duration;
use tonic::Code;

/// Records a finished call. For a stream, `elapsed` is its whole lifetime.
pub(crate) fn call_ended(method: &'static str, code: Code, elapsed: Duration) {
    counter!("anabranch_grpc_calls_total", "method" => method, "code" => code_name(code)).increment(1);
    histogram!("anabranch_grpc_call_seconds", "method" => method).record(elapsed.as_secs_f64());
}

/// The code's name in the gRPC specification.
fn code_name(code: Code) -> &'static str {
    match code {
        Code::Ok => "OK",
        Code::Cancelled => "CANCELLED",
        Code::Unknown => "UNKNOWN",
        Code::InvalidArgument => "INVALID_ARGUMENT",
        Code::DeadlineExceeded => "DEADLINE_EXCEEDED",
        Code::NotFound => "NOT_FOUND",
        Code::AlreadyExists => "ALREADY_EXISTS",
        Code::PermissionDenied => "PERMISSION_DENIED",
        Code::ResourceExhausted => "RESOURCE_EXHAUSTED",
        Code::FailedPrecondition => "FAILED_PRECONDITION",
        Code::Aborted => "ABORTED",
        Code::OutOfRange => "OUT_OF_RANGE",
        Code::Unimplemented => "UNIMPLEMENTED",
        Code::Internal => "INTERNAL",
        Code::Unavailable => "UNAVAILABLE",
        Code::DataLoss => "DATA_LOSS",
        Code::Unauthenticated => "UNAUTHENTICATED",
    }
}

/// Adds one to the gauge of open calls until it is dropped.
#[derive(Debug)]
pub(crate) struct OpenCallGuard(());

impl OpenCallGuard {
    pub fn call() -> Self {
        gauge!("anabranch_grpc_calls_open").increment(1.0);
        OpenCallGuard(())
    }
}

impl Drop for OpenCallGuard {
    fn drop(&mut self) {
        gauge!("anabranch_grpc_calls_open").decrement(1.0);
    }
}
