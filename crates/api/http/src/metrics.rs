//! The server's metrics.

anabranch_telemetry::declare_metrics! {
    counter requests(operation, code) = "anabranch_aws_requests_total", "completed requests, by operation and code";
    histogram request_seconds(operation) = "anabranch_aws_request_seconds",
        "time from the request headers to the response";
    gauge requests_in_flight = "anabranch_aws_requests_in_flight", "requests in flight";
    gauge connections_open = "anabranch_aws_connections_open", "open client connections, including gRPC";
    counter connections_rejected = "anabranch_aws_connections_refused_total",
        "connections closed at the limit of their number or memory";
    counter handshakes_failed = "anabranch_aws_tls_handshakes_failed_total", "TLS handshakes that failed or timed out";
    gauge certificate_expiry(port) = "anabranch_tls_certificate_expiry_timestamp_seconds",
        "earliest expiry in the certificate chain that a port presents";
}
