//! The metrics of the gRPC API.

use std::time::Duration;
use tonic::Code;

anabranch_telemetry::declare_metrics! {
    counter calls(method, code) = "anabranch_grpc_calls_total", "completed gRPC calls, by method and code";
    histogram call_seconds(method) = "anabranch_grpc_call_seconds", "duration of gRPC calls";
    gauge calls_open = "anabranch_grpc_calls_open", "gRPC calls in flight";
}

/// Records a finished call. For a stream, `elapsed` is its whole lifetime.
pub(crate) fn call_ended(method: &'static str, code: Code, elapsed: Duration) {
    calls(method, code_name(code)).increment(1);
    call_seconds(method).record(elapsed);
}

/// The code's name in the gRPC specification.
pub(crate) fn code_name(code: Code) -> &'static str {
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
