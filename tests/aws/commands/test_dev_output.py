"""What a person sees of `anabranch dev --nodes 3`, as in the README."""

import os
import re
import signal
import subprocess
import threading

import node as nodes
import pytest
from data_commands import Commands


def _read_until(parent, is_complete):
    lines = []
    for line in parent.stdout:
        lines.append(line)
        if is_complete("".join(lines)):
            return lines
    raise AssertionError("".join(lines))


@pytest.fixture
def parent():
    command = [nodes.binary(), "dev", "--nodes", "3", "--ephemeral", "--listen", "127.0.0.1:0", "--stream", "jobs:1"]
    pipes = {"stdout": subprocess.PIPE, "stderr": subprocess.STDOUT}
    with subprocess.Popen(command, env=nodes.clean_environment(), text=True, **pipes) as parent:
        watchdog = threading.Timer(2 * nodes.START_SECONDS_MAX, parent.kill)
        watchdog.start()
        yield parent
        parent.terminate()
        parent.communicate()
        watchdog.cancel()


@pytest.mark.slow
def a_start_and_a_kill_print_a_few_lines_and_the_listed_endpoints_still_serve(parent):
    lines = _read_until(parent, lambda text: "export ANABRANCH_ENDPOINT=" in text)
    start = "".join(line for line in lines if " waiting for " not in line)
    assert len(start.splitlines()) == 8 and "[node " not in start, start
    pids, apis = zip(*re.findall(r"^anabranch node id=\d pid=(\d+) api=(\S+)", start, re.MULTILINE), strict=True)
    endpoints = start.split("ANABRANCH_ENDPOINT=")[1].strip()
    assert len(apis) == 3 and endpoints == ",".join(apis)

    os.kill(int(pids[0]), signal.SIGKILL)
    after = _read_until(parent, lambda text: text.count("node is down") == 2)
    assert f"the node exited and will not be restarted node=1 id=1 pid={pids[0]}" in "".join(after)
    assert all(" WARN " in line for line in after) and len(after) < 10, after

    Commands(endpoints).output("put", "jobs", stdin=b"hello\n")
    assert Commands(endpoints).output("tail", "jobs", "--from", "start", "--count", 1) == b"hello\n"
