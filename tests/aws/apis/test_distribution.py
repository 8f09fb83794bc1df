"""AUTO record distribution: even load, optional keys, idempotent retries, and aggregates that consumers keep."""

import hashlib
import importlib
import json
import queue
import subprocess
import threading
import uuid
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack

import cbor
import clients
import grpc
import grpc_stubs
import proxies
import pytest
import reading
import servers
from botocore.exceptions import ClientError
from cluster import Cluster, Member, free_address, page, wait_until
from data_commands import SECONDS_MAX, Commands, numbered
from lost_responses import reshard, stored
from node import binary

assert grpc_stubs.FOLDER, "importing it generates the stubs"
pb = importlib.import_module("anabranch.v1.records_pb2")
rpc = importlib.import_module("anabranch.v1.records_pb2_grpc")

AUTO, BY_KEY = "AUTO", "USER_PARTITION_KEY"
HOT = [{"PartitionKey": "hot", "Data": b"%d" % n} for n in range(40)]
KEYLESS = [{"Data": b"%d" % n} for n in range(40)]
MAGIC = bytes.fromhex("f3899ac2")


def _create(client, name, strategy=AUTO):
    mode = {"StreamMode": "ON_DEMAND"}
    client.create_stream(StreamName=name, StreamModeDetails=mode, RecordDistributionStrategy=strategy)
    return name


def _summary(client, name):
    return client.describe_stream_summary(StreamName=name)["StreamDescriptionSummary"]


def _switch(client, name, strategy):
    arn = _summary(client, name)["StreamARN"]
    client.update_stream_record_distribution_strategy(StreamARN=arn, RecordDistributionStrategy=strategy)


def _set_mode(client, name, mode):
    client.update_stream_mode(StreamARN=_summary(client, name)["StreamARN"], StreamModeDetails={"StreamMode": mode})


def _keys(client, name):
    shards = reading.stream_to_tip(client, name).values()
    return Counter(record.get("PartitionKey") for records in shards for record in records)


def _attempt(api, name, records, invocation, may_fail=False, before_send=lambda: None):
    def set_id(request, **_):
        request.headers["amz-sdk-invocation-id"] = str(uuid.UUID(int=invocation))
        before_send()

    client = clients.kinesis(api)
    client.meta.events.register("before-send.kinesis.*", set_id)
    try:
        response = client.put_records(StreamName=name, Records=records)
    except client.exceptions.ClientError as error:
        if may_fail and error.response["Error"]["Code"] == "InternalFailure":
            return [{"ErrorCode": "InternalFailure"}] * len(records)
        raise
    assert may_fail or response["FailedRecordCount"] == 0
    return response["Records"]


def _produce(api, name, keys, is_packed, writer_id=b""):
    """Sends one empty record per key. Returns the location of each, or the field that it failed for."""
    batch = {"records": [{"number": n, "entry": {"partition_key": key}} for n, key in enumerate(keys)]}
    if is_packed:
        batch = {"packed_records": b"".join(b"\0%c%b\0" % (len(key), key.encode()) for key in keys)}
    requests, results = queue.SimpleQueue(), {}
    requests.put(pb.ProduceRequest(open={"stream": {"name": name}, "writer_id": writer_id, "unique_numbers": True}))
    with grpc.insecure_channel(api.removeprefix("http://")) as channel:
        responses = rpc.RecordsStub(channel).Produce(iter(requests.get, None))
        next(responses)
        requests.put(pb.ProduceRequest(batch=batch))
        requests.put(None)
        for response in responses:
            results |= {own.number: (own.shard_id, own.sequence_number) for own in response.stored}
            results |= {own.number: own.error.field for own in response.failed}
    return [results[n] for n in range(len(keys))]


@pytest.fixture
def auto(client, new_name):
    name = _create(client, new_name())
    yield name
    client.delete_stream(StreamName=name)


def records_spread_evenly_whatever_their_keys_and_readers_get_the_key_that_was_given(client, auto):
    assert _summary(client, auto)["RecordDistributionStrategy"] == AUTO
    for records in [HOT, KEYLESS, [record | {"ExplicitHashKey": "1"} for record in HOT]]:
        results = client.put_records(StreamName=auto, Records=records)["Records"]
        assert all(8 <= count <= 12 for count in Counter(result["ShardId"] for result in results).values())
    assert len({client.put_record(StreamName=auto, **record)["ShardId"] for record in KEYLESS}) > 2
    assert _keys(client, auto) == {"hot": 80, None: 80}


