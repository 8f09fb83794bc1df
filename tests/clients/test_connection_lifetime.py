"""Running clients reach the node that their load balancer prefers, without a failed call or a repeated record."""

import contextlib
import json
import re
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from types import SimpleNamespace

import clients
import programs
import projects
import pytest
import servers
import upgrading
from applications import KCL, KPL, WAIT_SECONDS_MAX, Application, java
from balancer import Balancer
from cluster import Cluster, free_address, page, wait_until
from data_commands import is_in_order_per_key, numbered
from lost_responses import STREAM, stored
from node import binary

SHARDS = 4
WRITERS = {
    "java": "mvn -q exec:java -Dexec.mainClass=Retries -Dexec.args={stream},{stop}",
    "javascript": "node retries.js {stream} {stop} shared",
}


@pytest.fixture
def is_paced():
    return True


@pytest.fixture
def members(tmp_path, is_paced):
    """Three nodes whose connections last up to a second."""
    pacing = "" if is_paced else "kcl_event_interval_ms = 0\n"
    cluster = Cluster(tmp_path / "cluster")
    members = upgrading.configure(cluster, 3, "connection_lifetime_seconds = 1")
    for member in members:
        member.tls = free_address()
        file = Path(member.start_command[-1])
        file.write_text(f'tls_listen = "{member.tls}"\n{pacing}{file.read_text()}')
    try:
        servers.start(cluster, members)
        cluster.wait_settled()
        upgrading.operator(members[0]).output("stream", "create", STREAM, "--shards", SHARDS)
        yield members
    finally:
        cluster.end()


@pytest.fixture
def balancer(members):
    with Balancer([members[0].api]) as started:
        yield started


def _served(member, operation):
    pattern = rf'^anabranch_aws_requests_total{{operation="{operation}",code="ok"}} (\d+)'
    return sum(map(int, re.findall(pattern, page(member.api, "/metrics"), re.MULTILINE)))


def _visit(member, balancer, operations, step):
    """Sends new connections to `member`, and calls `step` until it has served each of the operations."""
    before = {operation: _served(member, operation) for operation in operations}
    balancer.apis = [member.api]

    def has_arrived():
        step()
        return all(_served(member, operation) > count for operation, count in before.items())

    wait_until(has_arrived, f"{operations} on node {member.id}")


def boto3_moves_without_a_retry(members, balancer):
    acknowledged = []
    with contextlib.closing(clients.kinesis(balancer.endpoint, attempts=1)) as kinesis:

        def put():
            acknowledged.append(kinesis.put_record(StreamName=STREAM, PartitionKey="k", Data="x")["SequenceNumber"])

        for member in members * 2:
            _visit(member, balancer, ["PutRecord"], put)
    assert [number for number, _ in stored(members[0].api)] == acknowledged


@pytest.mark.parametrize("project", [own for own in projects.ALL if own.name in WRITERS], ids=lambda own: own.name)
def an_sdk_moves_without_a_retry(project, members, balancer, environment, tmp_path):
    project.build()
    stop = tmp_path / "stop"
    variables = environment(SimpleNamespace(api=balancer.endpoint)) | {"AWS_MAX_ATTEMPTS": "1"}
    with ThreadPoolExecutor(1) as pool:
        writing = pool.submit(project.run, WRITERS[project.name].format(stream=STREAM, stop=stop), variables)
        try:
            for member in members * 3:
                _visit(member, balancer, ["PutRecord", "PutRecords"], lambda: writing.done() and writing.result())
        finally:
            stop.touch()
    found = sorted((json.loads(data)["n"], number) for number, data in stored(members[0].api))
    assert found == list(enumerate(writing.result()))


