"""Clients and commands behind a slow link. Each transfer completes, and crosses the link once."""

import os
import signal

import clients
import proxies
import pytest
import reading
from data_commands import SECONDS_MAX, Commands
from seaweed import BUCKET, Seaweed
from triggers import Endpoint, Triggers

MIB = 1 << 20
FAR = "far"
# Just above the minimum rate.
SLOWEST_MBIT = 0.14


@pytest.fixture
def proxy():
    if lacking := proxies.lacking():
        pytest.skip(lacking)
    with proxies.Proxy() as started:
        yield started


def _behind(proxy, url, mbit_per_second):
    address = proxy.door(FAR, url.removeprefix("http://"))
    proxy.shape(round_trip_ms=50, mbit_per_second=mbit_per_second)
    return f"http://{address}"


def _allow_large_records(client, stream):
    arn = client.describe_stream_summary(StreamName=stream)["StreamDescriptionSummary"]["StreamARN"]
    client.update_max_record_size(StreamARN=arn, MaxRecordSizeInKiB=10_240)


@pytest.mark.parametrize(("size", "mbit_per_second"), [(10 * MIB - 1, 10), (400_000, SLOWEST_MBIT)])
def an_sdk_puts_and_reads_a_record(node, proxy, stream, size, mbit_per_second):
    client = clients.kinesis(_behind(proxy, node.api, mbit_per_second))
    _allow_large_records(client, stream)
    data = os.urandom(size)
    shard = client.put_record(StreamName=stream, PartitionKey="k", Data=data)["ShardId"]
    records = client.get_records(ShardIterator=reading.iterator(client, stream, shard))["Records"]
    assert [record["Data"] == data for record in records] == [True]


@pytest.mark.parametrize(("size", "mbit_per_second"), [(10 * MIB - 2, 10), (600_000, SLOWEST_MBIT)])
def the_commands_put_and_read_a_record(node, proxy, stream, size, mbit_per_second):
    _allow_large_records(clients.kinesis(node.api), stream)
    commands = Commands(_behind(proxy, node.api, mbit_per_second))
    line = os.urandom(size // 2).hex().encode() + b"\n"
    commands.output("put", stream, "--key=k", stdin=line)
    is_equal = commands.output("tail", stream, "--from=start", "--count=1") == line
    assert is_equal
    assert proxy.received() < 1.05 * 2 * size


def a_worker_keeps_its_lease_during_a_batch_that_takes_longer(node, client, proxy, stream):
    client.put_record(StreamName=stream, PartitionKey="k", Data=os.urandom(800_000))
    commands = Commands(_behind(proxy, node.api, 0.26))
    done = commands.run("consume", stream, "--group=app", "--count=1", "--lease-time=12")
    assert (done.returncode, len(done.stdout), done.stderr) == (0, 800_001, b"")


def a_put_leaves_a_frozen_node_in_the_middle_of_an_upload(start_node):
    # Two new nodes give the stream the same uid, as those of one cluster would.
    stream = "orders"
    frozen, node = (start_node("--stream", f"{stream}:1") for _ in range(2))
    client = clients.kinesis(node.api)
    with Commands(f"{frozen.api},{node.api}") as commands:
        put = commands.start("put", stream, "--key=k")
        put.stdin.write(b"first\n")
        put.stdin.flush()
        Commands(frozen.api).records(stream, 1)
        frozen.process.send_signal(signal.SIGSTOP)
        try:
            _, errors = put.communicate(b"x" * 1_000_000, SECONDS_MAX)
        finally:
            frozen.process.send_signal(signal.SIGCONT)
        assert put.returncode == 0, errors
    assert len(reading.shard_to_tip(client, stream, reading.only_shard(client, stream))[-1]["Data"]) == 1_000_000


def the_upload_of_an_event_does_not_use_up_the_timeout_of_a_trigger(node, proxy, stream, tmp_path):
    with Endpoint() as endpoint, Triggers(node.api, stream, tmp_path) as triggers:
        endpoint.listen()
        url = _behind(proxy, f"http://127.0.0.1:{endpoint.server_port}", 1)
        triggers.put("x" * 900_000)
        worker = triggers.start(f"--url={url}", timeout=3)
        call = endpoint.next()
        call.respond()
        worker.wait(lambda: triggers.checkpoint() == call.numbers[0])
        assert proxy.received(FAR) < 1.05 * len(call.body)


# The copy is read back, so it crosses the link twice. It shares the link with the renewals of the lease.
@pytest.mark.alone
def the_mirror_copies_a_record_at_the_minimum_rate(node, own_node, proxy, stream, tmp_path):
    data = os.urandom(600_000)
    shard = clients.kinesis(node.api).put_record(StreamName=stream, PartitionKey="k", Data=data)["ShardId"]
    sides = [f"--source={node.api}", f"--target={_behind(proxy, own_node.api, SLOWEST_MBIT)}"]
    commands = Commands(node.api, AWS_ACCESS_KEY_ID=clients.ACCESS_KEY, AWS_SECRET_ACCESS_KEY=clients.SECRET_KEY)
    commands.output("mirror", "run", stream, *sides, f"--state={tmp_path / 'state'}", "--exit-when-caught-up")
    copies = reading.shard_to_tip(clients.kinesis(own_node.api), stream, shard)
    assert [record["Data"] == data for record in copies] == [True]
    assert proxy.received(FAR) < 1.1 * len(data) * 4 / 3


def a_backup_uploads_one_object_for_more_than_two_minutes(start_node, proxy, tmp_path):
    api = start_node("--stream", "large:1").api
    size = 9 * MIB
    _allow_large_records(clients.kinesis(api), "large")
    clients.kinesis(api).put_record(StreamName="large", PartitionKey="k", Data=os.urandom(size))
    with Seaweed(tmp_path / "seaweed") as store:
        variables = store.variables() | {"ANABRANCH_S3_ENDPOINT": _behind(proxy, store.endpoint, 0.56)}
        with Commands(api, **variables) as commands:
            backup = commands.start("backup", "create", f"s3://{BUCKET}/slow")
            _, errors = backup.communicate(timeout=3 * SECONDS_MAX)
            assert backup.returncode == 0, errors
            assert size < proxy.received(FAR) < 1.05 * size
            proxy.heal()
            commands.output("backup", "verify", f"s3://{BUCKET}/slow")
