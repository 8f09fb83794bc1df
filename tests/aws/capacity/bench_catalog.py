"""`cargo xtask bench catalog`: the CPU time of CreateStream with few streams and with many."""

import ctypes
import os
import statistics
import time
from concurrent.futures import ThreadPoolExecutor

import clients
from node import resident_bytes

FEW = 100
MANY = int(os.environ.get("BENCH_STREAMS", "10000"))
RATIO_MAX = 3
ROUNDS = 5
CALLS_PER_ROUND = 40
FILLERS = 16


def _cpu_seconds(pid: int) -> float:
    """Of all threads. The ticks in /proc are too coarse."""
    clock = ctypes.c_int()
    assert ctypes.CDLL(None).clock_getcpuclockid(pid, ctypes.byref(clock)) == 0
    return time.clock_gettime(clock.value)


def _call_each(api: str, operation: str, numbers: range, **fields: int) -> None:
    connection = clients.Kept(api, 60)
    for number in numbers:
        response = connection.call(operation, {"StreamName": f"stream-{number}", **fields})
        assert response.status == 200, response.body
    connection.close()


def _fill(api: str, numbers: range) -> None:
    with ThreadPoolExecutor(FILLERS) as pool:
        list(pool.map(lambda nth: _call_each(api, "CreateStream", numbers[nth::FILLERS], ShardCount=1), range(FILLERS)))


def _measure(api: str, pid: int, streams: int) -> float:
    """Returns the median milliseconds per call. Each round deletes its streams again."""
    added = range(streams, streams + CALLS_PER_ROUND)
    costs = []
    for _ in range(ROUNDS):
        before = _cpu_seconds(pid)
        _call_each(api, "CreateStream", added, ShardCount=1)
        costs.append((_cpu_seconds(pid) - before) * 1000 / len(added))
        _call_each(api, "DeleteStream", added)
    median = statistics.median(costs)
    print(f"| {streams:,} | {median:.2f} ({min(costs):.2f} to {max(costs):.2f}) | {resident_bytes(pid) >> 20} |")
    return median


def creating_a_stream_costs_about_the_same_with_many_streams(start_node):
    node = start_node("--no-limits", environment={"ANABRANCH_LOG_FILTER": "warn,anabranch_audit=off"})
    print("\n| streams | CPU ms per call (range) | resident MiB |")
    _fill(node.api, range(FEW))
    with_few = _measure(node.api, node.process.pid, FEW)
    _fill(node.api, range(FEW, MANY))
    with_many = _measure(node.api, node.process.pid, MANY)
    assert with_many <= RATIO_MAX * with_few
