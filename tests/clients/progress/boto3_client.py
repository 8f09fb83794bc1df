"""Applications on boto3: `boto3_client.py produce|poll STREAM CALL_MS`.

`produce` puts each input line under its first word, and prints `flushed` for each. `poll` prints each record's data.
Both repeat a call that has failed after the SDK's retries. They have the settings of docs/guides/clients.md.
"""

import os
import queue
import sys
import threading
import time

import boto3
from botocore.config import Config
from botocore.exceptions import BotoCoreError, ClientError

POLL_SECONDS = 1
CALL_RECORDS_MAX = 200
CONFIG = Config(connect_timeout=5, read_timeout=10)


def persist(call, member, **arguments):
    while True:
        try:
            # boto3 takes a response that was cut short for an empty one.
            if member in (response := call(**arguments)):
                return response
        except (BotoCoreError, ClientError) as error:
            print(error, file=sys.stderr)
            time.sleep(POLL_SECONDS)


def produce(kinesis, stream, _call_ms):
    lines = queue.Queue()
    threading.Thread(target=lambda: [lines.put(line) for line in sys.stdin.buffer], daemon=True).start()
    waiting = []
    while True:
        while not waiting or (len(waiting) < CALL_RECORDS_MAX and not lines.empty()):
            line = lines.get().removesuffix(b"\n")
            waiting.append({"PartitionKey": line.partition(b" ")[0].decode(), "Data": line})
        results = persist(kinesis.put_records, "Records", StreamName=stream, Records=waiting)["Records"]
        waiting = [record for record, result in zip(waiting, results, strict=True) if "ErrorCode" in result]
        os.write(sys.stdout.fileno(), b"flushed\n" * (len(results) - len(waiting)))
        time.sleep(0.1)


def poll(kinesis, stream, call_ms):
    def follow(shard):
        start = {"StreamName": stream, "ShardId": shard["ShardId"], "ShardIteratorType": "TRIM_HORIZON"}
        iterator = persist(kinesis.get_shard_iterator, "ShardIterator", **start)["ShardIterator"]
        while iterator:
            page = persist(kinesis.get_records, "Records", ShardIterator=iterator)
            iterator = page.get("NextShardIterator")
            os.write(sys.stdout.fileno(), b"".join(record["Data"] + b"\n" for record in page["Records"]))
            time.sleep(POLL_SECONDS + int(call_ms) / 1000)

    shards = persist(kinesis.list_shards, "Shards", StreamName=stream)["Shards"]
    threads = [threading.Thread(target=follow, args=[shard]) for shard in shards]
    for thread in threads:
        thread.start()


if __name__ == "__main__":
    {"produce": produce, "poll": poll}[sys.argv[1]](boto3.client("kinesis", config=CONFIG), *sys.argv[2:])
