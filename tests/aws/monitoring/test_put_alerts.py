"""The alerts about the puts of one stream, on a real node's samples. test_disk_alerts.py covers a full disk."""

import importlib
import json

import boto3
import clients
import grpc
import grpc_stubs  # noqa: F401 (generates the modules below)
import pytest
from botocore.config import Config
from botocore.exceptions import ClientError
from cluster import Cluster, wait_until
from data_commands import Commands
from majorities import voters
from mirroring import Stream, aggregate, hashed
from places import Place
from recording import Recording
from skipped_time import SkippedTime

pb = importlib.import_module("anabranch.v1.records_pb2")
rpc = importlib.import_module("anabranch.v1.records_pb2_grpc")

FAILING = "AnabranchStreamPutsFailing"
REJECTED = "AnabranchStreamPutsRejected"
THROTTLED = "AnabranchStreamThrottled"


def _http_one(api, stream, data, key="key"):
    clients.kinesis(api).put_record(StreamName=stream, PartitionKey=key, Data=data)


def _http_many(api, stream, data, key="key"):
    clients.kinesis(api).put_records(StreamName=stream, Records=[{"PartitionKey": key, "Data": data}])


def _grpc_one(api, stream, data, key="key"):
    with grpc.insecure_channel(api.removeprefix("http://")) as channel:
        request = pb.PutRecordRequest(stream={"name": stream}, entry={"partition_key": key, "data": data})
        rpc.RecordsStub(channel).PutRecord(request)


def _grpc_many(api, stream, data, key="key"):
    with grpc.insecure_channel(api.removeprefix("http://")) as channel:
        request = pb.PutRecordsRequest(stream={"name": stream}, entries=[{"partition_key": key, "data": data}])
        rpc.RecordsStub(channel).PutRecords(request)


def _produce(api, stream, data, key="key"):
    batch = {"records": [{"number": 0, "entry": {"partition_key": key, "data": data}}]}
    requests = [pb.ProduceRequest(open={"stream": {"name": stream}}), pb.ProduceRequest(batch=batch)]
    with grpc.insecure_channel(api.removeprefix("http://")) as channel:
        if any(response.failed for response in list(rpc.RecordsStub(channel).Produce(iter(requests)))):
            raise grpc.RpcError


# Each way to put has a stream of this name.
PUTS = {put.__name__.strip("_"): put for put in (_http_one, _http_many, _grpc_one, _grpc_many, _produce)}


def _fails(put, *arguments):
    try:
        put(*arguments)
    except ClientError, grpc.RpcError:
        return True
    return False


def _streams_by_alert(recording):
    alerts = recording.alerts(FAILING, REJECTED, THROTTLED)
    return {alert.name: {other.labels["stream"] for other in alerts if other.name == alert.name} for alert in alerts}


@pytest.fixture
def time(monkeypatch, tmp_path):
    time = SkippedTime(tmp_path, monkeypatch)
    time.syncs.lie()
    return time


@pytest.fixture
def node(time, start_node):
    streams = [f"--stream={name}:1" for name in (*PUTS, "healthy")]
    return start_node("--groups=1", *streams, environment=time.environment)


@pytest.fixture
def cluster(tmp_path):
    """A cluster without nodes. Unlike `make_cluster`, it lets a test end with a node that has stopped."""
    cluster = Cluster(tmp_path / "cluster", groups=2)
    yield cluster
    cluster.end()


def _record_failures(time, node, puts, data=b"x", key="key"):
    """For 20 minutes, each of `puts` fails on its stream, and succeeds on the stream `healthy`."""

    def work():
        for stream, put in puts.items():
            assert _fails(put, node.api, stream, data, key), stream
            put(node.api, "healthy", b"x")

    recording = Recording(time, [node])
    recording.run(20, work)
    return recording


def a_stream_whose_master_key_is_disabled_is_named_for_every_way_to_put(time, node):
    keys = node.data_dir / "master-keys"
    commands = Commands(node.api, **time.environment)
    commands.output("key", "new", "--file", keys, "--id", "lost")
    for name in PUTS:
        Stream(node.api, name).update("start_stream_encryption", EncryptionType="KMS", KeyId="lost")
    keys.write_text(keys.read_text().replace("key lost enabled", "key lost disabled"))
    time.skip(3600)
    wait_until(lambda: _fails(_http_one, node.api, "http_one", b"x"), "the disabled key")

    assert _streams_by_alert(_record_failures(time, node, PUTS)) == {FAILING: set(PUTS)}


