"""`anabranch stream rebalance` gives a new node a share of an existing stream's traffic, and `status` shows bytes."""

import base64
import hashlib
import itertools
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest
from cluster import page, wait_until
from data_commands import SECONDS_MAX, Commands, is_in_order_per_key

KEYS = 1000
LINES_PER_BATCH = 100
PAD_BYTES = 300
# Paces the writer. Nothing depends on it.
BATCH_INTERVAL_SECONDS = 0.1


def _line(number):
    """A JSON line that hardly compresses."""
    pad = base64.b64encode(hashlib.shake_128(b"%d" % number).digest(PAD_BYTES))
    return b'{"k":"key-%d","n":%d,"pad":"%s"}\n' % (number % KEYS, number, pad)


def _write(put, stop):
    """Feeds `put` until `stop` is set, and then once with every key. Returns the number of lines."""
    numbers = itertools.count()
    while not stop.wait(BATCH_INTERVAL_SECONDS):
        put.stdin.write(b"".join(map(_line, itertools.islice(numbers, LINES_PER_BATCH))))
        put.stdin.flush()
    put.stdin.write(b"".join(map(_line, itertools.islice(numbers, KEYS))))
    put.stdin.close()
    assert put.wait(SECONDS_MAX) == 0, put.stderr.read()
    return next(numbers)


def _open_ranges(anabranch):
    shards = anabranch.json("stream", "describe", "s")["shards"]
    return {(shard["starting_hash_key"], shard["ending_hash_key"]) for shard in shards if shard["open"]}


def _check_bytes(anabranch, count):
    """Waits until the status, which is cached for a second, accounts for `count` records."""
    least, most = count * PAD_BYTES // 2, count * len(_line(count)) * 4 + (1 << 20)

    def is_plausible():
        status = anabranch.json("status")
        (stream,) = status["streams"]
        nodes = status["nodes"]
        return (
            least <= (stream["stored_bytes"] or 0) <= most
            and all(node["stored_bytes"] and node["free_bytes"] for node in nodes)
            and sum(node["stored_bytes"] for node in nodes) >= 3 * least
        )

    wait_until(is_plausible, lambda: f"{least} to {most} bytes in {anabranch.output('status').decode()}")


# The first stream starts in three groups, and the second in one.
@pytest.mark.parametrize(("shard_count", "new_groups"), [(36, 1), (32, 3)])
def a_rebalance_gives_a_new_node_a_share_of_the_traffic(make_cluster, shard_count, new_groups):
    cluster = make_cluster()
    first = cluster.add(first=True)
    for _ in range(2):
        cluster.add()
    cluster.wait_settled()
    stop = threading.Event()
    with ThreadPoolExecutor(1) as pool, Commands(first.api) as anabranch:
        anabranch.output("stream", "create", "s", "--shards", shard_count)
        ranges = _open_ranges(anabranch)
        assert b"already balanced" in anabranch.output("stream", "rebalance", "s")
        writer = pool.submit(_write, anabranch.start("put", "s", "--key-field", "k"), stop)
        try:
            new = cluster.add()
            # The command itself waits for the new node's groups.
            moves = anabranch.json("stream", "rebalance", "s")["moves"]
        finally:
            stop.set()
        count = writer.result()

        assert (len(moves), len({move["to_group"] for move in moves})) == (shard_count // 4 * new_groups, new_groups)
        assert _open_ranges(anabranch) == ranges
        assert anabranch.json("stream", "rebalance", "s")["moves"] == []

        records = anabranch.records("s", count)
        lines = [record["data"] for record in records]
        assert set(lines) == {_line(number).decode().rstrip() for number in range(count)}
        assert is_in_order_per_key(lines)

        # These were written after the rebalance, one for each key.
        last = {_line(number).decode().rstrip() for number in range(count - KEYS, count)}
        shards = [record["shard_id"] for record in records if record["data"] in last]
        assert {move["new_shard_id"] for move in moves} <= set(shards)

        def share_of_new_node():
            groups = {entry["shard"]: entry["group"] for entry in anabranch.json("status")["shards"]}
            leaders = cluster.leaders()
            return sum(leaders.get(groups.get(shard)) == new.id for shard in shards) / len(shards)

        wait_until(lambda: share_of_new_node() > 0.18, "a share of the traffic on the new node")
        _check_bytes(anabranch, count)
        assert 'anabranch_storage_stream_bytes{stream="s"}' in page(new.api, "/metrics")
