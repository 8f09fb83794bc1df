"""The standard variables that select how spans reach the collector."""

import socket
import time

import clients
import pytest
from authorities import Authority
from cluster import wait_until
from otlp import Collector, MutualTls

PROTOCOLS = ["grpc", "http/protobuf"]
CALL = "Kinesis/ListStreams"


def _start(start_node, url, *arguments, **settings):
    """Starts a node and calls it once. A name without the prefix `OTEL_` is a setting of the exporter."""
    names = {name: name if name.startswith("OTEL_") else f"OTEL_EXPORTER_OTLP_{name}" for name in settings}
    variables = {names[name]: str(value) for name, value in settings.items()}
    node = start_node(*arguments, environment={"OTEL_EXPORTER_OTLP_ENDPOINT": url} | variables)
    clients.kinesis(node.api).list_streams()
    return node


def _complaints(capfd):
    return [line for line in capfd.readouterr().err.splitlines() if " WARN " in line or " ERROR " in line]


@pytest.mark.parametrize("protocol", PROTOCOLS)
def spans_are_exported_with_a_client_certificate_headers_and_compression(start_node, tmp_path, capfd, protocol):
    authority = Authority(tmp_path, "authority")
    server_files = authority.issue(tmp_path / "collector", "IP:127.0.0.1")
    certificate, key = authority.issue(tmp_path / "node")
    files = {"CERTIFICATE": authority.certificate, "CLIENT_CERTIFICATE": certificate, "CLIENT_KEY": key}
    with Collector(protocol, MutualTls(*server_files, authority.certificate)) as collector:
        _start(start_node, collector.url, PROTOCOL=protocol, HEADERS="x-team=a%20b", COMPRESSION="gzip", **files).stop()

    assert collector.named(CALL)
    assert collector.headers["x-team"] == "a b"
    # gRPC does not pass this header on.
    assert protocol == "grpc" or collector.headers["content-encoding"] == "gzip"
    assert _complaints(capfd) == []


def http_appends_the_path_for_traces_and_needs_no_trusted_certificates(start_node, tmp_path, monkeypatch):
    for name in ("SSL_CERT_FILE", "SSL_CERT_DIR"):
        monkeypatch.setenv(name, str(tmp_path / "missing"))
    with Collector("http/protobuf") as collector:
        _start(start_node, f"{collector.url}/otlp", PROTOCOL="http/protobuf").stop()
    assert collector.named(CALL)
    assert (collector.headers[":path"], collector.headers["content-type"]) == ("/otlp/v1/traces", "application/x-protobuf")


@pytest.mark.parametrize("protocol", PROTOCOLS)
def an_empty_variable_for_traces_does_not_hide_the_general_one(start_node, protocol):
    with Collector(protocol) as collector:
        _start(start_node, collector.url, PROTOCOL=protocol, HEADERS="x-team=a%2520b", TRACES_HEADERS="").stop()
    assert collector.headers["x-team"] == "a%20b"


def the_configured_endpoint_always_uses_grpc(start_node, capfd):
    with Collector() as configured, Collector("http/protobuf") as other:
        _start(start_node, other.url, "--otlp-endpoint", configured.url, PROTOCOL="http/protobuf").stop()
    assert (len(configured.named(CALL)), other.spans) == (1, [])
    [warning] = _complaints(capfd)
    assert "does not apply to otlp_endpoint; using grpc" in warning


class _SlowCollector(Collector):
    def accept(self, spans):
        time.sleep(3)
        super().accept(spans)


@pytest.mark.slow
def a_slow_collector_gets_the_whole_timeout(start_node, capfd):
    with _SlowCollector() as collector:
        node = _start(start_node, collector.url, TIMEOUT=60_000, OTEL_BSP_SCHEDULE_DELAY=10)
        wait_until(lambda: collector.named(CALL), "the span")
        node.stop()
    assert _complaints(capfd) == []


def an_export_to_a_silent_collector_ends_at_the_timeout(start_node, capfd):
    log = []
    with socket.create_server(("127.0.0.1", 0)) as silent:
        url = f"http://127.0.0.1:{silent.getsockname()[1]}"
        _start(start_node, url, PROTOCOL="http/protobuf", TIMEOUT="123\n", OTEL_BSP_SCHEDULE_DELAY=10)
        wait_until(lambda: log.extend(_complaints(capfd)) or log, "a failed export")
    assert "123ms" in log[0]


def an_invalid_client_certificate_gets_a_warning_and_the_node_starts(start_node, tmp_path, capfd):
    authority = Authority(tmp_path, "authority")
    (garbage := tmp_path / "garbage.pem").write_text("no certificate")
    files = {"CERTIFICATE": authority.certificate, "CLIENT_CERTIFICATE": garbage, "CLIENT_KEY": garbage}
    with Collector(tls=MutualTls(*authority.issue(tmp_path / "collector"), authority.certificate)) as collector:
        _start(start_node, collector.url, "--otlp-endpoint", collector.url, **files).stop()
    assert "OTEL_EXPORTER_OTLP_CLIENT_KEY cannot be used" in _complaints(capfd)[0]


@pytest.mark.parametrize(
    "variables",
    [
        {"OTEL_SDK_DISABLED": "true"},
        {"OTEL_TRACES_EXPORTER": "none"},
        {"OTEL_TRACES_SAMPLER": "ALWAYS_OFF"},
        {"OTEL_TRACES_SAMPLER": "traceidratio", "OTEL_TRACES_SAMPLER_ARG": "0\n"},
        {"PROTOCOL": "http/json"},
    ],
    ids="+".join,
)
def a_variable_switches_traces_off(start_node, capfd, variables):
    with Collector() as collector:
        _start(start_node, collector.url, **variables).stop()
    assert collector.spans == []
    assert len(_complaints(capfd)) == ("PROTOCOL" in variables)
