"""A restore into a cluster whose deployment has already created the streams."""

import contextlib
from collections.abc import Callable
from pathlib import Path

import clients
import reading
from botocore.exceptions import ClientError, ReadTimeoutError
from clocks import confirm_clock, shifted_clock
from cluster import wait_until
from data_commands import SECONDS_MAX, Commands
from node import Node


def _back_up(node: Node, location: Path) -> None:
    Commands(node.api).output("put", "orders", stdin=b"saved\n")
    Commands(node.api).output("backup", "create", location)


def _data(node: Node) -> list[bytes]:
    shards = reading.stream_to_tip(clients.kinesis(node.api), "orders")
    return [record["Data"] for records in shards.values() for record in records]


def a_restore_replaces_only_empty_streams_that_its_backup_has(start_node: Callable[..., Node], tmp_path: Path) -> None:
    location = tmp_path / "backups"
    _back_up(start_node("--stream=idle:1", "--stream=orders:1"), location)
    new = start_node("--stream=idle:1", "--stream=orders:2", "--stream=other:1")
    anabranch = Commands(new.api)
    client = clients.kinesis(new.api)
    assert "stream other is not in the backup" in anabranch.error("backup", "restore", location)
    client.delete_stream(StreamName="other")

    anabranch.output("put", "orders", stdin=b"new\n")
    assert "stream orders has records" in anabranch.error("backup", "restore", location)
    assert client.list_streams()["StreamNames"] == ["idle", "orders"]
    assert _data(new) == [b"new"]

    client.delete_stream(StreamName="orders")
    client.create_stream(StreamName="orders", ShardCount=2)
    done = anabranch.run("backup", "restore", location, "--generation=127")
    assert done.returncode == 0, done.stderr
    assert b"never used: idle, orders\n" in done.stderr
    anabranch.output("put", "orders", stdin=b"later\n")
    assert _data(new) == [b"saved", b"later"]


def a_used_stream_without_records_is_not_replaced(start_node: Callable[..., Node], tmp_path: Path) -> None:
    location = tmp_path / "backups"
    _back_up(start_node("--stream=orders:1"), location)
    new = start_node("--stream=orders:1")
    anabranch = Commands(new.api)
    trim = "stream", "trim", "orders", "--before", "now", "--yes", "--no-wait"
    anabranch.output("put", "orders", stdin=b"first\n")
    anabranch.output(*trim)
    assert "stream orders has been trimmed" in anabranch.error("backup", "restore", location)

    anabranch.output("put", "orders", stdin=b"second\n")
    anabranch.output("consume", "orders", "--group", "mine", "--count", 1)
    anabranch.output(*trim)
    assert "stream orders has a consumer group" in anabranch.error("backup", "restore", location)
    assert b"mine" in anabranch.output("consumer", "ls", "orders")

    anabranch.output("stream", "delete", "orders", "--force")
    anabranch.output("stream", "create", "orders", "--shards", 1)
    anabranch.output("backup", "restore", location)
    assert _data(new) == [b"saved"]


def a_record_that_arrives_after_its_shard_was_found_empty_is_kept(
    start_node: Callable[..., Node], tmp_path: Path
) -> None:
    location = tmp_path / "backups"
    _back_up(start_node("--stream=idle:1", "--stream=orders:1"), location)
    new = start_node("--no-limits", "--stream=idle:1", "--stream=orders:450")
    client = clients.kinesis(new.api)
    client.list_streams()
    put = None
    with Commands(new.api) as anabranch:
        restore = anabranch.start("backup", "restore", location)
        # The node deletes `idle`, and then checks the shards of `orders` in order. A pause here would miss that.
        while restore.poll() is None and "idle" in client.list_streams()["StreamNames"]:
            pass
        with contextlib.suppress(ClientError, ReadTimeoutError):
            put = client.put_record(StreamName="orders", PartitionKey="k", ExplicitHashKey="0", Data=b"racing")
        _, errors = restore.communicate(timeout=SECONDS_MAX)

    print(errors.decode())
    if restore.returncode == 0:
        assert _data(new) == ([b"saved", b"racing"] if put else [b"saved"])
    else:
        assert b"racing" in anabranch.output("tail", "orders", "--from", "start", "--count", 1)
        client.delete_stream(StreamName="orders")
        anabranch.output("backup", "restore", location)


def a_stream_whose_records_have_expired_is_not_replaced(start_node: Callable[..., Node], tmp_path: Path) -> None:
    location = tmp_path / "backups"
    _back_up(start_node("--stream=orders:1"), location)
    new = start_node("--stream=orders:1")
    Commands(new.api).output("put", "orders", stdin=b"expires\n")
    new.stop()
    new.environment = shifted_clock(tmp_path, 25)
    anabranch = Commands(new.restart().api)
    confirm_clock(new.api, new.environment)
    wait_until(lambda: not anabranch.output("tail", "orders", "--from=start", "--exit-at-end"), "the expiry")
    assert "stream orders is old enough" in anabranch.error("backup", "restore", location)
