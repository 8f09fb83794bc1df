"""Replication groups lose their majority under load. KCL 3 continues after a salvage, and after a recovery in place."""

import contextlib
import itertools
import json
import threading
from concurrent.futures import ThreadPoolExecutor

import clients
import operators
import pytest
import reading
from applications import KCL, Application, aws, java
from botocore.exceptions import BotoCoreError, ClientError
from cluster import Cluster, wait_until
from data_commands import Commands
from majorities import losses, recover_command, voters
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
        restored = _stored(kinesis)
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


def _lose_coordination(cluster, shard_groups):
    """Returns two nodes whose loss stops shards and the coordination group. It moves that group's replicas to them."""
    coordination = cluster.coordination
    candidates = [lost for lost, dead in losses(cluster) if dead.keys() & shard_groups]
    holders = voters(cluster)[coordination]
    lost = max(candidates, key=lambda nodes: len(nodes & holders))
    for source, target in zip(holders - lost, lost - holders, strict=False):
        move = ("group", "move", str(coordination), "--from", str(source), "--to", str(target), "--wait")
        operators.told(cluster.running()[0].api, *move)
    return lost


def _stored(kinesis):
    return {
        f"{record['PartitionKey']} {record['Data'].decode()}": (shard, int(record["SequenceNumber"]))
        for shard, records in reading.stream_to_tip(kinesis, NAME).items()
        for record in records
    }


def _check_removed(api):
    wait_until(lambda: "was removed from the cluster" in operators.ask(api, "health").stderr, "the node's removal")
    with pytest.raises((BotoCoreError, ClientError)):
        _put(clients.kinesis(api), "returned", 1)


@pytest.fixture
def five_nodes(tmp_path):
    cluster = Cluster(tmp_path / "cluster", groups=10)
    try:
        yield cluster.start_at([None] * 5, f"{NAME}:40", "--no-limits")
    finally:
        cluster.kill_all()
        cluster.end()


def kcl_3_keeps_running_while_five_nodes_lose_two_and_recover_in_place(five_nodes, tmp_path):
    KCL.build()
    cluster = five_nodes
    groups = cluster.shard_groups(NAME)
    lost = _lose_coordination(cluster, set(groups.values()))
    api = cluster.nodes[min(cluster.nodes.keys() - lost)].api
    kinesis = clients.kinesis(api, attempts=10)
    acknowledged = _put(kinesis, "early", 100)
    with Application("worker", api, tmp_path) as worker:
        worker.start(java(KCL.folder(), "Consumer", NAME, NAME, "worker"))
        worker.wait_for_lines(acknowledged)
        with _load(api, acknowledged) as wait_for_more:
            wait_for_more()
            for node in lost:
                cluster.nodes[node].kill()
            wait_until(lambda: Commands(api).run(*recover_command(lost), stdin=b"").stdout, "a plan")
            before = dict(acknowledged)
            recovered = operators.told(api, *recover_command(lost), "--yes", seconds=300)["recovered"]
            assert operators.told(api, "health", "--wait", "--timeout", "100")["healthy"]
            for node in lost:
                cluster.nodes[node].launch()
            for node in lost:
                _check_removed(cluster.nodes[node].api)
            wait_for_more()
        later = _put(kinesis, "later", 200)
        stored = _stored(kinesis)
        worker.wait_for_lines(stored)

    assert {group["is_coordination"] for group in recovered} == {True, False}
    survived = _last({line: put for line, put in before.items() if line in stored})
    for line, (shard, number) in (acknowledged | later).items() - stored.items():
        assert line in before and groups[shard] in {group["group"] for group in recovered}
        assert number > survived.get(shard, 0)
    issued = _last(before)
    assert all(number > issued.get(shard, 0) for shard, number in later.values())
    assert operators.told(api, "health", "--wait", "--timeout", "100")["nodes"] == 3


@pytest.fixture
def three_nodes(tmp_path):
    cluster = Cluster(tmp_path / "cluster")
    try:
        yield cluster.start_at([None] * 3, f"{NAME}:8", "--no-limits")
    finally:
        cluster.kill_all()
        cluster.end()


def kcl_3_keeps_running_while_three_nodes_lose_two_and_recover_in_place(three_nodes, tmp_path):
    KCL.build()
    cluster = three_nodes
    api = cluster.nodes[3].api
    lost = {1, 2}
    kinesis = clients.kinesis(api, attempts=10)
    early = _put(kinesis, "early", 100)
    acknowledged = dict(early)
    with Application("worker", api, tmp_path) as worker:
        worker.start(java(KCL.folder(), "Consumer", NAME, NAME, "worker"))
        worker.wait_for_lines(early)
        with _load(api, acknowledged) as wait_for_more:
            wait_for_more()
            old = {node: cluster.nodes.pop(node) for node in lost}
            for member in old.values():
                member.kill()
            wait_until(lambda: Commands(api).run(*recover_command(lost), stdin=b"").stdout, "a plan")
            before = dict(acknowledged)
            assert operators.told(api, *recover_command(lost), "--yes", seconds=300)["catalog"]
            wait_for_more()

            for _ in lost:
                cluster.add("--no-limits", "--key-file", str(cluster.key_file))
            assert operators.told(api, "health", "--wait", "--timeout", "100")["healthy"]
            members = set(cluster.nodes)
            cluster.nodes |= old
            for member in old.values():
                member.launch()
            for member in old.values():
                _check_removed(member.api)
            wait_for_more()
        later = _put(kinesis, "later", 200)
        stored = _stored(kinesis)
        worker.wait_for_lines(stored)

    assert early.items() <= stored.items()
    survived = _last({line: put for line, put in before.items() if line in stored})
    for line, (shard, number) in (acknowledged | later).items() - stored.items():
        assert line in before and number > survived.get(shard, 0)
    issued = _last(before)
    assert all(number > issued.get(shard, 0) for _, (shard, number) in (acknowledged | later).items() - before.items())
    assert operators.told(api, "health", "--wait", "--timeout", "100")["nodes"] == 3
    assert all(own == members for own in voters(cluster).values())
    operators.told(api, "group", "verify")
