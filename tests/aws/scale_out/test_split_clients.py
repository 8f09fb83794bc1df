"""Clients notice only a pause when `anabranch group split` moves their shards."""

import contextlib
import itertools
import json
import threading
import time
import uuid
from concurrent.futures import ThreadPoolExecutor

import clients
import pytest
import reading
from bulk import Bulk
from cluster import wait_until
from data_commands import Commands, is_in_order_per_key, numbered
from queue_client import Queue, numbers
from splitting import groups_of, split, stored
from subscriptions import Subscription, read_all
from traffic import ConsumerGroup

STREAM = "orders"


def _one_call(api):
    """A client whose calls are all attempts of one call."""
    client = clients.kinesis(api)
    identity = str(uuid.uuid4())

    def set_id(request, **_):
        request.headers["amz-sdk-invocation-id"] = identity

    client.meta.events.register("before-send.kinesis.*", set_id)
    return client


def _records(values):
    return [{"PartitionKey": str(value), "Data": str(value)} for value in values]


def _check_tokens_across_splits(api, shard_count):
    queue = Queue(api, STREAM, shards=shard_count).create()
    client = _one_call(api)
    first = client.put_records(StreamName=STREAM, Records=_records(range(40)))["Records"]
    shards = client.list_shards(StreamName=STREAM)["Shards"]
    tips = [reading.iterator(client, STREAM, shard["ShardId"], "LATEST") for shard in shards]
    held = queue.take(40)
    assert queue.acknowledge(held[::2]) == []

    for group in groups_of(api, STREAM):
        split(api, group)

    assert client.list_shards(StreamName=STREAM)["Shards"] == shards
    assert client.put_records(StreamName=STREAM, Records=_records(range(40)))["Records"] == first
    queue.put(range(40, 80))
    assert numbers([record for tip in tips for record in reading.to_tip(client, tip)]) == list(range(40, 80))
    assert queue.counts() == (40, 20, 0)
    assert queue.acknowledge(held[1::2]) == []
    assert queue.counts() == (40, 0, 0)
    assert numbers(queue.take(40)) == list(range(40, 80))
    by_shard = reading.stream_to_tip(client, STREAM).values()
    assert all(reading.is_strictly_increasing(reading.numbers(records)) for records in by_shard)
    data = {record["SequenceNumber"]: int(record["Data"]) for records in by_shard for record in records}
    assert [data[put["SequenceNumber"]] for put in first] == list(range(40))


def iterators_handles_and_deduplication_stay_valid(start_node):
    _check_tokens_across_splits(start_node("--no-limits", "--groups", "1").api, 4)


def they_stay_valid_on_three_nodes(start_cluster):
    cluster = start_cluster("--no-limits")
    cluster.splits_groups = True
    _check_tokens_across_splits(cluster.apis()[1], 12)


def encrypted_and_closed_shards_move_and_the_stream_can_still_change(start_node):
    api = start_node("--no-limits", "--groups", "1", "--stream", f"{STREAM}:4").api
    commands = Commands(api)
    client = _one_call(api)
    active = client.get_waiter("stream_exists")
    client.start_stream_encryption(StreamName=STREAM, EncryptionType="KMS", KeyId="alias/aws/kinesis")
    active.wait(StreamName=STREAM, WaiterConfig={"Delay": 0.05, "MaxAttempts": 2000})
    first = client.put_records(StreamName=STREAM, Records=_records(range(40)))["Records"]
    group = 1
    for shards in (8, 4):
        client.update_shard_count(StreamName=STREAM, TargetShardCount=shards, ScalingType="UNIFORM_SCALING")
        active.wait(StreamName=STREAM, WaiterConfig={"Delay": 0.05, "MaxAttempts": 2000})
        group = split(api, group)
        assert client.put_records(StreamName=STREAM, Records=_records(range(40)))["Records"] == first
    assert sorted(map(int, commands.output("tail", STREAM, "--exit-at-end").split())) == list(range(40))


