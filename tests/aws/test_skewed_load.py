"""Throttling ends although a few keys have most of the load (Zipf): how soon, and with how many shards.

A thousand keys, of which the nth has 1/n of the first one's records, are written to four shards with the limits of AWS.
The load is the same in every second and what is refused is dropped, as in the model of `crates/state/limiter`
(`on_demand/tests/skewed_load.rs`): if records were sent again, a stream's load would depend on how soon it has grown.

ANABRANCH_SKEWED_PAIRS sets how many on-demand streams, which the cluster splits at the median of their load, are each
compared with a provisioned one of the same keys, whose owner splits in the middle of ranges. Without it there is one
on-demand stream, under a lower load.
"""

import dataclasses
import hashlib
import itertools
import os
import random
import statistics
import threading
import time
from concurrent.futures import ThreadPoolExecutor

import clients
import cluster as clusters
import ledger
import load
import pytest
import reading

PAIRS = int(os.environ.get("ANABRANCH_SKEWED_PAIRS", "0"))
# Throttling has ended when nobody was refused for so long.
RECORDS_PER_SECOND, CALM_SECONDS = (6_000, 20) if PAIRS else (4_500, 5)
# Far above what it takes to grow; then a stream's writers are refused for ever.
GROWTH_SECONDS_MAX = 120
KEYS = 1_000
SHARDS = 4
WRITERS = 3
BATCH = 500
CONTENT = "x" * 50
# A shard is open for so long before its owner splits it: as long as the cluster measures a full one (`on_demand.rs`).
MEASURED_SECONDS = 5
# Who splits, and where.
ON_DEMAND, PROVISIONED = "ON_DEMAND", "PROVISIONED"
PLACES = {ON_DEMAND: "at the median of their load", PROVISIONED: "in the middle of their range"}
# Of the chart, whose title names them: blue and orange.
PALETTE = "#2f81f7, #d4813c"


def _shares(keys):
    """The keys of each writer with their weights. Each key has one writer, and all writers have as much to do."""
    shares = [{} for _ in range(WRITERS)]
    for nth, key in enumerate(keys, 1):
        min(shares, key=lambda share: sum(share.values()))[key] = 1 / nth
    return shares


class _Writer:
    """Writes at a fixed pace through one node, by turns with the others, whatever becomes of the records."""

    def __init__(self, api, stream, nth, share):
        self.connection = clients.Kept(api)
        self.stream = stream
        self.nth = nth
        self.keys, self.weights = list(share), list(share.values())
        self.written = ledger.Written()

    def run(self, stopping, calls):
        """Appends to `calls` the keys of the records that each call did not store."""
        rng = random.Random(self.nth)
        turn, began = self.nth, time.monotonic()
        while not stopping.wait(max(0.0, began + turn * BATCH / RECORDS_PER_SECOND - time.monotonic())):
            keys = rng.choices(self.keys, self.weights, k=BATCH)
            entries = [ledger.entry_of(number, 0, CONTENT, key) for number, key in enumerate(keys, turn * BATCH)]
            self.written.sends(entries)
            left = load.put(self.connection, self.stream, entries, self.written)
            assert left is not None, "a call failed although all nodes run"
            calls.append([entry["PartitionKey"] for entry in left])
            turn += WRITERS
        self.connection.close()


