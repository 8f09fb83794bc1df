"""`cargo xtask bench site`: the time and the loss of a switch to a second site. It prints figures and checks none.

docs/benchmarks/README.md#second-site describes the method.
"""

import contextlib
import itertools
import os
import threading
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest
import tiered
from cluster import wait_until
from distant_store import distant_store
from mirroring import peak_mib
from sites import LOCATION, Site

STREAMS = int(os.environ.get("BENCH_STREAMS", "100"))
SHARDS = int(os.environ.get("BENCH_SHARDS", "256"))
OBJECTS = int(os.environ.get("BENCH_OBJECTS", "10000"))
LATENCY_SECONDS = 0.1
ATTEMPTS_MAX = 10


class Producer:
    def __init__(self, site: Site, streams: int, shards: int) -> None:
        self.site = site
        self.names = [f"stream-{nth}" for nth in range(streams)]
        self.hash_keys = [str((2 * shard + 1) * 2**127 // shards) for shard in range(shards)]
        self.acknowledged_at: dict[bytes, float] = {}

    def put(self, stream: str) -> None:
        """Gives each shard one record. Failed ones are sent again with other data, because they may have been stored."""
        keys = self.hash_keys
        for _ in range(ATTEMPTS_MAX):
            data = {key: os.urandom(300) for key in keys}
            records = [{"PartitionKey": "k", "ExplicitHashKey": key, "Data": data[key]} for key in keys]
            results = self.site.kinesis.put_records(StreamName=stream, Records=records)["Records"]
            keys = [key for key, result in zip(keys, results, strict=True) if "ErrorCode" in result]
            self.acknowledged_at |= {data[key]: time.monotonic() for key in data.keys() - keys}
            if not keys:
                return
        raise AssertionError(results)

    def put_all(self) -> None:
        for name in self.names:
            self.put(name)

    def put_until(self, stop: threading.Event) -> None:
        for name in itertools.cycle(self.names):
            if stop.wait(1 / len(self.names)):
                return
            self.put(name)

    def lost_at(self, site: Site) -> list[float]:
        """When each record that `site` lacks was acknowledged."""
        served = {data for name in self.names for data in tiered.read(site.api, name)}
        return [at for data, at in self.acknowledged_at.items() if data not in served]


def _fill(producer: Producer, tier: Path, objects: int) -> None:
    site = producer.site
    site.run.output("health", "--wait")
    for name in producer.names:
        site.run.output("stream", "create", name, "--shards", len(producer.hash_keys))

    def count() -> int:
        return sum(name.isdigit() for _, _, names in os.walk(tier) for name in names)

    def add_objects() -> None:
        expected = count() + len(producer.names) * len(producer.hash_keys)
        producer.put_all()
        wait_until(lambda: count() >= expected, "the uploads")

    while count() < objects:
        add_objects()
        print(f"\r  {count()} objects in the tier", end="", flush=True)
    print()

    tiered.wait_for_release(site.api, producer.names[-1])
    for name in producer.names:
        site.run.output("stream", "retention", name, "--local=1h")


@contextlib.contextmanager
def _switch(folder: Path, streams: int, shards: int, objects: int) -> Iterator[tuple[Producer, Site]]:
    """Yields the old site's producer and the new site, and then prints the loss. Only meanwhile is the store distant."""
    latency = 0.0
    with distant_store(folder / "store", lambda: latency) as store, contextlib.ExitStack() as sites:
        old = sites.enter_context(Site(folder, "old", store))
        producer = Producer(old, streams, shards)
        _fill(producer, folder / "store/tier", objects)
        new = sites.enter_context(Site(folder, "new", store))
        latency = LATENCY_SECONDS
        old.start_series()
        yield producer, new

        latency = 0.0
        lost = producer.lost_at(new)
        seconds = max(producer.acknowledged_at.values()) - min(lost) if lost else 0
        print(f"  lost: {len(lost)} records, of the last {seconds:.1f} s (target: none if planned, or else 15 s)")


def _restore(site: Site, target: str) -> None:
    before = [peak_mib(member) for member in site.members]
    started = time.monotonic()
    process = site.run.start("backup", "restore", LOCATION)
    memory = 0.0
    while process.poll() is None:
        # A process that has just ended reports no memory.
        with contextlib.suppress(StopIteration):
            memory = peak_mib(process)
        time.sleep(0.02)
    seconds = time.monotonic() - started
    assert process.returncode == 0, process.stderr.read()

    growth = max(peak_mib(member) - peak for member, peak in zip(site.members, before, strict=True))
    print(f"  restore: {seconds:.1f} s ({target}) in {memory:.0f} MiB; a node grew by at most {growth:.0f} MiB")


def _serve(site: Site, stream: str, started: float) -> None:
    site.take_over()
    start = {"ShardId": "shardId-000000000000", "ShardIteratorType": "TRIM_HORIZON"}
    iterator = site.kinesis.get_shard_iterator(StreamName=stream, **start)["ShardIterator"]
    assert site.kinesis.get_records(ShardIterator=iterator, Limit=1)["Records"]
    site.kinesis.put_record(StreamName=stream, PartitionKey="k", Data=b"new")
    print(f"  first command to a read and a put: {time.monotonic() - started:.1f} s (target: 60)")


@pytest.mark.parametrize(
    ("streams", "shards", "objects", "target"),
    [pytest.param(STREAMS, 1, STREAMS, 10, id="streams"), pytest.param(1, SHARDS, OBJECTS, 30, id="shards")],
)
def a_planned_switch(tmp_path: Path, streams: int, shards: int, objects: int, target: int) -> None:
    print(f"\nplanned, {streams} × {shards} shards")
    with _switch(tmp_path, streams, shards, objects) as (producer, new):
        old = producer.site
        old.wait_for_backups(1)
        producer.put_all()

        started = time.monotonic()
        old.stop_series()
        old.stop_nodes()
        stopped = time.monotonic()
        old.salvage()
        print(f"  stop: {stopped - started:.1f} s; three salvages: {time.monotonic() - stopped:.1f} s")
        _restore(new, f"target: {target}")
        _serve(new, producer.names[-1], started)


def an_unplanned_switch(tmp_path: Path) -> None:
    def is_backing_up() -> bool:
        return any(tmp_path.glob("store/saved/lock-*"))

    print(f"\nunplanned, {STREAMS} × 1 shards")
    with _switch(tmp_path, STREAMS, 1, STREAMS) as (producer, new), ThreadPoolExecutor(1) as pool:
        old = producer.site
        stop = threading.Event()
        writer = pool.submit(producer.put_until, stop)
        try:
            old.wait_for_backups(3)
            wait_until(lambda: not is_backing_up(), "the end of a backup")
            # A backup renews its lock just before it commits. That is the worst moment for both figures.
            wait_until(lambda: any(tmp_path.glob("store/saved/lock-*.alive")), "the next backup")
            old.series.kill()
        finally:
            stop.set()
        writer.result()
        old.kill()

        started = time.monotonic()
        _restore(new, "with the wait for the lock")
        _serve(new, producer.names[-1], started)
