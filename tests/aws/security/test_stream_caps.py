"""The cap on a stream's stored bytes."""

import contextlib
import os
import subprocess
import uuid
from concurrent.futures import ThreadPoolExecutor, wait

import agreement
import clients
import disks
import grpc
import pytest
import reading
import servers
import splitting
import upgrading
from botocore.exceptions import ClientError
from channels.archive import shift_signatures
from clocks import confirm_clock, shifted_clock
from cluster import Cluster, free_address, wait_until
from data_commands import Commands
from deployment.test_roles import Fleet
from iam_roles import ADMIN, ALICE, BOB, allow, connect, outcome, toml
from policy_users import STREAM, users_with
from teams import Server

MIB = 1 << 20
# Of any cap up to 25 MiB.
ALLOWANCE = 256 << 10
RECORD_BYTES = 10_000
PUT_BYTES = 10 * RECORD_BYTES
CAUSE = "has reached its cap"


def _put(client, stream, key=None, count=10):
    """Returns the stored bytes, and whether the stream is at its cap."""
    records = [{"PartitionKey": key or os.urandom(4).hex(), "Data": os.urandom(RECORD_BYTES)} for _ in range(count)]
    try:
        response = client.put_records(StreamName=stream, Records=records)
    except ClientError as error:
        if error.response["ResponseMetadata"]["HTTPStatusCode"] < 500 and "than it can replicate" not in str(error):
            raise
        return 0, False
    is_capped = CAUSE in response["Records"][0].get("ErrorMessage", "")
    return (count - response["FailedRecordCount"]) * RECORD_BYTES, is_capped


def _fill(client, stream, key=None):
    total = 0
    for _ in range(300):
        stored, is_capped = _put(client, stream, key)
        total += stored
        if is_capped:
            return total
    pytest.fail(f"{stream} accepted {total} bytes")


def _read_bytes(client, stream):
    return sum(len(record["Data"]) for shard in reading.stream_to_tip(client, stream).values() for record in shard)


def the_default_cap_throttles_every_api_and_only_its_own_setting_lifts_it(tmp_path):
    with Server(tmp_path, {}, quotas_stream_stored_bytes=str(MIB)) as server:
        run = Commands(server.api, AWS_ACCESS_KEY_ID="admin", AWS_SECRET_ACCESS_KEY="admin")
        client = server.kinesis()
        assert MIB <= _fill(client, server.create("full")) <= MIB + PUT_BYTES
        assert _put(client, server.create("other")) == (PUT_BYTES, False)
        for command, *arguments in [("limits", "--off"), ("scale", "--shards", 2), ("retention", "48h")]:
            run.output("stream", command, "full", *arguments)
        with pytest.raises(ClientError, match=f"ProvisionedThroughputExceededException.*{CAUSE} of {MIB} "):
            client.put_record(StreamName="full", PartitionKey="k", Data=b"x")
        entry = {"partition_key": "k", "data": b"x"}
        error = server.grpc("PutRecord", ADMIN, stream={"name": "full"}, entry=entry).exception()
        assert error.code() == grpc.StatusCode.RESOURCE_EXHAUSTED and CAUSE in error.details()
        assert b"the default cap of 1.0MiB: puts are throttled" in run.output("stream", "describe", "full")
        assert b'cap_used_ratio{stream="full"} 1.0' in clients.send(server.api, "GET", None, {}, "/metrics").body

        run.output("stream", "limits", "full", "--stored-bytes", "off")
        assert _put(client, "full") == (PUT_BYTES, False)
        run.output("stream", "limits", "full", "--stored-bytes", "default")
        assert _put(client, "full") == (0, True)


