"""All ways out of a stream run together on three nodes, while the streams and the cluster change.

ANABRANCH_SEED chooses the records and the order of the changes. Clients use the first node, and the others are killed.
"""

import base64
import copy
import gzip
import itertools
import os
import random
import re
import threading
import time
from collections import Counter, defaultdict
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from functools import partial
from types import SimpleNamespace

import clients
import grpc
import programs
import pytest
import yaml
from archive import Store, create_channel, shift_signatures
from clocks import shifted_clock
from cluster import wait_until
from data_commands import SECONDS_MAX, Commands
from mirroring import Mirror, Stream, aggregate, peak_mib
from node import binary
from queue_client import Queue, pb
from triggers import Endpoint, Triggers

SEED = int(os.environ.get("ANABRANCH_SEED", "1"))
STREAMS = ("orders", "clicks")
QUEUES_PER_STREAM = 50
# They visit the queues in turn, so the load follows the speed of the machine.
SHARED_WORKERS_PER_STREAM = 2
# The records of each stream that are 25 hours old.
OLD = 200
# What the one queue of each stream that has no worker does with them.
NEGLECTED = {"dead_letters": 7, "unacknowledged": 13, "undelivered": OLD - 20}
# The default of boto3.
SDK_ATTEMPTS = 5


def _numbers(blobs):
    """Counts the numbers in records, aggregates and objects."""
    return Counter(int(number) for blob in blobs for number in re.findall(rb'\{"n":(\d+)', blob))


def _stored(stream):
    return _numbers(record["Data"] for shard in stream.shards() for record in stream.records(shard["ShardId"]))


def _plain(number):
    return {"PartitionKey": f"key-{number % 50}", "Data": b'{"n":%d,"text":"%s"}' % (number, b"x" * 2_000)}


