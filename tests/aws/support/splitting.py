"""Splits replication groups by command, and reads what the cluster has."""

import json
from collections import Counter
from typing import Any

import operators
from cluster import wait_until
from data_commands import Commands


def status(api: str) -> Any:
    return operators.told(api, "status")


def group_ids(api: str) -> set[int]:
    return {group["id"] for group in operators.told(api, "group", "ls")["groups"]}


def wait_for_verdicts(api: str) -> None:
    wait_until(lambda: not status(api)["balancing"]["splits"], "the end of all splits")


def split(api: str, group: int) -> int:
    """Returns the new group. The first attempt must succeed."""
    before = group_ids(api)
    done = operators.ask(api, "group", "split", str(group))
    assert done.returncode == 0, done.stderr
    [child] = group_ids(api) - before
    return child


def groups_of(api: str, stream: str) -> Counter[int]:
    """How many shards of the stream each group has."""

    def current() -> Counter[int]:
        return Counter(shard["group"] for shard in status(api)["shards"] if shard["stream"] == stream)

    return Counter(wait_until(current, f"{stream} in the status"))


def stored(api: str, stream: str) -> list[Any]:
    """All records with their identifiers, in the order of each shard."""
    lines = Commands(api).output("tail", stream, "--exit-at-end", "--output", "json").splitlines()
    return sorted(map(json.loads, lines), key=lambda record: record["shard_id"])
