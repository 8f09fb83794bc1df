"""The Python producer's interface. tests/aws/contract has its behaviour under faults."""

import os
import signal
import sys
import threading
from concurrent.futures import ThreadPoolExecutor

import programs
import pytest
import reading
from clients import CALL_SECONDS_MAX
from cluster import free_address, wait_until
from data_commands import Commands
from python_library import FOLDER, library

FORKS = """
import os, sys
from anabranch_client import Client, Producer

def in_child(data):
    if not os.fork():
        with producer:
            producer.put("key", data)
        sys.exit()
    print(os.waitstatus_to_exitcode(os.wait()[1]), flush=True)

producer = Producer(sys.argv[2], client=Client(sys.argv[1]))
in_child(b"first")
in_child(b"second")
with producer:
    producer.put("key", b"before").result()
    in_child(b"late")
    producer.put("key", b"after")
"""


def _producer(node, stream, **options):
    return library.Producer(stream, client=library.Client(node.api), **options)


def _data(client, stream, shard):
    return [record["Data"] for record in reading.shard_to_tip(client, stream, shard)]


def records_beyond_both_credits_are_stored_in_order_where_their_results_say(node, client, stream, shard):
    arn = client.describe_stream_summary(StreamName=stream)["StreamDescriptionSummary"]["StreamARN"]
    client.update_max_record_size(StreamARN=arn, MaxRecordSizeInKiB=5 << 10)
    sent = [b"first", bytes(5 << 20), *(b"%d" % number for number in range(10_500))]
    with _producer(node, arn) as producer:
        results = [producer.put("key", data) for data in sent]

    read = []
    worker = library.Worker(arn, "group", client=library.Client(node.api))
    worker.run_batches(lambda batch: read.extend(batch) or (len(read) >= len(sent) and worker.stop()))
    assert [record.data for record in read] == sent
    assert [result.result(0) for result in results] == [(shard, record.sequence_number) for record in read]


def an_invalid_record_fails_alone_and_one_flush_raises_its_error(node, client, stream, shard):
    with _producer(node, stream, linger=3600) as producer:
        results = [producer.put("key", b"%d" % hash_key, explicit_hash_key=hash_key) for hash_key in (1, -2, 3)]
        with pytest.raises(library.Error) as raised:
            producer.flush(CALL_SECONDS_MAX)
        assert [result.exception(0) for result in results] == [None, raised.value, None]
        assert not raised.value.may_be_stored
        with pytest.raises(TypeError, match="a str and bytes"):
            producer.put("key", "text")
        with pytest.raises(ValueError, match="no stream accepts"):
            producer.put("key", bytes(13 << 20))
    assert _data(client, stream, shard) == [b"1", b"3"]
    with pytest.raises(library.Error, match="closed"):
        producer.put("key", b"late")


def a_thread_sees_its_own_failure_once_although_another_has_flushed_first(node, stream):
    with _producer(node, stream) as producer, ThreadPoolExecutor(1) as thread:
        error = thread.submit(producer.put, "", b"invalid").result().exception(CALL_SECONDS_MAX)
        with pytest.raises(library.Error):
            producer.flush()
        assert [thread.submit(producer.flush).exception() for _ in range(2)] == [error, None]


def a_flush_that_times_out_leaves_the_failure_to_the_next(node, stream):
    released = threading.Event()
    client = library.Client(node.api, credentials=lambda: released.wait() and None)
    with library.Producer(stream, client=client) as producer, ThreadPoolExecutor(1) as thread:
        producer.put("", b"invalid")
        with pytest.raises(TimeoutError):
            producer.flush(0)
        released.set()
        assert thread.submit(producer.flush).exception().code == "ValidationException"
        with pytest.raises(library.Error, match="ValidationException"):
            producer.flush()


def put_reports_a_missing_stream_until_it_exists_also_without_waiting(node, client, new_name):
    name = new_name()
    calls = []
    settings = library.Client(node.api, credentials=lambda: calls.append("Produce"))
    producer = library.Producer(name, client=settings)

    def is_accepted():
        try:
            producer.put("key", b"later", timeout=0)
        except library.Error as error:
            assert error.code == "ResourceNotFoundException"
            return False
        return True

    assert producer.put("key", b"early").exception(CALL_SECONDS_MAX).code == "ResourceNotFoundException"
    assert not any(is_accepted() for _ in range(1000))
    assert len(calls) < 10
    client.create_stream(StreamName=name, ShardCount=1)
    wait_until(is_accepted, "the recovery")
    with pytest.raises(library.Error, match="ResourceNotFoundException"):
        producer.close()
    assert _data(client, name, "shardId-000000000000") == [b"later"]


