"""Traces, as a collector in this process receives them over OTLP/gRPC."""

import importlib
import secrets
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass

import clients
import grpc
import grpc_stubs  # noqa: F401 (generates the modules below)
import pytest
import syncs
import tiered
from cluster import Cluster
from google.protobuf.empty_pb2 import Empty
from google.protobuf.unknown_fields import UnknownFieldSet
from queue_client import Queue

records = importlib.import_module("anabranch.v1.records_pb2")
records_rpc = importlib.import_module("anabranch.v1.records_pb2_grpc")

# Values of SpanKind and StatusCode. They and the field numbers below are from OpenTelemetry's trace.proto.
SERVER, CLIENT = 2, 3
ERROR = 2
CALLER_SPAN = "00f067aa0ba902b7"
STREAM = "traced"
STAGES = ["log.sync", "group.replicate", "group.apply"]


def _all(message, number):
    """The values of a field in an encoded protobuf message."""
    return [field.data for field in UnknownFieldSet(Empty.FromString(message)) if field.field_number == number]


def _one(message, number, default=b""):
    return next(iter(_all(message, number)), default)


def _texts(pairs):
    """The attributes by name. Those that are not strings are empty."""
    return {_one(pair, 1).decode(): _one(_one(pair, 2), 1).decode() for pair in pairs}


@dataclass
class Span:
    trace: str
    id: str
    parent: str
    name: str
    kind: int
    error: str | None
    resource: dict
    attributes: dict
    # In nanoseconds.
    start: int
    end: int


class Collector:
    def __init__(self):
        self.spans, self.headers = [], {}
        self.server = grpc.server(ThreadPoolExecutor(2))
        methods = {"Export": grpc.unary_unary_rpc_method_handler(self._export)}
        service = "opentelemetry.proto.collector.trace.v1.TraceService"
        self.server.add_generic_rpc_handlers([grpc.method_handlers_generic_handler(service, methods)])
        self.url = f"http://127.0.0.1:{self.server.add_insecure_port('127.0.0.1:0')}"
        self.server.start()

    def _export(self, request, context):
        self.headers |= dict(context.invocation_metadata())
        for of_resource in _all(request, 1):
            resource = _texts(_all(_one(of_resource, 1), 1))
            for span in (span for scope in _all(of_resource, 2) for span in _all(scope, 2)):
                ids, status = [_one(span, number).hex() for number in (1, 2, 4)], _one(span, 15)
                error = _one(status, 2).decode() if _one(status, 3, 0) == ERROR else None
                details = resource, _texts(_all(span, 9)), _one(span, 7), _one(span, 8)
                self.spans.append(Span(*ids, _one(span, 5).decode(), _one(span, 6, 0), error, *details))
        return b""

    def named(self, name, trace=None):
        return [span for span in self.spans if span.name == name and trace in (None, span.trace)]

    def ancestry(self, span):
        """The span and its ancestors, innermost first."""
        parents = [other for other in self.spans if other.id == span.parent]
        return [span, *(self.ancestry(parents[0]) if parents else [])]


@pytest.fixture
def collector():
    collector = Collector()
    yield collector
    collector.server.stop(0)


@pytest.fixture
def cluster(tmp_path):
    """A cluster without nodes. Unlike `make_cluster`, it lets a test end with nodes that have stopped."""
    cluster = Cluster(tmp_path / "cluster", groups=1)
    yield cluster
    cluster.end()


def _new_trace(flags="01"):
    """A trace ID and the `traceparent` header of a caller in that trace."""
    trace = secrets.token_hex(16)
    return trace, f"00-{trace}-{CALLER_SPAN}-{flags}"


def _put(api, stream=STREAM, **headers):
    client = clients.kinesis(api, attempts=5)
    client.meta.events.register("before-send", lambda request, **_: request.headers.update(headers))
    return client.put_record(StreamName=stream, PartitionKey="key", Data=b"x")


