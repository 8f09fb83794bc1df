"""A light load from ordinary clients, for tests that change a deployment under it."""

import itertools
import os
import subprocess
import sys
import threading
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import boto3
import clients
import reading
from botocore.exceptions import BotoCoreError, ClientError
from cluster import wait_until

WRITERS = 4
PUTS_PER_SECOND = 20
KEYS_PER_WRITER = 8


def default_client(endpoint, keys):
    """A boto3 client with the SDK's default retries and timeouts."""
    session = boto3.Session(*keys, region_name=clients.REGION)
    return session.client("kinesis", endpoint_url=endpoint)


class Writers:
    """Calls PutRecord from entering to leaving it. Records are noted as the lines "KEY DATA"."""

    def __init__(self, endpoint, keys, stream):
        self.clients = [default_client(endpoint, keys) for _ in range(WRITERS)]
        self.stream = stream
        self.acknowledged = []
        self.errors = []
        # Calls that have ended, by writer.
        self.calls = [0] * WRITERS
        self.stopping = threading.Event()
        self.pool = ThreadPoolExecutor(WRITERS)
        self.running = []

    def __enter__(self):
        self.running = [self.pool.submit(self._write, nth) for nth in range(WRITERS)]
        return self

    def __exit__(self, *_failure):
        self.stopping.set()
        for running in self.running:
            running.result()
        self.pool.shutdown()
        for client in self.clients:
            client.close()

    def _write(self, nth):
        for number in itertools.count():
            if self.stopping.wait(WRITERS / PUTS_PER_SECOND):
                return
            key, data = f"key-{nth}-{number % KEYS_PER_WRITER}", str(number)
            try:
                self.clients[nth].put_record(StreamName=self.stream, PartitionKey=key, Data=data)
                self.acknowledged.append(f"{key} {data}")
            except (BotoCoreError, ClientError) as error:
                self.errors.append(str(error))
            self.calls[nth] += 1

    def take_errors(self):
        """Waits until the calls in flight and some more have ended. Returns the errors since the last time."""
        targets = [calls + KEYS_PER_WRITER for calls in self.calls]
        wait_until(lambda: all(calls >= target for calls, target in zip(self.calls, targets, strict=True)), "more puts")
        return [self.errors.pop(0) for _ in range(len(self.errors))]

    def assert_stored(self, client):
        """Checks that GetRecords returns every acknowledged record."""
        acknowledged = set(self.acknowledged)
        shards = reading.stream_to_tip(client, self.stream).values()
        stored = {f"{record['PartitionKey']} {record['Data'].decode()}" for records in shards for record in records}
        lost = acknowledged - stored
        assert acknowledged and not lost, f"{len(lost)} of {len(acknowledged)} records are lost: {sorted(lost)[:10]}"


class ConsumerGroup:
    """Runs two workers of examples/grpc-consumer from entering to leaving it."""

    def __init__(self, endpoint, keys, stream, folder):
        script = Path(__file__).with_name("signed_consumer.py")
        self.command = [sys.executable, script, endpoint.removeprefix("http://"), stream, "group"]
        self.environment = os.environ | {"AWS_ACCESS_KEY_ID": keys[0], "AWS_SECRET_ACCESS_KEY": keys[1]}
        self.environment["PYTHONPATH"] = str(Path(clients.__file__).parent)
        self.outputs = [folder / f"worker-{nth}.out" for nth in range(2)]
        self.workers = []

    def __enter__(self):
        for output in self.outputs:
            with output.open("w") as file:
                self.workers.append(subprocess.Popen([*self.command, output.stem], stdout=file, env=self.environment))
        return self

    def __exit__(self, *_failure):
        for worker in self.workers:
            worker.terminate()
            worker.wait()

    def wait_for(self, lines):
        """Waits until the workers have processed all these records."""
        expected = set(lines)

        def missing():
            assert all(worker.poll() is None for worker in self.workers), "a worker ended: see its stderr"
            return expected - {line for output in self.outputs for line in output.read_text().splitlines()}

        wait_until(lambda: not missing(), lambda: f"the consumer group, which lacks {len(missing())} records")
