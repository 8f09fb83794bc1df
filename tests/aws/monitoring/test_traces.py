"""Traces, as a collector in this process receives them over OTLP/gRPC."""

import importlib
import json
import secrets
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from queue import SimpleQueue

import boto3
import clients
import grpc
import grpc_stubs  # noqa: F401 (generates the modules below)
import pytest
import syncs
import tiered
from cluster import Cluster, page
from otlp import CLIENT, SERVER, Collector
from queue_client import Queue

records = importlib.import_module("anabranch.v1.records_pb2")
records_rpc = importlib.import_module("anabranch.v1.records_pb2_grpc")

CALLER_SPAN = "00f067aa0ba902b7"
STREAM = "traced"
SHARD = "shardId-000000000000"
STAGES = ["log.sync", "group.replicate", "group.apply"]
PUT = "Kinesis/PutRecord"
RECORDS = "anabranch.v1.Records"
ROUTINE_METHODS = [
    "grpc.health.v1.Health/Check",
    "anabranch.v1.ConsumerGroups/Renew",
    "anabranch.v1.ConsumerGroups/Checkpoint",
    "anabranch.v1.Records/Unheard",
]


@pytest.fixture
def collector():
    with Collector() as collector:
        yield collector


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


def _client(api, **headers):
    client = clients.kinesis(api, attempts=5)
    client.meta.events.register("before-send", lambda request, **_: request.headers.update(headers))
    return client


def _put(api, stream=STREAM, **headers):
    return _client(api, **headers).put_record(StreamName=stream, PartitionKey="key", Data=b"x")


def _xray(trace, sampled):
    return {"X-Amzn-Trace-Id": f"Root=1-{trace[:8]}-{trace[8:]};Parent={CALLER_SPAN};Sampled={sampled}"}


def _channel(api):
    return grpc.insecure_channel(api.removeprefix("http://"))


def _start(start_node, collector, **variables):
    return start_node("--stream", f"{STREAM}:1", environment={"OTEL_EXPORTER_OTLP_ENDPOINT": collector.url, **variables})


def an_http_request_continues_the_callers_trace_and_a_clients_error_fails_no_span(start_node, collector):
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
    assert (request.name, request.parent, request.kind, request.error) == (PUT, CALLER_SPAN, SERVER, None)
    [rejected] = collector.named(PUT, bad)
    assert rejected.attributes["rpc.status_code"] == "ResourceNotFoundException"
    assert [span for span in collector.spans if span.error or "error.type" in span.attributes] == []
    assert [span.parent for span in collector.named(PUT) if span.trace not in (good, bad)] == [""]
    assert request.resource["service.name"] == "broker"
    assert request.resource["deployment.environment.name"] == "staging"
    assert collector.headers["x-tenant"] == "blue"


def a_grpc_call_continues_the_callers_trace_and_only_a_servers_error_fails_it(start_node, collector):
    node = _start(start_node, collector)
    (streamed, streamed_parent), (bad, bad_parent) = _new_trace(), _new_trace()
    unknown, unknown_parent = _new_trace()
    _put(node.api)
    with _channel(node.api) as channel:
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
        with pytest.raises(grpc.RpcError):
            channel.unary_unary(f"/{RECORDS}/Unheard")(b"", metadata=[("traceparent", unknown_parent)])
    node.stop()

    call = collector.ancestry(collector.named("storage.read", streamed)[0])[-1]
    assert (call.name, call.parent, call.kind, call.error) == (f"{RECORDS}/Follow", CALLER_SPAN, SERVER, None)
    [rejected] = collector.named(f"{RECORDS}/PutRecord", bad)
    assert (rejected.error, rejected.attributes["rpc.status_code"]) == (None, "NOT_FOUND")
    [failed] = collector.named("grpc", unknown)
    assert (failed.error, failed.attributes["error.type"]) == ("UNIMPLEMENTED", "UNIMPLEMENTED")
    assert failed.attributes["rpc.method"] == "_OTHER"


