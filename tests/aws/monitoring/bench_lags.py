"""The CPU that a node spends on the lags of 50 readers, each on its own stream of 100 shards."""

import os
import time as clock
from collections.abc import Callable
from pathlib import Path
from typing import Any

import clients
import pytest
from cluster import page, wait_until
from data_commands import Commands
from lease_tables import LeaseTable
from node import Node
from skipped_time import HOUR, SkippedTime

READERS, SHARDS = 50, 100
# An idle shard is read every five or six minutes.
SECONDS = int(os.environ.get("BENCH_SECONDS", "720"))
CORE_SHARE_MAX = 0.02
STREAMS = [f"stream-{number}" for number in range(READERS)]
LEASES_PER_WRITE = 25


def _cpu_seconds(node: Node) -> float:
    fields = Path(f"/proc/{node.process.pid}/stat").read_text().rpartition(")")[2].split()
    return (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK")


def _fill(node: Node, stream: str) -> list[dict[str, Any]]:
    """Puts a record in each shard. Returns the leases of an application that has processed them."""
    client = clients.kinesis(node.api, attempts=10)
    ranges = [shard["HashKeyRange"] for shard in client.list_shards(StreamName=stream)["Shards"]]
    records = [{"PartitionKey": "k", "ExplicitHashKey": keys["StartingHashKey"], "Data": b"x"} for keys in ranges]
    stored = client.put_records(StreamName=stream, Records=records)["Records"]
    return [
        {
            "leaseKey": {"S": record["ShardId"]},
            "checkpoint": {"S": record["SequenceNumber"]},
            "checkpointSubSequenceNumber": {"N": "0"},
            "leaseCounter": {"N": "1"},
            "leaseOwner": {"S": "worker"},
            "ownerSwitchesSinceCheckpoint": {"N": "0"},
            "startingHashKey": {"S": keys["StartingHashKey"]},
            "endingHashKey": {"S": keys["EndingHashKey"]},
        }
        for keys, record in zip(ranges, stored, strict=True)
    ]


def _add_application(node: Node, stream: str, leases: list[dict[str, Any]]) -> None:
    tables = LeaseTable(node.api, stream).tables
    for first in range(0, SHARDS, LEASES_PER_WRITE):
        writes = [{"PutRequest": {"Item": lease}} for lease in leases[first : first + LEASES_PER_WRITE]]
        assert not tables.batch_write_item(RequestItems={stream: writes})["UnprocessedItems"]


def lags_take_under_two_percent_of_a_core(
    monkeypatch: pytest.MonkeyPatch, start_node: Callable[..., Node], tmp_path: Path
) -> None:
    time = SkippedTime(tmp_path, monkeypatch)
    time.syncs.lie()
    arguments = [f"--stream={stream}:{SHARDS}" for stream in STREAMS]
    names = ("no readers", "idle KCL applications", "stopped KCL applications", "stopped groups")
    nodes = {name: start_node(*arguments, environment=time.environment) for name in names}
    control, idle, stopped, groups = nodes.values()
    for stream in STREAMS:
        for node in (control, groups):
            _fill(node, stream)
        for node in (idle, stopped):
            _add_application(node, stream, _fill(node, stream))
        _fill(stopped, stream)
        Commands(groups.api).output("consume", stream, "--group", "reader", "--from", "start", "--count", 1)

    def are_measured() -> bool:
        texts = (page(node.api, "/metrics") or "" for node in (idle, stopped, groups))
        return all(text.count('_lag_seconds{stream="stream-') == READERS for text in texts)

    time.skip(HOUR)
    wait_until(are_measured, "the lags of all readers")
    before = {name: _cpu_seconds(node) for name, node in nodes.items()}
    clock.sleep(SECONDS)
    shares = {name: (_cpu_seconds(node) - before[name]) / SECONDS for name, node in nodes.items()}

    for name, share in shares.items():
        print(f"{name:26} {share:6.2%} of a core, {share - shares[names[0]]:+.2%}")
    assert are_measured()
    assert max(shares.values()) - shares[names[0]] < CORE_SHARE_MAX
