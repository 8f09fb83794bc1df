"""The server's part of the contract: the size of a Consume call's batches."""

import sys

import grpc_stubs
import programs
import pytest
from cluster import PATIENCE_SECONDS
from data_commands import is_in_order_per_key
from driver_programs import each, require
from slow_handlers import slow_pipe
from worker_group import GROUP

# Version 0.5.0. Its example workers renew their leases only between batches.
RELEASE = "5cb8cdbdfe9ce2b5221306d2e47b903f96a495d7"


def _consume(stream, cleanup, metadata=(), **fields):
    """Yields the sizes of the batches of a reader that stores no checkpoint."""
    stub = grpc_stubs.consumer_groups(stream.api)
    request = grpc_stubs.pb.ConsumeRequest(group={"stream": {"name": stream.name}, "name": GROUP}, **fields)
    call = stub.Consume(request, metadata=metadata, timeout=PATIENCE_SECONDS)
    cleanup.callback(call.cancel)
    for event in call:
        if event.HasField("heartbeat"):
            stub.Renew(grpc_stubs.pb.RenewRequest(worker=event.heartbeat.worker))
        elif event.HasField("records"):
            yield len(event.records.records)


def _take(batches, count):
    sizes = []
    while sum(sizes) < count:
        sizes.append(next(batches))
    assert sum(sizes) == count
    return sizes


def batches_start_small_after_each_grant_and_grow_without_checkpoints(new_stream, cleanup):
    stream = new_stream()
    stream.fill(3000)
    for _ in range(2):
        sizes = _take(_consume(stream, cleanup, worker_name="same"), 3000)
        assert sizes[0] == 25
        assert len(sizes) < 20


def max_records_bounds_the_batches_of_a_backlog_and_at_the_tip(new_stream, cleanup):
    stream = new_stream()
    stream.fill(200)
    batches = _consume(stream, cleanup, max_records=70)
    assert _take(batches, 200) == [70, 70, 60]
    stream.kinesis.put_records(StreamName=stream.name, Records=[{"PartitionKey": "k", "Data": "x"}] * 200)
    assert _take(batches, 200) == [70, 70, 60]


def the_rust_client_gets_whole_batches_from_the_start(new_stream, cleanup):
    stream = new_stream()
    stream.fill(1000)
    assert next(_consume(stream, cleanup, metadata=[("anabranch-report-start", "1")])) == 1000


def _check_out_release(folder):
    """A shallow clone, such as that of `.ci/in-copy`, lacks the commit. Its origin has it."""
    origin = programs.run("git", "config", "remote.origin.url", cwd=programs.ROOT, check=False).stdout.strip()
    programs.run("git", "init", folder)
    fetches = (["git", "fetch", "--depth=1", source, RELEASE] for source in (programs.ROOT, origin))
    if all(programs.run(*fetch, cwd=folder, check=False).returncode for fetch in fetches):
        pytest.skip("the clone lacks version 0.5.0: run `git fetch --unshallow`")
    programs.run("git", "checkout", RELEASE, "--", "examples", "proto", cwd=folder)


@pytest.fixture
def released_worker(kind, tmp_path):
    _check_out_release(tmp_path)
    if kind == "python":
        return [
            "env",
            f"PYTHONPATH={grpc_stubs.FOLDER}",
            sys.executable,
            tmp_path / "examples/grpc-consumer/consumer.py",
        ]
    go = require("go")
    module = tmp_path / "examples/grpc-go"
    programs.run("sh", "generate.sh", tmp_path / "proto", sys.executable, "-m", "grpc_tools.protoc", cwd=module)
    programs.run(go, "build", "-o", tmp_path, "./consumer", cwd=module)
    return [tmp_path / "consumer"]


@each(slow=["python", "go"])
@pytest.mark.parametrize(("delay_ms", "count", "size", "shards"), [(5, 9000, 100, 1), (100, 500, 1000, 2)])
def a_worker_of_0_5_0_gets_through_a_backlog(released_worker, new_stream, workers_of, delay_ms, count, size, shards):
    stream = new_stream(shards)
    stream.fill(count, size)
    group = workers_of(stream)
    with slow_pipe(group.output, delay_ms) as output:
        group.spawn([*released_worker, stream.api, stream.name, GROUP, "worker"], stdout=output)

    def processed():
        return [line.partition(b" ")[2] for line in group.processed()]

    expected = set(stream.lines)
    group.wait_for(lambda: set(processed()) == expected, "all records", seconds=240)
    assert is_in_order_per_key(processed())
    assert len(processed()) < 1.5 * count
