"""One budget bounds what clients occupy, and who is slow or greedy takes nothing from the others (D16).

ANABRANCH_GREEDY, how many of them there are, and ANABRANCH_GREEDY_SECONDS set the sizes.
"""

import json
import os
import signal
import subprocess
import sys
import threading
import time
from collections import Counter
from concurrent.futures import ThreadPoolExecutor

import clients
import ledger
import node
import pytest
import reading
import subscriptions
from cluster import wait_until
from load import Load

GREEDY = int(os.environ.get("ANABRANCH_GREEDY", "60"))
SECONDS = float(os.environ.get("ANABRANCH_GREEDY_SECONDS", "8"))
JUDGES = GREEDY >= 1000
# The node's defaults (docs/reference/configuration.md): the budget, and the cache of what is read from disk, which comes on top.
BUDGET_BYTES = 384 << 20
BLOCK_CACHE_BYTES = 64 << 20
# What a node may grow by. How close it comes is judged at full size, on a machine with nothing else to do.
GROWTH_MAX = (BUDGET_BYTES + BLOCK_CACHE_BYTES) * (1 if JUDGES else 2)
STEADY, COVETED = "steady", "coveted"
# What the others do: so many calls a second each, which a node with nothing else to do never notices.
WRITERS, CALLS_PER_SECOND, BATCH, RECORD_BYTES = 4, 5, 10, 1000
# How much of it they still get when the processors are not theirs alone.
SHARE_MIN = 0.9
# A page of the steady stream that ends before the newest record has at least this much: a quarter of a MiB.
FULL_PAGE_RECORDS = 250
# What there is to read at once.
COVETED_CALLS = 8
LOOK_EVERY_SECONDS = 0.1
# Seconds that the greedy process may need to come to its end.
END_SECONDS_MAX = 90
RETRYABLE = {
    (500, "InternalFailure"),
    (503, "ServiceUnavailable"),
    (400, "ProvisionedThroughputExceededException"),
    (408, "RequestTimeoutException"),
}
# Only a write can have an outcome that nobody knows.
READERS = {"greedy_reader", "slow_reader"}


class Up:
    """The nodes that are not stalled, as `Load` wants them."""

    def __init__(self, members):
        self.members = members

    def apis(self):
        return [member.api for member in self.members]


class Sizes:
    """The largest resident size of each process while it looks."""

    def __init__(self, pids):
        self.largest = dict.fromkeys(pids, 0)
        self.stopping = threading.Event()
        self.thread = threading.Thread(target=self._look)

    def __enter__(self):
        self.thread.start()
        return self

    def __exit__(self, *_):
        self.stopping.set()
        self.thread.join()

    def _look(self):
        while not self.stopping.wait(LOOK_EVERY_SECONDS):
            for pid in self.largest:
                self.largest[pid] = max(self.largest[pid], node.resident_bytes(pid))


class Readers:
    """Polls each shard of the steady stream once a second, as KCL does, and subscribes to each."""

    def __init__(self, apis):
        self.client = clients.kinesis(apis[0], attempts=5)
        shards = reading.shard_ids(self.client, STEADY)
        stream = self.client.describe_stream_summary(StreamName=STEADY)["StreamDescriptionSummary"]["StreamARN"]
        consumer = self.client.register_stream_consumer(StreamARN=stream, ConsumerName="steady")["Consumer"]["ConsumerARN"]
        self.iterators = {shard: reading.iterator(self.client, STEADY, shard) for shard in shards}
        self.subscriptions = [
            subscriptions.Subscription(apis, nth, consumer, shard, "TRIM_HORIZON") for nth, shard in enumerate(shards)
        ]
        self.polled = {shard: [] for shard in shards}
        # The sizes of the pages that ended before the newest record.
        self.short_pages = []
        self.stopping = threading.Event()
        self.pool = ThreadPoolExecutor(2)

    def __enter__(self):
        self.running = [self.pool.submit(self._poll), self.pool.submit(subscriptions.read_all, self.subscriptions, self.stopping)]
        return self

    def __exit__(self, *_):
        self.stopping.set()
        self.pool.shutdown()
        for running in self.running:
            running.result()

    def _poll(self):
        while not self.stopping.wait(1):
            for shard, iterator in self.iterators.items():
                page = self.client.get_records(ShardIterator=iterator)
                self.iterators[shard] = page["NextShardIterator"]
                self.polled[shard] += reading.numbers(page["Records"])
                if page["MillisBehindLatest"]:
                    self.short_pages.append(len(page["Records"]))

    def pushed(self):
        return {each.shard: [int(number) for number, _ in each.records] for each in self.subscriptions}

    def wait_for(self, count):
        """Until the pollers and the subscribers each have `count` records."""

        def have_all():
            return self.running[0].done() or all(sum(map(len, got.values())) >= count for got in (self.polled, self.pushed()))

        wait_until(have_all, "the readers of the steady stream")


