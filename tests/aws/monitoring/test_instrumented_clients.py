"""Clients with OpenTelemetry's own instrumentation, as the manual prints them."""

import json
import shutil
import subprocess
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from threading import Event

import clients
import grpc
import instrumented
import programs
import pytest
from cluster import PATIENCE_SECONDS, free_address
from jaeger import Jaeger, trace_a_forwarded_put
from otlp import Collector

pytestmark = [pytest.mark.slow]

GUIDE = "operations/traces.md"
PEER_PUT = "anabranch.peer.v1.StorageCalls/Put"


@pytest.fixture
def collector():
    with Collector() as collector:
        yield collector


@pytest.fixture
def traced_node(collector, start_node):
    return start_node("--stream", "orders:1", "--otlp-endpoint", collector.url)


def jaeger_returns_one_trace_from_the_application_to_the_sync_of_the_log(tmp_path):
    with Jaeger() as jaeger:
        trace_a_forwarded_put(jaeger, tmp_path)
        [trace] = jaeger.traces("shop")
        assert [other["traceID"] for other in jaeger.traces("anabranch")] == [trace["traceID"]]

    spans = {span["spanID"]: span for span in trace["spans"]}
    path = [span for span in spans.values() if span["operationName"] == "log.sync"]
    while references := path[0]["references"]:
        path.insert(0, spans[references[0]["spanID"]])
    assert [(trace["processes"][span["processID"]]["serviceName"], span["operationName"]) for span in path] == [
        ("shop", "checkout"),
        ("shop", "Kinesis.PutRecord"),
        ("anabranch", "Kinesis/PutRecord"),
        ("anabranch", "gateway.put"),
        ("anabranch", PEER_PUT),
        ("anabranch", PEER_PUT),
        ("anabranch", "storage.put"),
        ("anabranch", "group.propose"),
        ("anabranch", "log.sync"),
    ]


def _bill(folder, variables, orders):
    """Runs the guide's consumer until it has printed `orders` lines, and stops it while it is idle."""
    program = folder / "billing.py"
    program.write_text(instrumented.code_blocks(GUIDE, "python")[2])
    pipes = {"stdout": subprocess.PIPE, "stderr": subprocess.PIPE, "text": True}
    with subprocess.Popen(instrumented.command(GUIDE, program), env=variables, **pipes) as worker, ThreadPoolExecutor() as pool:
        try:
            items = pool.submit(lambda: [worker.stdout.readline().strip() for _ in range(orders)]).result(PATIENCE_SECONDS)
            worker.terminate()
            _, log = worker.communicate(timeout=PATIENCE_SECONDS)
        finally:
            worker.kill()
    assert worker.returncode == 0, log
    return items, log


def a_payload_carries_each_orders_trace_from_the_producer_to_the_worker(traced_node, collector, tmp_path):
    variables = instrumented.environment(traced_node.api, collector.url)
    program = tmp_path / "checkout.py"
    program.write_text(instrumented.code_blocks(GUIDE, "python")[1])
    assert programs.run(*instrumented.command(GUIDE, program), env=variables).stderr == ""
    clients.kinesis(traced_node.api).put_record(StreamName="orders", PartitionKey="ann", Data=json.dumps({"item": "plums"}))
    assert _bill(tmp_path, variables, 3) == (["apples", "pears", "plums"], "")
    traced_node.stop()

    sent = collector.named("send orders")
    processed = collector.named("process orders")
    assert [span.resource["service.name"] for span in sent] == ["checkout"] * 2
    assert [span.parent for span in processed] == [*(span.id for span in sent), ""]
    assert len({span.trace for span in processed}) == 3
    for method in ("Records/Produce", "ConsumerGroups/Consume"):
        [served] = collector.named(f"anabranch.v1.{method}")
        assert collector.ancestry(served)[-1].name == f"/anabranch.v1.{method}"


class _SilentNode(grpc.GenericRpcHandler):
    """Accepts Consume and sends nothing, like a proxy in front of a frozen node."""

    def service(self, details):
        if details.method.endswith("/Consume"):
            return grpc.unary_stream_rpc_method_handler(self._consume)
        return grpc.unary_unary_rpc_method_handler(lambda _, context: context.abort(grpc.StatusCode.UNAVAILABLE, "frozen"))

    def _consume(self, _, context):
        ended = Event()
        context.add_callback(ended.set)
        ended.wait(PATIENCE_SECONDS)
        return iter(())


def an_instrumented_python_worker_leaves_a_silent_call_for_the_next_endpoint(traced_node, collector, tmp_path):
    clients.kinesis(traced_node.api).put_record(StreamName="orders", PartitionKey="ann", Data=json.dumps({"item": "plums"}))
    silent = grpc.server(ThreadPoolExecutor(4), [_SilentNode()])
    silent.add_insecure_port(address := free_address())
    silent.start()
    try:
        variables = instrumented.environment(f"http://{address},{traced_node.api}", collector.url)
        items, log = _bill(tmp_path, variables, 1)
    finally:
        silent.stop(0)
    assert items == ["plums"]
    assert f"joining again: http://{address}: UNAVAILABLE: the node's heartbeat is late" in log
    assert "Traceback" not in log


def the_calls_of_the_go_library_continue_in_the_node(traced_node, collector):
    go = shutil.which("go") or pytest.skip("go is missing: install it, and put it on the PATH")
    folder = Path(__file__).with_name("instrumented_go")
    [snippet] = instrumented.code_blocks(GUIDE, "go")
    assert "".join(snippet.split()) in "".join((folder / "main.go").read_text().split())

    variables = instrumented.environment(traced_node.api, collector.url)
    lines = programs.run(go, "run", "-buildvcs=false", ".", "orders", cwd=folder, env=variables).stdout.splitlines()
    traced_node.stop()
    for method in ("Records/Produce", "ConsumerGroups/Consume", "ConsumerGroups/Checkpoint"):
        served = collector.named(f"anabranch.v1.{method}")[0]
        assert f"{served.name} {served.parent}" in lines
