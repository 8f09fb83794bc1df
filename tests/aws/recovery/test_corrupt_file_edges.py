"""A corrupt block at the edge of a shard's part of one file hides no record of other files or shards."""

import json
import random

import clients
import corruption
import pytest
import reading
from botocore.exceptions import ClientError
from corruption import SHARD
from data_commands import Commands


def _data(stream, at):
    """Fills a block, and does not compress."""
    return random.Random(f"{stream} {at}").randbytes(40_000)


def _put(node, stream, positions):
    kinesis = clients.kinesis(node.api)
    for at in positions:
        kinesis.put_record(StreamName=stream, PartitionKey=str(at), Data=_data(stream, at))


def _flip(node, stream, at):
    mark = _data(stream, at)[:32]
    [table] = [path for path in node.data_dir.glob("groups/*/*.sst") if mark in path.read_bytes()]
    content = bytearray(table.read_bytes())
    content[content.index(mark)] ^= 1
    table.write_bytes(content)


def _read(node, stream):
    """The positions of the records, with `None` for each range that has to be skipped."""
    kinesis, found = clients.kinesis(node.api), []
    iterator = reading.iterator(kinesis, stream, SHARD)
    while found.count(None) < 5:
        try:
            page = kinesis.get_records(ShardIterator=iterator)
        except ClientError as error:
            found.append(None)
            last = corruption.RANGE.search(str(error))[2]
            iterator = reading.iterator(kinesis, stream, SHARD, "AFTER_SEQUENCE_NUMBER", StartingSequenceNumber=last)
            continue
        found += [int(record["PartitionKey"]) for record in page["Records"]]
        iterator = page["NextShardIterator"]
        if page["MillisBehindLatest"] == 0:
            break
    return found


@pytest.mark.parametrize(("hit", "other", "lost"), [("b", "a", 4), ("a", "b", 4), ("a", "b", 7)])
def readers_and_backups_miss_only_the_record_in_the_block(start_node, tmp_path, hit, other, lost):
    node = start_node("--no-limits", "--groups", "1", "--stream", "a:1", "--stream", "b:1")
    for stream in "ab":
        _put(node, stream, range(4))
    node.stop()
    node.restart()
    for stream in "ab":
        _put(node, stream, range(4, 8))
    node.stop()
    _flip(node, hit, lost)
    node.restart()

    for end in (10, 12):
        for stream in "ab":
            _put(node, stream, range(end - 2, end))
        assert _read(node, other) == list(range(end))
        assert _read(node, hit) == [None if at == lost else at for at in range(end)]
    created = Commands(node.api).run("backup", "create", tmp_path / "backups", "--output", "json")
    report = json.loads(created.stdout)
    assert (report["records"], [gap["stream"] for gap in report["missing"]]) == (23, [hit])
