"""Restores of chosen streams, cancelled restores, the metric of the last backup, and the recovery point."""

import json
import random
import re
import shutil
import signal
import threading
import time

import boto3
import clients
import ledger
import pytest
import reading
from botocore.config import Config
from botocore.exceptions import ClientError
from cluster import Cluster, page, wait_until
from data_commands import SECONDS_MAX, Commands, numbered
from load import Load
from skipped_time import SkippedTime
from stall import Stall

MIB = 1 << 20
METRIC = "anabranch_backup_last_success_timestamp_seconds"
ON_DEMAND = {"StreamMode": "ON_DEMAND"}
TABLE = {
    "TableName": "leases",
    "KeySchema": [{"AttributeName": "k", "KeyType": "HASH"}],
    "AttributeDefinitions": [{"AttributeName": "k", "AttributeType": "S"}],
    "BillingMode": "PAY_PER_REQUEST",
    "DeletionProtectionEnabled": True,
}


class Hold(Stall):
    """Keeps what exceeds the limit until `released` is set."""

    def __init__(self, target, limit_bytes):
        super().__init__(target, limit_bytes)
        self.released = threading.Event()

    def _admits(self, size):
        return super()._admits(size) or self.released.wait(SECONDS_MAX)


def _tables(api):
    keys = {"aws_access_key_id": clients.ACCESS_KEY, "aws_secret_access_key": clients.SECRET_KEY}
    once = Config(retries={"total_max_attempts": 1})
    return boto3.client("dynamodb", endpoint_url=api, region_name=clients.REGION, config=once, **keys)


def _encrypt(client, stream):
    client.start_stream_encryption(StreamName=stream, EncryptionType="KMS", KeyId="alias/aws/kinesis")
    client.get_waiter("stream_exists").wait(StreamName=stream, WaiterConfig={"Delay": 0.05, "MaxAttempts": 2000})


def _put(anabranch, stream, numbers):
    anabranch.output("put", stream, "--key-field", "k", stdin=numbered(numbers))


def _consume(anabranch, stream, count):
    lines = anabranch.output("consume", stream, "--group", "billing", "--count", count).splitlines()
    return [json.loads(line)["n"] for line in lines]


