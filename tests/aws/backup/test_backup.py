"""`anabranch backup`: to a directory from one node, and to an S3-compatible store from a cluster under load."""

import json
import random
import shutil
import signal
import socket
import subprocess

import boto3
import clients
import ledger
import pytest
import reading
from bulk import Bulk
from cluster import Cluster, wait_until
from data_commands import SECONDS_MAX, Commands, is_in_order_per_key, numbered
from grpc_stubs import consumer_groups, pb
from load import Load
from seaweed import BUCKET, Seaweed
from stall import Stall

MIB = 1 << 20
SECRET = b"the launch code is 8-1-4-7-2-9"
TABLE = {
    "TableName": "leases",
    "KeySchema": [{"AttributeName": "k", "KeyType": "HASH"}],
    "AttributeDefinitions": [{"AttributeName": "k", "AttributeType": "S"}],
    "BillingMode": "PAY_PER_REQUEST",
}
ITEM = {"k": {"S": "a"}, "n": {"N": "7"}, "b": {"B": b"\0\xff"}}


def _tables(api):
    keys = {"aws_access_key_id": clients.ACCESS_KEY, "aws_secret_access_key": clients.SECRET_KEY}
    return boto3.client("dynamodb", endpoint_url=api, region_name=clients.REGION, **keys)


def _summary(client, stream):
    return client.describe_stream_summary(StreamName=stream)["StreamDescriptionSummary"]


def _streams(api):
    """Everything that a Kinesis client can read, by stream."""
    client, streams = clients.kinesis(api), {}
    for name in client.list_streams()["StreamNames"]:
        summary = _summary(client, name)
        streams[name] = {
            "summary": summary,
            "shards": client.list_shards(StreamName=name)["Shards"],
            "records": reading.stream_to_tip(client, name),
            "tags": client.list_tags_for_stream(StreamName=name)["Tags"],
            "policy": client.get_resource_policy(ResourceARN=summary["StreamARN"])["Policy"],
            "consumers": client.list_stream_consumers(StreamARN=summary["StreamARN"])["Consumers"],
        }
    return streams


def _numbers(by_shard):
    return {number for records in by_shard.values() for number in reading.numbers(records)}


def _assert_continues_above(issued, restored, stored):
    """Each argument has records by shard. Sequence numbers are ordered only within a shard."""
    added = {shard: records[len(restored[shard]) :] for shard, records in stored.items()}
    assert stored == {shard: restored[shard] + added[shard] for shard in restored}
    with_lost_records = [shard for shard in issued if len(issued[shard]) > len(restored[shard])]
    assert with_lost_records
    for shard in with_lost_records:
        assert min(reading.numbers(added[shard])) > max(reading.numbers(issued[shard]))


def _files(folder):
    return {path: path.read_bytes() for path in folder.rglob("*") if path.is_file()}


def _size(files):
    return sum(map(len, files.values()))


def _ids(anabranch, location):
    return {backup["id"] for backup in anabranch.json("backup", "ls", location)["backups"]}


def _fill(api):
    """Creates one of everything that a backup holds. Returns the lines that the group `billing` has processed."""
    client, anabranch = clients.kinesis(api), Commands(api)
    client.create_stream(StreamName="orders", ShardCount=2, Tags={"team": "shop"})
    anabranch.output("stream", "retention", "orders", "48h")
    anabranch.output("put", "orders", "--key-field", "k", stdin=numbered(range(100)))
    anabranch.output("stream", "split", "orders", 0)
    anabranch.output("put", "orders", "--key-field", "k", stdin=numbered(range(100, 200)))
    arn = _summary(client, "orders")["StreamARN"]
    client.register_stream_consumer(StreamARN=arn, ConsumerName="audit")
    principal = {"AWS": "arn:aws:iam::000000000000:user/READER"}
    denial = {"Effect": "Deny", "Principal": principal, "Action": "kinesis:GetRecords", "Resource": arn}
    client.put_resource_policy(ResourceARN=arn, Policy=json.dumps({"Version": "2012-10-17", "Statement": [denial]}))

    client.create_stream(StreamName="secrets", ShardCount=1)
    client.put_record(StreamName="secrets", PartitionKey="key", Data=b"before the encryption")
    client.start_stream_encryption(StreamName="secrets", EncryptionType="KMS", KeyId="alias/aws/kinesis")
    wait_until(lambda: _summary(client, "secrets")["StreamStatus"] == "ACTIVE", "the encryption")
    client.put_record(StreamName="secrets", PartitionKey="key", Data=SECRET)

    _tables(api).create_table(**TABLE)
    _tables(api).put_item(TableName="leases", Item=ITEM)
    return anabranch.output("consume", "orders", "--group", "billing", "--count", 150).splitlines()


