"""The workers of one consumer group, with the same controls for every kind of worker."""

import itertools
import sys

import grpc_stubs
from driver_programs import DRIVERS, LIBRARIES, Processes, driver
from grpc_signatures import signature
from node import binary
from numbered_stream import check_once_in_order
from slow_handlers import slow_pipe, slow_webhook

GROUP = "contract"
LEASE_SECONDS = 10
CORE_WORKERS = [*LIBRARIES, "consume"]
BATCH_WORKERS = ["trigger", "multilang"]
WORKERS = CORE_WORKERS + BATCH_WORKERS
# The batches of those workers must fit into the lease time, as their references require.
BATCH_RECORDS = 20


class WorkerGroup(Processes):
    """All handlers append to `output`, which therefore has the order of the processing."""

    def __init__(self, kind, stream, folder):
        super().__init__(kind, stream, folder)
        self.output = folder / "processed"
        self.output.touch()
        self.names = (f"worker-{number}" for number in itertools.count(1))
        self.stub = grpc_stubs.consumer_groups(stream.api)

    def start(self, delay_ms=0, lease_seconds=LEASE_SECONDS, fails_at=None):
        """Starts a worker whose handler takes `delay_ms` for each record, and fails at the data `fails_at`."""
        start = self._start_library if self.kind in LIBRARIES else getattr(self, f"_start_{self.kind}")
        return start(next(self.names), delay_ms, lease_seconds, fails_at)

    def _start_library(self, name, delay_ms, lease_seconds, fails_at):
        arguments = [self.stream.name, GROUP, name, lease_seconds, delay_ms, *([fails_at] if fails_at else [])]
        with self.output.open("ab") as output:
            return self.spawn([*driver(self.kind, "worker"), *arguments], stdout=output)

    def _command(self, name, lease_seconds):
        options = [f"--group={GROUP}", f"--worker={name}", f"--lease-time={lease_seconds}s"]
        return [binary(), self.kind, self.stream.name, *options]

    def _start_consume(self, name, delay_ms, lease_seconds, fails_at):
        # Its handler is the write to stdout, so it fails from the first record on.
        with open("/dev/full", "wb") if fails_at else slow_pipe(self.output, delay_ms) as output:
            return self.spawn(self._command(name, lease_seconds), stdout=output)

    def _start_trigger(self, name, delay_ms, lease_seconds, fails_at):
        url = self.enter_context(slow_webhook(self.output, delay_ms, fails_at))
        options = [f"--url={url}", f"--batch-size={BATCH_RECORDS}", "--timeout=60"]
        return self.spawn([*self._command(name, lease_seconds), *options])

    def _start_multilang(self, name, delay_ms, lease_seconds, fails_at):
        arguments = f"{self.output} {delay_ms} {(fails_at or '').encode().hex()}"
        properties = {
            "executableName": f"{sys.executable} -S {DRIVERS / 'processor.py'} {arguments}",
            "streamName": self.stream.name,
            "applicationName": GROUP,
            "kinesisEndpoint": self.stream.endpoints,
            "initialPositionInStream": "TRIM_HORIZON",
            "workerId": name,
            "failoverTimeMillis": lease_seconds * 1000,
            "maxRecords": BATCH_RECORDS,
        }
        file = self.folder / f"{name}.properties"
        file.write_text("".join(f"{key} = {value}\n" for key, value in properties.items()))
        return self.spawn([binary(), "multilang", "--properties-file", file])

    def processed(self):
        return self.output.read_bytes().split(b"\n")[:-1]

    def describe(self):
        request = grpc_stubs.pb.DescribeConsumerGroupRequest(
            group={"stream": {"name": self.stream.name}, "name": GROUP}
        )
        metadata = signature(self.stream.api, "/anabranch.v1.ConsumerGroups/DescribeConsumerGroup")
        return self.stub.DescribeConsumerGroup(request, metadata=metadata, timeout=60)

    def wait_for_more(self, count):
        total = len(self.processed()) + count
        self.wait_for(lambda: len(self.processed()) >= total, f"{total} records")

    def wait_for_all(self):
        expected = set(self.stream.lines)
        size = sum(map(len, expected))
        self.wait_for(lambda: self.output.stat().st_size >= size and expected <= set(self.processed()), "all records")

    def finish(self):
        """Checks that the workers process each record once, in the order of its key, and stop cleanly."""
        self.wait_for_all()
        self.stop()
        check_once_in_order(self.processed(), self.stream.lines)

    def finish_quickly(self):
        """Leaves the rest of a backlog to a fast worker."""
        self.stop()
        assert len(set(self.processed())) < len(self.stream.lines), "the backlog has ended before the scenario"
        self.start()
        self.finish()
