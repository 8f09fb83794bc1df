"""Cuts the power of real nodes in the middle of log writes, flushes and starts. Needs root, and is skipped without."""

import contextlib
import hashlib
import itertools
import mmap
import os
import random
import subprocess
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import boto3
import clients
import disks
import pytest
import queue_client
import reading
import servers
import syncs
from botocore.config import Config
from botocore.exceptions import BotoCoreError, ClientError
from cluster import Cluster, Member, free_address, wait_until
from data_commands import Commands
from node import binary
from places import Place
from write_cache import BLOCK_BYTES, cached_disk

SEED = int(os.environ.get("POWER_LOSS_SEED", "1"))
STREAMS = PLAIN, ENCRYPTED = "plain", "encrypted"
TABLE = "items"
KEYS = {"aws_access_key_id": clients.ACCESS_KEY, "aws_secret_access_key": clients.SECRET_KEY}
# A part of a path, and how many operations on such paths may precede the cut.
CRASH_POINTS = [("/segment-", 200), ("/groups/", 30), ("/MANIFEST-", 4), (".sst", 8)]
START_CALLS_MAX = 20

# The mount namespace of another test would copy these mounts, and keep their loop devices attached.
pytestmark = [pytest.mark.alone]


class DataLossError(Exception):
    """Something that was acknowledged did not survive."""


def _require(condition, loss):
    if not condition:
        raise DataLossError(loss)


class Workload:
    """Writes records, items and queue acknowledgements, and remembers which ones succeeded."""

    def __init__(self, api):
        self.kinesis = clients.kinesis(api)
        self.reader = clients.kinesis(api, attempts=10)
        once = Config(retries={"total_max_attempts": 1})
        self.tables = boto3.client("dynamodb", endpoint_url=api, region_name=clients.REGION, config=once, **KEYS)
        self.queue = queue_client.Queue(api).create(receives=0)
        self.queue.kinesis = self.kinesis
        for stream in STREAMS:
            self.reader.create_stream(StreamName=stream, ShardCount=2)
        self.reader.start_stream_encryption(StreamName=ENCRYPTED, EncryptionType="KMS", KeyId="alias/aws/kinesis")
        self.reader.get_waiter("stream_exists").wait(StreamName=ENCRYPTED, WaiterConfig={"Delay": 1})
        self.tables.create_table(
            TableName=TABLE,
            KeySchema=[{"AttributeName": "id", "KeyType": "HASH"}],
            AttributeDefinitions=[{"AttributeName": "id", "AttributeType": "S"}],
            BillingMode="PAY_PER_REQUEST",
        )
        self.counter = itertools.count()
        self.records = set()
        self.items = set()
        self.jobs = set()
        self.received = set()
        self.finished = set()

    def put_records(self):
        for stream in STREAMS:
            batch = [{"PartitionKey": str(key), "Data": os.urandom(1 << key)} for key in range(6, 17)]
            results = self.kinesis.put_records(StreamName=stream, Records=batch)["Records"]
            for record, result in zip(batch, results, strict=True):
                if "ShardId" in result:
                    self.records.add(self.identify(stream, result["ShardId"], record | result))

    @staticmethod
    def identify(stream, shard, record):
        return stream, shard, record["SequenceNumber"], hashlib.sha1(record["Data"]).digest()

    def put_item(self):
        key = str(next(self.counter))
        self.tables.put_item(TableName=TABLE, Item={"id": {"S": key}})
        self.items.add(key)

    def run_job(self):
        job = next(self.counter)
        self.kinesis.put_record(StreamName=self.queue.stream, PartitionKey=str(job), Data=str(job))
        self.jobs.add(job)
        self.finish_jobs()

    def finish_jobs(self):
        records = self.queue.receive(Limit=10)
        jobs = set(queue_client.numbers(records))
        _require(not jobs & self.finished, "a queue delivers acknowledged records again")
        self.received |= jobs
        if not self.queue.acknowledge(records):
            self.finished |= jobs

    def check(self):
        stored = set()
        for stream in STREAMS:
            for shard, records in reading.stream_to_tip(self.reader, stream).items():
                assert reading.is_strictly_increasing(reading.numbers(records))
                assert all((record.get("EncryptionType") == "KMS") == (stream == ENCRYPTED) for record in records)
                stored |= {self.identify(stream, shard, record) for record in records}
        _require(self.records <= stored, f"{len(self.records - stored)} records are lost")
        pages = self.tables.get_paginator("scan").paginate(TableName=TABLE, ConsistentRead=True)
        items = {item["id"]["S"] for page in pages for item in page["Items"]}
        _require(self.items <= items, f"{len(self.items - items)} items are lost")
        # What was read must survive too, even if its put was never acknowledged.
        self.records = stored
        self.items = items

    def check_queue(self):
        """Abandons one more delivery. Its deadline is the last, so all other unacknowledged records return before it."""
        self.queue.put([next(self.counter)])
        [abandoned] = queue_client.numbers(self.queue.take(1))
        _require(abandoned not in self.finished, "a queue delivers an acknowledged record again")
        self.received.discard(abandoned)
        self.jobs.add(abandoned)
        wait_until(lambda: self.finish_jobs() or self.jobs <= self.received, "every record of the queue")