@pytest.mark.parametrize("propagators", ["", "tracecontext,xray"])
def a_put_continues_the_trace_of_an_aws_sdk(start_node, collector, propagators):
    node = _start(start_node, collector, OTEL_PROPAGATORS=propagators)
    sampled, unsampled, outranked, balanced = (secrets.token_hex(16) for _ in range(4))
    preferred, preferred_parent = _new_trace()
    _put(node.api, **_xray(sampled, 1))
    _put(node.api, **_xray(outranked, 1), traceparent=preferred_parent)
    _put(node.api, **{"X-Amzn-Trace-Id": f"Root=1-{balanced[:8]}-{balanced[8:]}"})
    _put(node.api, **_xray(unsampled, 0))
    node.stop()

    puts = collector.named(PUT)
    assert {put.trace for put in puts if put.parent == CALLER_SPAN} == {sampled, preferred}
    assert len([put for put in puts if not put.parent]) == (1 if propagators else 2)
    assert {span.trace for span in collector.spans}.isdisjoint({unsampled, outranked, balanced})
    assert collector.named("log.sync", sampled)


def without_propagators_the_headers_of_clients_are_ignored(start_node, collector):
    node = _start(start_node, collector, OTEL_PROPAGATORS="none")
    _put(node.api, **_xray(secrets.token_hex(16), 1), traceparent=_new_trace()[1])
    node.stop()
    assert [put.parent for put in collector.named(PUT)] == [""]


def a_request_has_the_name_and_the_attributes_of_the_conventions(start_node, collector):
    node = _start(start_node, collector)
    client = _client(node.api)
    written = client.put_records(StreamName=STREAM, Records=[{"PartitionKey": "key", "Data": b"x"}] * 3)
    start = client.get_shard_iterator(StreamName=STREAM, ShardId=SHARD, ShardIteratorType="TRIM_HORIZON")
    client.get_records(ShardIterator=start["ShardIterator"])
    _put_over_grpc(node.api)
    node.stop()

    [write], [read] = collector.named("Kinesis/PutRecords"), collector.named("Kinesis/GetRecords")
    assert write.attributes == {
        "rpc.system.name": "aws-api",
        "rpc.method": "Kinesis/PutRecords",
        "rpc.status_code": "ok",
        "client.address": "127.0.0.1",
        "messaging.system": "anabranch",
        "messaging.destination.name": STREAM,
        "messaging.operation.name": "PutRecords",
        "messaging.operation.type": "send",
        "messaging.batch.message_count": 3,
        "operation": "PutRecords",
        "request_id": written["ResponseMetadata"]["RequestId"],
    }
    assert {"messaging.destination.name": STREAM, "messaging.operation.type": "receive"}.items() <= read.attributes.items()
    [call] = collector.named(f"{RECORDS}/PutRecords")
    expected = {"rpc.system.name": "grpc", "rpc.method": call.name}
    assert (expected | {"messaging.destination.name": STREAM}).items() <= call.attributes.items()


@pytest.mark.parametrize("log_format", ["text", "json"])
def a_log_line_has_the_id_of_its_trace_only_if_that_is_sampled(start_node, collector, capfd, log_format):
    node = start_node("--otlp-endpoint", collector.url, "--log-format", log_format, "--log-filter", "warn")
    trace, parent = _new_trace()
    _client(node.api, traceparent=parent).create_stream(StreamName="sampled", ShardCount=1)
    _client(node.api, traceparent=_new_trace("00")[1]).create_stream(StreamName="dropped", ShardCount=1)
    node.stop()

    sampled, dropped = (line for line in capfd.readouterr().err.splitlines() if "kinesis:CreateStream" in line)
    assert json.loads(sampled)["trace_id"] == trace if log_format == "json" else sampled.endswith(f" trace_id={trace}")
    assert "trace_id" not in dropped


def _put_over_grpc(api, **headers):
    with _channel(api) as channel:
        request = records.PutRecordsRequest(stream={"name": STREAM}, entries=[{"partition_key": "key"}])
        records_rpc.RecordsStub(channel).PutRecords(request, metadata=list(headers.items()))


def _produce(api, **headers):
    batch = {"records": [{"number": 0, "entry": {"partition_key": "key"}}]}
    requests = [records.ProduceRequest(open={"stream": {"name": STREAM}}), records.ProduceRequest(batch=batch)]
    with _channel(api) as channel:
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
    assert {collector.ancestry(span)[-1].attributes["rpc.system.name"] for span in collector.spans} == {"aws-api"}
    assert "messaging.destination.name" in collector.named("Kinesis/ReceiveQueueRecords")[0].attributes