def _rate(load, seconds):
    before, began = load.acknowledged(), time.monotonic()
    load.stopping.wait(seconds)
    return (load.acknowledged() - before) / (time.monotonic() - began)


def _fill(client, stream):
    """What the greedy readers want."""
    for _ in range(COVETED_CALLS):
        records = [{"Data": os.urandom(500_000), "PartitionKey": "key"} for _ in range(9)]
        assert client.put_records(StreamName=stream, Records=records)["FailedRecordCount"] == 0


def _greedy(apis, iterator):
    file = os.path.join(os.path.dirname(__file__), "greedy.py")
    return subprocess.Popen(
        [sys.executable, file, ",".join(apis), COVETED, str(GREEDY), str(SECONDS), iterator],
        stdout=subprocess.PIPE,
        text=True,
    )


@pytest.mark.alone
def a_thousand_greedy_clients_take_neither_memory_nor_throughput_from_the_others(start_cluster):
    cluster = start_cluster("--no-limits", "--stream", f"{STEADY}:4", "--stream", f"{COVETED}:1")
    client = clients.kinesis(cluster.apis()[0], attempts=5)
    _fill(client, COVETED)
    shard = reading.only_shard(client, COVETED)
    iterator = reading.iterator(client, COVETED, shard)
    stalled = cluster.leader(cluster.shard_groups(COVETED)[shard])
    members = [member for member in cluster.running() if member is not stalled]
    pids = {member.pid: member for member in members}
    before = {pid: node.resident_bytes(pid) for pid in pids}
    due = WRITERS * CALLS_PER_SECOND * BATCH
    stalled.signal(signal.SIGSTOP)
    try:
        with Readers(Up(members).apis()) as readers:
            with Load(Up(members), STEADY, WRITERS, BATCH, RECORD_BYTES, calls_per_second=CALLS_PER_SECOND) as load:
                undisturbed = _rate(load, SECONDS / 2)
                with Sizes(pids) as sizes:
                    greedy = _greedy([member.api for member in members], iterator)
                    try:
                        disturbed = _rate(load, SECONDS)
                        told, _ = greedy.communicate(timeout=END_SECONDS_MAX)
                    finally:
                        greedy.kill()
                        greedy.wait()
            readers.wait_for(load.acknowledged())
    finally:
        stalled.signal(signal.SIGCONT)
    assert greedy.returncode == 0
    answers = Counter({tuple(what): times for *what, times in json.loads(told)})
    grown = {member.id: sizes.largest[pid] - before[pid] for pid, member in pids.items()}
    refused = {member.id: member.metric("anabranch_memory_refused_total") for member in members}
    print(f"\n{GREEDY} greedy clients for {SECONDS:.0f} s were told:", flush=True)
    for (kind, status, error), times in sorted(answers.items(), key=str):
        print(f"  {kind:14} {status} {error}: {times}")
    sized = ", ".join(f"node {identity} +{grown[identity] >> 20} MiB, {refused[identity]:.0f} refused" for identity in grown)
    print(f"{sized}; a budget of {BUDGET_BYTES >> 20} MiB and a cache of {BLOCK_CACHE_BYTES >> 20} MiB")
    print(f"the others: {undisturbed:.0f} records/s before, {disturbed:.0f} meanwhile, {due} due", flush=True)
    assert max(grown.values()) <= GROWTH_MAX, grown
    untyped = [what for what in answers if what[1] not in (200, "cut off", "not connected")]
    assert all((status, error) in RETRYABLE for _, status, error in untyped), answers
    assert not [what for what in untyped if what[0] in READERS and what[2] == "InternalFailure"], answers
    if JUDGES:
        assert sum(refused.values()) > 0, "nobody was refused: the budget was not used up"
        assert disturbed >= SHARE_MIN * undisturbed, (disturbed, undisturbed)
    cluster.wait_settled()
    stored = reading.stream_to_tip(clients.kinesis(members[0].api, attempts=20), STEADY)
    ledger.check(stored, load.written)
    assert all(size >= FULL_PAGE_RECORDS for size in readers.short_pages), readers.short_pages
    for got in readers.polled, readers.pushed():
        assert all(numbers == reading.numbers(stored[shard])[: len(numbers)] for shard, numbers in got.items())
