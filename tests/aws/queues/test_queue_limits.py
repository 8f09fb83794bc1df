"""The limits of unacknowledged records and dead letters."""

import re

from cluster import page, wait_until
from queue_client import Queue, pb


def _filled(api, stream, count, **settings):
    queue = Queue(api, stream).create(**settings)
    for _ in range(count // 500):
        queue.put(range(500))
    return queue


def _take_all(queue, count):
    """Receives `count` records, after which the queue must deliver none."""
    request, records = pb.ReceiveQueueRecordsRequest(queue_arn=queue.arn, limit=1_000), []
    while len(records) < count:
        batch = queue.grpc.ReceiveQueueRecords(request).records
        assert batch
        records += [{"ReceiptHandle": record.receipt_handle} for record in batch]
    assert len(records) == count and queue.receive(WaitTimeSeconds=1) == []
    return records


def at_the_limit_a_new_record_waits_for_an_acknowledgement(start_node):
    queue = _filled(start_node("--no-limits", "--groups", "1").api, "jobs", 120_500)
    records = _take_all(queue, 120_000)
    assert queue.counts() == (500, 120_000, 0)
    assert queue.acknowledge(records[:1]) == []
    assert len(queue.receive()) == 1


def queues_that_fill_the_memory_leave_a_reserve_to_the_others(start_node):
    node = start_node("--no-limits", "--groups", "1")
    _take_all(_filled(node.api, "first", 120_000), 120_000)
    stuck, other = _filled(node.api, "stuck", 109_000), _filled(node.api, "other", 2_500, receives=1)
    _take_all(stuck, 108_780)
    wait_until(lambda: re.search(r"queue_records_max.* 228780\n", page(node.api, "/metrics")), "the gauge")

    for _ in range(2):
        assert other.hide(_take_all(other, 1_000), 0) == []
    assert other.counts() == (1_500, 0, 1_000)
    assert other.acknowledge(_take_all(other, 1_000)[:100]) == []
    _take_all(other, 100)

    stuck.kinesis.delete_queue(QueueARN=stuck.arn)
    _take_all(other, 400)
