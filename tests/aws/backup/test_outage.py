"""Backups while replication groups have no majority, and the metric that reveals a stalled series."""

import itertools
import json
from collections.abc import Callable
from pathlib import Path

import clients
import operators
import reading
from cluster import Cluster, free_address, wait_until
from data_commands import SECONDS_MAX, Commands
from majorities import voters
from node import Node
from queue_client import Queue, numbers
from tiered import metric


def _put(api: str, shards: set[str], data: bytes) -> None:
    client = clients.kinesis(api, attempts=10)
    for shard in client.list_shards(StreamName="orders")["Shards"]:
        if shard["ShardId"] in shards:
            key = shard["HashKeyRange"]["StartingHashKey"]
            client.put_record(StreamName="orders", PartitionKey="k", ExplicitHashKey=key, Data=data)


def _data(api: str) -> dict[str, list[bytes]]:
    shards = reading.stream_to_tip(clients.kinesis(api, attempts=10), "orders")
    # A retried put can be stored twice.
    return {shard: list(dict.fromkeys(record["Data"] for record in own)) for shard, own in shards.items() if own}


def a_lost_majority_stops_the_backup_of_only_its_shards_tables_and_queues(
    start_cluster: Callable[..., Cluster], start_node: Callable[..., Node], tmp_path: Path
) -> None:
    location = tmp_path / "backups"
    cluster = start_cluster("--no-limits", nodes=5, groups=10)
    api = cluster.apis()[0]
    clients.kinesis(api).create_stream(StreamName="orders", ShardCount=40)
    groups = wait_until(lambda: cluster.shard_groups("orders"), "the shards")
    _put(api, set(groups), b"before")
    Commands(api).output("consume", "orders", "--group", "billing", "--count", 1)
    queue = Queue(api, shards=40).create("TRIM_HORIZON")
    queue.put(range(100))
    assert queue.acknowledge(queue.take(100)) == []
    operators.told(api, "health", "--wait", "--timeout", "100")
    Commands(api).output("balance", "pause")
    cluster.wait_settled()
    complete = Commands(api).json("backup", "create", location)["id"]

    holders = voters(cluster)
    tables = cluster.status(min(cluster.nodes))["coordination_group"]
    pairs = [set(pair) for pair in itertools.combinations(holders[tables], 2)]
    lost = max(pairs, key=lambda pair: sum(pair <= holders[group] for group in groups.values()))
    stopped = {shard for shard, group in groups.items() if lost <= holders[group]}
    api = cluster.nodes[min(cluster.nodes.keys() - lost)].api
    client = clients.kinesis(api, attempts=10)
    parent = next(shard for shard in client.list_shards(StreamName="orders")["Shards"] if shard["ShardId"] in stopped)
    middle = sum(map(int, parent["HashKeyRange"].values())) // 2
    for node in lost:
        cluster.nodes[node].kill()
    # The catalog has not noticed the loss yet, so this split begins. It then cannot seal its parent.
    client.split_shard(StreamName="orders", ShardToSplit=parent["ShardId"], NewStartingHashKey=str(middle))
    _put(api, set(groups) - stopped, b"during")

    done = Commands(api).run("backup", "create", location, "--keep", 1, "--output", "json")
    assert done.returncode == 1 and b"is incomplete" in done.stderr, done.stderr
    partial = json.loads(done.stdout)
    assert {gap["shard_id"] for gap in partial["missing"] if gap["stream"] == "orders"} == stopped
    assert (len(partial["problems"]), partial["consumer_groups"], partial["deleted"]) == (2, 1, [])

    drill = start_node("--no-limits").api
    assert "--allow-gaps" in Commands(drill).error("backup", "restore", location)
    assert "has finished" in Commands(drill).error("backup", "restore", location, "--allow-gaps")
    assert _data(drill) == {shard: [b"before"] if shard in stopped else [b"before", b"during"] for shard in groups}
    queue.connect(drill)
    queue.put(range(100, 200))
    assert sorted(numbers(queue.take(100))) == list(range(100, 200))

    cluster.start_all()
    client.get_waiter("stream_exists").wait(StreamName="orders", WaiterConfig={"Delay": 0.1, "MaxAttempts": 1000})
    _put(api, set(groups), b"after")
    assert Commands(api).json("backup", "create", location, "--keep", 1)["deleted"] == [complete, partial["id"]]
    new = start_node("--no-limits").api
    Commands(new).output("backup", "restore", location)
    assert _data(new) == _data(api)


def the_interval_of_a_series_is_exported_until_a_single_backup_follows(own_node: Node, tmp_path: Path) -> None:
    name = "anabranch_backup_interval_seconds"
    with Commands(own_node.api) as anabranch:
        series = anabranch.start("backup", "create", tmp_path / "backups", "--every", "7s")
        assert series.stdout.readline().startswith(b"created backup")
        series.terminate()
        assert series.wait(SECONDS_MAX) == 0
    own_node.kill()
    api = own_node.restart().api
    wait_until(lambda: metric(api, name) == 7, "the interval")

    Commands(api).output("backup", "create", tmp_path / "backups")
    wait_until(lambda: metric(api, name) == 0, "the end of the series")


def a_series_waits_for_the_first_node_only_with_the_flag(tmp_path: Path) -> None:
    address = free_address()
    create = "backup", "create", tmp_path / "backups", "--every=5s"
    with Commands(f"http://{address}") as anabranch:
        assert "cannot connect" in anabranch.error(*create)
        series = anabranch.start(*create, "--wait")
        assert series.stderr.readline().startswith(b"waiting for the cluster")
        assert not list(tmp_path.glob("backups/lock-*"))

        anabranch.start("dev", "--data-dir", tmp_path / "data", "--listen", address, "--tls-listen=127.0.0.1:0")
        assert series.stdout.readline().startswith(b"created backup")