@pytest.mark.slow
def an_idle_producer_notices_that_its_stream_now_exists(node, client, new_name):
    producer = _producer(node, name := new_name())
    assert producer.put("key", b"early").exception(CALL_SECONDS_MAX).code == "ResourceNotFoundException"
    client.create_stream(StreamName=name, ShardCount=1)
    wait_until(lambda: not producer._outbox.rejection, "a probe without a put")
    assert producer.put("key", b"later", timeout=0).result(CALL_SECONDS_MAX).shard_id == "shardId-000000000000"
    with pytest.raises(library.Error, match="ResourceNotFoundException"):
        producer.close()


def a_full_buffer_blocks_and_a_close_that_times_out_fails_the_rest(node, stream):
    producer = _producer(node, stream, buffer_bytes=1)
    producer.put("key", b"connects").result(CALL_SECONDS_MAX)
    node.process.send_signal(signal.SIGSTOP)
    try:
        os.waitid(os.P_PID, node.process.pid, os.WSTOPPED)
        waiting = producer.put("key", b"fills")
        with pytest.raises(TimeoutError):
            producer.put("key", b"blocks", timeout=0.05)
        with pytest.raises(TimeoutError):
            producer.close(timeout=0)
    finally:
        node.process.send_signal(signal.SIGCONT)
    assert waiting.exception(0).code == "Closed"


def a_record_fails_with_the_cause_once_no_node_has_responded_for_the_retry_timeout():
    producer = library.Producer("orders", client=library.Client(free_address()), retry_timeout=0.1)
    with pytest.raises(library.Error, match="TimedOut.*refused"), producer:
        producer.put("key", b"data")


def a_producer_stops_instead_of_writing_to_a_new_stream_of_its_name(node, client, stream, shard):
    producer = _producer(node, stream)
    # The failure ends the first call.
    assert producer.put("", b"invalid").exception(CALL_SECONDS_MAX).code == "ValidationException"
    client.delete_stream(StreamName=stream)
    client.get_waiter("stream_not_exists").wait(StreamName=stream, WaiterConfig={"Delay": 0.05, "MaxAttempts": 1000})
    client.create_stream(StreamName=stream, ShardCount=1)

    late = producer.put("key", b"late").exception(CALL_SECONDS_MAX)
    assert (late.code, late.may_be_stored) == ("ResourceNotFoundException", False)
    with pytest.raises(library.Error, match="ResourceNotFoundException"):
        producer.put("key", b"later")
    with pytest.raises(library.Error, match="ValidationException"):
        producer.close()
    assert _data(client, stream, shard) == []


def forks_of_an_unused_producer_work_and_a_later_fork_fails_with_a_remedy(node, client, stream, shard):
    done = programs.run(sys.executable, "-c", FORKS, node.api, stream, cwd=FOLDER)
    assert done.stdout.split() == ["0", "0", "1"]
    assert "fork before the first put" in done.stderr
    assert _data(client, stream, shard) == [b"first", b"second", b"before", b"after"]


def records_with_one_invalid_key_fail_in_one_call(node, stream):
    calls = []
    client = library.Client(node.api, credentials=lambda: calls.append("Produce"))
    with pytest.raises(library.Error), library.Producer(stream, client=client, linger=3600) as producer:
        results = [producer.put("", b"data") for _ in range(50)]
    assert {result.exception(0).code for result in results} == {"ValidationException"}
    assert len(calls) == 1


@pytest.mark.slow
def throttled_records_outlast_the_retry_timeout_while_the_shard_accepts_others(start_node, caplog):
    node = start_node("--stream=orders:1")
    Commands(node.api).output("stream", "limits", "orders", "--write-records=5")
    with _producer(node, "orders", retry_timeout=3) as producer:
        results = [producer.put("key", b"data") for _ in range(100)]
    assert reading.is_strictly_increasing([int(result.result(0).sequence_number) for result in results])
    assert caplog.text.count("ProvisionedThroughputExceededException") >= 2
