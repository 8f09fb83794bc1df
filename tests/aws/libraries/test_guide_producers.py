"""The guide's programs for services lose no record. Each runs from the guide's own text."""

import subprocess
import sys
from contextlib import contextmanager

import clients
import programs
import pytest
import reading
from data_commands import SECONDS_MAX, Commands
from guide_programs import build_go, program
from programs import ROOT


@pytest.fixture
def anabranch(start_node):
    node = start_node("--groups=1", "--no-limits", "--stream=shipments:1")
    return Commands(node.api, PYTHONPATH=str(ROOT / "clients/python"))


def _stored(anabranch, stream):
    kinesis = clients.kinesis(anabranch.environment["ANABRANCH_ENDPOINT"], attempts=10)
    return reading.shard_to_tip(kinesis, stream, "shardId-000000000000")


@contextmanager
def _running(anabranch, *command):
    with subprocess.Popen(command, env=anabranch.environment, stdout=subprocess.PIPE, text=True) as process:
        try:
            yield process
        finally:
            process.kill()


@pytest.mark.slow
def the_go_service_stores_its_buffer_after_a_signal(anabranch, tmp_path):
    with _running(anabranch, build_go(program("go", "Stop a Go service"), tmp_path)) as service:
        anabranch.records("shipments", 10)
        service.terminate()
        output, _ = service.communicate(timeout=SECONDS_MAX)
    assert output == f"{len(_stored(anabranch, 'shipments'))} records are stored\n"


def the_coroutine_prints_where_its_record_is_stored(anabranch):
    done = programs.run(sys.executable, "-c", program("python", "Put from asyncio"), env=anabranch.environment)
    [record] = _stored(anabranch, "shipments")
    assert done.stdout.split() == ["shardId-000000000000", record["SequenceNumber"]]