def _start(start_node, collector, **variables):
    return start_node("--stream", f"{STREAM}:1", environment={"OTEL_EXPORTER_OTLP_ENDPOINT": collector.url, **variables})


def an_http_request_continues_the_callers_trace_and_reports_its_error(start_node, collector):
    node = _start(
        start_node,
        collector,
        OTEL_EXPORTER_OTLP_HEADERS="x-tenant=blue",
        OTEL_SERVICE_NAME="broker",
        OTEL_RESOURCE_ATTRIBUTES="deployment.environment.name=staging",
    )
    (good, good_parent), (bad, bad_parent) = _new_trace(), _new_trace()
    _put(node.api, traceparent=good_parent)
    with pytest.raises(Exception, match="ResourceNotFoundException"):
        _put(node.api, "missing", traceparent=bad_parent)
    _put(node.api, traceparent="00-malformed")
    node.stop()

    [put] = collector.named("storage.put", good)
    request = collector.ancestry(put)[-1]
    assert (request.name, request.parent, request.kind, request.error) == ("aws_request", CALLER_SPAN, SERVER, None)
    assert [span.error for span in collector.named("aws_request", bad)] == ["ResourceNotFoundException"]
    assert [span.parent for span in collector.named("aws_request") if span.trace not in (good, bad)] == [""]
    assert request.resource["service.name"] == "broker"
    assert request.resource["deployment.environment.name"] == "staging"
    assert collector.headers["x-tenant"] == "blue"


def a_grpc_call_continues_the_callers_trace_and_reports_its_error(start_node, collector):
    node = _start(start_node, collector)
    (streamed, streamed_parent), (bad, bad_parent) = _new_trace(), _new_trace()
    _put(node.api)
    with grpc.insecure_channel(node.api.removeprefix("http://")) as channel:
        stub = records_rpc.RecordsStub(channel)
        request = records.FollowRequest(
            stream={"name": STREAM}, shard_id="shardId-000000000000", position={"trim_horizon": {}}
        )
        following = stub.Follow(request, metadata=[("traceparent", streamed_parent)])
        assert any(response.records for response in following)
        following.cancel()
        request = records.PutRecordRequest(stream={"name": "missing"}, entry={"partition_key": "key"})
        with pytest.raises(grpc.RpcError):
            stub.PutRecord(request, metadata=[("traceparent", bad_parent)])
    node.stop()

    call = collector.ancestry(collector.named("storage.read", streamed)[0])[-1]
    assert (call.name, call.parent, call.kind, call.error) == ("grpc_request", CALLER_SPAN, SERVER, None)
    assert [span.error for span in collector.named("grpc_request", bad)] == ["NotFound"]


def _put_over_grpc(api, **headers):
    with grpc.insecure_channel(api.removeprefix("http://")) as channel:
        request = records.PutRecordsRequest(stream={"name": STREAM}, entries=[{"partition_key": "key"}])
        records_rpc.RecordsStub(channel).PutRecords(request, metadata=list(headers.items()))


def _produce(api, **headers):
    batch = {"records": [{"number": 0, "entry": {"partition_key": "key"}}]}
    requests = [records.ProduceRequest(open={"stream": {"name": STREAM}}), records.ProduceRequest(batch=batch)]
    with grpc.insecure_channel(api.removeprefix("http://")) as channel:
        list(records_rpc.RecordsStub(channel).Produce(iter(requests), metadata=list(headers.items())))


