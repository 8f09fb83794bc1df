"""The check that ends a test of a recovery: the next backup restores what the cluster serves."""

import tempfile
from pathlib import Path
from typing import Any

import clients
import reading
from data_commands import Commands
from node import Node
from tiered import KEYS

DRILL = "--generation=127"


def served(api: str) -> dict[str, Any]:
    """The records of each shard, by stream."""
    client = clients.kinesis(api, attempts=10)
    return {stream: reading.stream_to_tip(client, stream) for stream in client.list_streams()["StreamNames"]}


def restored(location: Path, *options: str, **variables: str) -> dict[str, Any]:
    """What a new node with these options serves after a restore of the newest backup."""
    with tempfile.TemporaryDirectory(dir=location.parent) as directory:
        node = Node(directory, "--no-limits", "--groups=1", *options, environment=variables).start()
        try:
            Commands(node.api, **variables).output("backup", "restore", location, DRILL)
            return served(node.api)
        finally:
            node.end()


def back_up(api: str, location: Path, **variables: str) -> Any:
    return Commands(api, **KEYS, **variables).json("backup", "create", location)


def assert_restorable(api: str, location: Path, *options: str, **variables: str) -> None:
    """`location` must have a backup from before the recovery. `options` are those of the node that restores."""
    assert any(location.glob("manifests/*")), "there is no earlier backup to continue"
    back_up(api, location, **variables)
    assert restored(location, *options, **variables) == served(api)
