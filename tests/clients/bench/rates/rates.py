"""One turn of bench_libraries.py: `rates.py JOB STREAM COUNT`."""

import os
from concurrent.futures import ThreadPoolExecutor

import boto3
import turn
from anabranch_client import Producer, Worker

BATCH = 500
KINESIS = boto3.client("kinesis", "us-east-1", endpoint_url=os.environ["ANABRANCH_ENDPOINT"])


def library_write(stream, count):
    with Producer(stream) as producer:
        for key, data in turn.records(count):
            producer.put(key, data)


def sdk_write(stream, count):
    """One call at a time, because concurrent calls would reorder a key's records."""
    entries = [{"PartitionKey": key, "Data": data} for key, data in turn.records(BATCH)]
    for _ in range(count // BATCH):
        assert KINESIS.put_records(StreamName=stream, Records=entries)["FailedRecordCount"] == 0


def library_read(stream, count):
    size = 0

    def handle(record):
        nonlocal count, size
        size += len(record.partition_key) + len(record.data)
        count -= 1
        if count == 0:
            worker.stop()

    worker = Worker(stream, f"rates-{os.getpid()}")
    worker.run(handle)


def sdk_read(stream, count):
    def read(shard):
        start = {"StreamName": stream, "ShardId": shard["ShardId"], "ShardIteratorType": "TRIM_HORIZON"}
        iterator = KINESIS.get_shard_iterator(**start)["ShardIterator"]
        total = 0
        while (page := KINESIS.get_records(ShardIterator=iterator, Limit=BATCH))["Records"]:
            total += len(page["Records"])
            iterator = page["NextShardIterator"]
        return total

    with ThreadPoolExecutor() as pool:
        assert sum(pool.map(read, KINESIS.list_shards(StreamName=stream)["Shards"])) == count


if __name__ == "__main__":
    jobs = {"library-write": library_write, "sdk-write": sdk_write, "library-read": library_read, "sdk-read": sdk_read}
    turn.run(jobs)