class _Owner:
    """Splits shards as an autoscaler does: those that refuse records, in the middle of their range.

    It sees refusals alone, where the cluster sees what is asked for: a shard that is asked for a little too much
    refuses nothing until its burst is used up.
    """

    def __init__(self, client, stream):
        self.client = client
        self.stream = stream
        # The second in which each shard was opened, or before.
        self.opened = {}

    def look(self, second, shards, refused):
        """Splits those of the open `shards` that have `refused` keys and are open for long enough."""
        hashes = [int(hashlib.md5(key.encode()).hexdigest(), 16) for key in set(refused)]
        for shard in shards:
            opened = self.opened.setdefault(shard["ShardId"], second - 1)
            start, end = (int(shard["HashKeyRange"][which]) for which in ("StartingHashKey", "EndingHashKey"))
            if second - opened >= MEASURED_SECONDS and any(start <= key <= end for key in hashes):
                self._split(shard["ShardId"], (start + end + 1) // 2)

    def _split(self, shard, middle):
        self.client.split_shard(StreamName=self.stream, ShardToSplit=shard, NewStartingHashKey=str(middle))
        clusters.wait_until(self._is_active, f"{self.stream} to be ACTIVE")

    def _is_active(self):
        summary = self.client.describe_stream_summary(StreamName=self.stream)["StreamDescriptionSummary"]
        return summary["StreamStatus"] == "ACTIVE"


@dataclasses.dataclass
class _Growth:
    """Records refused in each second, and the shards that were open at its end."""

    refused: list = dataclasses.field(default_factory=list)
    shards: list = dataclasses.field(default_factory=list)

    def seconds(self):
        """Until nobody was refused any more; 0 while nobody was at all."""
        return max((second for second, refused in enumerate(self.refused, 1) if refused), default=0)

    def is_over(self):
        return 0 < self.seconds() <= len(self.refused) - CALM_SECONDS

    def figures(self):
        """Seconds, rounds, shards and refused records. What is opened more than a second later is for calm times."""
        shards = self.shards[: self.seconds() + 1]
        rounds = sum(before < after for before, after in itertools.pairwise([SHARDS, *shards]))
        return self.seconds(), rounds, shards[-1], sum(self.refused)


def _grow(cluster, mode, nth):
    """Writes to a new stream until nobody is refused any more, and reads what was stored."""
    stream, client = f"{mode}-{nth}", clients.kinesis(cluster.apis()[0], attempts=20)
    # An on-demand stream begins with as many, and is not told a number.
    count = {"ShardCount": SHARDS} if mode == PROVISIONED else {}
    client.create_stream(StreamName=stream, StreamModeDetails={"StreamMode": mode}, **count)
    shares = _shares(f"{nth}-{key}" for key in range(1, KEYS + 1))
    writers = [_Writer(api, stream, *share) for api, share in zip(cluster.apis(), enumerate(shares), strict=True)]
    print(f"\n{stream}, shards are split {PLACES[mode]}", flush=True)
    owner = _Owner(client, stream) if mode == PROVISIONED else None
    stopping, calls = threading.Event(), []
    with ThreadPoolExecutor(WRITERS) as pool:
        running = [pool.submit(writer.run, stopping, calls) for writer in writers]
        try:
            growth = _watch(client, stream, running, calls, owner)
        finally:
            stopping.set()
    for each in running:
        each.result()
    written = [writer.written for writer in writers]
    assert ledger.check(reading.stream_to_tip(client, stream), written) <= sum(each.unknown for each in written)
    return growth


def _watch(client, stream, running, calls, owner):
    """Tells of each second until the growth is over; `owner` is whoever splits, if not the cluster."""
    growth, seen, began = _Growth(), 0, time.monotonic()
    while not growth.is_over():
        second = len(growth.refused) + 1
        assert second <= GROWTH_SECONDS_MAX, f"still refused: {growth}"
        time.sleep(max(0.0, began + second - time.monotonic()))
        for each in running:
            if each.done():
                each.result()
        new = calls[seen:]
        seen += len(new)
        refused = [key for keys in new for key in keys]
        shards = client.list_shards(StreamName=stream, ShardFilter={"Type": "AT_LATEST"})["Shards"]
        growth.refused.append(len(refused))
        growth.shards.append(len(shards))
        written = len(new) * BATCH - len(refused)
        print(f"{second:>4} s: {len(refused):>5} refused, {written:>5} written, {len(shards):>3} shards", flush=True)
        if owner:
            owner.look(second, shards, refused)
    return growth


def _told(values):
    """The median, and from where to where they go."""
    middle, least, most = (f"{value:,.0f}" for value in (statistics.median(values), min(values), max(values)))
    return middle if least == most else f"{middle} ({least} to {most})"


def _table(growths):
    """In Markdown, a row for each way to split."""
    names = ["shards are split", "seconds until no writer is refused", "rounds", "shards then", "records refused"]
    rows = [names, ["---"] * len(names)]
    for mode, of_mode in growths.items():
        rows.append([PLACES[mode], *map(_told, zip(*(growth.figures() for growth in of_mode)))])
    return "\n".join(f"| {' | '.join(row)} |" for row in rows)


def _chart(growths):
    """Records refused in each second, the mean of the streams of each way to split, as Markdown shows it."""
    seconds = 1 + max(growth.seconds() for of_mode in growths.values() for growth in of_mode)
    lines = []
    for of_mode in growths.values():
        # Whoever has grown sooner was watched for a shorter time.
        padded = [(growth.refused + [0] * seconds)[:seconds] for growth in of_mode]
        lines.append([round(statistics.mean(refused)) for refused in zip(*padded)])
    return "\n".join([
        "```mermaid",
        f'%%{{init: {{"themeVariables": {{"xyChart": {{"plotColorPalette": "{PALETTE}"}}}}}}}}%%',
        "xychart-beta",
        '    title "Records refused in each second, split at the median (blue) and in the middle (orange)"',
        f'    x-axis "second" 1 --> {seconds}',
        f'    y-axis "records" 0 --> {max(map(max, lines))}',
        *(f"    line {line}" for line in lines),
        "```",
    ])  # fmt: skip


@pytest.mark.alone
def throttling_ends_although_a_few_keys_have_most_of_the_load(start_cluster):
    cluster = start_cluster()
    growths = {mode: [] for mode in (PLACES if PAIRS else [ON_DEMAND])}
    for nth in range(PAIRS or 1):
        for mode, of_mode in growths.items():
            of_mode.append(_grow(cluster, mode, nth))
            assert of_mode[-1].figures()[2] > SHARDS, "nobody is refused any more, with the shards that refused"
    print(f"\n{_table(growths)}", flush=True)
    if PAIRS:
        print(f"\n{_chart(growths)}", flush=True)
