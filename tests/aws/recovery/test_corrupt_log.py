"""A corrupt entry in the log of a single node costs at most its own records."""

import json
import shutil
import subprocess

import clients
import pytest
import reading
from data_commands import Commands
from node import START_SECONDS_MAX, clean_environment

OPTIONS = "--groups", "1", "--no-limits", "--stream", "orders:1"
BLOCK_BYTES = 4096


def _put(node, stream, *texts):
    client = clients.kinesis(node.api)
    for text in texts:
        client.put_record(StreamName=stream, PartitionKey="key", Data=text)


def _create(node, stream):
    Commands(node.api).output("stream", "create", stream, "--shards", 1)


def _records(node, stream):
    [records] = reading.stream_to_tip(clients.kinesis(node.api), stream).values()
    return {record["Data"]: record["SequenceNumber"] for record in records}


def _corrupt(directory, text, damage):
    """Damages the last entry that contains `text`."""
    [segment] = directory.glob("log/segment-*")
    content = bytearray(segment.read_bytes())
    at = content.rindex(text)
    if damage == "block":
        at -= at % BLOCK_BYTES
        content[at : at + BLOCK_BYTES] = bytes(BLOCK_BYTES)
    else:
        content[at] ^= {"bit": 1, "byte": 0xFF}[damage]
    segment.write_bytes(content)


def _salvage(node, location, *directories):
    done = Commands(node.api).run("backup", "salvage", location, "--output", "json", "--data-dir", *directories)
    assert done.stdout, done.stderr
    salvaged = json.loads(done.stdout)
    assert done.returncode == bool(salvaged["problems"] or salvaged["missing"])
    return salvaged


def _restored(start_node, location):
    node = start_node()
    done = Commands(node.api).run("backup", "restore", location, "--allow-gaps")
    assert b"restored backup" in done.stdout, done.stderr
    return node


def after_a_clean_stop_no_entry_of_a_data_group_or_the_catalog_is_needed(start_node):
    node = start_node(*OPTIONS)
    _put(node, "orders", "before", "is hit", "after")
    clients.kinesis(node.api).add_tags_to_stream(StreamName="orders", Tags={"owner": "the tag"})
    expected = _records(node, "orders")
    node.stop()
    for text in (b"is hit", b"the tag"):
        _corrupt(node.data_dir, text, "bit")
    assert _records(node.restart(), "orders") == expected
    _put(node, "orders", "new")
    node.kill()
    assert list(_records(node.restart(), "orders")) == [*expected, b"new"]
    assert clients.kinesis(node.api).list_tags_for_stream(StreamName="orders")["Tags"][0]["Value"] == "the tag"


def a_node_logs_that_it_drops_an_incomplete_batch(start_node, capfd):
    node = start_node(*OPTIONS)
    _put(node, "orders", "before")
    node.stop()
    _put(node.restart(), "orders", "is torn")
    node.kill()
    assert "incomplete end of the log" not in capfd.readouterr().err

    [segment] = node.data_dir.glob("log/segment-*")
    content = segment.read_bytes()
    segment.write_bytes(content[: content.rindex(b"is torn")].ljust(len(content), b"\0"))
    assert b"before" in _records(node.restart(), "orders")
    assert "incomplete end of the log" in capfd.readouterr().err


@pytest.mark.parametrize("damage", ["byte", "block"])
def an_unflushed_entry_stops_the_start_whose_advice_returns_all_other_records(start_node, tmp_path, damage):
    node = start_node(*OPTIONS)
    _put(node, "orders", "before", "is hit", "after", "last")
    expected = _records(node, "orders")
    lost = int(expected.pop(b"is hit"))
    node.kill()
    _corrupt(node.data_dir, b"is hit", damage)
    for _ in range(2):
        start = subprocess.run(
            node.command(), capture_output=True, env=clean_environment(), timeout=START_SECONDS_MAX, check=False
        )
        assert start.returncode == 1 and b"anabranch backup salvage" in start.stderr

    [gap] = _salvage(node, tmp_path / "backups", node.data_dir)["missing"]
    assert int(expected[b"before"]) < int(gap["from"]) <= lost < int(gap["until"]) <= int(expected[b"after"])
    assert _records(_restored(start_node, tmp_path / "backups"), "orders") == expected


def survivors_fill_each_others_holes_together_or_in_turn(start_node, tmp_path):
    node = start_node(*OPTIONS)
    _put(node, "orders", "before", "first hit", "between", "second hit", "last")
    _create(node, "later")
    _put(node, "later", "in a later stream")
    expected = {stream: _records(node, stream) for stream in ("orders", "later")}
    node.kill()
    one = node.data_dir
    other = shutil.copytree(one, tmp_path / "other")
    _corrupt(one, b"first hit", "byte")
    _corrupt(other, b"second hit", "byte")
    for nth, runs in enumerate([[[one, other]], [[one], [other]], [[other], [one]]]):
        location = tmp_path / f"backups-{nth}"
        assert [_salvage(node, location, *directories) for directories in runs][-1]["missing"] == []
        restored = _restored(start_node, location)
        assert {stream: _records(restored, stream) for stream in expected} == expected
        restored.stop()


@pytest.mark.parametrize("damage", ["bit", "byte"])
def a_corrupt_creation_of_shards_puts_no_record_into_another_stream(start_node, tmp_path, damage):
    node = start_node(*OPTIONS)
    streams = ["secrets", "public", "orders"]
    for stream in streams[:2]:
        _create(node, stream)
    for stream in streams:
        _put(node, stream, f"of {stream}")
    node.kill()
    # In a data group's entry, the account follows the name.
    _corrupt(node.data_dir, b"secrets000000000000", damage)
    problems = _salvage(node, tmp_path / "backups", node.data_dir)["problems"]
    restored = _restored(start_node, tmp_path / "backups")
    found = [list(_records(restored, stream)) for stream in streams]
    if damage == "bit":
        assert (found, problems) == ([[b"of secrets"], [b"of public"], [b"of orders"]], [])
    else:
        assert found == [[], [], [b"of orders"]] and "later shards of public are left out" in problems[0]