class _Run(ExitStack):
    def __init__(self, cluster, folder):
        super().__init__()
        self.cluster = cluster
        self.folder = folder
        self.store = self.enter_context(Store())
        self.place = SimpleNamespace(data=None, proxy=None, environment=self.store.variables)
        self.acknowledged = {name: set(range(OLD)) for name in STREAMS}
        self.received = {name: defaultdict(set) for name in STREAMS}
        self.bystander_puts = 0
        self.peaks_mib = []
        self.loops = []
        self.writing_ended = threading.Event()
        self.ended = threading.Event()

    def write_yesterday(self, monkeypatch):
        self.place.environment = self.store.variables | shifted_clock(self.folder, -25)
        self.cluster.start_at([self.place] * 3, "bystander:2")
        self.api = self.cluster.nodes[1].api
        with monkeypatch.context() as patch:
            shift_signatures(patch, -25)
            self.sources = {name: Queue(self.api, name) for name in STREAMS}
            self.streams = {name: Stream(self.api, name) for name in STREAMS}
            for stream in self.streams.values():
                stream.update("increase_stream_retention_period", RetentionPeriodHours=48)
                assert not stream.call("put_records", Records=list(map(_plain, range(OLD))))["FailedRecordCount"]
        self.cluster.kill_all()
        self.place.environment = self.store.variables
        self.cluster.start_all()
        self.cluster.wait_settled()
        Commands(self.api).output("node", "confirm-clock")

    def neglect_queues(self):
        for source in self.sources.values():
            source.create("TRIM_HORIZON", receives=1)
            assert source.hide(source.take(NEGLECTED["dead_letters"]), 0) == []
            source.take(NEGLECTED["unacknowledged"], VisibilityTimeoutSeconds=3_600)

    def start_channels(self):
        for name, stream in self.streams.items():
            create_channel(self.api, name, errors=f"errors/{name}/")
            stream.call("put_record", **_plain(OLD))
            self.acknowledged[name].add(OLD)
        self.cluster.wait_settled()

    def start_programs(self, target):
        self.programs = self.enter_context(Triggers(self.api, "clicks", self.folder))
        self.endpoint = self.enter_context(Endpoint())
        self.endpoint.listen()
        mirror = Mirror(self.api, target, self.folder)
        self.programs.commands.environment |= mirror.environment | {"ANABRANCH_ENDPOINT": self.api}
        self.copy = Stream(target)
        self.backup = self.programs.spawn([binary(), "backup", "create", self.folder / "backups", "--every", "5s"])
        self.mirror = self.programs.spawn([binary(), *mirror.arguments("run"), "--allow-unencrypted"])
        self.trigger = self.programs.start(self.endpoint.option, "--from=start")

    def start_clients(self, workers):
        self.pool = self.enter_context(ThreadPoolExecutor(200))
        self.callback(self.ended.set)
        self.callback(self.writing_ended.set)
        self.repeat(self.respond, 0.05, self.ended)
        client = clients.kinesis(self.api, attempts=SDK_ATTEMPTS)
        client.update_account_settings(MinimumThroughputBillingCommitment={"Status": "ENABLED"})
        self.writers = [self.repeat(partial(self.stand_by, client), 0.5, self.writing_ended)]
        for name, source in self.sources.items():
            names = [f"{name}-{nth}" for nth in range(1, QUEUES_PER_STREAM)]
            arns = [copy.copy(source).create("TRIM_HORIZON", receives=0, name=own).arn for own in names]
            queues = [(arn, self.received[name][arn]) for arn in arns]
            if workers == "per_queue":
                for queue in queues:
                    self.repeat(partial(self.receive, source.grpc, *queue, limit=150, wait_seconds=2), 4, self.ended)
            else:
                turns = itertools.cycle(queues)
                for _ in range(SHARED_WORKERS_PER_STREAM):
                    self.repeat(partial(self.work, name, turns), 0.05, self.ended)
            write = partial(self.write, name, random.Random(f"{SEED} {name}"), itertools.count(OLD + 1))
            self.writers.append(self.repeat(write, 0.5, self.writing_ended))

    def repeat(self, step, period_seconds, end):
        def loop():
            while not end.wait(period_seconds):
                step()

        self.loops.append(self.pool.submit(loop))
        return self.loops[-1]

    def wait(self, condition, what):
        def is_met():
            for loop in self.loops:
                assert not loop.done() or loop.result() is None
            for program in (self.backup, self.mirror, self.trigger):
                assert program.process.poll() is None, program.stderr.read_text()
            return condition()

        wait_until(is_met, what)

    def write(self, name, rng, numbers):
        records = [_plain(next(numbers)) for _ in range(rng.randint(1, 4))]
        records.append(aggregate(f"key-{rng.randrange(50)}", [b'{"n":%d}' % next(numbers) for _ in range(3)]))
        if rng.random() < 0.5:
            # Some producers put parts into another shard than that of their keys.
            records[-1]["ExplicitHashKey"] = str(rng.getrandbits(128))
        results = self.streams[name].call("put_records", Records=records)["Records"]
        stored = [record["Data"] for record, result in zip(records, results, strict=True) if "ErrorCode" not in result]
        self.acknowledged[name].update(_numbers(stored))

    def stand_by(self, client):
        data = b"%d" % self.bystander_puts + bytes(100_000)
        put = client.put_record(StreamName="bystander", PartitionKey=str(self.bystander_puts), Data=data)
        start = {"ShardIteratorType": "AT_SEQUENCE_NUMBER", "StartingSequenceNumber": put["SequenceNumber"]}
        iterator = client.get_shard_iterator(StreamName="bystander", ShardId=put["ShardId"], **start)["ShardIterator"]
        assert [record["Data"] for record in client.get_records(ShardIterator=iterator)["Records"]] == [data]
        self.bystander_puts += 1

    def work(self, name, queues):
        arn, received = next(queues)
        due = self.acknowledged[name].copy()
        # A receive has the records of only one replication group.
        for _ in range(self.cluster.groups):
            if not due <= received:
                self.receive(self.sources[name].grpc, arn, received, limit=1_000, wait_seconds=1)

    def receive(self, stub, arn, received, limit, wait_seconds):
        request = pb.ReceiveQueueRecordsRequest(
            queue_arn=arn, limit=limit, wait={"seconds": wait_seconds}, visibility_timeout={"seconds": 10}
        )
        try:
            records = stub.ReceiveQueueRecords(request, timeout=SECONDS_MAX).records
            received.update(_numbers(record.data for record in records))
            if handles := [record.receipt_handle for record in records]:
                done = pb.AcknowledgeQueueRecordsRequest(queue_arn=arn, receipt_handles=handles)
                stub.AcknowledgeQueueRecords(done, timeout=SECONDS_MAX)
        except grpc.RpcError as error:
            if error.code() != grpc.StatusCode.UNAVAILABLE:
                raise

    def respond(self):
        received = self.received["clicks"]["trigger"]
        while not self.endpoint.invocations.empty():
            received.update(_numbers(text.encode("latin-1") for text in self.endpoint.next().respond()))

    def rotate_key(self, key):
        Commands(self.api).output("key", "new", "--file", self.cluster.key_file, "--alias", f"alias/{key}")
        for stream in self.streams.values():
            stream.update("start_stream_encryption", EncryptionType="KMS", KeyId=f"alias/{key}")

    def reshard(self, name, shards):
        self.streams[name].update("update_stream_warm_throughput", WarmThroughputMiBps=shards)
        self.wait(lambda: self.streams[name].summary()["OpenShardCount"] >= shards, "the reshard")
        self.wait(lambda: self.streams[name].summary()["StreamStatus"] == "ACTIVE", "the end of the reshard")

    def change_distribution(self):
        for source in self.sources.values():
            other = "USER_PARTITION_KEY" if source.summary().get("RecordDistributionStrategy") == "AUTO" else "AUTO"
            source.kinesis.update_stream_record_distribution_strategy(
                StreamARN=source.stream_arn, RecordDistributionStrategy=other
            )

    def kill(self, node):
        self.peaks_mib.append(peak_mib(self.cluster.nodes[node]))
        self.cluster.nodes[node].kill()
        self.wait_for_traffic()
        self.cluster.start_all()
        self.cluster.wait_settled()

    def expire(self):
        for name in STREAMS:
            self.wait_for_workers(name, set(range(OLD)))
        self.wait(lambda: set(range(OLD)) <= set(_stored(self.copy)), "the copies of the old records")
        for stream in self.streams.values():
            stream.update("decrease_stream_retention_period", RetentionPeriodHours=24)
        self.wait(lambda: self.logged_losses() == [NEGLECTED] * len(STREAMS), self.logged_losses)

    def logged_losses(self):
        log = (self.cluster.directory / "stderr.log").read_text()
        reports = ["".join(re.findall(f"have expired.*{queue.name}.*", log)) for queue in self.sources.values()]
        return [{kind: sum(map(int, re.findall(rf"{kind}=(\d+)", own))) for kind in NEGLECTED} for own in reports]

    def wait_for_traffic(self):
        def progress():
            return [self.bystander_puts // 3, *(len(numbers) // 15 for numbers in self.acknowledged.values())]

        before = progress()
        self.wait(lambda: all(now > then for now, then in zip(progress(), before, strict=True)), "more puts")

    def wait_for_workers(self, name, numbers):
        def missing():
            return {worker: len(numbers - own) for worker, own in self.received[name].items() if numbers - own}

        self.wait(lambda: not missing(), lambda: f"the records that these lack: {missing()}")

    def archived(self, name):
        letters = self.store.lines(f"/errors/{name}/", gzip.decompress)
        dead = _numbers(base64.b64decode(letter["data_base64"]) for letter in letters)
        return Counter(self.store.numbers(f"/kinesis-channel/{name}")) + dead

    def check_destinations(self, name):
        """Returns the records that the stream still has."""
        kept = _stored(self.streams[name])
        assert min(kept) >= OLD and max(kept.values()) == 1
        everything = kept + Counter(range(OLD))
        assert self.acknowledged[name] <= set(everything)
        # A put that reported a failure may be stored too.
        self.acknowledged[name].update(everything)
        self.wait_for_workers(name, set(everything))
        assert all(numbers == set(everything) for numbers in self.received[name].values())
        neglected = self.sources[name]
        assert _numbers(record["Data"] for record in neglected.take(sum(neglected.counts()))) == kept
        self.wait(lambda: self.archived(name) >= kept, lambda: f"the objects with {kept - self.archived(name)}")
        assert self.archived(name) == kept
        if name == self.copy.name:
            self.wait(lambda: _stored(self.copy) >= everything, "the copies")
            assert _stored(self.copy) == everything
        return kept

    def backups(self):
        return self.backup.stdout.read_text().count("created backup")


@pytest.mark.alone
@pytest.mark.parametrize("workers", ["shared", "per_queue"])
def every_record_is_accounted_for_at_every_destination(make_cluster, start_node, tmp_path, monkeypatch, workers):
    print(f"ANABRANCH_SEED={SEED}")
    cluster = make_cluster()
    with _Run(cluster, tmp_path) as run:
        run.write_yesterday(monkeypatch)
        run.neglect_queues()
        run.start_channels()
        run.start_programs(start_node("--no-limits").api)
        run.start_clients(workers)
        changes = [run.expire, run.change_distribution, run.change_distribution]
        changes += [partial(run.rotate_key, key) for key in ("first", "second")]
        changes += [partial(run.reshard, "orders", 6), partial(run.reshard, "clicks", 12)]
        changes += [partial(run.kill, node) for node in (2, 3)]
        random.Random(SEED).shuffle(changes)
        for change in changes:
            print(time.strftime("%T"), change)
            change()
            run.wait_for_traffic()
        run.writing_ended.set()
        for writer in run.writers:
            writer.result()

        backups = run.backups()
        kept = {name: run.check_destinations(name) for name in STREAMS}
        run.wait(lambda: run.backups() >= backups + 2, "a backup that started after the last put")
        assert run.logged_losses() == [NEGLECTED] * len(STREAMS)
        for program in (run.backup, run.mirror, run.trigger):
            program.stop()

    restored = start_node("--no-limits", "--key-file", str(cluster.key_file)).api
    Commands(restored).output("backup", "restore", tmp_path / "backups")
    assert {name: _stored(Stream(restored, name)) for name in STREAMS} == kept

    limit = yaml.safe_load((programs.ROOT / "helm/anabranch/values.yaml").read_text())["resources"]["limits"]["memory"]
    peak = max(*run.peaks_mib, *map(peak_mib, cluster.running()))
    print(f"{sum(map(len, kept.values()))} new records, and at most {peak:.0f} MiB in a node")
    assert peak < int(limit.removesuffix("Gi")) * 1024
