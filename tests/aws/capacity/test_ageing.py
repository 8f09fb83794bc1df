"""Three nodes live through 90 days of skipped time, with the same load on every day.

ANABRANCH_AGE_DAYS sets another multiple of ten, from 20 on. `pytest -s` prints the figures.
"""

import json
import os
import random
import re
import statistics
from collections import Counter
from collections.abc import Callable
from datetime import datetime, timedelta
from pathlib import Path
from time import monotonic

import footprint
import pytest
import reading
import tiered
from channels import archive
from cluster import Cluster, wait_until
from data_commands import Commands
from mirroring import Stream
from node import Node
from places import Place
from queue_client import Queue
from skipped_time import DAY, MINUTE, SkippedTime

DAYS = int(os.environ.get("ANABRANCH_AGE_DAYS", "90"))
# Longer than any retention with the tier's grace period or the kept backups, so the first period ends in a steady state.
PERIOD_DAYS = 10
STEPS_PER_DAY = 2
# `jobs` has the queue and the channel. `scaled` is tiered, and resharded daily. `ledger` keeps its master key.
RETENTION_HOURS = {"jobs": 24, "scaled": 96, "ledger": 72}
# The flushes into one bucket before reads are measured.
BUSY_MINUTES = 12
READ_KIB_MAX = {"KiB per read at the tip": 0, "KiB per read behind a flush": 64}
# A figure may grow by a quarter and by this much. Compactions, elections and deletions are not in step with the days.
SLACK = 20


