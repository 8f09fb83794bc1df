//! How a request to an AWS service appears in traces.

use crate::service::{OperationInfo, Service};
use anabranch_telemetry::{RpcSystem, Traffic, record_rpc};
use std::net::IpAddr;
use tracing::Span;

/// The other services get lease renewals, metrics, credential refreshes and the console's polls.
pub(crate) fn traffic(service: &dyn Service, operation: OperationInfo) -> Traffic {
    if service.signing_name() == "kinesis" && operation != OperationInfo::UNKNOWN {
        Traffic::Application
    } else {
        Traffic::Routine
    }
}

/// Names the request's span, for example `Kinesis/PutRecord`.
pub(crate) fn name_span(span: &Span, service: &dyn Service, operation: OperationInfo, client: Option<IpAddr>) {
    let method = || {
        let service_id = match service.signing_name() {
            "kinesis" => "Kinesis",
            "dynamodb" => "DynamoDB",
            "monitoring" => "CloudWatch",
            "sts" => "STS",
            "console" => "Console",
            other => other,
        };
        let name = operation.name.trim_start_matches("Console.");
        (operation != OperationInfo::UNKNOWN).then(|| format!("{service_id}/{name}"))
    };
    record_rpc(span, RpcSystem::Aws, method, client);
}
