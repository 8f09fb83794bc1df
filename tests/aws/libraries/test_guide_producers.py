"""The guide's programs for services lose no record. Each runs from the guide's own text."""

import re
import shutil
import subprocess
import sys
from contextlib import contextmanager

import clients
import programs
import pytest
import reading
from cluster import wait_until
from data_commands import SECONDS_MAX, Commands
from programs import ROOT


def _program(language, heading):
    section = (ROOT / "docs/guides/grpc.md").read_text().split(f"\n## {heading}\n")[1]
    return re.search(f"```{language}\n(.*?)```", section, re.DOTALL)[1]


@pytest.fixture
def anabranch(start_node):
    node = start_node("--groups=1", "--no-limits", "--stream=shipments:1", "--stream=shipments-copy:1")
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
def the_copy_has_every_checkpointed_record_after_a_crash(anabranch):
    lines = [b"%d" % number for number in range(3000)]
    anabranch.output("put", "shipments", "--key=parcel", stdin=b"\n".join(lines))
    # The handler must outrun the target.
    anabranch.output("stream", "limits", "shipments-copy", "--write-records=300")
    originals = {record["SequenceNumber"]: record["Data"] for record in _stored(anabranch, "shipments")}

    def checkpointed():
        described = anabranch.run("consumer", "describe", "shipments", "copier", "--output=json").stdout.decode()
        return [int(originals[number]) for number in re.findall(r"\d{40,}", described) if number in originals]

    with _running(anabranch, sys.executable, "-c", _program("python", "Copy to another stream")):
        wait_until(checkpointed, "a checkpoint")
    count = max(checkpointed()) + 1
    assert [record["Data"] for record in _stored(anabranch, "shipments-copy")][:count] == lines[:count]


@pytest.mark.slow
def the_go_service_stores_its_buffer_after_a_signal(anabranch, tmp_path):
    go = shutil.which("go") or pytest.skip("go is missing: install Go 1.26 or newer")
    library = ROOT / "clients/go"
    module = (library / "go.mod").read_text().replace("module anabranch", "module service")
    (tmp_path / "go.mod").write_text(f"{module}\nrequire anabranch v0.0.0\nreplace anabranch => {library}\n")
    shutil.copy(library / "go.sum", tmp_path)
    (tmp_path / "main.go").write_text(_program("go", "Stop a Go service"))
    programs.run(go, "build", "-buildvcs=false", cwd=tmp_path)

    with _running(anabranch, tmp_path / "service") as service:
        anabranch.records("shipments", 10)
        service.terminate()
        output, _ = service.communicate(timeout=SECONDS_MAX)
    assert output == f"{len(_stored(anabranch, 'shipments'))} records are stored\n"


def the_coroutine_prints_where_its_record_is_stored(anabranch):
    done = programs.run(sys.executable, "-c", _program("python", "Put from asyncio"), env=anabranch.environment)
    [record] = _stored(anabranch, "shipments")
    assert done.stdout.split() == ["shardId-000000000000", record["SequenceNumber"]]
