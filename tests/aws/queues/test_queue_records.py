"""Receives, acknowledgements, deadlines and dead letters on one node."""

import copy
import re
from concurrent.futures import ThreadPoolExecutor

import cbor
import grpc
import pytest
from botocore.exceptions import ClientError
from cluster import wait_until
from queue_client import Queue, numbers, pb

INVALID, GONE = ["InvalidArgumentException"], ["ResourceNotFoundException"]


@pytest.fixture
def queue(node, client, new_name):
    queue = Queue(node.api, new_name())
    yield queue
    for summary in client.list_queues(StreamFilter=[{"StreamARN": queue.stream_arn}])["QueueSummaries"]:
        client.delete_queue(QueueARN=summary["QueueARN"])
    client.delete_stream(StreamName=queue.stream)


def each_queue_delivers_the_records_from_its_start_once(queue):
    queue.put(range(5))
    whole = copy.copy(queue).create("TRIM_HORIZON")
    queue.create().put(range(5, 25))
    assert (queue.counts(), whole.counts()) == ((20, 0, 0), (25, 0, 0))
    records = queue.take(7)
    assert queue.counts() == (13, 7, 0)
    records += queue.take(13)
    assert numbers(records) == list(range(5, 25))
    assert queue.acknowledge(records) == [] and queue.counts() == (0, 0, 0)
    assert queue.receive(WaitTimeSeconds=1) == []

    by_id = {record["RecordId"]: record for record in whole.take(25)}
    for record in records:
        assert re.fullmatch("[a-z0-9]{1,64}", record["RecordId"]) and record["ReceiveCount"] == 1
        assert by_id[record["RecordId"]]["Data"] == record["Data"] == record["PartitionKey"].encode()
        assert record["ApproximateArrivalTimestamp"] <= record["FirstReceiveTimestamp"]
    assert whole.acknowledge(records[:1]) == INVALID


def an_outdated_handle_acknowledges_but_changes_no_deadline(queue):
    queue.create().put([1])
    [first], [second] = queue.take(1, VisibilityTimeoutSeconds=0), queue.take(1)
    assert second == first | {"ReceiveCount": 2, "ReceiptHandle": second["ReceiptHandle"]}
    assert queue.hide([first], 0) == INVALID and queue.counts() == (0, 1, 0)
    assert queue.hide([second], 1) == []
    third = queue.take(1)
    assert queue.acknowledge([first, {"ReceiptHandle": "é\n"}, first]) == INVALID
    assert queue.hide(third, 5) == GONE and queue.counts() == (0, 0, 0)


def dead_letters_are_received_hidden_restored_and_acknowledged(queue, client):
    queue.create(receives=2).put([1, 2])
    for _ in range(2):
        assert queue.hide(records := queue.take(2), 0) == []
    assert queue.counts() == (0, 0, 2)
    assert queue.settle(client.restore_dead_letter_queue_records, records) == 2 * INVALID
    dead = queue.take(2, dead=True)
    assert queue.acknowledge(dead) == 2 * INVALID
    assert queue.settle(client.update_dead_letter_queue_records_visibility, dead, VisibilityTimeoutSeconds=0) == []
    kept, dropped = queue.take(2, dead=True)
    assert queue.settle(client.restore_dead_letter_queue_records, [kept]) == []
    assert queue.settle(client.acknowledge_dead_letter_queue_records, [dropped]) == []
    [again] = queue.take(1)
    assert (kept["ReceiveCount"], again["ReceiveCount"], again["RecordId"]) == (2, 1, kept["RecordId"])
    assert queue.counts() == (0, 1, 0)


def a_record_that_always_fails_starves_no_other(queue):
    queue.create(receives=0).put(range(3), ExplicitHashKey="0")
    seen = []
    for _ in range(24):
        seen += queue.take(1)
        queue.hide(seen[-1:], 0)
    assert set(numbers(seen[-3:])) == {0, 1, 2} and queue.counts() == (3, 0, 0)