def _flip_largest(location):
    largest = max(location.glob("objects/*/*"), key=lambda path: path.stat().st_size)
    content = bytearray(largest.read_bytes())
    content[len(content) // 2] ^= 1
    largest.write_bytes(content)


def _acknowledged(load):
    puts = [put for written in load.written for put, _ in list(written.acknowledged)]
    return {(put["ShardId"], int(put["SequenceNumber"])) for put in puts}


def _arrival_s(number):
    """A sequence number holds the second in which its record arrived."""
    return number >> 36 & (1 << 36) - 1


def _last_backup(api):
    found = re.search(rf"^{METRIC} (\S+)$", page(api, "/metrics"), re.MULTILINE)
    return found and float(found[1])


def a_stream_that_is_deleted_twice_comes_back_twice_above_all_its_numbers(start_node, tmp_path):
    node, location = start_node("--no-limits", "--stream", "orders:2", "--stream", "live:1"), tmp_path / "backups"
    client, anabranch, tables = clients.kinesis(node.api), Commands(node.api), _tables(node.api)
    _encrypt(client, "orders")
    _put(anabranch, "orders", range(50))
    anabranch.output("stream", "split", "orders", 0)
    _put(anabranch, "orders", range(50, 100))
    arn = client.describe_stream_summary(StreamName="orders")["StreamDescriptionSummary"]["StreamARN"]
    client.register_stream_consumer(StreamARN=arn, ConsumerName="audit")
    analyst = {"AWS": "arn:aws:iam::111111111111:user/analyst"}
    denial = {"Effect": "Deny", "Principal": analyst, "Action": "kinesis:GetRecords", "Resource": arn}
    client.put_resource_policy(ResourceARN=arn, Policy=json.dumps({"Version": "2012-10-17", "Statement": [denial]}))
    tables.create_table(**TABLE)
    processed = _consume(anabranch, "orders", 60)

    def settings():
        policy, consumers = client.get_resource_policy(ResourceARN=arn), client.list_stream_consumers(StreamARN=arn)
        return policy["Policy"], consumers["Consumers"], client.list_shards(StreamName="orders")["Shards"]

    before = settings()
    for first in (100, 200):
        anabranch.output("backup", "create", location)
        backed_up = reading.stream_to_tip(client, "orders")
        assert "never overwrites" in anabranch.error("backup", "restore", location, "--stream", "orders")
        _put(anabranch, "orders", range(1000, 1100))
        issued, item = reading.stream_to_tip(client, "orders"), {"k": {"S": "a"}, "n": {"N": str(first)}}
        iterator = reading.iterator(client, "orders", "shardId-000000000001")
        tables.put_item(TableName="leases", Item=item)
        _put(anabranch, "live", [first])
        anabranch.output("stream", "delete", "orders", "--force")
        anabranch.output("backup", "create", location)

        done = anabranch.run("backup", "restore", location, "--stream", "orders")
        assert done.returncode == 0 and b"WARNING" not in done.stderr, done.stderr
        assert reading.stream_to_tip(client, "orders") == backed_up and settings() == before
        assert tables.scan(TableName="leases")["Items"] == [item]
        with pytest.raises(client.exceptions.ResourceNotFoundException):
            client.get_records(ShardIterator=iterator)
        _put(anabranch, "orders", range(first, first + 100))
        _put(anabranch, "live", [first + 1])
        for shard, records in reading.stream_to_tip(client, "orders").items():
            added = reading.numbers(records[len(backed_up[shard]) :])
            assert all(number > max(reading.numbers(issued[shard])) for number in added)
        processed += _consume(anabranch, "orders", 120)
    assert sorted(processed) == list(range(300))
    assert _consume(anabranch, "live", 4) == [100, 101, 200, 201]

    anabranch.output("backup", "create", location)
    stored = reading.stream_to_tip(client, "orders")
    node.kill()
    assert reading.stream_to_tip(clients.kinesis(node.restart().api), "orders") == stored
    new = start_node("--no-limits", "--key-file", str(node.data_dir / "master-keys"))
    Commands(new.api).output("backup", "restore", location)
    assert reading.stream_to_tip(clients.kinesis(new.api), "orders") == stored


def a_stream_of_another_cluster_is_restored_although_its_uid_is_taken(start_node, tmp_path):
    old, location = start_node("--stream", "orders:2", "--stream", "more:1"), tmp_path / "backups"
    _put(Commands(old.api), "orders", range(20))
    processed = _consume(Commands(old.api), "orders", 5)
    Commands(old.api).output("backup", "create", location)

    new = start_node("--stream", "live:1")
    anabranch = Commands(new.api)
    _put(anabranch, "live", [0])
    assert _consume(anabranch, "live", 1) == [0]
    _put(anabranch, "live", [1])
    restored = anabranch.json("backup", "restore", location, "--stream", "orders")
    assert (restored["streams"], restored["consumer_groups"], restored["records"]) == (1, 1, 20)
    assert "already restored" in anabranch.error("backup", "restore", location, "--stream", "orders")
    assert sorted(processed + _consume(anabranch, "orders", 15)) == list(range(20))
    assert _consume(anabranch, "live", 1) == [1]
    assert "another cluster" in anabranch.error("backup", "create", location)


def chosen_streams_must_fit_the_quotas(start_node, tmp_path):
    old, location, names = start_node("--no-limits"), tmp_path / "backups", [f"s{number}" for number in range(51)]
    client = clients.kinesis(old.api)
    for name in names:
        client.create_stream(StreamName=name, StreamModeDetails=ON_DEMAND)
    Commands(old.api).output("backup", "create", location)
    new, flags = start_node(), [f"--stream={name}" for name in names]
    assert "adds 51 on-demand streams" in Commands(new.api).error("backup", "restore", location, *flags)
    Commands(new.api).output("backup", "restore", location, *flags[:2])
    assert clients.kinesis(new.api).list_streams()["StreamNames"] == names[:2]


def a_stuck_restore_is_cancelled_without_its_location(start_node, tmp_path):
    old, location = start_node("--stream", "orders:1"), tmp_path / "backups"
    clients.kinesis(old.api).put_record(StreamName="orders", PartitionKey="k", Data=random.Random(1).randbytes(50_000))
    _tables(old.api).create_table(**TABLE)
    Commands(old.api).output("backup", "create", location)
    corrupt = shutil.copytree(location, tmp_path / "corrupt")
    _flip_largest(corrupt)

    new = start_node()
    client, anabranch, tables = clients.kinesis(new.api), Commands(new.api), _tables(new.api)
    assert "no restore is in progress" in anabranch.error("backup", "cancel-restore")
    assert "cancel-restore" in anabranch.error("backup", "restore", corrupt)
    assert b"cancel-restore" in anabranch.run("health").stdout
    for call in (tables.list_tables, lambda: client.create_stream(StreamName="live", StreamModeDetails=ON_DEMAND)):
        with pytest.raises(ClientError, match="cancel-restore"):
            call()
    for _ in range(2):
        assert anabranch.json("backup", "cancel-restore")["deleting_streams"] == 0
    anabranch.output("health", "--wait")
    assert client.list_streams()["StreamNames"] == [] and tables.list_tables()["TableNames"] == []
    assert "another cluster" in anabranch.error("backup", "create", corrupt)

    anabranch.output("backup", "restore", location, "--generation", 5)
    assert "has finished" in anabranch.error("backup", "cancel-restore")
    anabranch.output("stream", "delete", "orders")
    anabranch.output("stream", "create", "live")
    assert "cancel-restore" in anabranch.error("backup", "restore", corrupt, "--stream", "orders")
    assert "one restore at a time" in anabranch.error("backup", "restore", location)
    assert b"(orders)" in anabranch.run("health").stdout
    shutil.rmtree(corrupt)
    assert anabranch.json("backup", "cancel-restore")["chosen_streams"] == ["orders"]
    assert client.list_streams()["StreamNames"] == ["live"] and tables.list_tables()["TableNames"] == ["leases"]
    anabranch.output("stream", "create", "orders")


def a_command_that_outlasts_its_cancellation_cannot_touch_the_next_restore(start_node, tmp_path):
    node, location, noise = start_node("--no-limits", "--stream", "orders:1"), tmp_path / "backups", random.Random(1)
    client, anabranch = clients.kinesis(node.api), Commands(node.api)
    client.put_record(StreamName="orders", PartitionKey="k", Data=noise.randbytes(MIB // 2))
    older, backed_up = anabranch.json("backup", "create", location)["id"], reading.stream_to_tip(client, "orders")
    client.put_record(StreamName="orders", PartitionKey="k", Data=b"only in the newer backup")
    anabranch.output("backup", "create", location)
    anabranch.output("stream", "delete", "orders")
    with Hold(node.api, MIB // 4) as hold, Commands(hold.endpoint) as held:
        late = held.start("backup", "restore", location, "--stream", "orders")
        wait_until(lambda: hold.reached.is_set() or late.poll() is not None, "the records")
        anabranch.output("backup", "cancel-restore")
        anabranch.output("backup", "restore", location, "--stream", "orders", "--id", older)
        hold.released.set()
        assert late.wait(SECONDS_MAX) == 1 and b"finished or cancelled" in late.stderr.read()
    assert reading.stream_to_tip(client, "orders") == backed_up


def a_missing_master_key_gets_a_hint_about_the_key_file(start_node, tmp_path):
    old, location = start_node("--stream", "secrets:1"), tmp_path / "backups"
    _encrypt(clients.kinesis(old.api), "secrets")
    _put(Commands(old.api), "secrets", [1])
    Commands(old.api).output("backup", "create", location)
    anabranch = Commands(start_node().api)
    anabranch.error("backup", "restore", location, "--allow-gaps")
    error = anabranch.error("tail", "secrets", "--from", "start", "--exit-at-end")
    assert "--key-file" in error and "AWS_ACCESS_KEY_ID" not in error


def the_time_of_the_last_backup_is_exported_and_survives_a_restart(start_node, tmp_path):
    node = start_node("--stream", "orders:1")
    (tmp_path / "file").touch()
    Commands(node.api).error("backup", "create", tmp_path / "file/backups")
    assert _last_backup(node.api) is None
    started = time.time()
    Commands(node.api).output("backup", "create", tmp_path / "backups")
    wait_until(lambda: _last_backup(node.api), "the metric")
    exported = _last_backup(node.api)
    assert int(started) <= exported <= time.time()
    node.kill()
    api = node.restart().api
    wait_until(lambda: _last_backup(api) == exported, "the same time")


def a_killed_restore_of_a_stream_continues_while_a_cluster_serves_and_is_backed_up(start_cluster, tmp_path):
    cluster, location = start_cluster("--no-limits", "--stream", "live:4", "--stream", "orders:4"), tmp_path / "backups"
    client, anabranch = clients.kinesis(cluster.apis()[0], attempts=5), Commands(",".join(cluster.apis()))
    noise = random.Random(1)
    for key in range(16):
        client.put_record(StreamName="orders", PartitionKey=str(key), Data=noise.randbytes(MIB // 2))
    backed_up = reading.stream_to_tip(client, "orders")
    with Load(cluster, "live", writers=2, calls_per_second=10) as load:
        anabranch.output("backup", "create", location)
        anabranch.output("stream", "delete", "orders")
        with Stall(cluster.apis()[0], 4 * MIB) as stall, Commands(stall.endpoint) as stalled:
            restore = stalled.start("backup", "restore", location, "--stream", "orders")
            wait_until(lambda: stall.reached.is_set() or restore.poll() is not None, "half of the records")
            assert restore.poll() is None, restore.stderr.read()
        assert client.list_streams()["StreamNames"] == ["live"]
        assert anabranch.json("backup", "create", location, "--keep", 1)["streams"] == 1
        anabranch.output("backup", "restore", location, "--stream", "orders")
        wanted = load.acknowledged() + 100
        wait_until(lambda: load.acknowledged() >= wanted, "more acknowledged records")
    assert reading.stream_to_tip(client, "orders") == backed_up
    ledger.check(reading.stream_to_tip(client, "live"), load.written)
    assert anabranch.json("backup", "create", location, "--keep", 1)["streams"] == 2
    anabranch.output("backup", "verify", location)
    for api in cluster.apis():
        wait_until(lambda api=api: _last_backup(api), "the metric on every node")


def a_cluster_that_is_destroyed_under_load_loses_only_the_end_of_each_shard(start_node, tmp_path, capsys):
    """Prints the recovery point. The cluster is destroyed while a backup runs, which is the worst moment."""
    old, location, acknowledged = Cluster(tmp_path / "old"), tmp_path / "backups", []
    try:
        old.start_parent(3, "--no-limits", "--stream", "orders:4").wait_settled()
        with Commands(",".join(old.apis())) as anabranch, Load(old, "orders", calls_per_second=20) as load:
            series = anabranch.start("backup", "create", location, "--every", "5s")
            while len(acknowledged) < 4:
                line = series.stdout.readline()
                assert line, series.stderr.read()
                if line.startswith(b"created backup"):
                    acknowledged.append(_acknowledged(load))
            wait_until(lambda: not any(location.glob("lock-*")), "the end of that backup")
            wait_until(lambda: any(location.glob("lock-*")), "the start of another backup")
            series.send_signal(signal.SIGSTOP)
            load.stopping.set()
            load.pool.shutdown()
            old.kill_parent()
            series.terminate()
            series.send_signal(signal.SIGCONT)
            assert series.wait(SECONDS_MAX) == 0
    finally:
        old.end()
    shutil.rmtree(old.directory / "nodes")

    new = start_node("--no-limits")
    Commands(new.api).output("backup", "restore", location)
    restored = reading.stream_to_tip(clients.kinesis(new.api), "orders")
    kept = {(shard, number) for shard, records in restored.items() for number in reading.numbers(records)}
    issued = _acknowledged(load)
    lost = issued - kept
    assert set() < acknowledged[-2] <= kept
    assert all(number > int(restored[shard][-1]["SequenceNumber"]) for shard, number in lost)
    newest = max(_arrival_s(number) for _, number in issued)
    seconds = newest + 1 - min((_arrival_s(number) for _, number in lost), default=newest + 1)
    with capsys.disabled():
        print(f"\nlost {len(lost)} of {len(issued)} acknowledged records, from the last {seconds} s at most")


@pytest.mark.slow
def a_cancelled_restore_leaves_no_table_that_is_dated_after_its_backup(start_node, tmp_path, monkeypatch):
    ahead = SkippedTime(tmp_path, monkeypatch)
    ahead.skip(60)
    old = start_node("--stream", "orders:1", environment=ahead.environment)
    clients.kinesis(old.api).put_record(StreamName="orders", PartitionKey="k", Data=random.Random(1).randbytes(50_000))
    _tables(old.api).create_table(**TABLE)
    location = tmp_path / "backups"
    Commands(old.api).output("backup", "create", location)
    _flip_largest(location)

    new = start_node()
    assert "cancel-restore" in Commands(new.api).error("backup", "restore", location)
    Commands(new.api).output("backup", "cancel-restore")
    assert _tables(new.api).list_tables()["TableNames"] == []
