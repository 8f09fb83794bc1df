"""A real Jaeger on free ports of loopback, and the manual's steps that fill it.

conda-forge's Jaeger is older than OTLP's receiver. The tests' collector therefore passes each span on in Zipkin's
format.
"""

import http.client
import json
import os
import shlex
import subprocess
from pathlib import Path
from typing import Any

import instrumented
import otlp
import programs
from cluster import Cluster, free_address, page, wait_until

PAGE = "operations/traces.md"
_KINDS = {otlp.SERVER: "SERVER", otlp.CLIENT: "CLIENT", otlp.PRODUCER: "PRODUCER", otlp.CONSUMER: "CONSUMER"}
# Each listens on all interfaces by default.
_LISTENERS = [
    "admin.http.host-port",
    "collector.grpc-server.host-port",
    "collector.http-server.host-port",
    "collector.zipkin.host-port",
    "http-server.host-port",
    "query.grpc-server.host-port",
    "query.http-server.host-port",
]
_UDP_LISTENERS = [f"processor.{name}.server-host-port" for name in ("jaeger-binary", "jaeger-compact", "zipkin-compact")]


def _as_zipkin(span: otlp.Span) -> dict[str, object]:
    failure = {} if span.error is None else {"error": span.error}
    fields = {
        "traceId": span.trace,
        "id": span.id,
        "parentId": span.parent,
        "name": span.name,
        "kind": _KINDS.get(span.kind),
        "timestamp": span.start // 1000,
        "duration": max((span.end - span.start) // 1000, 1),
        "localEndpoint": {"serviceName": span.resource["service.name"]},
        "tags": {name: str(value) for name, value in (span.resource | span.attributes | failure).items()},
    }
    return {name: value for name, value in fields.items() if value}


class Jaeger(otlp.Collector):
    """`url` accepts OTLP, and `ui` serves the pages and the queries."""

    def __init__(self) -> None:
        addresses = {name: free_address() for name in _LISTENERS} | dict.fromkeys(_UDP_LISTENERS, "127.0.0.1:0")
        addresses["reporter.grpc.host-port"] = addresses["collector.grpc-server.host-port"]
        self._zipkin = addresses["collector.zipkin.host-port"]
        self._admin = f"http://{addresses['admin.http.host-port']}"
        self.ui = f"http://{addresses['query.http-server.host-port']}"

        flags = [f"--{name}={address}" for name, address in addresses.items()]
        # Jaeger would send traces of its own queries to the default port of an agent.
        variables = os.environ | {"JAEGER_DISABLED": "true"}
        self.process = subprocess.Popen([programs.jaeger(), "--log-level=warn", *flags], env=variables)
        super().__init__()

    def __exit__(self, *_: object) -> None:
        super().__exit__()
        self.process.kill()
        self.process.wait()

    def wait_ready(self) -> None:
        wait_until(lambda: page(self._admin, "/"), "Jaeger")

    def accept(self, spans: list[otlp.Span]) -> None:
        connection = http.client.HTTPConnection(self._zipkin)
        body = json.dumps([_as_zipkin(span) for span in spans])
        connection.request("POST", "/api/v2/spans", body, {"Content-Type": "application/json"})
        response = connection.getresponse()
        assert response.status == http.HTTPStatus.ACCEPTED, response.read()
        connection.close()
        super().accept(spans)

    def traces(self, service: str) -> list[dict[str, Any]]:
        """The service's traces, once Jaeger has stored every span of them that it has accepted."""

        def complete() -> list[dict[str, Any]] | None:
            traces = json.loads(page(self.ui, f"/api/traces?service={service}") or "{}").get("data") or []
            ids = {trace["traceID"].zfill(32) for trace in traces}
            accepted = sum(span.trace in ids for span in self.spans)
            return traces if sum(len(trace["spans"]) for trace in traces) == accepted else None

        return wait_until(complete, f"the traces of {service}")


def trace_a_forwarded_put(jaeger: Jaeger, folder: Path) -> None:
    """Follows the steps of the page, through a node that does not lead the shard. It stops the nodes afterwards."""
    jaeger.wait_ready()
    [start] = [block for block in instrumented.code_blocks(PAGE, "sh") if block.startswith("anabranch dev")]
    options = shlex.split(start.replace("http://127.0.0.1:4317", jaeger.url))
    assert options[:5] == ["anabranch", "dev", "--nodes", "3", "--ephemeral"]
    program = folder / "shop.py"
    program.write_text(instrumented.code_blocks(PAGE, "python")[0])

    cluster = Cluster(folder / "cluster", groups=1)
    try:
        cluster.start_parent(3, *options[5:]).wait_settled()
        [group] = set(cluster.shard_groups("orders").values())
        follower = next(member for member in cluster.running() if member is not cluster.leader(group))
        programs.run(*instrumented.command(PAGE, program), env=instrumented.environment(follower.api, jaeger.url))
        cluster.stop_parent()
    finally:
        cluster.end()