def _call_routinely(api, **headers):
    with _channel(api) as channel:
        for method in ROUTINE_METHODS:
            channel.unary_unary(f"/{method}").future(b"", metadata=list(headers.items())).code()
    for service, operation in [("dynamodb", "list_tables"), ("sts", "get_caller_identity")]:
        keys = {"aws_access_key_id": "any", "aws_secret_access_key": "any"}
        client = boto3.client(service, "us-east-1", endpoint_url=api, **keys)
        client.meta.events.register("before-send", lambda request, **_: request.headers.update(headers))
        getattr(client, operation)()


@pytest.mark.parametrize("sampler", ["parentbased_always_on", "always_on"])
def routine_calls_start_no_trace_but_join_a_sampled_one(start_node, collector, sampler):
    node = _start(start_node, collector, OTEL_TRACES_SAMPLER=sampler)
    trace, parent = _new_trace()
    page(node.api, "/favicon.png")
    _call_routinely(node.api)
    _call_routinely(node.api, traceparent=_new_trace("00")[1])
    _call_routinely(node.api, traceparent=parent)
    node.stop()

    assert {span.trace for span in collector.spans} == {trace}
    joined = {span.name for span in collector.spans if span.parent == CALLER_SPAN}
    assert joined == {*ROUTINE_METHODS[:-1], "grpc", "DynamoDB/ListTables", "STS/GetCallerIdentity"}


def _produce_one_by_one(api, writes, **headers):
    requests = SimpleQueue()
    requests.put(records.ProduceRequest(open={"stream": {"name": STREAM}}))
    with _channel(api) as channel:
        responses = records_rpc.RecordsStub(channel).Produce(iter(requests.get, None), metadata=list(headers.items()))
        for number in range(writes):
            batch = {"batch": number, "records": [{"number": number, "entry": {"partition_key": "key"}}]}
            requests.put(records.ProduceRequest(batch=batch))
            assert any(response.stored for response in responses)
        requests.put(None)
        list(responses)


def after_its_first_writes_a_produce_call_has_a_linked_trace_for_each(start_node, collector):
    node = _start(start_node, collector)
    trace, parent = _new_trace()
    _produce_one_by_one(node.api, 20, traceparent=parent)
    node.stop()

    [call] = collector.named(f"{RECORDS}/Produce", trace)
    syncs_by_trace = Counter(span.trace for span in collector.named("log.sync"))
    assert syncs_by_trace.pop(trace) == 4
    assert list(syncs_by_trace.values()) == [1] * 16
    for own_trace in syncs_by_trace:
        [root] = collector.named(f"send {STREAM}", own_trace)
        assert (root.parent, root.links, root.attributes["messaging.batch.message_count"]) == ("", [call.id], 1)


def each_write_of_a_produce_call_is_sampled_by_itself(start_node, collector):
    node = _start(start_node, collector, OTEL_TRACES_SAMPLER="parentbased_traceidratio", OTEL_TRACES_SAMPLER_ARG="0.5")
    _produce_one_by_one(node.api, 40)
    node.stop()
    assert 0 < len(collector.named(f"send {STREAM}")) == len(collector.named("storage.put")) < 40


def the_sampler_follows_the_caller_and_its_ratio(start_node, collector):
    node = _start(start_node, collector, OTEL_TRACES_SAMPLER="parentbased_traceidratio", OTEL_TRACES_SAMPLER_ARG="0")
    sampled, sampled_parent = _new_trace()
    _put(node.api, traceparent=sampled_parent)
    _put(node.api, traceparent=_new_trace("00")[1])
    _put(node.api)
    node.stop()
    assert {span.trace for span in collector.spans} == {sampled}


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
    assert names == ["storage.put", *["anabranch.peer.v1.StorageCalls/Put"] * 2, "gateway.put", PUT]
    _, served, sent, _, request = forwarded
    assert (served.kind, sent.kind, request.parent) == (SERVER, CLIENT, CALLER_SPAN)
    assert served.resource["service.instance.id"] != sent.resource["service.instance.id"]


@pytest.mark.slow
def nodes_start_no_trace_for_calls_to_each_other(cluster, collector, monkeypatch):
    """This sampler ignores a caller's decision, so it would keep any call that carried an unsampled trace."""
    monkeypatch.setenv("OTEL_TRACES_SAMPLER", "always_on")
    cluster.start_parent(3, "--otlp-endpoint", collector.url, "--stream", f"{STREAM}:1").wait_settled()
    for api in cluster.apis():
        _call_routinely(api)
        _put(api)
    cluster.stop_parent()
    assert {collector.ancestry(span)[-1].name for span in collector.spans} == {PUT}