def a_restored_node_has_everything_and_continues_above_the_lost_records(start_node, tmp_path):
    options, location = ["--no-limits", "--key-file", str(tmp_path / "master-keys")], tmp_path / "backups"
    old = start_node(*options)
    processed, anabranch = _fill(old.api), Commands(old.api)
    backed_up = _streams(old.api)
    anabranch.output("backup", "create", location)
    assert not any(SECRET in content for content in _files(location).values())
    anabranch.output("put", "orders", "--key-field", "k", stdin=numbered(range(1000, 1100)))
    issued = _streams(old.api)
    old.kill()

    new = start_node(*options)
    anabranch = Commands(new.api)
    anabranch.output("backup", "restore", location)
    assert _streams(new.api) == backed_up
    assert _tables(new.api).scan(TableName="leases")["Items"] == [ITEM]

    anabranch.output("put", "orders", "--key-field", "k", stdin=numbered(range(200, 300)))
    processed += anabranch.output("consume", "orders", "--group", "billing", "--count", 150).splitlines()
    assert sorted(processed) == sorted(numbered(range(300)).splitlines()) and is_in_order_per_key(processed)
    written = _streams(new.api)
    _assert_continues_above(*(streams["orders"]["records"] for streams in (issued, backed_up, written)))

    new.kill()
    assert _streams(new.restart().api) == written


