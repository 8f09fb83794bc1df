"""A cluster grows from 3 to 6 to 12 nodes with no command, and shrinks again, while KCL, a queue and a channel run.

The load is above the balancer's thresholds. `pytest -s` prints the figures of each size.
"""

import base64
import itertools
import random
import threading
import time
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from types import SimpleNamespace

import clients
import grpc
import operators
import pytest
import servers
from applications import KCL, Application, java
from archive import Store, create_channel
from cluster import Member, free_address, wait_until
from data_commands import SECONDS_MAX, Commands
from node import binary
from queue_client import Queue, pb, rpc
from signed_consumer import signed_channel
from splitting import group_ids, status

# KCL, the queue and the channel read this stream.
WATCHED = "s0"
SMALL = [f"s{nth}" for nth in range(24)]
# The shards of each stream, the streams that take turns, and the most that one of 12 nodes may lead.
LOADS = {"large": (48, [WATCHED], 1.3), "small": (4, SMALL, 1.3), "skewed": (4, SMALL + ["s0", "s6"] * 10, 1.6)}
# Twelve nodes share one machine, so the other loads get a longer election timeout.
DEFAULT_TIMING_LOAD = "large"
LONG_ELECTION_TIMEOUT_MS = 3_000
STORED_MIB = 288
WRITERS = 4
CALLS_PER_SECOND = 8
RECORDS_PER_CALL = 500
# Longer than the balancer tolerates an imbalance.
REST_SECONDS = 75
SETTLE_SECONDS_MAX = 900
KEYS = {"AWS_ACCESS_KEY_ID": clients.ACCESS_KEY, "AWS_SECRET_ACCESS_KEY": clients.SECRET_KEY}
LED = "anabranch_storage_put_bytes_total"
STORED = "anabranch_storage_stream_bytes"


def _number(data):
    return int(data[len(b'{"n":') : data.index(b",")])


def _busiest(values):
    return max(values) * len(values) / sum(values)


