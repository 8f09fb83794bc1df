"""What a salt per put costs the readers of an encrypted stream (docs/benchmarks/running.md).

BENCH_BASELINE is a recent build that keeps one salt. It only writes. One process reads both kinds by turns.
"""

import ctypes
import os
import statistics
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing

import clients
import pytest
import reading

RECORDS = 20_000
ROUNDS = 41
LOSS_MAX = 0.03
# The records of one put in one shard, and their size. A put to many shards has few records in each.
SHAPES = [(1, 99), (1, 999), (10, 999), (500, 999)]


def _fill(api: str, stream: str, per_put: int, size: int) -> None:
    client = clients.kinesis(api)
    client.create_stream(StreamName=stream, ShardCount=1)
    client.start_stream_encryption(StreamName=stream, EncryptionType="KMS", KeyId="alias/aws/kinesis")
    body = {"StreamName": stream, "Records": [{"PartitionKey": "key", "Data": "eHh4" * (size // 3)}] * per_put}

    def write(puts: int) -> None:
        with closing(clients.Kept(api)) as connection:
            for _ in range(puts):
                response = connection.call("PutRecords", body).json()
                assert (response["FailedRecordCount"], response["EncryptionType"]) == (0, "KMS")

    with ThreadPoolExecutor(8) as pool:
        list(pool.map(write, [RECORDS // per_put // 8] * 8))


def _replay(api: str, pid: int, stream: str) -> tuple[float, float]:
    """Microseconds per record: the duration of the calls, and the node's CPU time during them."""
    clock = ctypes.c_int()
    assert ctypes.CDLL(None).clock_getcpuclockid(pid, ctypes.byref(clock)) == 0
    iterator = reading.iterator(clients.kinesis(api), stream, "shardId-000000000000")
    count = 0
    wall = cpu = 0.0
    with closing(clients.Kept(api)) as connection:
        while count < RECORDS:
            began, used = time.monotonic(), time.clock_gettime(clock.value)
            response = connection.call("GetRecords", {"ShardIterator": iterator})
            wall += time.monotonic() - began
            cpu += time.clock_gettime(clock.value) - used
            page = response.json()
            assert page["Records"]
            count += len(page["Records"])
            iterator = page["NextShardIterator"]
    return wall * 1e6 / count, cpu * 1e6 / count


@pytest.mark.parametrize(("per_put", "size"), SHAPES)
def reads_lose_little_to_a_salt_per_put(start_node, monkeypatch, per_put, size):
    with monkeypatch.context() as patch:
        patch.setenv("ANABRANCH_BIN", os.environ["BENCH_BASELINE"])
        node = start_node("--no-limits", "--groups", "1", environment={"ANABRANCH_LOG_FILTER": "warn"})
    _fill(node.api, "shared", per_put, size)
    node.stop()
    _fill(node.restart().api, "own", per_put, size)
    # Both streams are then read from files.
    node.stop()
    node.restart()

    rounds = [[_replay(node.api, node.process.pid, stream) for stream in ("shared", "own")] for _ in range(ROUNDS)]
    losses = []
    for index, name in enumerate(["time", "CPU"]):
        before = statistics.median(shared[index] for shared, _ in rounds)
        low, loss, high = statistics.quantiles(1 - shared[index] / own[index] for shared, own in rounds)
        spread = f"quartiles {low:.1%} and {high:.1%}"
        print(f"\n{per_put} x {size} B, {name}: {before:.2f} us with one salt; the rate falls by {loss:.1%} ({spread})")
        losses.append(loss)
    assert max(losses) <= LOSS_MAX
