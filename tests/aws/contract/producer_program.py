"""One producer, with the same controls for every kind.

With `RETRY_SECONDS`, a library's driver acts as a web service. Each line is a request, which flushes in a thread of its
own, and then prints `flushed` or `failed MESSAGE`. At the end of its input, it exits without closing the producer.
The value `default` leaves the library's retry time as it is.
"""

import json
import subprocess

from driver_programs import LIBRARIES, Processes, driver
from node import binary
from numbered_stream import check_once_in_order

CORE_PRODUCERS = [*LIBRARIES, "put"]
# They read a durable source, and run until they are stopped.
SERVICES = ["agent", "mirror"]
PRODUCERS = CORE_PRODUCERS + SERVICES


class ProducerProgram(Processes):
    # One key for the file keeps the order of its lines.
    agent_keys = "FILE"

    def start(self, source=None, retry_seconds=None, wrap=lambda *command: command):
        """`source` is the stream that a mirror copies. `wrap` can put the command into another."""
        self.source = source
        self.retry_seconds = retry_seconds
        self.input = self.folder / "input.txt"
        self.output = self.folder / "results"
        with self.output.open("wb") as output:
            self.process = self.spawn(wrap(*self._command()), stdin=subprocess.PIPE, stdout=output)
        return self

    def _command(self):
        if self.kind == "put":
            return [binary(), "put", self.stream.name, "--key-field=k"]
        if self.kind == "agent":
            return [binary(), "agent", "--config", self._configure_agent()]
        if self.kind == "mirror":
            source = [self.source.name, "--source", self.source.api]
            target = ["--target", self.stream.endpoints, "--target-stream", self.stream.name]
            return [binary(), "mirror", "run", *source, *target, "--state", self.folder / "state", "--take-over"]
        return [*driver(self.kind, "producer"), self.stream.name, *filter(None, [self.retry_seconds])]

    def _configure_agent(self):
        flow = {
            "filePattern": str(self.input),
            "kinesisStream": self.stream.name,
            "initialPosition": "START_OF_FILE",
            "partitionKeyOption": self.agent_keys,
            "maxBufferAgeMillis": 1000,
        }
        settings = {"kinesis.endpoint": self.stream.endpoints, "checkpointFile": str(self.folder / "state")}
        file = self.folder / "agent.json"
        file.write_text(json.dumps(settings | {"flows": [flow]}))
        return file

    def write(self, count, **shape):
        lines = self.stream.next_lines(count, **shape)
        text = b"".join(line + b"\n" for line in lines)
        if self.kind == "mirror":
            self.source.put(lines)
        elif self.kind == "agent":
            with self.input.open("ab") as file:
                file.write(text)
        else:
            self.process.stdin.write(text)
            self.process.stdin.flush()

    def wait_until_stored(self):
        self.stream.commands.output("tail", self.stream.name, "--from=start", "--count", len(self.stream.lines))

    def close(self):
        """Ends the input, and returns the exit code."""
        self.process.stdin.close()
        return self.exit_code(self.process)

    def results(self):
        return [line.split() for line in self.output.read_text().splitlines()]

    def request(self, count=1, **shape):
        """Returns the responses of a service to `count` concurrent requests."""
        before = len(self.results())
        self.write(count, **shape)
        self.wait_for(lambda: len(self.results()) == before + count, "the responses")
        return [" ".join(words) for words in self.results()[before:]]

    def finish(self):
        """Checks that each record is stored once, in the order of its key, and where the producer reports it."""
        if self.kind in SERVICES:
            self.wait_until_stored()
            self.stop()
        else:
            assert self.close() == 0
        stored = self.stream.stored()
        check_once_in_order([data.rstrip(b"\n") for data in stored.values()], self.stream.lines)
        if self.kind in LIBRARIES:
            assert [stored[number] for _, _, number in self.results()] == self.stream.lines
