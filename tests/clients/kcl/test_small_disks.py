"""Three nodes store ten times their disks' size in SeaweedFS, and KCL, a queue and a channel read it all."""

import base64
import itertools
import random
import re
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack

import clients
import disks
import operators
import pytest
import seaweed
import servers
from applications import KCL, Application, java
from archive import Store, create_channel
from cluster import Member, free_address, wait_until
from data_commands import SECONDS_MAX, Commands
from node import binary
from queue_client import Queue, pb, rpc
from signed_consumer import signed_channel
from splitting import groups_of
from tiered import KEYS, metric

STREAM = "ledger"
# The log and the reserve for flushes take over 400 MiB of it.
DISK_MIB = 640
RECORDS_PER_CALL = 32
WRITERS = 3
BACKOFF_SECONDS = 0.2
READ_SECONDS_MAX = 1_800
BLOCKS = [base64.b64encode(random.Random(seed).randbytes(48 << 10)) for seed in range(251)]


def _numbers(data):
    return map(int, re.findall(rb'{"n":(\d+),', data))


class _Numbers(dict):
    """The objects of the channel, without their gigabytes."""

    def __init__(self):
        super().__init__()
        self.delivered = set()

    def setdefault(self, key, body):
        self.delivered.update(_numbers(body))
        self[key] = range(len(body))
        return body


def _add_node(cluster, disk, tier, lake):
    peer = free_address()
    origin = f'join = ["{cluster.nodes[1].peer}"]' if cluster.nodes else "bootstrap = true"
    keys = f'access_key = "{seaweed.ACCESS_KEY}", secret_key = "{seaweed.SECRET_KEY}"'
    config = cluster.directory / f"node-{len(cluster.nodes) + 1}.toml"
    config.write_text(f"""
data_dir = "{disk.data}"
listen = "{free_address()}"
limits = "off"
credentials = [{{ access_key = "{clients.ACCESS_KEY}", secret_key = "{clients.SECRET_KEY}" }}]
log = {{ segment_bytes = {48 << 20}, quota_bytes = {64 << 20} }}
cluster = {{ peer_listen = "{peer}", secret_file = "{servers.secret_file(cluster)}", {origin} }}
channels = {{ buckets = ["lake"], endpoint = "{lake.variables["ANABRANCH_S3_ENDPOINT"]}", {keys} }}
tier = {{ location = "s3://{seaweed.BUCKET}/tier", endpoint = "{tier.endpoint}", {keys} }}
""")
    log = cluster.open_log(f"{config.stem}.log")
    member = Member([binary(), "server", "--config", str(config)], disk.data, log, peer).start()
    cluster.nodes[member.id] = member


def _split_largest_group(api):
    """The writers fill the disks, so a split has space only once the released buckets are deleted."""
    before = groups_of(api, STREAM)
    [(group, _)] = before.most_common(1)

    def is_split():
        done = operators.ask(api, "group", "split", str(group))
        assert done.returncode == 0 or "for both halves" in done.stderr, done.stderr
        print(done.stderr, end="", flush=True)
        return done.returncode == 0

    wait_until(is_split, "space for the split", 300)
    wait_until(lambda: len(groups_of(api, STREAM)) > len(before), "shards in the new group")


class _Writers:
    def __init__(self):
        self.numbers = itertools.count()
        self.acknowledged = set()

    def fill_to(self, apis, mib):
        """A full disk rejects puts until records have left it. Compression leaves three quarters of a record."""

        def write(api):
            connection = clients.Kept(api, SECONDS_MAX)
            ends_at = time.monotonic() + READ_SECONDS_MAX
            while len(self.acknowledged) * 48 < mib << 10:
                assert time.monotonic() < ends_at, "the disks stay full"
                numbers = list(itertools.islice(self.numbers, RECORDS_PER_CALL))
                payloads = [b'{"n":%d,"p":"%s"}' % (number, BLOCKS[number % len(BLOCKS)]) for number in numbers]
                records = [
                    {"PartitionKey": str(number), "Data": base64.b64encode(data).decode()}
                    for number, data in zip(numbers, payloads, strict=True)
                ]
                response = connection.call("PutRecords", {"StreamName": STREAM, "Records": records})
                assert response.status == 200 or response.is_retryable(), response.body
                results = response.json().get("Records", [])
                self.acknowledged.update(own for own, put in zip(numbers, results, strict=False) if "ShardId" in put)
                if not any("ShardId" in put for put in results):
                    time.sleep(BACKOFF_SECONDS)
            connection.close()

        with ThreadPoolExecutor(WRITERS) as pool:
            list(pool.map(write, apis))
        print(f"{len(self.acknowledged)} records are acknowledged", flush=True)