class _Life:
    def __init__(self, cluster: Cluster, time: SkippedTime, store: archive.Store) -> None:
        self.cluster = cluster
        self.time = time
        self.store = store
        self.random = random.Random(1)
        self.tier = cluster.directory / "tier"
        self.backups = cluster.directory / "backups"
        # The sequence number of each payload, and a time just before its arrival.
        self.written: dict[str, dict[bytes, tuple[str, datetime]]] = {name: {} for name in RETENTION_HOURS}
        # A time just after each shard of `scaled` was closed.
        self.closed: dict[str, datetime] = {}

        environment = time.environment | store.variables
        places = [Place(name, cluster.directory / name, environment=environment) for name in "abc"]
        cluster.start_at(places, "ledger:7", "--no-limits", f"--tier={self.tier}", "--tier-grace=1d")
        self.api = cluster.apis()[0]
        self.commands = Commands(self.api, **time.environment)
        self.streams = {name: Stream(api, name) for name, api in zip(RETENTION_HOURS, cluster.apis(), strict=True)}

    def create_streams(self) -> None:
        self.streams["scaled"].create(4)
        self.commands.output("stream", "retention", "scaled", f"{RETENTION_HOURS['scaled']}h", "--local", "6h")
        ledger = self.streams["ledger"]
        ledger.update("increase_stream_retention_period", RetentionPeriodHours=RETENTION_HOURS["ledger"])
        ledger.update("start_stream_encryption", EncryptionType="KMS", KeyId="alias/aws/kinesis")
        self.queue = Queue(self.api).create()
        archive.create_channel(self.api, "jobs")
        self.cluster.wait_settled()

    def put(self, name: str, count: int, **more: str) -> list[bytes]:
        written = self.written[name]
        numbers = range(len(written), len(written) + count)
        payloads = [json.dumps({"n": n, "text": self.random.randbytes(500).hex()}).encode() for n in numbers]
        records = [{"PartitionKey": str(key), "Data": data, **more} for key, data in enumerate(payloads)]
        before = self.time.now()
        response = self.streams[name].call("put_records", Records=records)
        assert not response["FailedRecordCount"], response
        for data, result in zip(payloads, response["Records"], strict=True):
            written[data] = (result["SequenceNumber"], before)
        return payloads

    def live_a_day(self, day: int) -> None:
        parents = self.cluster.shard_groups("scaled").keys() - self.closed.keys()
        self.streams["scaled"].update(
            "update_shard_count", TargetShardCount=4 << day % 2, ScalingType="UNIFORM_SCALING"
        )
        self.closed |= dict.fromkeys(parents, self.time.now())
        if day % PERIOD_DAYS == 1:
            self.commands.output("key", "new", "--file", self.cluster.key_file, "--id", f"day-{day}")
            for name in ("jobs", "scaled"):
                self.streams[name].update("start_stream_encryption", EncryptionType="KMS", KeyId=f"day-{day}")
        if day % PERIOD_DAYS == 8:
            keys = self.cluster.key_file
            keys.write_text(re.sub(f"key day-{day - 7 - PERIOD_DAYS} .*\n", "", keys.read_text()))
        if day % 30 == 2:
            self.queue.reshard(5 + day // 30)

        for _ in range(STEPS_PER_DAY):
            self.step()
        # A skip ends the leaders' leases, so the periodic tasks that it starts can fail. The removal of shards runs
        # again after a minute, and the tick after ten seconds. These skips end just before both.
        self.time.skip(50)
        self.commands.output("backup", "create", self.backups, "--keep", 3)
        self.time.skip(7)
        wait_until(lambda: self.has_only_unexpired(self.api, "ledger"), "the day's expiry")
        # The removal needs that tick, and may have run just before it. A skip before it has run would waste its turn.
        try:
            wait_until(lambda: not self.expired_shards(), self.expired_shards, seconds=4)
        except AssertionError:
            self.time.skip(52)
            wait_until(lambda: not self.expired_shards(), self.expired_shards)

    def wait_for_replicas(self) -> None:
        """A replica that applies a put or a tick only after a skip omits that skip from its running time."""
        for member in self.cluster.running():
            member.changed_at = monotonic()
        self.cluster.wait_settled(lag_entries_max=0)

    def step(self) -> None:
        self.put("ledger", 8)
        self.put("scaled", 16)
        jobs = self.put("jobs", 4)
        received = self.queue.take(len(jobs))
        assert sorted(record["Data"] for record in received) == sorted(jobs)
        assert self.queue.acknowledge(received) == []

        self.wait_for_replicas()
        # The odd minutes keep every record clear of the moment at which it expires.
        self.time.skip(DAY // STEPS_PER_DAY + 7 * MINUTE)
        due = list(range(len(self.written["jobs"])))
        wait_until(lambda: len(self.store.numbers("/kinesis-channel/")) >= len(due), "the channel's objects")
        assert self.store.numbers("/kinesis-channel/") == due

    def has_only_unexpired(self, api: str, name: str) -> bool:
        """Fails at once if an unexpired record is missing. An expired one disappears with the next tick."""
        found = tiered.read(api, name).items()
        horizon = self.time.now() - timedelta(hours=RETENTION_HOURS[name])
        unexpired = {data: number for data, (number, at) in self.written[name].items() if at > horizon}.items()
        assert unexpired and not unexpired - found, f"{name} has lost records"
        return bool(found == unexpired)

    def expired_shards(self) -> list[str]:
        """The shards of `scaled` that the catalog keeps although their retention has ended."""
        horizon = self.time.now() - timedelta(hours=RETENTION_HOURS["scaled"])
        kept = self.cluster.shard_groups("scaled")
        return [shard for shard, at in self.closed.items() if at < horizon and shard in kept]

    def check_records(self, api: str) -> None:
        wait_until(lambda: all(self.has_only_unexpired(api, name) for name in self.streams), "the expiry of records")

    def flush(self, group: int) -> None:
        """Skips a minute, and waits until every replica of the group has written a file."""

        def tables() -> list[set[Path]]:
            return [set(member.data.glob(f"groups/{group:05}*/*.sst")) for member in self.cluster.running()]

        before = tables()
        self.time.skip(MINUTE + 1)
        wait_until(lambda: all(map(set.difference, tables(), before)), "a flush")

    def read_kib(self, iterator: str, expected: list[bytes]) -> int:
        """What one GetRecords reads from the files of all nodes. The median leaves out background work."""

        def total() -> int:
            return sum(footprint.process_figure(member, "io", "rchar") for member in self.cluster.running())

        costs = []
        for _ in range(15):
            before = total()
            records = self.streams["ledger"].client.get_records(ShardIterator=iterator)["Records"]
            costs.append(total() - before)
            assert [record["Data"] for record in records] == expected
        return statistics.median_low(costs) >> 10

    def measure_reads(self) -> dict[str, int]:
        # Only shards that share a group make its files overlap. `ledger` has more shards than there are data groups.
        ledger = self.streams["ledger"]
        groups = self.cluster.shard_groups("ledger")
        group = statistics.mode(groups.values())
        first, second, *_ = (shard for shard in ledger.shards() if groups[shard["ShardId"]] == group)
        hash_keys = [shard["HashKeyRange"]["StartingHashKey"] for shard in (first, second)]
        for _ in range(BUSY_MINUTES):
            for hash_key in hash_keys:
                self.put("ledger", 20, ExplicitHashKey=hash_key)
            self.flush(group)

        iterator = reading.iterator(ledger.client, "ledger", first["ShardId"], "LATEST")
        record = self.put("ledger", 1, ExplicitHashKey=hash_keys[0])
        at_the_tip = self.read_kib(iterator, record)
        self.flush(group)
        return {"KiB per read at the tip": at_the_tip, "KiB per read behind a flush": self.read_kib(iterator, record)}

    def measure(self) -> Counter[str]:
        """The figures of a node are the largest among the three."""
        figures = Counter(self.measure_reads())
        nodes: Counter[str] = Counter()
        for member in self.cluster.running():
            nodes |= footprint.of_node(member)
        figures.update(nodes)
        for name, location in {"tier": self.tier, "backups": self.backups}.items():
            sizes = footprint.sizes(location)
            figures.update({f"files of the {name}": len(sizes), f"KiB of the {name}": sum(sizes.values()) >> 10})
        return figures

    def heaps_mib(self) -> list[int]:
        return [footprint.process_figure(member, "status", "RssAnon") >> 10 for member in self.cluster.running()]


@pytest.mark.alone
def three_nodes_keep_every_record_and_need_no_more_resources_after_ninety_days(
    monkeypatch: pytest.MonkeyPatch,
    make_cluster: Callable[..., Cluster],
    start_node: Callable[..., Node],
    tmp_path: Path,
) -> None:
    time = SkippedTime(tmp_path, monkeypatch)
    # No machine crashes here, and months of syncs would take most of the time.
    time.syncs.lie()
    cluster = make_cluster()
    figures = {}
    with archive.Store() as store:
        life = _Life(cluster, time, store)
        life.create_streams()
        for day in range(1, DAYS + 1):
            life.live_a_day(day)
            if day % 2 == 0:
                life.check_records(life.api)
            if day % PERIOD_DAYS == 0:
                print(f"day {day}: heaps of {life.heaps_mib()} MiB")
            if day in (PERIOD_DAYS, DAYS):
                figures[day] = life.measure()

    young, old = figures.values()
    print(*(f"{name}: {young[name]} on day {PERIOD_DAYS}, {old[name]} on day {DAYS}" for name in old), sep="\n")
    assert not [name for name in old if old[name] > READ_KIB_MAX.get(name, 1.25 * young[name] + SLACK)]
    assert tiered.objects(life.tier)
    assert Path(cluster.log.name).read_text().count("rotated a data key") == DAYS // 30
    # The last skip has broken the links between the nodes.
    life.commands.output("health", "--wait")

    life.commands.output("backup", "create", life.backups)
    restored = start_node("--no-limits", f"--key-file={cluster.key_file}", environment=time.environment)
    Commands(restored.api, **time.environment).output("backup", "restore", life.backups)
    life.check_records(restored.api)
    time.apply_to_all_processes()
