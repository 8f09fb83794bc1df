"""`anabranch trigger --url` with AWS's Runtime Interface Emulator and its runtime client for Python."""

import json
import socket
import sys

import pytest
from data_commands import numbered
from projects import Project
from triggers import Triggers

BUILD = "go build -buildvcs=false github.com/aws/aws-lambda-runtime-interface-emulator/cmd/aws-lambda-rie"
EMULATOR = Project("emulator", ("go",), (BUILD,), program="", example="")
HANDLER = """
import base64, os, signal

def handler(event, context):
    text = base64.b64decode(event["Records"][0]["kinesis"]["data"]).decode()
    with open("calls", "a") as calls:
        print(text, file=calls)
    if text == "hang":
        signal.pause()
    if text == "crash":
        os._exit(3)
    if text == "raise":
        raise ValueError("no stock")
    return []
"""


@pytest.fixture
def triggers(node, tmp_path):
    EMULATOR.build()
    (tmp_path / "app.py").write_text(HANDLER)
    with Triggers(node.api, "orders", tmp_path) as started:
        started.commands.output("stream", "create", "orders", "--shards=4")
        yield started


def _start(triggers, *options, timeout=60, emulator_timeout=60):
    with socket.create_server(("127.0.0.1", 0)) as first, socket.create_server(("127.0.0.1", 0)) as second:
        invoke, runtime = (f"127.0.0.1:{listener.getsockname()[1]}" for listener in (first, second))
    triggers.commands.environment["AWS_LAMBDA_FUNCTION_TIMEOUT"] = str(emulator_timeout)
    addresses = [f"--runtime-interface-emulator-address={invoke}", f"--runtime-api-address={runtime}"]
    handler = [sys.executable, "-m", "awslambdaric", "app.handler"]
    emulator = triggers.spawn([EMULATOR.folder() / "aws-lambda-rie", *addresses, *handler])
    # The handler has its own process group, so only a clean stop ends it.
    triggers.callback(emulator.stop)
    url = f"--url=http://{invoke}/2015-03-31/functions/function/invocations"
    return triggers.start(url, "--batch-size=1", "--maximum-retry-attempts=0", *options, timeout=timeout)


@pytest.mark.parametrize(("timeout", "cause"), [(60, "Task timed out"), (8, "--timeout")])
def an_exception_a_crash_and_a_timeout_each_use_an_attempt(triggers, tmp_path, timeout, cause):
    triggers.put("raise", "crash", "hang", "fine")
    worker = _start(triggers, timeout=timeout, emulator_timeout=12)
    worker.wait(lambda: worker.metric("records_total", "processed"))
    errors = [json.loads(line)["responseContext"]["error"] for line in worker.printed(r'\{".*\n')]
    for expected, error in zip(["no stock", "exit status 3", cause], errors, strict=True):
        assert expected in error
    assert (tmp_path / "calls").read_text().split() == ["raise", "crash", "hang", "fine"]


def several_shards_share_one_emulator(triggers, tmp_path):
    lines = numbered(range(40)).decode().split()
    triggers.put(*lines, options=["--key-field=k"])
    worker = _start(triggers, "--report-batch-item-failures")
    worker.wait(lambda: worker.metric("records_total", "processed") == len(lines))
    assert sorted((tmp_path / "calls").read_text().split()) == sorted(lines)


@pytest.mark.parametrize("source", ["import a_missing_module", "raise KeyError", "import os; os._exit(2)"])
def a_handler_that_cannot_be_imported_discards_nothing(triggers, tmp_path, source):
    (tmp_path / "app.py").write_text(source)
    triggers.put("fine")
    worker = _start(triggers)
    worker.wait(
        lambda: worker.stderr.read_text().count("is unavailable") > 2 or worker.metric("records_total", "exhausted")
    )
    assert not worker.metric("records_total", "exhausted"), worker.stderr.read_text()
    (tmp_path / "app.py").write_text(HANDLER)
    worker.wait(lambda: worker.metric("records_total", "processed"))
