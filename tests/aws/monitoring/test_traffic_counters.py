"""The released counters of traffic agree with what clients saw."""

import contextlib

import clients
import reading
from cluster import page

STREAM = "orders"
SUBSCRIBERS = 4
RECORDS = 30
RECORD = {"PartitionKey": "key", "Data": bytes(97)}
RECORD_BYTES = 100


def _subscribe(client, stream_arn, name, shard):
    consumer = client.register_stream_consumer(StreamARN=stream_arn, ConsumerName=name)["Consumer"]["ConsumerARN"]
    start = {"Type": "TRIM_HORIZON"}
    return client.subscribe_to_shard(ConsumerARN=consumer, ShardId=shard, StartingPosition=start)["EventStream"]


def _records(events):
    for event in events:
        yield from event["SubscribeToShardEvent"]["Records"]


def the_counters_have_each_put_once_and_each_record_once_per_reader(start_node):
    node = start_node("--no-limits", "--stream", f"{STREAM}:1")
    client = clients.kinesis(node.api)
    shard = reading.only_shard(client, STREAM)
    arn = client.describe_stream_summary(StreamName=STREAM)["StreamDescriptionSummary"]["StreamARN"]

    received = []
    with contextlib.ExitStack() as stack:
        subscriptions = (_subscribe(client, arn, f"reader-{n}", shard) for n in range(SUBSCRIBERS))
        subscribers = [_records(stack.enter_context(contextlib.closing(events))) for events in subscriptions]
        # Every subscriber is at the tip before each put, so one feed serves them.
        for _ in range(RECORDS):
            client.put_record(StreamName=STREAM, **RECORD)
            received += map(next, subscribers)
    polled = client.get_records(ShardIterator=reading.iterator(client, STREAM, shard))["Records"]
    received += polled
    assert len(received) == (SUBSCRIBERS + 1) * RECORDS

    expected = {
        'anabranch_aws_requests_total{operation="PutRecord",code="ok"}': RECORDS,
        'anabranch_aws_requests_total{operation="GetRecords",code="ok"}': 1,
        "anabranch_storage_records_stored_total": RECORDS,
        "anabranch_storage_put_plain_bytes_total": RECORDS * RECORD_BYTES,
        "anabranch_storage_records_read_total": len(received),
        "anabranch_storage_read_bytes_total": len(received) * RECORD_BYTES,
    }
    for consumer, metric, value in [
        ("", "IncomingRecords", RECORDS),
        ("", "IncomingBytes", RECORDS * RECORD_BYTES),
        ("", "GetRecords.Records", len(polled)),
        ("", "GetRecords.Bytes", len(polled) * RECORD_BYTES),
        *[(f"reader-{n}", "SubscribeToShardEvent.Records", RECORDS) for n in range(SUBSCRIBERS)],
        *[(f"reader-{n}", "SubscribeToShardEvent.Bytes", RECORDS * RECORD_BYTES) for n in range(SUBSCRIBERS)],
    ]:
        expected[f'anabranch_stream_metric_sum{{stream="{STREAM}",consumer="{consumer}",metric="{metric}"}}'] = value
    samples = dict(line.rsplit(" ", 1) for line in page(node.api, "/metrics").splitlines() if " " in line)
    assert {name: float(samples[name]) for name in expected} == expected