class _Clients(contextlib.ExitStack):
    """Writers and readers of every kind. The AWS clients never retry."""

    def __init__(self, apis, folder):
        super().__init__()
        self.apis = apis
        self.folder = folder
        self.queue = Queue(apis[0], STREAM, shards=24).create()
        self.clients = [clients.kinesis(api) for api in apis]
        self.queue.kinesis = self.clients[0]
        self.shards = reading.shard_ids(self.clients[0], STREAM)
        self.positions = [reading.iterator(self.clients[0], STREAM, shard) for shard in self.shards]
        self.numbers = itertools.count()
        self.written = []
        self.polled = []
        self.worked = []
        self.put_seconds = []
        self.writing_ended = threading.Event()
        self.ended = threading.Event()

    def start(self):
        keys = (clients.ACCESS_KEY, clients.SECRET_KEY)
        self.group = self.enter_context(ConsumerGroup(self.apis[1], keys, STREAM, self.folder))
        commands = self.enter_context(Commands(self.apis[2]))
        self.producer = commands.start("put", STREAM, "--key-field", "k")
        with (self.folder / "followed").open("wb") as file:
            commands.start("tail", STREAM, "--from", "start", stdout=file)
        consumer = self.clients[0].register_stream_consumer(StreamARN=self.queue.stream_arn, ConsumerName="audit")
        arn = consumer["Consumer"]["ConsumerARN"]
        self.subscriptions = [Subscription(self.apis[:1], 0, arn, shard, "TRIM_HORIZON") for shard in self.shards]
        pool = self.enter_context(ThreadPoolExecutor(5))
        self.callback(self.ended.set)
        self.callback(self.writing_ended.set)
        self.writers = [pool.submit(self.repeat, step, self.writing_ended) for step in (self.put, self.produce)]
        self.readers = [pool.submit(self.repeat, step, self.ended) for step in (self.poll, self.work)]
        self.readers.append(pool.submit(read_all, self.subscriptions, self.ended))

    def repeat(self, step, end):
        while not end.wait(0.25 if end is self.writing_ended else 0.05):
            step()

    def put(self):
        lines = [b'{"k":"put-%d","n":%d}' % (number % 97, number) for number in itertools.islice(self.numbers, 3)]
        records = [{"PartitionKey": json.loads(line)["k"], "Data": line} for line in lines]
        client = self.clients[len(self.put_seconds) % len(self.clients)]
        begun = time.monotonic()
        response = client.put_records(StreamName=STREAM, Records=records)
        self.put_seconds.append(time.monotonic() - begun)
        assert not response["FailedRecordCount"], response
        self.written += lines
        assert self.queue.summary()["StreamStatus"] == "ACTIVE"

    def produce(self):
        lines = numbered(itertools.islice(self.numbers, 1))
        self.producer.stdin.write(lines)
        self.producer.stdin.flush()
        self.written += lines.splitlines()

    def poll(self):
        page = self.clients[1].get_records(ShardIterator=self.positions.pop(0))
        self.positions.append(page["NextShardIterator"])
        self.polled += [record["Data"] for record in page["Records"]]

    def work(self):
        records = self.queue.receive(WaitTimeSeconds=1)
        assert self.queue.acknowledge(records) == []
        self.worked += [record["Data"] for record in records]

    def followed(self):
        return (self.folder / "followed").read_bytes().splitlines()

    def pushed(self):
        return [number for each in self.subscriptions for number, _ in each.records]

    def wait_for(self, count):
        def counts():
            assert all(not loop.done() or loop.result() is None for loop in self.writers + self.readers)
            return list(map(len, (self.polled, self.worked, self.followed(), self.pushed())))

        wait_until(lambda: min(counts()) >= count, lambda: f"{count} records in each of {counts()}")
        self.group.wait_for(f"{json.loads(line)['k']} {line.decode()}" for line in self.written[:count])


@pytest.mark.alone
def running_clients_get_no_error_and_every_record_once_in_order(start_cluster, tmp_path):
    cluster = start_cluster("--no-limits")
    cluster.splits_groups = True
    api = cluster.apis()[0]
    with _Clients(cluster.apis(), tmp_path) as run:
        run.start()
        run.wait_for(50)
        for group in groups_of(api, STREAM):
            split(api, split(api, group))
        run.wait_for(len(run.written) + 100)
        run.writing_ended.set()
        for writer in run.writers:
            writer.result()
        run.wait_for(len(run.written))

    print(f"the slowest of {len(run.put_seconds)} puts took {max(run.put_seconds):.2f} s")
    assert sorted(run.written) == sorted(run.polled) == sorted(run.followed()) == sorted(run.worked)
    assert is_in_order_per_key(run.polled) and is_in_order_per_key(run.followed())
    assert run.pushed() == [record["sequence_number"] for record in stored(api, STREAM)]
    assert not any(each.reasons for each in run.subscriptions)
    assert sum(len(output.read_text().splitlines()) for output in run.group.outputs) == len(run.written)
    assert run.queue.counts() == (0, 0, 0)


def each_half_frees_the_space_of_the_other(start_node):
    node = start_node("--no-limits", "--groups", "1", "--stream", f"{STREAM}:4")
    bulk = Bulk(STREAM)
    bulk.fill_to([node.api], 64)
    split(node.api, 1)

    def mib():
        """A file that both halves still link counts twice."""
        total = 0
        for file in node.data_dir.rglob("*.sst"):
            with contextlib.suppress(FileNotFoundError):
                total += file.stat().st_size
        return total >> 20

    wait_until(lambda: mib() <= bulk.mib() + 2, lambda: f"{bulk.mib()} MiB instead of {mib()}")
    node.kill()
    node.restart()
    bulk.check(node.api)
