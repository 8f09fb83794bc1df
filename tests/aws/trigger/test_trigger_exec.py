"""`anabranch trigger --exec` under AWS's runtime client for Python: the life of a handler's process."""

import json
import os
import subprocess
from pathlib import Path

import pytest
from triggers import Triggers

HANDLER = """
import base64, os, pathlib, signal, subprocess
assert not pathlib.Path("broken").exists()

def handler(event, context):
    text = base64.b64decode(event["Records"][0]["kinesis"]["data"]).decode()
    assert context.function_name == "app" and context.get_remaining_time_in_millis() > 0
    print(text, os.getpid())
    if text == "hang":
        print("child", subprocess.Popen(["sleep", "600"]).pid)
        signal.pause()
    if text == "crash":
        os._exit(3)
    if text == "raise":
        raise ValueError("no stock")
    return "x" * (7 << 20) if text == "large" else None
"""
OPTIONS = ["--exec=python -m awslambdaric app.handler", "--batch-size=1", "--maximum-retry-attempts=0"]


@pytest.fixture
def triggers(node, stream, tmp_path):
    (tmp_path / "app.py").write_text(HANDLER)
    with Triggers(node.api, stream, tmp_path) as started:
        yield started


def _is_dead(pid):
    try:
        return Path(f"/proc/{pid}/stat").read_text().rsplit(") ", 1)[1].startswith("Z")
    except FileNotFoundError, ProcessLookupError:
        return True


def a_crashed_or_hung_handler_is_replaced(triggers):
    triggers.put("raise", "crash", "hang", "large", "fine")
    worker = triggers.start(*OPTIONS, timeout=10)
    worker.printed("^fine")
    errors = [json.loads(line)["responseContext"]["error"] for line in worker.printed(r'\{".*\n')]
    for cause, error in zip(["no stock", "exit status: 3", "--timeout", "6291456 bytes"], errors, strict=True):
        assert cause in error
    pids = dict(worker.printed(r"(\w+) (\d+)\n"))
    assert pids["raise"] == pids["crash"] != pids["hang"]
    worker.wait(lambda: _is_dead(pids["hang"]) and _is_dead(pids["child"]))


def another_user_gets_no_response_from_the_runtime_api(triggers):
    if os.geteuid() != 0:
        pytest.skip("run the tests as root, which can act as another user")
    worker = triggers.start("--exec=echo api $AWS_LAMBDA_RUNTIME_API; exec python -m awslambdaric app.handler")
    address = worker.printed(r"api (\S+)\n")[0].replace(":", "/")
    request = f"exec 3<>/dev/tcp/{address}; printf 'GET / HTTP/1.0\\r\\n\\r\\n' >&3; cat <&3"

    def response(user):
        return subprocess.run(["bash", "-c", request], user=user, cwd="/", capture_output=True, check=False).stdout

    assert b"404" in response("root") and response("nobody") == b""
    worker.logged("the handler must run as the trigger's user")
    triggers.put("fine")
    worker.printed("^fine")


def a_handler_that_dies_idle_and_cannot_restart_discards_nothing(triggers, tmp_path):
    triggers.put("first")
    worker = triggers.start(*OPTIONS)
    worker.wait(triggers.checkpoint)
    [pid] = worker.printed(r"first (\d+)\n")
    (tmp_path / "broken").touch()
    os.kill(int(pid), 9)
    worker.wait(lambda: _is_dead(pid))
    triggers.put("second")
    worker.wait(lambda: worker.metric("invocations_total", "unavailable") >= 2)
    (tmp_path / "broken").unlink()
    worker.printed(r"second \d+")
    assert worker.metric("records_total", "exhausted") == 0


def neither_a_lost_lease_nor_a_killed_worker_leaves_a_handler_running(triggers, stream):
    triggers.put("hang")
    worker = triggers.start(*OPTIONS, timeout=900)
    [child] = worker.printed(r"child (\d+)\n")
    triggers.commands.output("consumer", "reset", stream, "app", "--from", "start")
    worker.wait(lambda: _is_dead(child) and len(worker.printed(r"child \d+\n")) == 2)
    worker.process.kill()
    worker.wait(lambda: all(map(_is_dead, worker.printed(r" (\d+)\n"))))
    assert triggers.checkpoint() is None
