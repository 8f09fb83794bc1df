"""A team that uses half of one shard's limits through boto3, for bench_isolation.py."""

import itertools
import os
import threading
import time
from collections import Counter
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, field
from typing import Any

import clients
import cluster
import reading
from botocore.exceptions import BotoCoreError, ClientError
from data_commands import Commands
from urllib3.exceptions import HTTPError

USER = "quiet"
STREAM, GRPC_STREAM = "quiet.orders", "quiet.audit"
PUTS_PER_SECOND, RECORDS_PER_PUT, RECORD_BYTES = 20, 25, 1024
# The default of the SDKs' standard mode.
ATTEMPTS = 3
# After the last put, the readers get two more polls.
LAST_READS_SECONDS = 2.5
GRPC_PUT_EVERY_SECONDS = 10


@dataclass
class Outcome:
    """Records are sequence numbers, in the order of their arrival."""

    stored: list[int] = field(default_factory=list)
    polled: list[int] = field(default_factory=list)
    pushed: list[int] = field(default_factory=list)
    put_seconds: list[float] = field(default_factory=list)
    poll_seconds: list[float] = field(default_factory=list)
    # From the start of a put until the subscriber has its last record.
    delivery_seconds: list[float] = field(default_factory=list)
    calls: Counter[str] = field(default_factory=Counter)
    failures: Counter[str] = field(default_factory=Counter)


class Team:
    def __init__(self, api: str, consumer: str) -> None:
        self.api, self.consumer, self.outcome = api, consumer, Outcome()
        # One for each kind of call. They connect now, so that a node must accept connections during the noise.
        self.putter, self.poller, self.subscriber, self.describer = (self._client() for _ in range(4))
        self.shard = reading.only_shard(self.poller, STREAM)
        self.iterator = reading.iterator(self.poller, STREAM, self.shard, "LATEST")
        self.put_at: dict[int, float] = {}
        self.pushed_at: dict[int, float] = {}
        self.subscribed, self.done = threading.Event(), threading.Event()

    def _client(self) -> Any:
        return clients.kinesis(self.api, ATTEMPTS, (USER, USER))

    def work(self, seconds: float) -> Outcome:
        subscriber = threading.Thread(target=self._attempt, args=("SubscribeToShard", self._subscribe), daemon=True)
        subscriber.start()
        assert self.subscribed.wait(clients.CALL_SECONDS_MAX), self.outcome.failures
        jobs = [
            ("PutRecords", self._put, 1 / PUTS_PER_SECOND, seconds),
            ("GetRecords", self._poll, 1, seconds + LAST_READS_SECONDS),
            ("DescribeStreamSummary", lambda: self.describer.describe_stream_summary(StreamName=STREAM), 0.5, seconds),
            ("Produce", self._produce, GRPC_PUT_EVERY_SECONDS, seconds),
            ("/health/live", lambda: self._get("/health/live"), 2, seconds),
            ("/metrics", lambda: self._get("/metrics"), 5, seconds),
        ]
        with ThreadPoolExecutor(len(jobs)) as pool:
            list(pool.map(lambda job: self._repeat(*job), jobs))
        self.done.set()
        subscriber.join()
        delivered = self.put_at.keys() & self.pushed_at.keys()
        self.outcome.delivery_seconds = [self.pushed_at[number] - self.put_at[number] for number in delivered]
        return self.outcome

    def _repeat(self, name: str, call: Callable[[], object], period: float, seconds: float) -> None:
        start = time.monotonic()
        for due in itertools.takewhile(lambda due: due < start + seconds, itertools.count(start, period)):
            time.sleep(max(0, due - time.monotonic()))
            self._attempt(name, call)

    def _attempt(self, name: str, call: Callable[[], object]) -> None:
        self.outcome.calls[name] += 1
        try:
            call()
        except (AssertionError, BotoCoreError, ClientError, HTTPError) as error:
            self.outcome.failures[f"{name}: {str(error)[:200]}"] += 1

    def _put(self) -> None:
        records = [{"PartitionKey": "key", "Data": os.urandom(RECORD_BYTES)} for _ in range(RECORDS_PER_PUT)]
        start = time.monotonic()
        results = self.putter.put_records(StreamName=STREAM, Records=records)["Records"]
        self.outcome.put_seconds.append(time.monotonic() - start)
        self.outcome.stored += reading.numbers(result for result in results if "ErrorCode" not in result)
        errors = {result.get("ErrorCode") for result in results} - {None}
        assert not errors, errors
        self.put_at[self.outcome.stored[-1]] = start

    def _poll(self) -> None:
        start = time.monotonic()
        page = self.poller.get_records(ShardIterator=self.iterator)
        self.outcome.poll_seconds.append(time.monotonic() - start)
        self.iterator = page["NextShardIterator"]
        self.outcome.polled += reading.numbers(page["Records"])

    def _subscribe(self) -> None:
        target = {"ConsumerARN": self.consumer, "ShardId": self.shard, "StartingPosition": {"Type": "LATEST"}}
        events = self.subscriber.subscribe_to_shard(**target)["EventStream"]
        for event in events:
            self.subscribed.set()
            numbers = reading.numbers(event["SubscribeToShardEvent"]["Records"])
            self.pushed_at |= dict.fromkeys(numbers, time.monotonic())
            self.outcome.pushed += numbers
            # An idle shard still has an event every five seconds.
            if self.done.is_set():
                return events.close()
        raise AssertionError("the subscription ended")

    def _produce(self) -> None:
        commands = Commands(self.api, AWS_ACCESS_KEY_ID=USER, AWS_SECRET_ACCESS_KEY=USER)
        commands.output("put", GRPC_STREAM, stdin=b"record\n")

    def _get(self, path: str) -> None:
        assert cluster.page(self.api, path) is not None, "no response with status 200"
