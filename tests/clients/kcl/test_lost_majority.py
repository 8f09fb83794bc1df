"""A cluster loses its majority under load, during a split of an encrypted stream. KCL 3 continues after a salvage."""

import contextlib
import itertools
import json
import threading
from concurrent.futures import ThreadPoolExecutor

import clients
import pytest
import reading
from applications import KCL, Application, aws, java
from botocore.exceptions import BotoCoreError, ClientError
from cluster import Cluster, wait_until
from data_commands import Commands
from node import Node

NAME = "orders"
PUT_INTERVAL_SECONDS = 0.02


def _put(kinesis, label, count=20):
    """Returns the lines that a worker prints, each with its shard and sequence number."""
    puts = {}
    for number in range(count):
        key, data = f"key-{label}-{number}", f"{label}-{number}"
        put = kinesis.put_record(StreamName=NAME, PartitionKey=key, Data=data)
        puts[f"{key} {data}"] = put["ShardId"], int(put["SequenceNumber"])
    return puts


@contextlib.contextmanager
def _load(api, acknowledged):
    """Puts records until the block ends. Yields a function that waits for more of them."""
    kinesis, stopping = clients.kinesis(api), threading.Event()

    def write():
        for number in itertools.count():
            if stopping.wait(PUT_INTERVAL_SECONDS):
                return
            with contextlib.suppress(BotoCoreError, ClientError):
                acknowledged.update(_put(kinesis, f"load{number}", 1))

    def wait_for_more():
        target = len(acknowledged) + 30
        wait_until(lambda: len(acknowledged) >= target, "more acknowledged records")

    with ThreadPoolExecutor(1) as pool:
        writer = pool.submit(write)
        try:
            yield wait_for_more
        finally:
            stopping.set()
            writer.result()


def _last(puts):
    return dict(sorted(puts.values()))


def _members(cluster):
    """All nodes. The first has a replica of the stream, which two arbitrary nodes of five may lack."""
    first = cluster.leader(min(cluster.shard_groups(NAME).values()))
    return sorted(cluster.nodes.values(), key=lambda member: member is not first)


def _run_and_lose(cluster, members, lags, location, folder):
    """Returns the records that were checkpointed before the backup, all acknowledged ones, and the processed lines."""
    api = members[-1].api
    kinesis, dynamodb = clients.kinesis(api, attempts=10), aws("dynamodb", api)
    kinesis.start_stream_encryption(StreamName=NAME, EncryptionType="KMS", KeyId="alias/aws/kinesis")
    kinesis.get_waiter("stream_exists").wait(StreamName=NAME, WaiterConfig={"Delay": 0.05, "MaxAttempts": 2000})
    checkpointed = _put(kinesis, "early")
    acknowledged = dict(checkpointed)

    def checkpoints():
        items = dynamodb.scan(TableName=NAME)["Items"]
        return {(item["leaseKey"]["S"], item.get("checkpoint", {}).get("S")) for item in items}

    with Application("first", api, folder) as first:
        first.start(java(KCL.folder(), "Consumer", NAME, NAME, "first"))
        first.wait_for_lines(checkpointed)
        expected = {(shard, str(number)) for shard, number in _last(checkpointed).items()}
        first.wait_for(lambda: expected <= checkpoints(), "checkpoints")
        Commands(api).output("backup", "create", location)
        with _load(api, acknowledged) as wait_for_more:
            wait_for_more()
            if lags:
                members[0].kill()
                wait_for_more()
            kinesis.split_shard(StreamName=NAME, ShardToSplit="shardId-000000000000", NewStartingHashKey=str(2**120))
            cluster.kill_all()
    return checkpointed, acknowledged, first.lines()


@pytest.mark.parametrize(("nodes", "left", "lags"), [(3, 1, False), (3, 1, True), (5, 2, False)])
def kcl_3_continues_on_a_cluster_that_was_salvaged_from_a_minority(tmp_path, nodes, left, lags):
    KCL.build()
    cluster, location = Cluster(tmp_path / "lost"), tmp_path / "backups"
    try:
        members = _members(cluster.start_at([None] * nodes, f"{NAME}:4", "--no-limits"))
        checkpointed, acknowledged, processed = _run_and_lose(cluster, members, lags, location, tmp_path)
    finally:
        cluster.kill_all()
        cluster.end()
    for member in members[left:]:
        member.lose_data()

    # One run per survivor, as on different machines.
    for member in members[:left]:
        done = Commands(member.api).run("backup", "salvage", location, "--data-dir", member.data, "--output", "json")
        salvaged = json.loads(done.stdout)
        # On three nodes, every survivor has a replica of every group.
        assert done.returncode == 0 or nodes > 3, done.stderr
    ends = {shard["shard_id"]: int(shard["last_sequence_number"] or 0) for shard in salvaged["shards"]}
    kept = {line for line, (shard, number) in acknowledged.items() if number <= ends.get(shard, 0)}
    assert len(kept) > len(checkpointed) and (len(kept) < len(acknowledged) or not lags)

    new = Node(tmp_path / "new", "--key-file", str(cluster.key_file), "--no-limits").start()
    try:
        done = Commands(new.api).run("backup", "restore", location)
        assert done.returncode == bool(salvaged["problems"]) and b"restored backup" in done.stdout, done.stderr
        kinesis = clients.kinesis(new.api)
        restored = {
            f"{record['PartitionKey']} {record['Data'].decode()}": (shard, int(record["SequenceNumber"]))
            for shard, records in reading.stream_to_tip(kinesis, NAME).items()
            for record in records
        }
        assert {line: restored.get(line) for line in kept} == {line: acknowledged[line] for line in kept}
        assert _last(restored) == {shard: end for shard, end in ends.items() if end}

        later, issued = _put(kinesis, "later", 40), _last(acknowledged)
        assert all(number > issued.get(shard, 0) for shard, number in later.values())
        with Application("second", new.api, tmp_path) as second:
            second.start(java(KCL.folder(), "Consumer", NAME, NAME, "second"))
            second.wait_for_lines((restored.keys() - set(processed)) | later.keys())
            assert not checkpointed.keys() & set(second.lines())
    finally:
        new.end()
