"""`anabranch multilang` reports the real start, a stalled processor, and the processor's own output."""

import json
import sys

import pytest
from data_commands import SECONDS_MAX, Commands

PROCESSOR = """
import json, sys
for line in sys.stdin:
    message = json.loads(line)
    if message["action"] == "initialize":
        {initialize}
    print("\\n" + json.dumps(dict(action="status", responseFor=message["action"])) + "\\n", flush=True)
"""


@pytest.fixture
def anabranch(node):
    with Commands(node.api) as commands:
        yield commands


@pytest.fixture
def start(anabranch, stream, tmp_path):
    def start_daemon(initialize, *options, settings=""):
        (tmp_path / "processor.py").write_text(PROCESSOR.format(initialize=initialize))
        properties = tmp_path / "app.properties"
        properties.write_text(
            f"executableName = {sys.executable} {tmp_path}/processor.py\nstreamName = {stream}\n"
            f"applicationName = app\n{settings}"
        )
        daemon = anabranch.start("multilang", "-p", properties, *options)
        assert daemon.stdout.readline() == b"anabranch multilang ready\n"
        return daemon

    return start_daemon


def initialize_names_the_start_of_the_group_and_not_that_of_the_file(anabranch, start, stream):
    report = ('print(message["sequenceNumber"])', "--processor-output", "raw")
    first = start(*report)
    assert first.stdout.readline() == b"LATEST\n"
    first.terminate()
    assert first.wait(SECONDS_MAX) == 0
    daemon = start(*report, settings="initialPositionInStream = TRIM_HORIZON")
    assert daemon.stdout.readline() == b"LATEST\n"
    for position, name in [("1h", b"AT_TIMESTAMP\n"), ("start", b"TRIM_HORIZON\n")]:
        anabranch.output("consumer", "reset", stream, "app", "--from", position)
        assert daemon.stdout.readline() == name


def a_processor_that_hangs_is_logged_with_its_shard(start):
    daemon = start("sys.stdin.read()", "--log-format", "json", settings="logWarningForTaskAfterMillis = 100")
    warning = next(line for line in daemon.stderr if json.loads(line)["level"] == "WARN")
    assert b"has not finished" in warning and b"shardId-000000000000" in warning and b"initialize" in warning


@pytest.mark.parametrize("pipe", ["stdout", "stderr"])
def raw_output_passes_unchanged_and_unlimited(start, pipe):
    lines = rb'b"\x1b[31m\xff {} \r\n" + b"x" * 200_000 + b"\n" + b"same\n" * 3_000'
    expected = b"\x1b[31m\xff {} \r\n" + b"x" * 200_000 + b"\n" + b"same\n" * 3_000
    write = f"sys.{pipe}.buffer.write({lines.decode()}); sys.{pipe}.flush()"
    daemon = start(write, "--processor-output", "raw", "--log-filter", "error")
    assert getattr(daemon, pipe).read(len(expected)) == expected
    daemon.terminate()
    assert (daemon.stdout.read(), daemon.stderr.read(), daemon.wait(SECONDS_MAX)) == (b"", b"", 0)