def a_retry_of_the_put_that_filled_a_stream_gets_its_result(start_node):
    node = start_node("--stream", "full:1")
    Commands(node.api).output("stream", "limits", "full", "--stored-bytes", "64KiB")
    invocation = str(uuid.uuid4())
    client = clients.kinesis(node.api)
    client.meta.events.register(
        "before-send", lambda request, **_: request.headers.update({"amz-sdk-invocation-id": invocation})
    )
    record = {"StreamName": "full", "PartitionKey": "k", "Data": bytes(PUT_BYTES)}
    stored = client.put_record(**record)["SequenceNumber"]
    assert outcome(clients.kinesis(node.api).put_record, **record) == "ProvisionedThroughputExceededException"
    assert client.put_record(**record)["SequenceNumber"] == stored


def produce_and_an_import_wait_at_the_cap_and_finish_once_it_is_raised(start_node, tmp_path):
    node = start_node("--no-limits", "--stream", "produced:1", "--stream", "imported:1")
    lines = b"".join(b"%09999d\n" % number for number in range(3000))
    (tmp_path / "lines").write_bytes(lines)
    with Commands(node.api) as run:

        def check(stream, *command):
            def stored():
                return run.json("stream", "limits", stream)["storage"]["stored_bytes"]

            run.output("stream", "limits", stream, "--stored-bytes", "1MiB")
            writer = run.start(*command)
            wait_until(lambda: stored() >= MIB, "the cap")
            with pytest.raises(subprocess.TimeoutExpired):
                writer.wait(2)
            # One call is in flight, with at most 10 MiB.
            assert stored() < 11 * MIB
            run.output("stream", "limits", stream, "--stored-bytes", "1GiB")
            assert writer.wait(clients.CALL_SECONDS_MAX) == 0, writer.stderr.read()
            assert run.output("tail", stream, "--exit-at-end") == lines

        check("produced", "put", "produced", "--key", "k", tmp_path / "lines")
        run.output("export", "produced", tmp_path / "export", "--source", node.api)
        target = ["--target", node.api, "--target-stream", "imported", "--state", tmp_path / "state"]
        check("imported", "import", tmp_path / "export", *target)


def puts_resume_after_a_trim_and_after_expiry(start_node, tmp_path, monkeypatch):
    node = start_node("--no-limits", "--stream", "full:2", "--stream", "daily:2", "--groups", "1")
    run = Commands(node.api)
    client = clients.kinesis(node.api)
    run.output("stream", "limits", "full", "--stored-bytes", "1MiB")
    run.output("stream", "retention", "full", "1h")
    _fill(client, "full")
    run.output("stream", "trim", "full", "--before", "0s", "--yes", "--no-wait")
    assert wait_until(lambda: _fill(client, "full"), "puts after the trim") >= MIB
    _put(client, "daily")

    node.stop()
    node.environment = shifted_clock(tmp_path, 1.1)
    shift_signatures(monkeypatch, 1.1)
    confirm_clock(node.restart().api, node.environment)
    client = clients.kinesis(node.api)
    assert wait_until(lambda: _fill(client, "full"), "puts after the expiry") == _read_bytes(client, "full") >= MIB
    assert _read_bytes(client, "daily") == PUT_BYTES


def the_bound_holds_across_skew_reshards_splits_failovers_and_restarts(make_cluster):
    cluster = make_cluster(groups=2)
    members = upgrading.configure(cluster, 3)
    servers.start(cluster, members)
    cluster.wait_settled()
    run = upgrading.operator(members[0])
    run.output("stream", "create", "full", "--shards", 4)

    def check(cap_mib, key=None):
        writers = [clients.kinesis(api, attempts=5) for api in cluster.apis()]
        with ThreadPoolExecutor(3) as pool:
            list(pool.map(lambda client: _fill(client, "full", key), writers))
        assert 0.99 * cap_mib * MIB <= _read_bytes(writers[0], "full") <= cap_mib * MIB + 3 * (ALLOWANCE + PUT_BYTES)

    def raise_cap(mib):
        run.output("stream", "limits", "full", "--stored-bytes", f"{mib}MiB")

    def busiest_group():
        return splitting.groups_of(members[0].api, "full").most_common()[0][0]

    raise_cap(3)
    check(3, key="hot")
    run.output("stream", "scale", "full", "--shards", 8)
    raise_cap(8)
    check(8)
    splitting.split(members[0].api, busiest_group())
    cluster.groups += 1
    raise_cap(10)
    check(10)
    raise_cap(12)
    cluster.leader(busiest_group()).kill()
    check(12)
    cluster.kill_all()
    cluster.start_all()
    check(12)