def a_record_without_a_key_has_none_in_cbor(node, client, auto):
    put = cbor.must(node.api, "PutRecord", {"StreamName": auto, "Data": b""})
    read = cbor.must(node.api, "GetRecords", {"ShardIterator": reading.iterator(client, auto, put["ShardId"])})
    assert [set(record) for record in read["Records"]] == [{"SequenceNumber", "ApproximateArrivalTimestamp", "Data"}]


def a_stream_that_routes_by_key_rejects_a_whole_call_with_a_missing_key(node, client, auto, stream):
    empty = {"StreamName": auto, "Data": "", "PartitionKey": ""}
    assert clients.post(node.api, "PutRecord", empty).error()[0] == "ValidationException"
    _switch(client, auto, BY_KEY)
    for name in [auto, stream]:
        with pytest.raises(ClientError, match=r"ValidationException.*null at 'records\.2\.member\.partitionKey'"):
            client.put_records(StreamName=name, Records=[HOT[0], KEYLESS[0]])
        with pytest.raises(ClientError, match="null at 'partitionKey'"):
            client.put_record(StreamName=name, Data=b"")
        request = pb.PutRecordsRequest(stream={"name": name}, entries=[{"partition_key": "k"}, {}])
        channel = grpc.insecure_channel(node.api.removeprefix("http://"))
        with channel, pytest.raises(grpc.RpcError, match=r"entries\[1\]\.partition_key must have"):
            rpc.RecordsStub(channel).PutRecords(request)
        assert stored(node.api, name) == []


def a_provisioned_stream_is_never_auto(client, auto, stream, new_name):
    for call in [
        lambda: client.create_stream(StreamName=new_name(), ShardCount=1, RecordDistributionStrategy=AUTO),
        lambda: _switch(client, stream, AUTO),
        lambda: _set_mode(client, auto, "PROVISIONED"),
    ]:
        with pytest.raises(ClientError, match=r"InvalidArgumentException.*AUTO is for streams in ON_DEMAND mode"):
            call()
    _switch(client, stream, BY_KEY)
    assert "RecordDistributionStrategy" not in _summary(client, stream)


def an_aggregate_is_routed_by_its_key_and_needs_one(node, client, auto):
    # One part with the key "a" and the data "x".
    message = b"\x0a\x01a\x1a\x05\x08\x00\x1a\x01x"
    aggregate = MAGIC + message + hashlib.md5(message).digest()
    records = [{"Data": aggregate, "PartitionKey": "a"}, {"Data": aggregate, "ExplicitHashKey": "1"}]
    client.put_records(StreamName=auto, Records=records * 4)
    assert Commands(node.api).output("tail", auto, "--exit-at-end") == b"x\n" * 8
    with pytest.raises(ClientError, match="aggregated record needs the PartitionKey"):
        client.put_record(StreamName=auto, Data=aggregate)
    client.put_record(StreamName=auto, Data=MAGIC + b"only starts like an aggregate")


@pytest.mark.parametrize("is_packed", [False, True])
def produce_spreads_records_and_recognises_them_under_the_other_strategy(node, client, auto, is_packed):
    keys, writer_id = ["hot"] * 10 + [""] * 10, uuid.uuid4().bytes
    first = _produce(node.api, auto, keys, is_packed, writer_id)
    for results in [first[:10], first[10:], _produce(node.api, auto, [""] * 100, is_packed)]:
        assert len({shard for shard, _ in results}) == 4
    _switch(client, auto, BY_KEY)
    assert _produce(node.api, auto, keys, is_packed, writer_id) == first
    assert _produce(node.api, auto, ["b", "", "e"], is_packed)[1] == "partition_key"
    assert _keys(client, auto) == {"hot": 10, None: 110, "b": 1, "e": 1}


