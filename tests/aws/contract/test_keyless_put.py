"""`put` without a key option loads a stream as a writer with many keys does."""

import json
import re
from collections import defaultdict

import clients
import pytest
from cluster import page, wait_until
from data_commands import SECONDS_MAX, Commands

FIRST_SHARDS = 4
LINES_PER_WRITE = 1000


def _has_grown(kinesis):
    """Whether a shard has got a line under the partition key of a fifth shard."""
    for shard in kinesis.list_shards(StreamName="lines")["Shards"][FIRST_SHARDS:]:
        start = {"ShardId": shard["ShardId"], "ShardIteratorType": "TRIM_HORIZON"}
        iterator = kinesis.get_shard_iterator(StreamName="lines", **start)["ShardIterator"]
        if any(
            int(one["PartitionKey"]) >= FIRST_SHARDS for one in kinesis.get_records(ShardIterator=iterator)["Records"]
        ):
            return True
    return False


@pytest.mark.slow
@pytest.mark.parametrize(("options", "line_bytes"), [([], 10), (["--aggregate"], 2000)], ids=["plain", "aggregated"])
def an_on_demand_stream_grows_and_each_shard_keeps_its_order(own_node, options, line_bytes):
    kinesis = clients.kinesis(own_node.api, attempts=10)
    with Commands(own_node.api) as anabranch:
        anabranch.output("stream", "create", "lines", "--on-demand")
        anabranch.output("stream", "limits", "lines", "--write-bytes=400KiB", "--read-bytes=100MiB")
        put = anabranch.start("put", "lines", *options)
        written = 0

        def write_more():
            nonlocal written
            numbers = range(written, written + LINES_PER_WRITE)
            put.stdin.write(b"".join(b"%*d\n" % (line_bytes, number) for number in numbers))
            put.stdin.flush()
            written += LINES_PER_WRITE
            assert not re.search(r"^anabranch_metadata_hot_keys [1-9]", page(own_node.api, "/metrics"), re.MULTILINE)
            return written % (5 * LINES_PER_WRITE) == 0 and _has_grown(kinesis)

        wait_until(write_more, "the growth")
        put.communicate(timeout=SECONDS_MAX)
        assert put.returncode == 0

        by_shard = defaultdict(list)
        for line in anabranch.output("tail", "lines", "--from=start", "--exit-at-end", "--output=json").splitlines():
            record = json.loads(line)
            by_shard[record["shard_id"]].append(int(record["data"]))
    assert sorted(number for numbers in by_shard.values() for number in numbers) == list(range(written))
    assert all(numbers == sorted(numbers) for numbers in by_shard.values())
