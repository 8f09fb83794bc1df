"""The tests act as the record processor of `anabranch multilang`, through processors/relay.sh."""

import base64
import contextlib
import json
import os
import re
import signal
import socket
import time
import uuid

import clients
import pytest
from applications import WAIT_SECONDS_MAX, Application
from projects import HERE


class _Processor:
    def __init__(self, application, daemon, connection, numbers):
        self.application, self.daemon, self.numbers = application, daemon, numbers
        self.pipe = connection.makefile("rw", encoding="utf-8")

    def receive(self, action):
        message = json.loads(self.pipe.readline())
        assert message["action"] == action
        return message

    def send(self, **message):
        print(json.dumps(message), file=self.pipe, flush=True)

    def done(self, action):
        self.send(action="status", responseFor=action)

    def handle(self, action):
        message = self.receive(action)
        self.done(action)
        return message

    def checkpoint(self, number=None):
        self.send(action="checkpoint", sequenceNumber=number)
        return self.receive("checkpoint")["error"]

    def assert_exit(self, code, logged=""):
        assert self.daemon.wait(WAIT_SECONDS_MAX) == code, self.application.log.read_text()
        assert logged in self.application.log.read_text()
        # The socket closes only when the processor and its children are gone.
        assert self.pipe.read() == ""


@pytest.fixture
def start(shared_node, tmp_path):
    """Starts daemons of one application, on a shard with three records."""
    name, kinesis = uuid.uuid4().hex, clients.kinesis(shared_node.api)
    kinesis.create_stream(StreamName=name, ShardCount=1)
    numbers = [kinesis.put_record(StreamName=name, PartitionKey="k", Data=data)["SequenceNumber"] for data in "abc"]
    with contextlib.ExitStack() as stack:
        listener = stack.enter_context(socket.create_server(("127.0.0.1", 0)))
        application = stack.enter_context(Application(name, shared_node.api, tmp_path))
        listener.settimeout(WAIT_SECONDS_MAX)

        def start_daemon(**settings):
            command = f"bash {HERE}/multilang/processors/relay.sh {listener.getsockname()[1]}"
            daemon = application.start_daemon({"executableName": command, **settings})
            connection = stack.enter_context(listener.accept()[0])
            connection.settimeout(WAIT_SECONDS_MAX)
            return _Processor(application, daemon, connection, numbers)

        yield start_daemon


def checkpoints_are_validated_and_the_next_processor_continues_after_a_clean_shutdown(start):
    processor = start(maxRecords=2)
    first, second, third = processor.numbers
    assert processor.receive("initialize")["sequenceNumber"] == "TRIM_HORIZON"
    assert processor.checkpoint() == "InvalidStateException"
    print("plain \x1b[2J text", "x" * 200_000, sep="\n", file=processor.pipe)
    processor.done("initialize")

    records = processor.receive("processRecords")["records"]
    assert [(record["sequenceNumber"], base64.b64decode(record["data"])) for record in records] == [
        (first, b"a"),
        (second, b"b"),
    ]
    assert abs(records[0]["approximateArrivalTimestamp"] / 1000 - time.time()) < 3600
    errors = [processor.checkpoint(number) for number in (third, "junk", second, first)]
    assert errors == ["IllegalArgumentException", "IllegalArgumentException", None, "IllegalArgumentException"]
    processor.done("processRecords")
    processor.handle("processRecords")
    processor.daemon.terminate()
    processor.handle("shutdownRequested")
    processor.handle("leaseLost")
    processor.assert_exit(0, "[134464 more bytes]")
    log = processor.application.log.read_text()
    assert re.search("plain .* text", log) and "\x1b" not in log

    processor = start(callProcessRecordsEvenForEmptyRecordList="true", idleTimeBetweenReadsInMillis=50)
    assert processor.handle("initialize")["sequenceNumber"] == second
    while not (records := processor.handle("processRecords")["records"]):
        pass
    assert [record["sequenceNumber"] for record in records] == [third]
    assert processor.handle("processRecords")["records"] == []


def a_processor_whose_shard_was_taken_cannot_checkpoint_and_is_notified(start):
    processor = start(workerId="same")
    processor.handle("initialize")
    processor.receive("processRecords")
    # A stopped daemon cannot join again, which would take the shard back.
    processor.daemon.send_signal(signal.SIGSTOP)
    successor = start(workerId="same")
    successor.receive("initialize")
    successor.application.kill(successor.daemon)
    processor.daemon.send_signal(signal.SIGCONT)
    assert processor.checkpoint() == "ShutdownException"
    processor.done("processRecords")
    processor.handle("leaseLost")
    assert processor.pipe.read() == ""


def no_process_outlives_a_killed_daemon(start):
    processor = start()
    processor.receive("initialize")
    processor.daemon.kill()
    processor.assert_exit(-signal.SIGKILL)


def a_crash_of_an_idle_processor_stops_the_daemon(start):
    processor = start()
    processor.handle("initialize")
    processor.handle("processRecords")
    pid = processor.application.wait_for(lambda: re.search(r"pid=(\d+)", processor.application.log.read_text()), "pid")
    os.kill(int(pid[1]), signal.SIGKILL)
    processor.assert_exit(1, "error: shardId-000000000000: the processor ended unexpectedly (signal: 9")


def a_status_for_another_action_stops_the_daemon(start):
    processor = start()
    processor.receive("initialize")
    processor.done("leaseLost")
    processor.assert_exit(1, 'unexpected status for "leaseLost"')


def a_silent_processor_is_killed_after_its_timeout(start):
    processor = start(timeoutInSeconds=2)
    processor.receive("initialize")
    processor.assert_exit(1, "did not respond to initialize within timeoutInSeconds")


def a_silent_processor_is_killed_after_the_grace_period_of_a_shutdown(start):
    processor = start(shutdownGraceMillis=100)
    processor.receive("initialize")
    processor.daemon.terminate()
    processor.assert_exit(1, "the shutdown was not clean")


def a_missing_program_is_named(start, shared_node, tmp_path):
    running = start()
    with Application("missing", shared_node.api, tmp_path) as application:
        daemon = application.start_daemon({"executableName": "./absent -x", "streamName": running.application.name})
        assert daemon.wait(WAIT_SECONDS_MAX) == 1
        assert 'cannot start "./absent": No such file' in application.log.read_text()