def a_stream_whose_policy_denies_puts_is_named_for_every_way_to_put(time, node):
    account = {"AWS": "arn:aws:iam::000000000000:root"}
    for name in PUTS:
        arn = Stream(node.api, name).summary()["StreamARN"]
        actions = ["kinesis:PutRecord", "kinesis:PutRecords"]
        statement = {"Effect": "Deny", "Principal": account, "Action": actions, "Resource": arn}
        policy = json.dumps({"Version": "2012-10-17", "Statement": [statement]})
        clients.kinesis(node.api, attempts=5).put_resource_policy(ResourceARN=arn, Policy=policy)

    assert _streams_by_alert(_record_failures(time, node, PUTS)) == {REJECTED: set(PUTS)}


@pytest.mark.parametrize(("data", "key"), [(bytes(2 << 20), "key"), (b"x", "k" * 257)], ids=["data", "key"])
def a_stream_whose_records_are_invalid_is_named_for_every_way_to_put(time, node, data, key):
    assert _streams_by_alert(_record_failures(time, node, PUTS, data, key)) == {REJECTED: set(PUTS)}


def a_put_without_a_partition_key_is_invalid_too(time, node):
    config = Config(parameter_validation=False)
    keys = {"aws_access_key_id": clients.ACCESS_KEY, "aws_secret_access_key": clients.SECRET_KEY}
    client = boto3.client("kinesis", endpoint_url=node.api, region_name=clients.REGION, config=config, **keys)

    def work():
        assert _fails(lambda: client.put_record(StreamName="http_one", Data=b"x"))
        assert _fails(lambda: client.put_records(StreamName="http_many", Records=[{"Data": b"x"}]))

    recording = Recording(time, [node])
    recording.run(20, work)
    assert _streams_by_alert(recording) == {REJECTED: {"http_one", "http_many"}}


def a_stream_is_named_if_its_calls_succeed_and_the_records_of_one_shard_fail(time, cluster, tmp_path):
    places = [Place(name, tmp_path / name, environment=time.environment) for name in "abcde"]
    # With limits, one group would carry all these shards.
    founder = cluster.add("--no-limits", "--stream=orders:16", first=True, place=places[0])
    commands = Commands(founder.api, **time.environment)
    commands.output("balance", "pause")
    for place in places[1:]:
        cluster.add(place=place)
    wait_until(lambda: len(voters(cluster)[0]) == len(places), "a catalog that survives two nodes")
    commands.output("health", "--wait")

    failing, healthy = set(cluster.shard_groups("orders").values())
    held = voters(cluster)
    if held[failing] == held[healthy]:
        free = cluster.nodes.keys() - held[healthy]
        commands.output("group", "move", healthy, "--from", max(held[healthy]), "--to", min(free), "--wait")
        held = voters(cluster)
    for lost in sorted(held[failing], key=held[healthy].__contains__)[:2]:
        cluster.nodes[lost].stop()
    first = cluster.running()[0]

    def work():
        records = [{"PartitionKey": str(key), "Data": b"x"} for key in range(20)]
        response = clients.kinesis(first.api).put_records(StreamName="orders", Records=records)
        assert 0 < response["FailedRecordCount"] < len(records)

    recording = Recording(time, [first])
    recording.run(20, work)
    assert _streams_by_alert(recording) == {FAILING: {"orders"}}
    assert recording.alerts("AnabranchRequestsFailing") == []


@pytest.mark.parametrize("is_hidden", [False, True], ids=["plain", "encrypted aggregates"])
def a_hot_key_of_a_provisioned_stream_raises_an_alert_and_the_first_query_names_it(time, node, is_hidden):
    stream = Stream(node.api).create(4)
    record = {"PartitionKey": "tenant-42", "Data": b"x"}
    if is_hidden:
        stream.update("start_stream_encryption", EncryptionType="KMS", KeyId="alias/aws/kinesis")
        record = aggregate("tenant-42", [b"x"])
    commands = Commands(node.api, **time.environment)
    # A slow machine cannot exceed the default limit.
    commands.output("stream", "limits", "orders", "--write-records", 100)
    batch = [record] * 500

    def overload():
        _http_many(node.api, "healthy", b"x")
        wait_until(lambda: stream.call("put_records", Records=batch)["FailedRecordCount"] > 400, "throttling")

    recording = Recording(time, [node])
    recording.run(20, overload)
    for _ in range(3):
        time.skip(2)
        overload()
    report = commands.json("shard", "hot")

    assert _streams_by_alert(recording) == {THROTTLED: {"orders"}}
    [hot] = report["shards"]
    assert (hot["stream"], hot["hot_key"]["partition_key"]) == ("orders", "tenant-42")
    assert hot["hot_key"]["hash_key"] == str(hashed("tenant-42"))
    assert hot["refused_per_second"] > 0 and report["unknown"] == 0