def _drain(queue, wanted):
    stub = rpc.QueueRecordsStub(signed_channel(queue.api.removeprefix("http://"), ()))
    request = pb.ReceiveQueueRecordsRequest(queue_arn=queue.arn, limit=32, wait={"seconds": 1})
    left = set(wanted)

    def is_drained():
        while records := stub.ReceiveQueueRecords(request, timeout=SECONDS_MAX).records:
            left.difference_update(number for record in records for number in _numbers(record.data[:30]))
            handles = [record.receipt_handle for record in records]
            done = pb.AcknowledgeQueueRecordsRequest(queue_arn=queue.arn, receipt_handles=handles)
            stub.AcknowledgeQueueRecords(done, timeout=SECONDS_MAX)
        return not left

    wait_until(is_drained, lambda: f"{len(left)} records of the queue", READ_SECONDS_MAX)


@pytest.mark.alone
def every_reader_gets_ten_disks_of_records_after_a_reshard_a_group_split_and_a_restart(request, tmp_path, monkeypatch):
    if reason := disks.lacking(tmp_path):
        pytest.skip(reason)
    for name, value in KEYS.items():
        monkeypatch.setenv(name, value)
    KCL.build()
    # The nodes must end before their disks and stores.
    resources = ExitStack()
    request.addfinalizer(resources.close)
    tier = resources.enter_context(seaweed.Seaweed(tmp_path / "seaweed"))
    lake = resources.enter_context(Store())
    small = [resources.enter_context(disks.Disk(tmp_path / f"disk-{nth}", DISK_MIB)) for nth in range(3)]
    cluster = request.getfixturevalue("make_cluster")()
    for disk in small:
        _add_node(cluster, disk, tier, lake)
    cluster.wait_settled()
    cluster.splits_groups = True
    api = cluster.apis()[0]
    queue = Queue(api, STREAM, 4)
    Commands(api, **KEYS).output("stream", "retention", STREAM, "365d", "--local=2s")
    lake.objects = _Numbers()
    lake.denied = STREAM
    create_channel(api, STREAM)

    writers = _Writers()
    writers.fill_to(cluster.apis(), 4 * DISK_MIB)
    queue.reshard(6)
    writers.fill_to(cluster.apis(), 7 * DISK_MIB)
    _split_largest_group(api)
    writers.fill_to(cluster.apis(), 10 * DISK_MIB)
    cluster.kill_all()
    cluster.start_all()
    cluster.wait_settled()
    wait_until(lambda: sum(tier.objects().values()) >= 10 * DISK_MIB << 20, "ten disks of objects")

    lake.denied = None
    wait_until(lambda: writers.acknowledged <= lake.objects.delivered, "the channel's records", READ_SECONDS_MAX)
    _drain(queue.create("TRIM_HORIZON", receives=0), writers.acknowledged)
    with Application("kcl", cluster.apis()[1], tmp_path) as kcl:
        consumer = java(KCL.folder(), "-Xmx2g", "-DdefaultLeases=true", "Consumer", STREAM, "kcl", "worker", "polling")
        kcl.start(["sh", "-c", '"$@" | stdbuf -oL cut -d " " -f 1', "sh", *consumer])
        expected = set(map(str, writers.acknowledged))
        wait_until(lambda: expected <= set(kcl.lines()), lambda: f"KCL, at {len(kcl.lines())}", READ_SECONDS_MAX)
    print(
        f"{sum(metric(api, 'anabranch_tier_requests_total') for api in cluster.apis()):.0f} requests since the restart"
    )