class Site:
    """Nodes on one power supply. The first one's crash point triggers each cut."""

    def __init__(self, folder, own_disks):
        self.rng = random.Random(SEED)
        self.cluster = Cluster(folder / "cluster")
        self.disks = own_disks
        self.armed = folder / "armed"
        library = folder / "crash_points.so"
        source = Path(__file__).parents[1] / "support/crash_points.c"
        subprocess.run(["cc", "-Wall", "-Werror", "-shared", "-fPIC", "-o", library, source], check=True)
        subprocess.run([binary(), "key", "new", "--file", self.cluster.key_file], check=True)
        peers = [free_address() for _ in own_disks]
        for nth, (disk, peer) in enumerate(zip(own_disks, peers, strict=True)):
            config = folder / f"node-{nth}.toml"
            membership = f'peer_listen = "{peer}", nodes = {peers}' if len(peers) > 1 else "bootstrap = true"
            config.write_text(f"""
data_dir = "{disk.data}"
listen = "{free_address()}"
limits = "off"
groups = 2
credentials = [{{ access_key = "{clients.ACCESS_KEY}", secret_key = "{clients.SECRET_KEY}" }}]
cluster = {{ {membership}, secret_file = "{servers.secret_file(self.cluster)}" }}
encryption.key_file = "{self.cluster.key_file}"
memory.memtable_bytes = {8 << 20}
storage.bucket_bytes = {2 << 20}
log = {{ segment_bytes = {48 << 20}, quota_bytes = {16 << 20} }}
""")
            command = [binary(), "server", "--config", str(config)]
            self.cluster.nodes[nth] = Member(command, disk.data, self.cluster.log, peer, Place(str(nth), disk.data))
        self.first = self.cluster.nodes[0]
        self.environment = self.first.place.environment
        self.environment |= {"LD_PRELOAD": str(library), "CRASH_ARMED": str(self.armed)}

    def admin(self, *arguments):
        Commands(self.first.api, **{name.upper(): key for name, key in KEYS.items()}).output(*arguments)

    def start(self, crash_path="", crash_call=0):
        self.environment |= {"CRASH_PATH": crash_path, "CRASH_CALL": str(crash_call)}
        try:
            self.cluster.start_all()
        except AssertionError as error:
            raise DataLossError(f"a node does not start: {self.cluster.last_lines(5)}") from error
        self.admin("health", "--wait")

    def crash_under(self, workload):
        def repeat(step):
            while self.armed.exists():
                with contextlib.suppress(BotoCoreError, ClientError):
                    step()

        self.armed.touch()
        with ThreadPoolExecutor() as pool:
            done = pool.map(repeat, [workload.put_records, workload.put_item, workload.run_job])
            self.wait_for_crash()
            list(done)

    def crash_in_start(self):
        self.environment |= {"CRASH_PATH": "/data/", "CRASH_CALL": str(self.rng.randint(1, START_CALLS_MAX))}
        self.armed.touch()
        for member in self.cluster.nodes.values():
            member.launch()
        self.wait_for_crash()

    def wait_for_crash(self):
        """A killed process syncs nothing, so the disks stay as they were at the crash point."""
        process = self.first.child
        has_crashed = self.first.has_ended(within_seconds=120)
        self.armed.unlink()
        self.cluster.kill_all()
        assert has_crashed and process.returncode == -9, self.cluster.last_lines(5)

    def cut_power(self, torn_share=0.5):
        for disk in self.disks:
            if self.rng.random() < torn_share:
                disk.write_back_some(self.rng)
            disk.cycle_power()


@pytest.fixture(autouse=True)
def _needs_disks(tmp_path):
    if lacking := disks.lacking(tmp_path) or syncs.lacking():
        pytest.skip(f"the power cannot be cut here: {lacking}")


@pytest.fixture
def make_site(tmp_path, monkeypatch):
    # A record whose delivery was cut off must return before the test ends.
    monkeypatch.setattr(queue_client, "VISIBILITY_SECONDS", 2)
    with contextlib.ExitStack() as stack:

        def make(nodes):
            site = Site(tmp_path, [stack.enter_context(cached_disk(tmp_path / f"disk-{nth}")) for nth in range(nodes)])
            stack.callback(site.cluster.end)
            stack.callback(site.cluster.kill_all)
            return site

        yield make


def a_cut_keeps_a_synced_direct_write_and_drops_an_unsynced_one(tmp_path):
    with cached_disk(tmp_path / "disk") as disk, mmap.mmap(-1, BLOCK_BYTES) as aligned:
        file = os.open(disk.data, os.O_CREAT | os.O_WRONLY | os.O_DIRECT)
        aligned[:4] = b"kept"
        os.pwrite(file, aligned, 0)
        os.fsync(file)
        aligned[:4] = b"lost"
        os.pwrite(file, aligned, 0)
        os.close(file)
        disk.cycle_power()
        assert disk.data.read_bytes()[:4] == b"kept"


@pytest.mark.parametrize("nodes", [1, 3])
def power_cuts_lose_no_record_item_or_acknowledgement(make_site, nodes):
    site = make_site(nodes)
    workload = None
    for nth, (path, calls_max) in enumerate(CRASH_POINTS):
        site.start(path, site.rng.randint(1, calls_max))
        workload = workload or Workload(site.first.api)
        workload.check()
        site.crash_under(workload)
        site.cut_power()
        if nth % 3 == 1:
            site.crash_in_start()
            site.cut_power()
    site.start()
    assert workload.records and workload.items and workload.finished
    workload.check()
    workload.check_queue()
    site.admin("group", "verify")
    assert "corrupt" not in Path(site.cluster.log.name).read_text().lower()


@pytest.mark.parametrize("skipped", ["/segment-", "/MANIFEST-", ".sst"])
def a_planted_missing_sync_is_found(make_site, skipped):
    site = make_site(1)
    site.start()
    workload = Workload(site.first.api)
    site.first.stop()
    site.environment["CRASH_SKIPPED_SYNC"] = skipped
    site.start("/segment-", 500)
    with pytest.raises(DataLossError):
        # A sync of another file also empties the cache, so one cut can miss the bug.
        for _ in range(5):
            site.crash_under(workload)
            site.cut_power(torn_share=0)
            site.start("/segment-", 500)
            workload.check()