def a_retry_through_any_node_is_stored_once_across_changes_of_strategy_and_shards(start_cluster):
    apis = start_cluster().apis()
    nodes = [clients.kinesis(api, attempts=10) for api in apis]
    client, calls = nodes[0], []
    client.update_account_settings(MinimumThroughputBillingCommitment={"Status": "ENABLED"})
    name = _create(client, "once", BY_KEY)

    def retry_all_and_put(*new):
        wait_until(lambda: all(_summary(own, name) == _summary(client, name) for own in nodes), "equal views")
        for api in apis:
            for invocation, (records, first) in enumerate(calls, 1):
                assert _attempt(api, name, records, invocation) == first
        for records in new:
            calls.append((records, _attempt(apis[len(calls) % 3], name, records, len(calls) + 1)))

    retry_all_and_put(HOT)
    _switch(client, name, AUTO)
    retry_all_and_put(HOT, KEYLESS)
    client.update_stream_warm_throughput(StreamName=name, WarmThroughputMiBps=8)
    wait_until(lambda: _summary(client, name)["OpenShardCount"] == 8, "the splits")
    retry_all_and_put(HOT, KEYLESS)
    _switch(client, name, BY_KEY)
    retry_all_and_put(HOT)
    _set_mode(client, name, "PROVISIONED")
    reshard(client, name, is_split=False)
    retry_all_and_put()
    assert _keys(client, name) == {"hot": 160, None: 80}


def attempts_through_all_nodes_that_race_with_a_change_of_strategy_store_each_record_once(start_cluster):
    apis, start = start_cluster().apis(), threading.Barrier(4, timeout=SECONDS_MAX)
    client = clients.kinesis(apis[0], attempts=10)
    name = _create(client, "raced", BY_KEY)
    arn = _summary(client, name)["StreamARN"]
    Commands(apis[0]).output("stream", "limits", name, "--write-records", 100_000)
    with ThreadPoolExecutor(3) as pool:
        for call, strategy in enumerate([AUTO, BY_KEY] * 100, 1):
            attempts = [pool.submit(_attempt, api, name, HOT, call, before_send=start.wait) for api in apis]
            start.wait()
            client.update_stream_record_distribution_strategy(StreamARN=arn, RecordDistributionStrategy=strategy)
            assert attempts[0].result() == attempts[1].result() == attempts[2].result(), f"call {call}"
    assert _keys(client, name) == {"hot": 200 * len(HOT)}


@pytest.fixture
def remote_gateway(tmp_path):
    """A node with all roles, a node that is only a gateway, and the proxy between them."""
    if lacking := proxies.lacking():
        pytest.skip(lacking)
    with proxies.Proxy() as proxy, ExitStack() as cleanup:
        cluster = Cluster(tmp_path)
        cleanup.callback(cluster.end)
        subprocess.run([binary(), "key", "new", "--file", cluster.key_file], check=True)

        def start(name, *options):
            config, peer = tmp_path / f"{name}.toml", free_address()
            advertised = proxy.door(name, peer)
            config.write_text(f"""
data_dir = "{tmp_path / name}"
listen = "{free_address()}"
encryption.key_file = "{cluster.key_file}"
credentials = [{{ access_key = "{clients.ACCESS_KEY}", secret_key = "{clients.SECRET_KEY}" }}]
cluster = {{ peer_listen = "{peer}", advertise_peer = "{advertised}", secret_file = "{servers.secret_file(cluster)}" }}
""")
            member = Member(
                [binary(), "server", "--config", config, *options], tmp_path / name, cluster.log, advertised
            )
            servers.start(cluster, [member])
            return member

        near = start("near", "--bootstrap")
        yield near, start("far", "--roles", "gateway", "--join", near.peer), proxy


@pytest.mark.parametrize(
    ("before", "after", "is_encrypted", "changes_back"),
    [
        (BY_KEY, AUTO, False, False),
        (AUTO, BY_KEY, False, False),
        (AUTO, BY_KEY, True, False),
        (BY_KEY, AUTO, False, True),
    ],
)
def an_attempt_that_a_change_of_strategy_and_its_retry_overtake_stores_nothing(
    remote_gateway, before, after, is_encrypted, changes_back
):
    near, far, proxy = remote_gateway
    client, remote = clients.kinesis(near.api, attempts=10), clients.kinesis(far.api, attempts=10)
    name = _create(client, "once", before)
    if is_encrypted:
        client.start_stream_encryption(StreamName=name, EncryptionType="KMS", KeyId="alias/aws/kinesis")
    wait_until(lambda: _summary(remote, name) == _summary(client, name), "equal views")
    remote.put_record(StreamName=name, PartitionKey="connects", Data=b"")
    proxy.tell("stall", proxies.ALL, proxies.ALL)
    with ThreadPoolExecutor() as pool:
        delayed = pool.submit(_attempt, far.api, name, HOT, 1, may_fail=True)
        wait_until(lambda: far.metric("anabranch_aws_requests_in_flight"), "the first attempt")
        _switch(client, name, after)
        retried = _attempt(near.api, name, HOT, 1)
        if changes_back:
            _switch(client, name, before)
        proxy.heal()
    assert _keys(client, name) == {"connects": 1, "hot": 40}
    # On a slow machine, the stall outlasts the gateway's timeout.
    assert delayed.result() == retried or all("ErrorCode" in result for result in delayed.result())


