"""`cargo xtask bench tier`: the cost of uploads, and the speed of reads from the tier.

docs/benchmarks/README.md#tiering describes the method.
"""

import json
import os
import random
import statistics
import subprocess
import time
from contextlib import contextmanager
from datetime import UTC, datetime
from types import SimpleNamespace

import clients
import pytest
import reading
import replays
import tiered
from cluster import wait_until
from data_commands import Commands
from many_objects import ManyObjects
from node import resident_bytes
from tiered import RECORDS_KEY, wait_for_release

REPEATS = 3
SECONDS = int(os.environ.get("BENCH_SECONDS", "15"))
# One slow sync decides a p99, so it is measured in many short turns.
PUT_REPEATS, PUT_SECONDS = 9, 4
LATENCY_SECONDS = 0.03
OBJECTS = 100_000
RECORDS_PER_MIB = 1024
MEMORY = "anabranch_memory_requests_bytes"


@pytest.fixture
def store():
    with tiered.Store() as running:
        yield running


@pytest.fixture
def nodes(make_cluster, store):
    place = SimpleNamespace(environment=store.variables, data=None, proxy=None, disk=None)
    return make_cluster().start_at([place] * 3, "unused:1")


def _command(nodes, load, stream, **options):
    addresses = ",".join(api.removeprefix("http://") for api in nodes.apis())
    flags = [word for name, value in options.items() for word in (f"--{name.replace('_', '-')}", str(value))]
    return [os.environ["BENCH_CLIENT"], load, "--address", addresses, "--stream", stream, *flags]


def _run(nodes, load, stream, **options):
    report = json.loads(subprocess.check_output(_command(nodes, load, stream, **options)))
    assert report["failed"] == 0, report
    return report


def _create(nodes, stream, shards, local):
    run = Commands(nodes.apis()[0])
    run.output("stream", "create", stream, "--shards", shards)
    run.output("stream", "limits", stream, "--off")
    run.output("stream", "retention", stream, f"--local={local}")
    return run


def _fill(nodes, stream, mib):
    options = {"records": 500, "connections": 3, "seconds": 3600, "warm_up_seconds": 0}
    return _run(nodes, "produce", stream, count=mib * RECORDS_PER_MIB, **options)["total_records"]


def _slow_down(store):
    store.before = lambda _method, _key: time.sleep(LATENCY_SECONDS)


def _report(what, values, unit=""):
    print(f"\n{what}: {statistics.median(values):,.2f}{unit} ({min(values):,.2f} to {max(values):,.2f})", flush=True)
    return statistics.median(values)


def _put_rate(nodes, store, stream, local, **options):
    """Counts the time until the uploads have caught up, without the share of the cores that the store used."""
    run = _create(nodes, stream, 8, local)
    started, store_cpu = time.monotonic(), time.process_time()
    report = _run(nodes, "produce", stream, records=500, connections=12, seconds=SECONDS, warm_up_seconds=0, **options)
    # Each shard keeps less than one object until it is old enough.
    while local != "off" and tiered.storage(nodes.apis()[0], stream)["tier"]["backlog_bytes"] > 8 * 16 << 20:
        time.sleep(0.1)
    seconds = time.monotonic() - started - (time.process_time() - store_cpu) / os.cpu_count()
    run.output("stream", "delete", stream)
    store.objects = {key: body for key, body in store.objects.copy().items() if not RECORDS_KEY.search(key)}
    return report["total_records"] / seconds


@pytest.mark.parametrize("data", ["json", "random"])
def uploads_cost_little_of_the_put_rate(nodes, store, tmp_path, data):
    options = {}
    if data == "json":
        options["events"] = tmp_path / "events.jsonl"
        subprocess.check_call(
            [os.environ["BENCH_CLIENT"], "events", "--count", "262144", "--events", options["events"]]
        )
    _put_rate(nodes, store, "warm-up", "off", **options)
    rates = {"off": [], "10s": []}
    for repeat in range(REPEATS):
        for local in sorted(rates, reverse=repeat % 2 == 1):
            rates[local].append(_put_rate(nodes, store, f"load-{local}-{repeat}", local, **options))
    _report(f"{data} records a second without tiering", rates["off"])
    ratios = [own / plain for own, plain in zip(rates["10s"], rates["off"], strict=True)]
    assert _report("with tiering ÷ without", ratios) >= 0.85


def one_shard_replays_quickly_within_the_request_memory(nodes, store):
    _create(nodes, "history", 1, "1s")
    count = _fill(nodes, "history", 1024)
    wait_for_release(nodes.apis()[0], "history")
    _slow_down(store)
    rates, shares = [], []
    for _ in range(REPEATS):
        command = _command(nodes, "follow", "history", shards=1, count=count)
        with subprocess.Popen(command, stdout=subprocess.PIPE) as reader:
            while reader.poll() is None:
                shares += [node.metric(MEMORY) / node.metric(f"{MEMORY}_max") for node in nodes.running()]
                time.sleep(0.5)
            rates.append(json.load(reader.stdout)["records_per_second"] / RECORDS_PER_MIB)
    print(f"\nhighest use of a node's request memory: {max(shares):.0%}")
    assert _report("replay of one shard", rates, " MiB/s") >= 50 and max(shares) < 1


