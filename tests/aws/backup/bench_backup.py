"""`cargo xtask bench backup`: the lag of a continuous backup, and two restores. It prints figures and checks none.

docs/benchmarks/README.md#backup-and-restore describes the method.
"""

import base64
import contextlib
import itertools
import os
import re
import shutil
import threading
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from datetime import datetime
from pathlib import Path

import clients
import pytest
from cluster import Cluster
from data_commands import Commands
from distant_store import distant_store
from mirroring import peak_mib

STREAMS = [f"stream-{nth}" for nth in range(int(os.environ.get("BENCH_STREAMS", "200")))]
BACKUPS = int(os.environ.get("BENCH_BACKUPS", "3"))
MIB = int(os.environ.get("BENCH_MIB", "2048"))
BUILDS = {"baseline": os.environ.get("BENCH_BASELINE"), "current": os.environ.get("ANABRANCH_BIN")}
LOCATION = "s3://backups/saved"


def _builds(monkeypatch: pytest.MonkeyPatch) -> Iterator[str]:
    for name, binary in BUILDS.items():
        if binary:
            monkeypatch.setenv("ANABRANCH_BIN", binary)
            print(f"\n{name}: {binary}")
            yield name


@contextlib.contextmanager
def _cluster(folder: Path) -> Iterator[tuple[str, Commands]]:
    cluster = Cluster(folder / "cluster")
    try:
        cluster.start_parent(3, "--no-limits").wait_settled()
        api = cluster.apis()[0]
        with distant_store(folder / "store") as variables, Commands(api, **variables) as anabranch:
            yield api, anabranch
    finally:
        cluster.end()
    shutil.rmtree(cluster.directory)


def _timed(anabranch: Commands, command: str) -> float:
    started = time.monotonic()
    process = anabranch.start("backup", command, LOCATION)
    memory = 0.0
    while process.poll() is None:
        # A process that has just ended reports no memory.
        with contextlib.suppress(StopIteration):
            memory = peak_mib(process)
        time.sleep(0.02)
    seconds = time.monotonic() - started
    assert process.returncode == 0, process.stderr.read()
    print(f"  {command}: {seconds:.1f} s in {memory:.0f} MiB; {process.stdout.readline().decode().strip()}")
    return seconds


def _write(api: str, stop: threading.Event, passes: int, pause: float) -> None:
    with contextlib.closing(clients.Kept(api, 60)) as connection:
        for stream in itertools.islice(itertools.cycle(STREAMS), passes * len(STREAMS)):
            if stop.wait(pause):
                return
            records = [{"PartitionKey": os.urandom(4).hex(), "Data": os.urandom(128).hex()} for _ in range(2)]
            response = connection.call("PutRecords", {"StreamName": stream, "Records": records})
            assert response.status == 200, response.body


def _lag(api: str, anabranch: Commands) -> float:
    """The longest time from the start of one backup to the end of the next."""
    stop = threading.Event()
    spans: list[tuple[float, float]] = []
    with ThreadPoolExecutor(1) as pool:
        writer = pool.submit(_write, api, stop, 1_000_000, 3 / len(STREAMS))
        try:
            series = anabranch.start("backup", "create", "s3://backups/series", "--every", "5s")
            while len(spans) < BACKUPS:
                line = series.stdout.readline().decode()
                assert line, series.stderr.read()
                if created := re.match(r"created backup (\S+):", line):
                    spans.append((datetime.fromisoformat(created[1]).timestamp(), time.time()))
                    print(f"  backup {len(spans)}: {spans[-1][1] - spans[-1][0]:.1f} s")
        finally:
            stop.set()
        writer.result()
    series.terminate()
    series.wait()
    return max(end - start for (start, _), (_, end) in itertools.pairwise(spans))


def many_streams(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    seconds = {}
    for build in _builds(monkeypatch):
        with _cluster(tmp_path / build) as (api, anabranch):
            client = clients.kinesis(api, attempts=10)
            for stream in STREAMS:
                client.create_stream(StreamName=stream, ShardCount=4)
            for _ in range(2):
                _write(api, threading.Event(), 1, 0)
                anabranch.output("backup", "create", tmp_path / build / "store/saved")
            print(f"  oldest unsaved record: {_lag(api, anabranch):.1f} s (target: at most 15)")
        with _cluster(tmp_path / build) as (_, anabranch):
            seconds[build] = _timed(anabranch, "restore")
    if "baseline" in seconds:
        print(f"restore: {seconds['baseline'] / seconds['current']:.1f} times as fast as the baseline")


def one_large_stream(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    blocks = [b"".join(base64.b64encode(os.urandom(768)) + b"\n" for _ in range(1024)) for _ in range(64)]
    for build in _builds(monkeypatch):
        with _cluster(tmp_path / build) as (api, anabranch):
            clients.kinesis(api, attempts=10).create_stream(StreamName="bulk", ShardCount=8)
            started = time.monotonic()
            put = anabranch.start("put", "bulk")
            put.stdin.writelines(itertools.islice(itertools.cycle(blocks), MIB))
            _, errors = put.communicate()
            assert put.returncode == 0, errors
            seconds = time.monotonic() - started
            print(f"  put of {MIB} MiB: {seconds:.1f} s")
            _timed(anabranch, "create")
        with _cluster(tmp_path / build) as (_, anabranch):
            print(f"  restore ÷ put: {_timed(anabranch, 'restore') / seconds:.2f} (target: at most 1.5)")
        shutil.rmtree(tmp_path / build)
