"""The Python worker's interface and reports. tests/aws/contract has its behaviour under faults."""

import math
import pickle
import random
import sys
import threading
from concurrent.futures import ThreadPoolExecutor, as_completed
from contextlib import closing
from datetime import UTC, datetime, timedelta

import pytest
from clients import CALL_SECONDS_MAX
from cluster import wait_until
from grpc_stubs import consumer_groups, pb
from python_library import aggregate, library


@pytest.fixture
def worker(node, stream):
    """Creates workers, which stop if the test hangs."""
    workers = []

    def create(group="group", **options):
        workers.append(library.Worker(stream, group, client=library.Client(node.api), **options))
        return workers[-1]

    watchdog = threading.Timer(CALL_SECONDS_MAX, lambda: [each.stop() for each in workers])
    watchdog.start()
    yield create
    watchdog.cancel()


def _put(client, stream, *datas, **fields):
    client.put_records(StreamName=stream, Records=[{"PartitionKey": "key", "Data": data, **fields} for data in datas])


def _text(size):
    """It shrinks to half. The server would send data that shrinks much more in the plain form."""
    return random.Random(size).randbytes(size // 2).hex().encode()


def _batches(worker, meanwhile=lambda _batches: None):
    """Runs until the record `end`."""
    batches = []

    def handle(records):
        batches.append([record.data for record in records])
        meanwhile(batches)
        if records[-1].data == b"end":
            worker.stop()

    worker.run_batches(handle)
    return batches


def _members(node, stream):
    request = pb.DescribeConsumerGroupRequest(group={"stream": {"name": stream}, "name": "group"})
    return consumer_groups(node.api).DescribeConsumerGroup(request, timeout=CALL_SECONDS_MAX).workers


def the_next_worker_continues_at_the_failed_batch_inside_an_aggregate(node, client, stream, worker, caplog):
    packed = aggregate([("key", None, data) for data in (b"0", b"1", b"2", b"3", b"4")])
    _put(client, stream, packed, b"end")

    def fail(batches):
        if len(batches) == 2:
            # The worker must not take this for a failure of its own call.
            raise library.Error("UNAVAILABLE", "from the handler", "UNAVAILABLE")

    with pytest.raises(library.Error, match="from the handler"):
        _batches(worker(max_records=2), fail)
    assert not _members(node, stream)
    assert _batches(worker(max_records=3)) == [[b"2", b"3", b"4"], [b"end"]]
    assert _batches(worker("whole", unpack_aggregates=False)) == [[packed, b"end"]]
    assert not caplog.records


def the_next_worker_continues_at_the_record_that_failed_among_quick_calls(client, stream, worker):
    parts = [_text(300 + 2 * number) for number in range(50)]
    _put(client, stream, *map(_text, range(100, 200, 2)), aggregate([("key", None, data) for data in parts]), b"end")
    with pytest.raises(ZeroDivisionError):
        worker().run(lambda record: 1 / (record.data != parts[20]))
    assert [data for batch in _batches(worker()) for data in batch] == [*parts[20:], b"end"]


def a_call_that_hangs_does_not_hold_the_checkpoint_of_the_quick_calls_before_it(node, client, stream, worker):
    _put(client, stream, b"first", b"second", b"end")
    request = pb.DescribeConsumerGroupRequest(group={"stream": {"name": stream}, "name": "group"})
    numbers = []

    def checkpoint():
        [shard] = consumer_groups(node.api).DescribeConsumerGroup(request, timeout=CALL_SECONDS_MAX).shards
        return shard.checkpoint.sequence_number

    def handle(record):
        if record.data == b"end":
            wait_until(lambda: checkpoint() == numbers[-1], "the checkpoint")
            hanging.stop()
        numbers.append(record.sequence_number)

    (hanging := worker()).run(handle)
    assert len(numbers) == 3


def records_from_compressed_chunks_equal_those_of_the_plain_form(client, stream, worker, monkeypatch):
    def read(group):
        records = []
        reader = worker(group)
        reader.run(lambda record: records.append(record._replace(epoch=0)) or (record.data == b"end" and reader.stop()))
        return records

    _put(client, stream, *map(_text, range(0, 20_000, 250)), b"end")
    compressed = read("compressed")
    monkeypatch.setattr(library._inbox, "READ_METADATA", [])
    assert compressed == read("plain") == pickle.loads(pickle.dumps(compressed))
    assert len(compressed) == 81


def the_read_ahead_counts_expanded_bytes(node, client, stream):
    for _ in range(6):
        _put(client, stream, _text(900_000))
    messages = library.v1.consumer_groups_pb2
    group = {"stream": {"name": stream}, "name": "group"}
    request = messages.ConsumeRequest(group=group, worker_name="idle", start={"oldest": True}, max_records=1)
    with library.Client(node.api).channel() as channel, closing(library._inbox.Inbox(channel, request)) as inbox:
        wait_until(lambda: inbox.waiting_since == math.inf, "a full inbox")
        assert inbox.read_bytes < 2 * 900_000
        events = [inbox._events.get() for _ in range(inbox._events.qsize())]
    assert sum(len(event.packed.chunks) for event in events if event.packed) == 3


def a_batch_that_outlasts_its_lease_is_reported_and_returns_in_smaller_ones(node, client, stream, worker, caplog):
    _put(client, stream, b"0", b"1", b"end")

    def hang_once(batches):
        if len(batches) == 1:
            wait_until(lambda: "outlasted its lease" in caplog.text and not _members(node, stream), "the expiry")

    assert _batches(worker(lease_time=1, max_records=2), hang_once)[:2] == [[b"0", b"1"], [b"0"]]
    assert "same name" not in caplog.text


def one_of_two_workers_with_one_name_ends_with_the_cause(worker):
    twins = [worker(name="twin"), worker(name="twin")]
    with ThreadPoolExecutor() as pool:
        first = next(as_completed([pool.submit(twin.run, print) for twin in twins]))
        for twin in twins:
            twin.stop()
    assert "DuplicateWorkerName: another worker has joined with the same name 'twin'" in str(first.exception())


@pytest.mark.filterwarnings("ignore:coroutine")
def an_async_handler_is_rejected_and_its_record_is_not_checkpointed(client, stream, worker):
    async def handle(_record):
        pass

    _put(client, stream, b"end")
    with pytest.raises(TypeError, match="async"):
        worker().run(handle)
    with pytest.raises(TypeError, match="generator"):
        worker().run(lambda record: (byte for byte in record.data))
    assert _batches(worker()) == [[b"end"]]


def a_new_group_can_start_at_a_time(client, stream, worker):
    _put(client, stream, b"early")
    start = datetime.now(UTC) + timedelta(milliseconds=2)
    wait_until(lambda: datetime.now(UTC) > start, "the start time")
    _put(client, stream, b"end")
    assert _batches(worker(start=start)) == [[b"end"]]
    with pytest.raises(ValueError, match="time zone"):
        worker(start=start.replace(tzinfo=None))


def batches_start_small_and_grow_for_a_fast_handler(client, stream, worker):
    _put(client, stream, *[b"record"] * 199, b"end")
    assert [len(batch) for batch in _batches(worker())] == [25, 50, 100, 25]


def a_put_that_stays_unsent_keeps_no_memory_of_the_finished_calls_behind_it(node, client, stream, new_name, worker):
    _put(client, stream, *[b"record"] * 200, b"end")
    client.create_stream(StreamName=(target := new_name()), ShardCount=1)
    slow, fast = (library.Producer(target, client=library.Client(node.api), linger=linger) for linger in (3600, 0))
    copier = worker()
    unsent = []

    def copy(record):
        if not unsent:
            unsent.append(slow.put("key", record.data))
        elif record.data != b"end":
            fast.put("key", record.data)
        else:
            fast.flush()
            [lease] = copier._keeper.leases.values()
            wait_until(lambda: len(lease._held) == 1, "the end of the finished calls")
            copier.stop()

    with slow, fast:
        copier.run(copy)
        assert unsent[0].done()


def a_put_of_another_thread_or_a_failure_before_the_call_does_not_end_the_worker(node, client, stream, worker):
    _put(client, stream, b"end")
    producer = library.Producer(stream, client=library.Client(node.api))
    producer.put("", b"before")
    with ThreadPoolExecutor(1) as other:
        assert _batches(worker(), lambda _: other.submit(producer.put, "", b"elsewhere").result()) == [[b"end"]]
    with pytest.raises(library.Error, match="ValidationException"):
        producer.close()


def a_failed_put_is_raised_although_a_later_call_exits_with_0(node, client, stream, worker):
    _put(client, stream, b"first", b"end")
    producer = library.Producer(stream, client=library.Client(node.api), linger=3600)
    with pytest.raises(library.Error, match="ValidationException"):
        worker().run(lambda record: sys.exit(0) if record.data == b"end" else producer.put("", b"invalid"))
    assert _batches(worker()) == [[b"first", b"end"]]
    with pytest.raises(library.Error):
        producer.close()


def a_lost_release_is_reported(node, client, stream, caplog):
    _put(client, stream, b"end")
    messages = library.v1.consumer_groups_pb2
    request = pb.ConsumeRequest(group={"stream": {"name": stream}, "name": "group"}, lease_time={"seconds": 1})
    events = consumer_groups(node.api).Consume(request, timeout=CALL_SECONDS_MAX)
    batch = next(event.records for event in events if event.HasField("records"))
    wait_until(lambda: not _members(node, stream), "the expiry")

    granted = messages.ConsumeResponse.Granted(lease=messages.Lease.FromString(batch.lease.SerializeToString()))
    lease = library._lease.Lease(granted)
    lease.exit((batch.records[0].sequence_number, None))
    lease.release = messages.RELEASE_HAND_OVER
    with closing(library._control_link.ControlLink(library.Client(node.api), CALL_SECONDS_MAX)) as link:
        lease.checkpoint(link)
    assert "since the last checkpoint may repeat" in caplog.text


@pytest.mark.parametrize("setting", ["max_wait", "max_call_time"])
def a_time_that_is_negative_or_no_number_is_rejected(worker, setting):
    for seconds in (-1, float("nan")):
        with pytest.raises(ValueError, match=f"{setting} must be 0 or more seconds"):
            worker(**{setting: seconds})


def a_call_on_a_channel_that_another_thread_has_closed_does_not_crash_the_process(node):
    from anabranch_client.v1 import consumer_groups_pb2, consumer_groups_pb2_grpc

    channel = library.Client(node.api).channel()
    channel.close()
    with pytest.raises(ValueError, match="closed channel"):
        consumer_groups_pb2_grpc.ConsumerGroupsStub(channel).Renew(consumer_groups_pb2.RenewRequest())
