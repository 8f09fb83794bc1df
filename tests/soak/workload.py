"""The two streams of the soak, and the threads that use them.

`events` is encrypted and tiered, and its shards are split and merged. `jobs` is on-demand, as a queue requires.
"""

import functools
import itertools
import os
import random
import threading
import time
from collections.abc import Callable
from concurrent.futures import Future, ThreadPoolExecutor
from typing import Any

import clients
import history
from applications import RETENTION_SECONDS, History, Poller, Subscriber, Worker, now_ms
from chaos import SEED
from cluster import wait_until
from deployment import Deployment, Endpoints
from follower import Follower
from probe import Probe

EVENTS, JOBS = "events", "jobs"
SHARDS = int(os.environ.get("SOAK_SHARDS", "256"))
RECORDS_PER_SECOND = int(os.environ.get("SOAK_RECORDS_PER_SECOND", "100"))
WRITERS, RECORDS_MAX, KEYS, RECORD_BYTES_MAX = 4, 50, 1_000, 8_000
JOB_BYTES_MAX = 400
WORKERS, PROBES = 2, 4
POLL_EVERY_SECONDS = 2
REPLAY_EVERY_SECONDS = 10
# The open shards stay within this distance of `SHARDS`.
SHARDS_SPREAD = 2
# The queue has no dead letters, so any count is valid.
RECEIVE_COUNT_MAX = 2**31
FINAL_READERS = 16