def every_put_names_its_stream_and_shows_a_slow_sync_even_in_a_shared_entry(start_node, collector, tmp_path):
    sync_millis = 300
    disk = syncs.Syncs(syncs.build(tmp_path), tmp_path / "syncs")
    node = _start(start_node, collector, **disk.environment)
    traces = dict(_new_trace() for _ in range(12))
    disk.take(sync_millis)
    with ThreadPoolExecutor(len(traces)) as pool:
        puts = zip([_put, _put_over_grpc, _produce] * 4, traces.values(), strict=True)
        for done in [pool.submit(put, node.api, traceparent=parent) for put, parent in puts]:
            done.result()
    disk.heal()
    assert tiered.metric(node.api, "anabranch_storage_put_entries_total") < len(traces)
    node.stop()

    for trace in traces:
        [sync], [replicate], [apply] = (collector.named(name, trace) for name in STAGES)
        _, proposal, stored, put, _ = collector.ancestry(sync)
        assert [proposal.name, stored.name, put.name] == ["group.propose", "storage.put", "gateway.put"]
        assert (put.attributes["stream"], put.error) == (STREAM, None)
        assert replicate.parent == apply.parent == proposal.id
        assert sync.end - sync.start >= sync_millis * 10**6
        assert put.start <= replicate.start <= sync.start < sync.end <= replicate.end <= apply.start
        assert apply.start <= apply.end <= proposal.end <= put.end


def a_put_with_a_failed_record_has_the_error_status(start_node, collector):
    node = _start(start_node, collector)
    batch = [{"PartitionKey": "key", "Data": bytes(900_000)}] * 5
    response = clients.kinesis(node.api).put_records(StreamName=STREAM, Records=batch)
    node.stop()
    assert response["FailedRecordCount"]
    assert [span.error for span in collector.named("gateway.put")] == ["ProvisionedThroughputExceededException"]


@pytest.mark.parametrize("sampler", ["parentbased_always_on", "always_on"])
def only_a_request_starts_a_trace(start_node, collector, sampler):
    node = _start(start_node, collector, OTEL_TRACES_SAMPLER=sampler)
    queue = Queue(node.api).create()
    queue.put(range(3))
    assert queue.acknowledge(queue.take(3)) == []
    node.stop()
    assert {collector.ancestry(span)[-1].name for span in collector.spans} == {"aws_request"}


def the_sampler_follows_the_caller_and_its_ratio(start_node, collector):
    node = _start(start_node, collector, OTEL_TRACES_SAMPLER="parentbased_traceidratio", OTEL_TRACES_SAMPLER_ARG="0")
    sampled, sampled_parent = _new_trace()
    _put(node.api, traceparent=sampled_parent)
    _put(node.api, traceparent=_new_trace("00")[1])
    _put(node.api)
    node.stop()
    assert {span.trace for span in collector.spans} == {sampled}


@pytest.mark.parametrize(
    ("name", "value"),
    [("OTEL_SDK_DISABLED", "true"), ("OTEL_TRACES_EXPORTER", "none"), ("OTEL_EXPORTER_OTLP_PROTOCOL", "http/protobuf")],
)
def a_variable_switches_traces_off(start_node, collector, capfd, name, value):
    node = _start(start_node, collector, **{name: value})
    _put(node.api, traceparent=_new_trace()[1])
    node.stop()
    assert collector.spans == []
    assert (name in capfd.readouterr().err) == name.endswith("PROTOCOL")


def a_forwarded_put_stays_in_its_trace(cluster, collector):
    cluster.add("--otlp-endpoint", collector.url, "--stream", f"{STREAM}:1", first=True)
    cluster.add("--otlp-endpoint", collector.url)
    trace, parent = _new_trace()
    # A large state must not keep the call from being forwarded.
    state = ",".join(f"vendor{number}={'x' * 250}" for number in range(30))
    for api in cluster.apis():
        _put(api, traceparent=parent, tracestate=state)
    for member in cluster.running():
        member.stop()

    chains = [collector.ancestry(put) for put in collector.named("storage.put", trace)]
    forwarded = max(chains, key=len)
    names = [span.name for span in forwarded]
    assert names == ["storage.put", "peer_request", "peer_call", "gateway.put", "aws_request"]
    _, served, sent, _, request = forwarded
    assert (served.kind, sent.kind, request.parent) == (SERVER, CLIENT, CALLER_SPAN)
    assert served.resource["service.instance.id"] != sent.resource["service.instance.id"]