def a_later_backup_adds_only_new_records_and_keep_deletes_only_unused_ones(start_node, tmp_path):
    old, location, noise = start_node("--no-limits", "--stream", "kept:1"), tmp_path / "backups", random.Random(1)
    client, anabranch = clients.kinesis(old.api), Commands(old.api)
    client.create_stream(StreamName="deleted", ShardCount=1)
    for stream in ("kept", "deleted"):
        client.put_record(StreamName=stream, PartitionKey="key", Data=noise.randbytes(MIB // 2))
    anabranch.output("backup", "create", location)
    first = {path: path.stat().st_mtime_ns for path in _files(location)}
    [first_id] = _ids(anabranch, location)
    assert _size(_files(location)) > MIB

    client.delete_stream(StreamName="deleted")
    client.get_waiter("stream_not_exists").wait(StreamName="deleted", WaiterConfig={"Delay": 0.05, "MaxAttempts": 2000})
    client.put_record(StreamName="kept", PartitionKey="key", Data=noise.randbytes(MIB // 16))
    anabranch.output("backup", "create", location)
    written = {path: data for path, data in _files(location).items() if first.get(path) != path.stat().st_mtime_ns}
    assert MIB // 16 < _size(written) < MIB // 8
    second, [second_id] = _streams(old.api), _ids(anabranch, location) - {first_id}

    client.put_record(StreamName="kept", PartitionKey="key", Data=b"only in the third backup")
    anabranch.output("backup", "create", location, "--keep", 2)
    [third_id] = _ids(anabranch, location) - {second_id}
    assert third_id != first_id and _size(_files(location)) < MIB * 3 // 4
    assert third_id in anabranch.output("backup", "ls", location).decode()

    new = start_node("--no-limits")
    assert first_id in Commands(new.api).error("backup", "restore", location, "--id", first_id)
    Commands(new.api).output("backup", "restore", location, "--id", second_id)
    assert _streams(new.api) == second


def an_error_names_its_cause_and_a_failed_restore_can_be_repeated(start_node, tmp_path):
    old, location, missing = start_node("--stream", "orders:1"), tmp_path / "backups", tmp_path / "missing"
    client, anabranch = clients.kinesis(old.api), Commands(old.api)
    client.put_record(StreamName="orders", PartitionKey="key", Data=random.Random(1).randbytes(50_000))
    anabranch.output("backup", "create", location)
    client.put_record(StreamName="orders", PartitionKey="key", Data=b"after the backup")
    before = _streams(old.api)
    assert "empty" in anabranch.error("backup", "restore", location)
    assert _streams(old.api) == before

    for command in ("ls", "restore"):
        assert str(missing) in anabranch.error("backup", command, missing)
    assert not missing.exists()

    new = start_node()
    largest, content = max(_files(location).items(), key=lambda file: len(file[1]))
    largest.write_bytes(content[:25_000] + bytes([content[25_000] ^ 1]) + content[25_001:])
    error = Commands(new.api).error("backup", "restore", location)
    assert "corrupt" in error and largest.name in error
    largest.write_bytes(content)
    Commands(new.api).output("backup", "restore", location)
    [[restored]], [[original, _]] = (each["orders"]["records"].values() for each in (_streams(new.api), before))
    assert restored == original


def a_store_without_keys_gets_no_request_and_never_the_keys_of_the_cluster(node):
    with socket.create_server(("127.0.0.1", 0)) as store:
        address = f"http://127.0.0.1:{store.getsockname()[1]}"
        keys = {"AWS_ACCESS_KEY_ID": clients.ACCESS_KEY, "AWS_SECRET_ACCESS_KEY": clients.SECRET_KEY}
        # With the proxy variables, a request for any other host would also arrive at this socket.
        anabranch = Commands(node.api, **keys, ALL_PROXY=address, HTTP_PROXY=address, NO_PROXY="", no_proxy="")
        for command in ("create", "ls", "restore"):
            done = anabranch.run("backup", command, "s3://bucket/prefix", "--s3-endpoint", address)
            assert done.returncode != 0 and b"ANABRANCH_S3_ACCESS_KEY_ID" in done.stderr
        store.setblocking(False)
        with pytest.raises(BlockingIOError):
            store.accept()


def _kill_during_upload(anabranch, stall, *arguments):
    with stall, anabranch:
        process = anabranch.start(*arguments)
        wait_until(lambda: stall.reached.is_set() or process.poll() is not None, "the upload")
        process.kill()
        assert process.wait(SECONDS_MAX) == -signal.SIGKILL, process.stderr.read()


def _write_more(load):
    wanted = load.acknowledged() + 400
    wait_until(lambda: load.acknowledged() >= wanted, "more acknowledged records")


def _consume(anabranch, group, count):
    lines = anabranch.output("consume", "orders", "--group", group, "--count", count, "--output", "json")
    return [int(json.loads(line)["sequence_number"]) for line in lines.splitlines()]


def _checkpoints(api, group):
    request = pb.DescribeConsumerGroupRequest(group={"stream": {"name": "orders"}, "name": group})
    shards = consumer_groups(api).DescribeConsumerGroup(request, timeout=SECONDS_MAX).shards
    return {int(shard.checkpoint.sequence_number) for shard in shards if shard.HasField("checkpoint")}


@pytest.fixture
def store(tmp_path):
    with Seaweed(tmp_path / "seaweed") as running:
        yield running


@pytest.fixture
def old(tmp_path):
    """A cluster that the test may destroy. Those of `start_cluster` must still run at the end."""
    cluster = Cluster(tmp_path / "old")
    yield cluster
    cluster.end()


def a_cluster_under_load_is_restored_from_s3_although_both_commands_are_killed_once(store, old, start_cluster):
    location, bulk = f"s3://{BUCKET}/production", Bulk("bulk")
    old.start_parent(3, "--no-limits", "--stream", "orders:4", "--stream", "bulk:4").wait_settled()
    api = old.apis()[0]
    anabranch = Commands(api, **store.variables())
    bulk.fill_to(old.apis(), mib=48)
    with Load(old, "orders", writers=2, calls_per_second=20) as load, Commands(api) as background:
        _write_more(load)
        # The group `billing` stays behind, and `live` checkpoints at the tip throughout the backup.
        processed, _ = _consume(anabranch, "billing", 300), _consume(anabranch, "live", 1)
        background.start("consume", "orders", "--group", "live", stdout=subprocess.DEVNULL)
        anabranch.output("stream", "split", "orders", 0)
        _write_more(load)

        stall = Stall(store.endpoint, 32 * MIB)
        _kill_during_upload(anabranch, stall, "backup", "create", location, "--s3-endpoint", stall.endpoint)
        required = [pair for written in load.written for pair in list(written.acknowledged)]
        anabranch.output("backup", "create", location)
        _write_more(load)
    issued = reading.stream_to_tip(clients.kinesis(api, attempts=5), "orders")
    ledger.check(issued, load.written)
    assert len(_ids(anabranch, location)) == 1
    assert all(key.startswith("production/") for key in store.objects())
    old.kill_parent()
    shutil.rmtree(old.directory / "nodes")

    new = start_cluster("--no-limits")
    api = new.apis()[0]
    anabranch = Commands(api, **store.variables())
    stall = Stall(api, 32 * MIB)
    _kill_during_upload(anabranch, stall, "backup", "restore", location, "--endpoint", stall.endpoint)
    anabranch.output("backup", "restore", location)

    client = clients.kinesis(new.apis()[-1], attempts=5)
    bulk.check(new.apis()[-1])
    restored = reading.stream_to_tip(client, "orders")
    assert restored == {shard: records[: len(restored[shard])] for shard, records in issued.items()}
    assert {int(put["SequenceNumber"]) for put, _ in required} <= _numbers(restored)
    assert set() < _checkpoints(api, "live") <= _numbers(restored)

    anabranch.output("put", "orders", "--key-field", "k", stdin=numbered(range(200)))
    stored = reading.stream_to_tip(client, "orders")
    _assert_continues_above(issued, restored, stored)
    processed += _consume(anabranch, "billing", len(_numbers(stored)) - len(processed))
    assert sorted(processed) == sorted(_numbers(stored))
