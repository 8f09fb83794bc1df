"""Queue workers, each a process with a boto3 client. They append what they see to one journal.

A record's data decides its fate: no worker acknowledges a `poison` record, and the first worker that gets a `fatal` one
dies by SIGKILL with its whole batch.
"""

import itertools
import json
import multiprocessing
import os
import signal
import time
from contextlib import suppress
from pathlib import Path

import clients
from botocore.exceptions import ClientError, ConnectionError, HTTPClientError


class Failover:
    """Calls one node, and the next after a failure that a retry can fix."""

    def __init__(self, apis):
        self.clients = itertools.cycle(map(clients.kinesis, apis))
        self.client = next(self.clients)

    def call(self, operation, **request):
        """Returns an empty response after such a failure."""
        try:
            return getattr(self.client, operation)(**request)
        except ClientError as error:
            if error.response["ResponseMetadata"]["HTTPStatusCode"] < 500:
                raise
        except ConnectionError, HTTPClientError:
            pass
        self.client = next(self.clients)
        return {}


def _work(apis, queue, journal: Path):
    def log(event, **fields):
        with journal.open("ab", buffering=0) as file:
            file.write(json.dumps({"event": event, "at": time.monotonic(), **fields}).encode() + b"\n")

    nodes = Failover(apis)
    log("started")
    while True:
        begun = time.monotonic()
        records = nodes.call("receive_queue_records", QueueARN=queue, WaitTimeSeconds=2).get("QueueRecords", [])
        held = {own["ReceiptHandle"]: {"id": own["RecordId"], "data": own["Data"].decode()} for own in records}
        for record in records:
            log("received", begun=begun, count=record["ReceiveCount"], **held[record["ReceiptHandle"]])
        for own in held.values():
            if own["data"].startswith("fatal"):
                with suppress(FileExistsError):
                    journal.with_name(own["data"]).touch(exist_ok=False)
                    os.kill(os.getpid(), signal.SIGKILL)
        while entries := [{"ReceiptHandle": handle} for handle, own in held.items() if "poison" not in own["data"]]:
            response = nodes.call("acknowledge_queue_records", QueueARN=queue, Entries=entries)
            assert all(own["ErrorCode"] == "InternalFailureException" for own in response.get("Failed", [])), response
            for entry in response.get("Successful", []):
                log("acknowledged", **held.pop(entry["ReceiptHandle"]))


class WorkerPool:
    """Keeps `size` workers running, spread over the nodes."""

    def __init__(self, size, apis, queue, folder):
        self.apis, self.queue, self.journal = apis, queue, folder / "journal"
        self.journal.touch()
        self.context = multiprocessing.get_context("forkserver")
        self.context.set_forkserver_preload(["boto3"])
        self.killed = 0
        self.workers = [self._start(number) for number in range(size)]

    def _start(self, number):
        first = number % len(self.apis)
        apis = self.apis[first:] + self.apis[:first]
        worker = self.context.Process(target=_work, args=(apis, self.queue, self.journal), daemon=True)
        worker.start()
        return worker

    def replace_killed(self):
        for number, worker in enumerate(self.workers):
            if not worker.is_alive():
                assert worker.exitcode == -signal.SIGKILL, "a worker failed: see its traceback"
                self.killed += 1
                self.workers[number] = self._start(number)

    def events(self, kind):
        whole_lines = self.journal.read_text().split("\n")[:-1]
        return [json.loads(line) for line in whole_lines if f'"event": "{kind}"' in line]

    def close(self):
        for worker in self.workers:
            worker.kill()
            worker.join()