class Workload:
    def __init__(self, deployment: Deployment, local_retention_seconds: int) -> None:
        self.deployment = deployment
        self.endpoints = deployment.endpoints
        self.client = clients.kinesis(self.endpoints.apis()[0], attempts=10)
        self.histories = {name: History(deployment.cluster.directory / f"{name}.jsonl") for name in (EVENTS, JOBS)}
        self.stop_writing = threading.Event()
        self.stop_reading = threading.Event()
        # The pool starts a thread only when all others are busy.
        self.pool = ThreadPoolExecutor(4 * SHARDS + 100)
        self.writing: list[Future[None]] = []
        self.reading: list[Future[None]] = []
        self.followers: list[tuple[str, Follower]] = []
        self.reader_numbers = itertools.count()
        self.majority_is_well = True
        self.replays = 0
        limits = SHARDS - SHARDS_SPREAD, SHARDS + SHARDS_SPREAD
        self.resharder = history.Resharder(self.histories[EVENTS], self.endpoints, EVENTS, *limits, SEED)
        self._create_streams(local_retention_seconds)

    def _create_streams(self, local_retention_seconds: int) -> None:
        run = self.deployment.run
        run("stream", "create", EVENTS, "--shards", SHARDS)
        self.client.start_stream_encryption(StreamName=EVENTS, EncryptionType="KMS", KeyId="alias/aws/kinesis")
        self._wait_until_active()
        run("stream", "retention", EVENTS, f"{RETENTION_SECONDS}s", "--local", f"{local_retention_seconds}s")
        run("stream", "create", JOBS, "--on-demand")
        run("stream", "retention", JOBS, f"{RETENTION_SECONDS}s")

        events = summary(self.client, EVENTS)["StreamARN"]
        consumer = self.client.register_stream_consumer(StreamARN=events, ConsumerName="soak")
        self.consumer = consumer["Consumer"]["ConsumerARN"]
        self.queue = self.client.create_queue(
            QueueName=JOBS,
            StreamConfigurationList=[{"StreamARN": summary(self.client, JOBS)["StreamARN"]}],
            QueueAttributes={"DeadLetterConfiguration": {"TargetType": "NONE"}},
        )["QueueDescription"]["QueueARN"]
        self.histories[JOBS].tell(event="queue", max_receive_count=RECEIVE_COUNT_MAX)

    def _wait_until_active(self) -> None:
        wait_until(lambda: summary(self.client, EVENTS)["StreamStatus"] == "ACTIVE", f"{EVENTS} to be ACTIVE")

    def start(self) -> None:
        events, jobs = self.histories.values()
        call_every_seconds = WRITERS * (1 + RECORDS_MAX) / 2 / RECORDS_PER_SECOND
        for number in range(WRITERS):
            writer = history.Writer(events, self.endpoints, EVENTS, number, SEED)
            self._write(call_every_seconds, functools.partial(writer.write, RECORDS_MAX, KEYS, RECORD_BYTES_MAX))
        writer = history.Writer(jobs, self.endpoints, JOBS, 0, SEED)
        self._write(call_every_seconds, functools.partial(writer.write, RECORDS_MAX // 2, KEYS, JOB_BYTES_MAX))
        for number in range(PROBES):
            self._write(1, Probe(events, self.endpoints, EVENTS, WRITERS + number, SEED, (number + 0.5) / PROBES).step)
        self._write(0.5, lambda: events.tell(event="clock", now_ms=now_ms(), majority_is_well=self.majority_is_well))

        for stream in EVENTS, JOBS:
            self._follow(stream, self._pollers(self.endpoints, stream), POLL_EVERY_SECONDS)
        number = next(self.reader_numbers)
        subscribers = functools.partial(Subscriber, events, self.endpoints, self.consumer, number, self.stop_reading)
        self._follow(EVENTS, subscribers, 0)
        self._read(REPLAY_EVERY_SECONDS, functools.partial(self._replay, random.Random(f"replay {SEED}")))
        for number in range(WORKERS):
            self._read(0, Worker(jobs, self.endpoints, self.queue, number).step)

    def start_reshards(self, every_seconds: float) -> None:
        self._write(every_seconds, self.resharder.step)

    def _write(self, every_seconds: float, step: Callable[[], object]) -> None:
        self.writing.append(self.pool.submit(_repeat, every_seconds, self.stop_writing, step))

    def _read(self, every_seconds: float, step: Callable[[], object]) -> None:
        self.reading.append(self.pool.submit(_repeat, every_seconds, self.stop_reading, step))

    def _pollers(self, endpoints: Endpoints, stream: str) -> Callable[[int], Poller]:
        return functools.partial(Poller, self.histories[stream], endpoints, stream, next(self.reader_numbers))

    def _follow(self, stream: str, reader: Callable[[int], Any], at_tip_seconds: float) -> None:
        follower = Follower(reader, self.stop_reading, self.pool, self.reading, at_tip_seconds)
        follower.follow(open_shards(self.client, stream))
        self.followers.append((stream, follower))

    def _known_shards(self, stream: str) -> set[int]:
        """All shards that the stream has had."""
        return set().union(*(follower.known for own, follower in self.followers if own == stream))

    def _replay(self, rng: random.Random) -> None:
        """Reads one shard from its oldest record, which is normally in the tier."""
        self._pollers(self.endpoints, EVENTS)(rng.choice(sorted(self._known_shards(EVENTS)))).to_tip()
        self.replays += 1

    def raise_failures(self) -> None:
        for future in [*self.writing, *self.reading]:
            if future.done():
                future.result()

    def lag_seconds(self) -> float:
        """The longest time since a reader was at its shard's tip."""
        readers = [reader for _, follower in self.followers for reader in follower.places if not reader.has_ended()]
        return time.monotonic() - min(reader.at_tip for reader in readers)

    def finish(self) -> None:
        """Stops the writers, and then lets every reader and the queue's workers reach the end."""
        self.stop_writing.set()
        for future in self.writing:
            future.result()
        self._wait_until_active()
        wait_until(self._is_queue_empty, "an empty queue")
        self.close()
        self.raise_failures()
        with ThreadPoolExecutor(FINAL_READERS) as pool:
            for stream, follower in self.followers:
                follower.arrive(open_shards(self.client, stream), pool)
        for told in self.histories.values():
            told.tell(event="final")

    def _is_queue_empty(self) -> bool:
        self.raise_failures()
        return not any(self.deployment.json("queue", "describe", JOBS)["counts"].values())

    def read_everything(self, endpoints: Endpoints) -> None:
        """The checker requires each such read to return every unexpired record that any client has seen."""
        with ThreadPoolExecutor(FINAL_READERS) as pool:
            for stream in EVENTS, JOBS:
                list(pool.map(Poller.to_tip, map(self._pollers(endpoints, stream), self._known_shards(stream))))

    def close(self) -> None:
        self.stop_writing.set()
        self.stop_reading.set()
        self.pool.shutdown()


def summary(client: Any, stream: str) -> Any:
    return client.describe_stream_summary(StreamName=stream)["StreamDescriptionSummary"]


def open_shards(client: Any, stream: str) -> set[int]:
    shards = client.list_shards(StreamName=stream, ShardFilter={"Type": "AT_LATEST"})["Shards"]
    return {history.shard_number(shard["ShardId"]) for shard in shards}


def _repeat(every_seconds: float, stop: threading.Event, step: Callable[[], object]) -> None:
    """Keeps the rate while a step is shorter than the period, and does not catch up after a longer one."""
    due = time.monotonic()
    while not stop.wait(max(0, due - time.monotonic())):
        due = time.monotonic() + every_seconds
        step()