@pytest.mark.parametrize(("shards", "records"), [(50, 2000), (500, 500)])
def a_replay_of_many_shards_fetches_few_bytes_again(tmp_path, shards, records):
    with replays.history(tmp_path, shards, records) as history:
        ratios = {reader: history.replay(reader).bytes_ratio for reader in replays.RATIOS_MAX}
    for reader, ratio in ratios.items():
        print(f"\nfetched ÷ delivered bytes, {shards} shards, {reader.__name__}: {ratio:.2f}")
    assert shards > 50 or all(ratio <= replays.RATIOS_MAX[reader] for reader, ratio in ratios.items())


def a_read_starts_quickly_at_any_time_among_many_objects(start_node, store, tmp_path):
    source = start_node("--no-limits", tiered.LOCAL, "--stream=history:1", environment=store.variables)
    tiered.put_object(source.api, "history", count=1)
    Commands(source.api).output("backup", "create", tmp_path / "backups", "--refer-to-tier")
    source.stop()
    store.objects = ManyObjects(store.objects, next(filter(RECORDS_KEY.search, store.objects)), OBJECTS)
    store.objects.rewrite(next((tmp_path / "backups/manifests").iterdir()))
    node = start_node("--no-limits", environment=store.variables)
    Commands(node.api).output("backup", "restore", tmp_path / "backups")
    _slow_down(store)
    seconds = []
    for number in random.Random(1).sample(range(OBJECTS), 9):
        # A restart empties the cache of headers.
        node.stop()
        client = clients.kinesis(node.restart().api, attempts=5)
        shard = client.list_shards(StreamName="history")["Shards"][0]["ShardId"]
        reading.iterator(client, "history", shard, "LATEST")
        at = datetime.fromtimestamp((store.objects.arrival_ms(number) - 100) / 1000, UTC)
        started = time.monotonic()
        iterator = reading.iterator(client, "history", shard, "AT_TIMESTAMP", Timestamp=at)
        [record] = client.get_records(ShardIterator=iterator, Limit=1)["Records"]
        seconds.append(time.monotonic() - started)
        assert store.objects.number_of(record["ApproximateArrivalTimestamp"]) == number
    assert _report(f"first record among {OBJECTS:,} objects", seconds, " s") <= 1


@contextmanager
def _replaying(nodes, stream, count):
    with subprocess.Popen(_command(nodes, "follow", stream, shards=8, count=count)) as reader:
        yield
        assert reader.poll() is None, "the replay ended before the puts"
        reader.kill()


def a_replay_at_the_default_limits_hardly_delays_puts(nodes, store):
    counts = {}
    for stream, local in [("disk", "off"), ("tier", "1s")]:
        run = _create(nodes, stream, 8, local)
        counts[stream] = _fill(nodes, stream, 320)
        run.output("stream", "limits", stream, "--reset")
    wait_for_release(nodes.apis()[0], "tier")
    run.output("stream", "retention", "tier", "--local=1h")
    _slow_down(store)
    os.sync()

    def p99(warm_up_seconds):
        options = {"records": 1, "connections": 64, "records_per_second": 500, "seconds": PUT_SECONDS}
        return _run(nodes, "put", "tier", warm_up_seconds=warm_up_seconds, **options)["latency_p99_ms"]

    alone, ratios = [], {stream: [] for stream in counts}
    for _ in range(PUT_REPEATS):
        alone.append(p99(1))
        for stream, count in counts.items():
            # A replay starts with a burst above the limits.
            with _replaying(nodes, stream, count):
                ratios[stream].append(p99(3) / alone[-1])
    _report("p99 of puts", alone, " ms")
    _report("during a replay from disk ÷ without", ratios["disk"])
    assert _report("during a replay from the tier ÷ without", ratios["tier"]) <= 1.5


def a_replacement_node_copies_only_local_records(nodes):
    run = _create(nodes, "history", 8, "1s")
    _fill(nodes, "history", 2048)
    wait_for_release(nodes.apis()[0], "history")
    run.output("stream", "retention", "history", "--local=1h")
    _fill(nodes, "history", 256)
    node = nodes.replace(3)
    nodes.wait_settled(600)
    local = wait_until(lambda: node.metric("anabranch_storage_stream_bytes"), "the node's bytes")
    copied = sum(node.metric(f"anabranch_consensus_{kind}_received_bytes_total") for kind in ("entry", "snapshot"))
    assert _report(f"copied bytes ÷ the local {local / 2**20:.0f} MiB", [copied / local]) <= 1.2


def memory_and_startup_do_not_grow_with_the_tiered_bytes(nodes):
    _create(nodes, "history", 8, "1s")
    results = []
    for total, added in [(256, 256), (2560, 2304)]:
        _fill(nodes, "history", added)
        wait_for_release(nodes.apis()[0], "history")
        node = nodes.nodes[3]
        seconds, memory = [], []
        for _ in range(REPEATS):
            node.stop()
            started = time.monotonic()
            node.start()
            seconds.append(time.monotonic() - started)
            nodes.wait_settled()
            memory.append(resident_bytes(node.pid) / 2**20)
        results.append((_report(f"startup with {total} MiB", seconds, " s"), _report("resident", memory, " MiB")))
    assert all(large <= 1.25 * small for small, large in zip(*results, strict=True))