class _Run(ExitStack):
    def __init__(self, cluster, turns, has_default_timing):
        super().__init__()
        self.timing = "" if has_default_timing else f", election_timeout_ms = {LONG_ELECTION_TIMEOUT_MS}"
        self.cluster = cluster
        self.turns = itertools.cycle(random.Random(1).sample(turns, len(turns)))
        self.numbers = itertools.count()
        self.acknowledged = {stream: [] for stream in turns}
        self.failures = Counter()
        self.slowest_seconds = 0
        self.worked = set()
        self.loops = []
        self.writing_ended = threading.Event()
        self.ended = threading.Event()

    def start(self, shards, folder):
        self.store = self.enter_context(Store())
        self.add_nodes(3)
        self.cluster.wait_settled()
        self.cluster.splits_groups = True
        self.apis = self.cluster.apis()
        self.api = self.apis[0]
        self.queue, *_ = [Queue(self.api, stream, shards) for stream in self.acknowledged]
        connection = clients.Kept(self.api)
        for _ in range(STORED_MIB * 2):
            self.put(connection, 64, 6 << 10)
        connection.close()
        self.history = len(self.acknowledged[WATCHED])
        self.queue.create(receives=0)
        create_channel(self.api, WATCHED)
        self.kcl = self.enter_context(Application("kcl", self.apis[1], folder))
        # KCL prefetches the history of all shards at once.
        options = ["-Xmx2g", "-DdefaultLeases=true"]
        self.kcl.start(java(KCL.folder(), *options, "Consumer", WATCHED, "kcl", "worker", "polling"))
        self.kcl_output = self.enter_context(self.kcl.output.open("rb"))
        self.processed = Counter()
        self.wait_for_kcl()
        pool = self.enter_context(ThreadPoolExecutor(WRITERS + 2))
        self.callback(self.ended.set)
        self.callback(self.writing_ended.set)
        self.writers = [pool.submit(self.write, self.apis[nth % 3]) for nth in range(WRITERS)]
        self.loops = [*self.writers, pool.submit(self.work), pool.submit(self.work)]

    def add_nodes(self, count):
        """They share one machine, so they get less memory than by default."""
        cluster = self.cluster
        for _ in range(count):
            data = cluster.directory / f"node-{len(cluster.nodes) + 1}"
            peer = free_address()
            origin = f'join = ["{cluster.nodes[1].peer}"]' if cluster.nodes else "bootstrap = true"
            endpoint = self.store.variables["ANABRANCH_S3_ENDPOINT"]
            config = data.with_suffix(".toml")
            config.write_text(f"""
data_dir = "{data}"
listen = "{free_address()}"
limits = "off"
credentials = [{{ access_key = "{clients.ACCESS_KEY}", secret_key = "{clients.SECRET_KEY}" }}]
cluster = {{ peer_listen = "{peer}", secret_file = "{servers.secret_file(cluster)}", {origin}{self.timing} }}
channels = {{ buckets = ["lake"], endpoint = "{endpoint}", access_key = "STOREKEY", secret_key = "store-secret" }}
memory = {{ budget_bytes = {384 << 20} }}
""")
            log = cluster.open_log(f"{data.name}.log")
            member = Member([binary(), "server", "--config", str(config)], data, log, peer).start()
            cluster.nodes[member.id] = member

    def put(self, connection, count, random_bytes):
        stream = next(self.turns)
        numbers = list(itertools.islice(self.numbers, count))
        records = []
        for number in numbers:
            data = b'{"n":%d,"p":"%s"}' % (number, base64.b64encode(random.randbytes(random_bytes)))
            records.append({"PartitionKey": str(number), "Data": base64.b64encode(data).decode()})
        begun = time.monotonic()
        response = connection.call("PutRecords", {"StreamName": stream, "Records": records})
        self.slowest_seconds = max(self.slowest_seconds, time.monotonic() - begun)
        results = response.json()["Records"] if response.status == 200 else [{"ErrorMessage": response.body}] * count
        self.failures.update(result["ErrorMessage"] for result in results if "ErrorMessage" in result)
        self.acknowledged[stream].extend(own for own, put in zip(numbers, results, strict=True) if "ShardId" in put)

    def write(self, api):
        connection = clients.Kept(api)
        due = time.monotonic()
        while not self.writing_ended.wait(due - time.monotonic()):
            due = time.monotonic() + WRITERS / CALLS_PER_SECOND
            self.put(connection, RECORDS_PER_CALL, 0)
        connection.close()

    def work(self):
        stub = rpc.QueueRecordsStub(signed_channel(self.api.removeprefix("http://"), ()))
        arn = self.queue.arn
        request = pb.ReceiveQueueRecordsRequest(
            queue_arn=arn, limit=1_000, wait={"seconds": 1}, visibility_timeout={"seconds": 30}
        )
        while not self.ended.wait(0.1):
            try:
                records = stub.ReceiveQueueRecords(request, timeout=SECONDS_MAX).records
                self.worked.update(_number(record.data) for record in records)
                if handles := [record.receipt_handle for record in records]:
                    done = pb.AcknowledgeQueueRecordsRequest(queue_arn=arn, receipt_handles=handles)
                    stub.AcknowledgeQueueRecords(done, timeout=SECONDS_MAX)
            except grpc.RpcError as error:
                self.failures[error.details()] += 1

    def wait(self, condition, what):
        def is_met():
            # Frequent queries would take CPU from the nodes.
            self.ended.wait(2)
            assert all(not loop.done() or loop.result() is None for loop in self.loops)
            return condition()

        wait_until(is_met, what, SETTLE_SECONDS_MAX)

    def wait_for_kcl(self):
        def has_all():
            while (line := self.kcl_output.readline()).endswith(b"\n"):
                self.processed[int(line.split()[0])] += 1
            self.kcl_output.seek(-len(line), 1)
            return all(number in self.processed for number in reversed(self.acknowledged[WATCHED]))

        self.kcl.wait_for(has_all, "all records")

    def each(self, metric):
        return [member.metric(metric) for member in self.cluster.running()]

    def copied_bytes(self):
        """What replicas have received, apart from the two copies of each new record."""
        received = [self.each(f"anabranch_consensus_{kind}_received_bytes_total") for kind in ("entry", "snapshot")]
        return sum(map(sum, received)) - 2 * sum(self.each(LED))

    def rest(self):
        """Waits until no replica or leader has moved for a while. Returns the bytes that each node led meanwhile."""
        last = SimpleNamespace(layout=None)

        def has_rested():
            groups = operators.told(self.api, "group", "ls")["groups"]
            layout = [(group["id"], group["leader"], [own["node"] for own in group["replicas"]]) for group in groups]
            if layout != last.layout:
                last.layout = layout
                last.at = time.monotonic()
                last.led = self.each(LED)
            return time.monotonic() > last.at + REST_SECONDS

        self.wait(has_rested, lambda: f"the end of balancing: {status(self.api)['balancing']}")
        return [now - then for now, then in zip(self.each(LED), last.led, strict=True)]

    def double(self):
        """Returns the busiest node's writes and bytes over an even share, and the moved bytes over the minimum."""
        minimum = sum(self.each(STORED)) / 2
        copied = self.copied_bytes()
        begun = time.monotonic()
        self.slowest_seconds = 0
        self.add_nodes(len(self.cluster.nodes))
        led = _busiest(self.rest())
        stored = _busiest(self.each(STORED))
        moved = (self.copied_bytes() - copied) / minimum
        print(
            f"{len(self.cluster.nodes)} nodes, {len(group_ids(self.api))} groups, "
            f"at rest after {time.monotonic() - begun - REST_SECONDS:.0f} s: writes led {led:.2f}, "
            f"stored {stored:.2f}, moved {moved:.2f}, slowest put {self.slowest_seconds:.1f} s, "
            f"{self.failures.total()} failures",
            flush=True,
        )
        return led, stored, moved

    def shrink(self):
        leaving = list(self.cluster.nodes)[3:]
        for node in leaving:
            operators.told(self.api, "node", "decommission", str(node))
        self.wait(lambda: len(status(self.api)["nodes"]) == 3, "three nodes")
        for node in leaving:
            self.cluster.nodes.pop(node).kill()
        print(f"3 nodes, {len(group_ids(self.api))} groups, failures: {dict(self.failures)}", flush=True)

    def check_records(self):
        self.writing_ended.set()
        for writer in self.writers:
            writer.result()
        for stream, acknowledged in self.acknowledged.items():
            with Commands(self.api, **KEYS) as commands:
                read = Counter(map(_number, commands.start("tail", stream, "--exit-at-end").stdout))
            assert max(read.values()) == 1 and not set(acknowledged) - read.keys()
        new = set(self.acknowledged[WATCHED][self.history :])
        self.wait_for_kcl()
        self.wait(lambda: new <= self.worked, "the queue's records")
        self.wait(lambda: new <= set(self.store.numbers(WATCHED)), "the channel's records")
        assert max(Counter(self.store.numbers(WATCHED)).values()) == 1
        repeats = self.processed.total() - len(self.processed)
        print(f"{sum(map(len, self.acknowledged.values()))} records were read back once; KCL repeated {repeats}")
        assert repeats == 0


@pytest.mark.alone
@pytest.mark.parametrize("load", LOADS)
def added_nodes_take_an_even_share_and_every_record_is_read_once(make_cluster, tmp_path, monkeypatch, load):
    for name, value in KEYS.items():
        monkeypatch.setenv(name, value)
    KCL.build()
    shards, turns, led_max = LOADS[load]
    with _Run(make_cluster(), turns, load == DEFAULT_TIMING_LOAD) as run:
        run.start(shards, tmp_path)
        sizes = [(run.double(), max(led_max, 1.5)), (run.double(), led_max)]
        run.shrink()
        run.check_records()
    for (led, stored, moved), limit in sizes:
        assert led <= limit and stored <= 1.3 and moved <= 1.5, sizes
    assert not run.failures