@pytest.mark.parametrize("is_paced", [True, False], ids=["paced", "unpaced"])
def kpl_moves_while_kcl_keeps_its_subscriptions(members, balancer, tmp_path, is_paced):
    KCL.build()
    KPL.build()
    lines = []
    with (
        Balancer([members[0].api], {member.api: f"https://{member.tls}" for member in members}) as tls,
        Application("kcl", balancer.endpoint, tmp_path) as kcl,
        Application("kpl", balancer.endpoint, tmp_path) as kpl,
    ):
        # A short lease could end a subscription on a busy machine.
        kcl.start(java(KCL.folder(), "-DdefaultLeases=true", "Consumer", STREAM, "kcl", "worker-1"))
        kcl.wait_for(lambda: _served(members[0], "SubscribeToShard") >= SHARDS, "the subscriptions")
        trusted = tmp_path / "nodes.crt"
        trusted.write_text("".join(Path(member.data, "tls/self-signed.crt").read_text() for member in members))
        command = java(KPL.folder(), f"-Djava.io.tmpdir={tmp_path}", "Producer", tls.endpoint, STREAM)
        producer = kpl.start(command, AWS_CA_BUNDLE=str(trusted))

        def put():
            lines.append(f"key-{len(lines)} data")
            print(lines[-1], file=producer.stdin, flush=True)

        for member in members * 3:
            _visit(member, tls, ["PutRecords"], put)
            _visit(member, balancer, ["UpdateItem"], put)
        producer.stdin.close()
        assert producer.wait(WAIT_SECONDS_MAX) == 0, kpl.log.read_text()
        kcl.wait_for_lines(lines)
    assert sorted(kcl.output.read_text().splitlines()) == sorted(lines)
    # Pacing ends a busy subscription on purpose, so only without it does a renewal show that GOAWAY has ended one.
    if not is_paced:
        assert [_served(member, "SubscribeToShard") for member in members] == [SHARDS, 0, 0]


@contextlib.contextmanager
def _put_and_tail(program, endpoint, folder):
    """Yields a function that writes records. Their two keys leave some shards idle."""
    lines = []
    with Application("rust", endpoint, folder) as application:
        options = [STREAM, "--endpoint", endpoint]
        producer = application.start([program, "put", *options, "--key-field", "k"], prints_records=False)
        application.start([program, "tail", *options, "--from", "start"])

        def put():
            more = numbered(range(len(lines), len(lines) + 100), keys=2).decode().splitlines()
            lines.extend(more)
            print(*more, sep="\n", file=producer.stdin, flush=True)

        put()
        application.wait_for_lines(lines)
        yield put
        put()
        application.wait_for_lines(lines)
    read = application.output.read_text().splitlines()
    assert sorted(read) == sorted(lines)
    assert is_in_order_per_key(read)
    assert "retrying" not in application.log.read_text()


def the_rust_client_moves_its_produce_and_follow_calls(members, balancer, tmp_path):
    with _put_and_tail(binary(), balancer.endpoint, tmp_path) as put:

        def have_moved():
            put()
            calls = {member.api: count for member in members if (count := member.metric("anabranch_grpc_calls_open"))}
            return calls == {balancer.apis[0]: 1 + SHARDS}

        for member in members * 3:
            balancer.apis = [member.api]
            wait_until(have_moved, f"all calls on node {member.id}")

        # The balancer now closes each new connection, so the calls must stay where they are.
        balancer.apis = []
        accepted = len(balancer.threads)
        wait_until(lambda: len(balancer.threads) >= accepted + 6, "attempts to reconnect")
    assert not any(member.metric("anabranch_storage_records_deduplicated_total") for member in members)


def the_released_rust_client_starts_and_keeps_calls_on_an_old_connection(members, balancer, tmp_path):
    release = programs.last_release()
    with (
        _put_and_tail(release, balancer.endpoint, tmp_path) as put,
        contextlib.closing(clients.kinesis(balancer.endpoint)) as kinesis,
    ):
        # Each move of boto3 shows that a lifetime has passed.
        for member in members * 2:
            _visit(member, balancer, ["ListShards"], lambda: (put(), kinesis.list_shards(StreamName=STREAM)))
        # This shard has `key-1`. The calls for its children start while those of the other shards are open.
        kinesis.split_shard(StreamName=STREAM, ShardToSplit="shardId-000000000000", NewStartingHashKey=str(2**125))
        kinesis.get_waiter("stream_exists").wait(StreamName=STREAM, WaiterConfig={"Delay": 1, "MaxAttempts": 120})
