"""A stream of numbered records, and the checks of what was stored or processed."""

import json
import uuid
from collections import Counter

import clients
import lost_responses
from cluster import wait_until
from data_commands import Commands, is_in_order_per_key

KEYS = {"AWS_ACCESS_KEY_ID": clients.ACCESS_KEY, "AWS_SECRET_ACCESS_KEY": clients.SECRET_KEY}


class NumberedStream:
    """`lines` has the data of every record that was created for it. Programs reach it at `endpoints`."""

    def __init__(self, apis, shards=1, name=None):
        self.name = name or f"contract-{uuid.uuid4().hex[:12]}"
        self.api = apis[0]
        self.endpoints = ",".join(apis)
        self.shards = shards
        self.lines = []
        self.kinesis = clients.kinesis(self.api, attempts=10)
        self.commands = Commands(self.endpoints, **KEYS)
        self.commands.output("stream", "create", self.name, "--shards", shards)

    def next_lines(self, count, size=100, keys=None):
        """JSON whose first word differs only by the key, so that either can serve as the partition key."""
        numbers = range(len(self.lines), len(self.lines) + count)
        starts = (
            b'{"k":"key-%d", "n":%d,"pad":"' % (number % (keys or 25 * self.shards), number) for number in numbers
        )
        lines = [start.ljust(size - 2, b"x") + b'"}' for start in starts]
        self.lines += lines
        return lines

    def put(self, lines, *options):
        self.commands.output("put", self.name, "--key-field=k", *options, stdin=b"\n".join(lines))

    def fill(self, count, size=100):
        """A single shard gets one key, so that it stores the records in the order of their numbers."""
        self.put(self.next_lines(count, size, keys=1 if self.shards == 1 else None))

    def trickle(self, count):
        """Puts one record at a time, so that a worker at the tip gets an event for each."""
        for line in self.next_lines(count, keys=1 if self.shards == 1 else None):
            self.kinesis.put_record(StreamName=self.name, PartitionKey=json.loads(line)["k"], Data=line)

    def reshard(self, is_split):
        def is_active():
            summary = self.kinesis.describe_stream_summary(StreamName=self.name)["StreamDescriptionSummary"]
            return summary["StreamStatus"] == "ACTIVE"

        lost_responses.reshard(self.kinesis, self.name, is_split)
        wait_until(is_active, "the end of the reshard")

    def stored(self):
        """Each record's data by its sequence number, parents before their children."""
        return dict(lost_responses.stored(self.api, self.name))

    def environment(self):
        return Commands(self.endpoints, AWS_REGION=clients.REGION, AWS_EC2_METADATA_DISABLED="true", **KEYS).environment


def numbers(lines):
    return [json.loads(line)["n"] for line in lines]


def check_once_in_order(seen, expected):
    missing = numbers(Counter(expected) - Counter(seen))
    surplus = numbers(Counter(seen) - Counter(expected))
    assert not missing, f"{len(missing)} records are missing, from {missing[:10]}"
    assert not surplus, f"{len(surplus)} records are repeated or unexpected, from {surplus[:10]}"
    assert is_in_order_per_key(seen), "a record has overtaken an earlier one of its key"