def the_cap_holds_while_the_catalog_has_no_leader(tmp_path):
    cluster = Cluster(tmp_path)
    try:
        fleet = Fleet(cluster, {"catalog": "metadata", "data": "storage,gateway"})
        fleet.wait_ready()
        wait_until(lambda: fleet.voters("data") == [{"catalog"}, {"data"}, {"data"}], lambda: fleet.voters("data"))
        run = upgrading.operator(fleet.nodes["data"])
        run.output("stream", "create", "full", "--shards", 4)
        run.output("stream", "limits", "full", "--off", "--stored-bytes", "1MiB")
        fleet.nodes["catalog"].kill()
        assert MIB <= _fill(clients.kinesis(fleet.nodes["data"].api), "full") <= MIB + PUT_BYTES
    finally:
        cluster.end()


def on_small_disks_one_team_writes_without_end_and_another_sees_no_error(tmp_path):
    if lacking := disks.lacking(tmp_path):
        pytest.skip(lacking)
    # The empty log and the reserve for flushes take 460 MiB. The records must also fit once they are flushed.
    disk_mib, cap = 576, 25 * MIB
    cluster = Cluster(tmp_path / "cluster", groups=2)
    users = tmp_path / "users.toml"
    users.write_text(toml(users_with(**{team: [allow("*", Resource=STREAM + team)] for team in ("alice", "bob")})))
    with contextlib.ExitStack() as stack:
        own = {node: stack.enter_context(disks.Disk(tmp_path / f"disk-{node}", disk_mib)) for node in (1, 2, 3)}
        stack.callback(cluster.end)
        prefix = ["env", f"ANABRANCH_SERVER_USERS_FILE={users}", f"ANABRANCH_SERVER_QUOTAS_STREAM_STORED_BYTES={cap}"]
        addresses = {
            node: (free_address(), free_address(), [*prefix, f"ANABRANCH_SERVER_DATA_DIR={disk.data}"])
            for node, disk in own.items()
        }
        servers.start(cluster, list(servers.of_one_list(cluster, addresses).values()))
        cluster.wait_settled()
        greedy = [connect(api, "kinesis", ALICE) for api in cluster.apis()]
        quiet = connect(cluster.apis()[0], "kinesis", BOB)
        greedy[0].create_stream(StreamName="alice", ShardCount=4)
        quiet.create_stream(StreamName="bob", ShardCount=4)

        def flood(client):
            """Together, the three offer more than a disk holds."""
            return [_put(client, "alice", count=100) for _ in range(disk_mib * 2 // 5)]

        written = []
        with ThreadPoolExecutor(3) as pool:
            floods = [pool.submit(flood, client) for client in greedy]
            while wait(floods, timeout=0.02).not_done:
                written.append(str(len(written)).encode())
                quiet.put_record(StreamName="bob", PartitionKey=str(len(written)), Data=written[-1])
        assert [each.result()[-1] for each in floods] == [(0, True)] * 3
        assert 0.99 * cap <= _read_bytes(greedy[0], "alice") <= cap + 3 * (ALLOWANCE + 100 * RECORD_BYTES)
        read = [record["Data"] for shard in reading.stream_to_tip(quiet, "bob").values() for record in shard]
        assert sorted(read, key=int) == written != []
        assert all(disk.available_bytes() > disk_mib * MIB / 4 for disk in own.values())
        agreement.verify(cluster)