def waiting_workers_follow_a_reshard_and_end_with_their_queue(own_node):
    queue, received = Queue(own_node.api), []

    def work():
        with pytest.raises(ClientError, match="ResourceNotFoundException"):
            while True:
                received.extend(queue.receive(WaitTimeSeconds=20))

    queue.create().put(range(30))
    with ThreadPoolExecutor(8) as pool:
        workers = [pool.submit(work) for _ in range(8)]
        try:
            # Up to 32 shards share one replication group.
            queue.reshard(36)
            queue.put(range(30, 60))
            wait_until(lambda: len(received) >= 60, "all records")
            assert numbers(received) == list(range(60)) and queue.acknowledge(received) == []
        finally:
            queue.kinesis.delete_queue(QueueARN=queue.arn)
    for worker in workers:
        worker.result()


def a_response_has_three_mebibytes_or_one_record(queue, client):
    client.update_max_record_size(StreamARN=queue.stream_arn, MaxRecordSizeInKiB=10_240)
    queue.create()
    for size in [1_000_000] * 4 + [10_000_000]:
        queue.put([0], Data=bytes(size))
    sizes = [[len(record["Data"]) for record in queue.receive()] for _ in range(3)]
    assert sizes == [[1_000_000] * 3, [1_000_000], [10_000_000]]


def an_encrypted_record_without_a_key_is_received_in_cbor(queue, client, node):
    client.update_stream_record_distribution_strategy(StreamARN=queue.stream_arn, RecordDistributionStrategy="AUTO")
    client.start_stream_encryption(StreamName=queue.stream, EncryptionType="KMS", KeyId="alias/aws/kinesis")
    queue.create()
    client.put_record(StreamName=queue.stream, Data=b"\x00\xff")
    [record] = cbor.must(node.api, "ReceiveQueueRecords", {"QueueARN": queue.arn})["QueueRecords"]
    assert record["Data"] == b"\x00\xff" and "PartitionKey" not in record


def grpc_takes_large_batches_and_names_an_invalid_field(queue):
    def call(method, **fields):
        return getattr(queue.grpc, method)(getattr(pb, f"{method}Request")(queue_arn=queue.arn, **fields))

    def handles(method, **fields):
        return [record.receipt_handle for record in call(method, limit=1_000, **fields).records]

    def releases(handles):
        return [{"receipt_handle": handle, "visibility_timeout": {}} for handle in handles]

    queue.create(receives=1).put(range(500), ExplicitHashKey="0")
    received = handles("ReceiveQueueRecords")
    [failure] = call("AcknowledgeQueueRecords", receipt_handles=[*received[:100], ""]).failed
    assert (len(received), failure.index, [failure.error.code]) == (500, 100, INVALID)
    call("UpdateQueueRecordsVisibility", entries=releases(received[100:]))
    call("UpdateDeadLetterQueueRecordsVisibility", entries=releases(handles("ReceiveDeadLetterQueueRecords")))
    dead = handles("ReceiveDeadLetterQueueRecords")
    call("RestoreDeadLetterQueueRecords", receipt_handles=dead[:50])
    call("AcknowledgeDeadLetterQueueRecords", receipt_handles=dead[50:70])
    assert queue.counts() == (50, 0, 330)

    for method, field, value in [
        ("ReceiveQueueRecords", "limit", 1_001),
        ("ReceiveQueueRecords", "wait", {"seconds": 21}),
        ("ReceiveQueueRecords", "visibility_timeout", {"seconds": -(2**63)}),
        ("AcknowledgeQueueRecords", "receipt_handles", []),
        ("UpdateQueueRecordsVisibility", "entries", [{"receipt_handle": dead[-1]}]),
    ]:
        with pytest.raises(grpc.RpcError) as error:
            call(method, **{field: value})
        assert error.value.code() == grpc.StatusCode.INVALID_ARGUMENT and error.value.details().startswith(field)