def an_aggregating_producer_loses_nothing_while_the_strategy_changes(node, client, auto):
    with Commands(node.api) as anabranch:
        put = anabranch.start("put", auto, "--aggregate", "--key-field", "k")
        for nth, strategy in enumerate([BY_KEY, AUTO, BY_KEY, AUTO]):
            put.stdin.write(numbered(range(nth * 500, (nth + 1) * 500)))
            put.stdin.flush()
            _switch(client, auto, strategy)
            anabranch.records(auto, nth * 500 + 1)
        put.stdin.close()
        assert put.wait(SECONDS_MAX) == 0
        lines = anabranch.output("tail", auto, "--exit-at-end").splitlines()
    assert sorted(json.loads(line)["n"] for line in lines) == list(range(2_000))
    assert any(data.startswith(MAGIC) for _, data in stored(node.api, auto))


def the_commands_set_the_strategy_and_copy_records_without_keys(node, client, auto, new_name):
    anabranch, name = Commands(node.api), new_name()
    assert "--on-demand" in anabranch.error("stream", "create", name, "--distribution", "auto", code=2)
    anabranch.output("stream", "create", name, "--on-demand", "--distribution", "auto")
    assert anabranch.json("stream", "describe", name)["record_distribution"] == AUTO
    anabranch.output("put", name, stdin=b"a\nb\nc\n")
    lines = anabranch.output("tail", name, "--exit-at-end", "--output", "json")
    anabranch.output("put", auto, "--input", "json", "--aggregate", stdin=lines)
    assert _keys(client, auto) == {None: 3}
    assert sorted(anabranch.output("consume", auto, "--group", "g", "--count", 3).split()) == [b"a", b"b", b"c"]
    anabranch.output("stream", "distribution", name, BY_KEY)
    assert anabranch.output("stream", "distribution", name).split()[-1].decode() == BY_KEY
    assert "1 to 256 characters" in anabranch.error("put", name, "--input", "json", stdin=lines)
    client.delete_stream(StreamName=name)


def the_strategy_and_keyless_records_survive_encryption_a_restart_and_a_restore(own_node, tmp_path):
    client = clients.kinesis(own_node.api)
    name = _create(client, "kept")
    client.put_records(StreamName=name, Records=KEYLESS)
    client.start_stream_encryption(StreamName=name, EncryptionType="KMS", KeyId="alias/aws/kinesis")
    assert client.put_records(StreamName=name, Records=[*KEYLESS, {"Data": b""}])["EncryptionType"] == "KMS"
    before = stored(own_node.api, name)
    own_node.kill()
    own_node.restart()
    client, anabranch = clients.kinesis(own_node.api), Commands(own_node.api)
    anabranch.output("backup", "create", tmp_path / "backups")
    client.delete_stream(StreamName=name)
    anabranch.output("backup", "restore", tmp_path / "backups", "--stream", name)
    assert stored(own_node.api, name) == before
    client.put_record(StreamName=name, Data=b"new")
    assert _keys(client, name) == {None: 82}


def one_busy_key_grows_the_whole_stream_and_is_not_reported_as_hot(own_node):
    client, anabranch = clients.kinesis(own_node.api), Commands(own_node.api)
    name = _create(client, "busy")
    anabranch.output("stream", "limits", name, "--write-records", 10)

    def has_split_every_shard():
        client.put_records(StreamName=name, Records=HOT * 10)
        first = client.list_shards(StreamName=name)["Shards"][:4]
        return all("EndingSequenceNumber" in shard["SequenceNumberRange"] for shard in first)

    wait_until(has_split_every_shard, "four splits")
    assert "\nanabranch_metadata_hot_keys 0\n" in page(own_node.api, "/metrics")
