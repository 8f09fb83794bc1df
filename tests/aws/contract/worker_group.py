"""The workers of one consumer group, with the same controls for every kind of worker."""

import itertools
import re
import sys
import time

import grpc
import grpc_stubs
from cluster import PATIENCE_SECONDS
from driver_programs import DRIVERS, LIBRARIES, Processes, driver
from grpc_signatures import signature
from node import binary
from numbered_stream import check_once_in_order
from slow_handlers import distant_node, slow_pipe, slow_webhook

GROUP = "contract"
LEASE_SECONDS = 10
CORE_WORKERS = [*LIBRARIES, "consume"]
BATCH_WORKERS = ["trigger", "multilang"]
WORKERS = CORE_WORKERS + BATCH_WORKERS
# The batches of those workers must fit into the lease time, as their references require.
BATCH_RECORDS = 20


class WorkerGroup(Processes):
    """All handlers append to `output`, which therefore has the order of the processing."""

    def __init__(self, kind, stream, folder, group=GROUP, webhook_host="127.0.0.1"):
        super().__init__(kind, stream, folder)
        self.group = group
        self.webhook_host = webhook_host
        self.output = folder / "processed"
        self.output.touch()
        self.names = (f"worker-{number}" for number in itertools.count(1))
        self.stub = grpc_stubs.consumer_groups(stream.api)
        # Turns a worker's words into its command.
        self.wrap = lambda *words: list(words)

    def start(self, lease_seconds=LEASE_SECONDS, **settings):
        """Starts a worker. driver_programs.py describes the settings, and `None` leaves one at its default."""
        start = self._start_library if self.kind in LIBRARIES else getattr(self, f"_start_{self.kind}")
        settings["lease_seconds"] = lease_seconds
        return start(next(self.names), **{key: value for key, value in settings.items() if value is not None})

    def _start_library(self, name, **settings):
        arguments = [self.stream.name, self.group, name, *(f"{key}={value}" for key, value in settings.items())]
        with self.output.open("ab") as output:
            return self.spawn(self.wrap(*driver(self.kind, "worker"), *arguments), stdout=output)

    def _command(self, name, lease_seconds):
        lease = [f"--lease-time={lease_seconds}s"] * bool(lease_seconds)
        return self.wrap(binary(), self.kind, self.stream.name, f"--group={self.group}", f"--worker={name}", *lease)

    def _start_consume(self, name, lease_seconds=None, delay_ms=0, call_ms=0, fails_at=None, max_records=None):
        command = self._command(name, lease_seconds)
        if call_ms:
            # It waits for a checkpoint after each batch.
            command.append(f"--endpoint={self.enter_context(distant_node(self.stream.api, call_ms))}")
        # Its handler is the write to stdout, so it fails from the first record on.
        with open("/dev/full", "wb") if fails_at else slow_pipe(self.output, delay_ms) as output:
            return self.spawn(command, stdout=output)

    def _start_trigger(
        self,
        name,
        lease_seconds=None,
        delay_ms=0,
        call_ms=0,
        fails_at=None,
        max_records=BATCH_RECORDS,
        max_call_seconds=60,
    ):
        url = self.enter_context(slow_webhook(self.output, delay_ms, call_ms, fails_at, self.webhook_host))
        options = [f"--url={url}", f"--batch-size={max_records}", f"--timeout={max_call_seconds}"]
        return self.spawn([*self._command(name, lease_seconds), *options])

    def _start_multilang(self, name, lease_seconds=None, delay_ms=0, call_ms=0, fails_at="", max_records=BATCH_RECORDS):
        arguments = f"{self.output} {delay_ms} {call_ms} {fails_at.encode().hex()}"
        properties = {
            "executableName": f"{sys.executable} -S {DRIVERS / 'processor.py'} {arguments}",
            "streamName": self.stream.name,
            "applicationName": self.group,
            "kinesisEndpoint": self.stream.endpoints,
            "initialPositionInStream": "TRIM_HORIZON",
            "workerId": name,
            "failoverTimeMillis": lease_seconds and lease_seconds * 1000,
            "maxRecords": max_records,
        }
        file = self.folder / f"{name}.properties"
        file.write_text("".join(f"{key} = {value}\n" for key, value in properties.items() if value))
        return self.spawn(self.wrap(binary(), "multilang", "--properties-file", file))

    def processed(self):
        return self.output.read_bytes().split(b"\n")[:-1]

    def describe(self):
        request = grpc_stubs.pb.DescribeConsumerGroupRequest(
            group={"stream": {"name": self.stream.name}, "name": self.group}
        )
        metadata = signature(self.stream.api, "/anabranch.v1.ConsumerGroups/DescribeConsumerGroup")
        return self.stub.DescribeConsumerGroup(request, metadata=metadata, timeout=60)

    def calls(self):
        """The size of each batch that a library's batch handler has begun."""
        return [int(size) for size in re.findall(r"(?m)^call of (\d+)$", self.log.read_text())]

    def checkpoints(self):
        return [shard.checkpoint.sequence_number for shard in self._shards()]

    def epochs(self):
        """Empty unless every shard has an owner."""
        shards = self._shards()
        return [shard.epoch for shard in shards] if all(shard.owner for shard in shards) else []

    def _shards(self):
        try:
            return self.describe().shards
        except grpc.RpcError as error:
            if error.code() != grpc.StatusCode.NOT_FOUND:
                raise
            return []

    def wait_for_owners(self):
        return self.wait_for(self.epochs, "an owner for each shard")

    def hold_for(self, seconds):
        """Checks that no lease ends within this time."""
        end = time.monotonic() + seconds
        epochs = self.epochs()
        time.sleep(max(end - time.monotonic(), 0))
        assert epochs and self.epochs() == epochs

    def check_for(self, seconds, condition):
        """Checks that the condition holds throughout this time."""
        end = time.monotonic() + seconds

        def has_ended():
            assert condition()
            return time.monotonic() > end

        self.wait_for(has_ended, "the end of the check", seconds + PATIENCE_SECONDS)

    def wait_for_more(self, count):
        total = len(self.processed()) + count
        self.wait_for(lambda: len(self.processed()) >= total, f"{total} records")

    def wait_for_all(self, seconds=PATIENCE_SECONDS):
        expected = set(self.stream.lines)
        size = sum(map(len, expected))

        def has_all():
            return self.output.stat().st_size >= size and expected <= set(self.processed())

        self.wait_for(has_all, "all records", seconds)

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
