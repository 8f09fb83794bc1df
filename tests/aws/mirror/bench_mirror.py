"""`cargo xtask bench mirror`: the rate, memory and lag of a mirror between two nodes. It prints figures and checks none.

docs/benchmarks/README.md#mirror describes the method.
"""

import base64
import os
import statistics
import time

from mirroring import STREAM, ending, peak_mib, shard_id

RECORDS = int(os.environ.get("BENCH_RECORDS", "1000000"))
SECONDS = int(os.environ.get("BENCH_SECONDS", "20"))
SHARDS, LIVE_RATE, CHUNK = 8, 5_000, 100


def _put(mirror, source, count, rate=float("inf")):
    process, started = mirror.start("put", STREAM, "--endpoint", source.api), time.monotonic()
    for sent in range(0, count, CHUNK):
        time.sleep(max(0, started + sent / rate - time.monotonic()))
        text = base64.b64encode(os.urandom(768 * min(CHUNK, count - sent)))
        process.stdin.write(b"".join(text[at : at + 1024] + b"\n" for at in range(0, len(text), 1024)))
        process.stdin.flush()
    ending(process, 0)
    return count / (time.monotonic() - started)


def _wait(mirror, count):
    deadline = time.monotonic() + 600
    while mirror.metric("records_total") < count:
        assert time.monotonic() < deadline
        time.sleep(0.1)


def a_backlog(source, mirror):
    _put(mirror, source.create(SHARDS), RECORDS)
    process = mirror.follow()
    started = time.monotonic()
    _wait(mirror, RECORDS)
    print(f"\n{RECORDS:,} records of 1 KiB, {SHARDS} shards")
    print(f"records a second: {RECORDS / (time.monotonic() - started):,.0f} (target: at least 50,000)")
    print(f"peak memory: {peak_mib(process):.0f} MiB (target: under 200)")


def a_live_stream(source, target, mirror):
    source.create(SHARDS)
    mirror.follow()
    rate = _put(mirror, source, LIVE_RATE * SECONDS, LIVE_RATE)
    _wait(mirror, LIVE_RATE * SECONDS)
    lags = []
    for shard in map(shard_id, range(SHARDS)):
        for original, copy in zip(source.records(shard), target.records(shard), strict=True):
            assert original["Data"] == copy["Data"]
            lags.append((copy["ApproximateArrivalTimestamp"] - original["ApproximateArrivalTimestamp"]).total_seconds())
    cuts = statistics.quantiles(lags, n=100)
    print(f"\nlag at {rate:,.0f} records a second (target: under 1 s)")
    print(f"p50 {cuts[49]:.2f} s, p99 {cuts[98]:.2f} s, worst {max(lags):.2f} s")
