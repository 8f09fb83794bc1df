"""`anabranch stream trim`: the records leave all files, and readers report the gap."""

import json
import os
import pty
import re
import shutil
import subprocess
from contextlib import ExitStack, suppress

import clients
import disks
import grpc
import mirroring
import pytest
import reading
from channels import archive
from cluster import Cluster, page, wait_until
from data_commands import SECONDS_MAX, Commands, numbered
from iam_roles import ADMIN, allow
from node import Node, binary
from places import PROXY, places
from policy_users import users_with
from queue_client import Queue, numbers
from splitting import groups_of, split
from teams import Server
from triggers import Endpoint, Triggers


def _put(api, stream, count=40, **more):
    """One call, so that each shard's records share a chunk. Returns the sequence number of each payload."""
    payloads = [os.urandom(300) for _ in range(count)]
    records = [{"PartitionKey": str(key), "Data": data, **more} for key, data in enumerate(payloads)]
    response = clients.kinesis(api, attempts=10).put_records(StreamName=stream, Records=records)
    return {data: result["SequenceNumber"] for data, result in zip(payloads, response["Records"], strict=True)}


def _read(api, *streams):
    client = clients.kinesis(api, attempts=10)
    shards = [shard for stream in streams for shard in reading.stream_to_tip(client, stream).values()]
    return {record["Data"]: record["SequenceNumber"] for shard in shards for record in shard}


def _written(path):
    """A file without its runs of zeros, which are most of the log."""
    zeros = bytes(4096)
    with path.open("rb", buffering=1 << 20) as file:
        return b"".join(block.rstrip(b"\0") for block in iter(lambda: file.read(len(zeros)), b"") if block != zeros)


def _found(directory, payloads, pattern="*"):
    """The payloads of which some file has a part. Compression leaves random bytes as they are."""
    while True:
        # A file that has vanished may have moved to where the search has already been.
        with suppress(FileNotFoundError):
            content = b"".join(_written(path) for path in directory.rglob(pattern) if not path.is_dir())
            return {data for data in payloads if data[50:66] in content or data[200:216] in content}


def _trim(api, stream, *options, number=None):
    point = ["--before-sequence-number", number] if number else ["--before", "now"]
    return Commands(api).output("stream", "trim", stream, *point, "--yes", *options).decode()


def trimmed_records_leave_the_files_of_a_split_group_those_set_aside_and_a_node_that_returns(start_cluster):
    cluster = start_cluster("--no-limits", "--stream=orders:12", "--stream=other:12")
    cluster.splits_groups = True
    first, second, third = cluster.nodes.values()
    api = first.api
    trimmed = _put(api, "orders")
    kept = _put(api, "other", 120)
    child = split(api, groups_of(api, "orders").most_common(1)[0][0])
    assert _found(first.data / f"groups/{child:05}", trimmed, "*.sst")
    trimmed |= _put(api, "orders")
    for node in cluster.nodes.values():
        wait_until(lambda node=node: _found(node.data, trimmed) == set(trimmed), "the records on each node")
    segment = next(second.data.glob("log/segment-*"))
    (second.data / "restored-9/log").mkdir(parents=True)
    shutil.copy(segment, second.data / "restored-9/log")
    shutil.copy(segment, second.data / "log/quarantined-0000000000000000.log")
    assert _found(second.data / "restored-9", trimmed)
    third.stop()
    trimmed |= _put(api, "orders")

    assert re.search(r"node 3 .*is down.*\nerased from all running nodes", _trim(api, "orders"))
    assert not _found(first.data, trimmed) and not _found(second.data, trimmed)
    assert _found(third.data, trimmed)
    kept |= _put(api, "orders")
    third.start()
    wait_until(lambda: not _found(third.data, trimmed), "the erasure on the node that has returned")
    Commands(api).output("stream", "retention", "orders", "48h")
    for node in cluster.nodes.values():
        assert _read(node.api, "orders", "other") == kept
        assert not _found(node.data, trimmed)
        wait_until(lambda node=node: _found(node.data, kept) == set(kept), "the other records on each node")


def a_trim_within_one_put_is_finished_after_a_crash(start_node):
    node = start_node("--no-limits", "--stream=orders:1")
    records = list(_put(node.api, "orders").items())
    for cut in (10, 25):
        _trim(node.api, "orders", "--no-wait", number=records[cut][1])
        assert _read(node.api, "orders") == dict(records[cut:])
        node.kill()
        node.restart()
        assert _read(node.api, "orders") == dict(records[cut:])
        wait_until(lambda cut=cut: _found(node.data_dir, dict(records)) == set(dict(records[cut:])), "the erasure")
    assert "trimmed 0 shards" in _trim(node.api, "orders", number=records[3][1])
    assert _read(node.api, "orders") == dict(records[25:])


def a_trim_by_time_keeps_the_records_of_that_time_and_covers_closed_shards(start_node):
    api = start_node("--no-limits", "--stream=orders:1").api
    run = Commands(api)
    _put(api, "orders")
    run.output("stream", "split", "orders", 0)
    _put(api, "orders")
    run.output("stream", "describe", "orders")
    kept = _put(api, "orders")
    shards = reading.stream_to_tip(clients.kinesis(api), "orders").values()
    time = min(one["ApproximateArrivalTimestamp"] for shard in shards for one in shard if one["Data"] in kept)
    assert b"trimmed 3 shards" in run.output("stream", "trim", "orders", "--before", time.isoformat(), "--yes")
    assert _read(api, "orders") == kept


def a_directory_that_may_hold_the_only_copy_of_other_records_is_named_and_kept(start_node):
    node = start_node("--stream=orders:1", "--stream=other:1")
    records = _put(node.api, "orders") | _put(node.api, "other")
    node.stop()
    aside = node.data_dir / "restored-9"
    shutil.copytree(node.data_dir / "groups", aside / "groups")
    error = Commands(node.restart().api).error("stream", "trim", "orders", "--before", "now", "--yes")
    assert "node 1" in error and f"delete {aside}" in error
    assert _found(aside, records) == set(records)
    shutil.rmtree(aside)
    later = _put(node.api, "orders")
    advice = re.search(r"Then run `anabranch (.*?)`", error)[1]
    assert b"erased from all nodes" in Commands(node.api).output(*advice.split(), "--yes")
    assert _read(node.api, "orders") == later


def only_the_number_of_a_record_trims_its_shard(start_node):
    streams = [f"s{n}" for n in range(6)]
    api = start_node("--no-limits", *(f"--stream={stream}:1" for stream in streams)).api
    by_start = {}
    for stream in streams:
        [shard] = clients.kinesis(api).list_shards(StreamName=stream)["Shards"]
        by_start.setdefault(shard["SequenceNumberRange"]["StartingSequenceNumber"], []).append(stream)
    own, other, *_ = max(by_start.values(), key=len)
    records = _put(api, own)
    foreign = [max(_put(api, other, 50).values()) for _ in range(5)]
    last = max(records.values())
    a_second_later = int(last) + (1 << 36)
    for number in (*foreign, a_second_later):
        error = Commands(api).error("stream", "trim", own, "--before-sequence-number", number, "--yes")
        assert f"{own} has no record with that number" in error
    assert _read(api, own) == records
    _trim(api, own, "--no-wait", number=last)
    assert list(_read(api, own).values()) == [last]


@pytest.mark.parametrize("groups", [1, 2])
def a_node_catches_up_by_one_snapshot_during_constant_trims(tmp_path, groups):
    with places(tmp_path / "places", 3, [PROXY]) as (sites, lacking), ExitStack() as stack:
        if lacking:
            pytest.skip(lacking[PROXY])
        cluster = Cluster(tmp_path / "cluster", groups=groups)
        stack.callback(cluster.end)
        first, second, third = cluster.start_at(sites, "large:1", "--no-limits").nodes.values()
        api = first.api
        archive.create_stream(api, "orders")
        third.stop()
        for _ in range(60):
            clients.kinesis(api, attempts=10).put_record(StreamName="large", PartitionKey="k", Data=os.urandom(100_000))
        trimmed = _put(api, "orders", 1)
        _trim(api, "orders")
        sites[2].proxy.shape(receiver=sites[2].name, round_trip_ms=40, mbit_per_second=3)
        third.launch()

        def is_ready_after_a_trim():
            _put(api, "large", 1)
            trimmed.update(_put(api, "orders", 1))
            _trim(api, "orders", "--no-wait")
            return page(third.api, "/health/ready") is not None

        wait_until(is_ready_after_a_trim, "the readiness of the node that has returned")
        assert "erased from all nodes" in _trim(api, "orders")
        sent = sum(node.metric("anabranch_consensus_snapshot_sent_bytes_total") for node in (first, second))
        assert 6_000_000 < sent < 7_000_000
        assert not any(_found(node.data, trimmed) for node in cluster.running())


def a_full_disk_needs_only_the_space_that_the_error_names(tmp_path):
    if lacking := disks.lacking(tmp_path):
        pytest.skip(lacking)
    with disks.Disk(tmp_path / "disk", 800) as disk, ExitStack() as stack:
        node = Node(disk.data, "--no-limits", "--groups=1", "--stream=orders:1", "--stream=other:1")
        node.start()
        stack.callback(node.stop)
        client = clients.kinesis(node.api)
        for stream in ["other"] * 5 + ["orders"] * 80:
            client.put_record(StreamName=stream, PartitionKey="k", Data=os.urandom(1_000_000))

        def leave_free(mib):
            disk.filler.touch()
            size = disk.filler.stat().st_size + shutil.disk_usage(disk.folder).free - mib * disks.MIB
            with disk.filler.open("r+b") as filler:
                filler.truncate(size)
                os.posix_fallocate(filler.fileno(), 0, size)

        # This shrinks the log, which would otherwise free space later.
        leave_free(120)
        run = Commands(node.api)
        run.output("stream", "trim", "orders", "--before=1h", "--yes")
        leave_free(10)
        error = run.error("stream", "trim", "orders", "--before=now", "--yes")
        needed_mib = int(re.search(r"needs (\d+) MiB of free space", error)[1])
        assert 10 < needed_mib < 25
        # The node's own files grow a little meanwhile.
        leave_free(needed_mib + 1)
        assert "erased from all nodes" in _trim(node.api, "orders")
        assert len(_read(node.api, "orders", "other")) == 5


def a_trim_needs_a_confirmation_and_a_position_of_its_stream(start_node):
    api = start_node("--no-limits", "--stream=orders:1", "--stream=other:2").api
    run = Commands(api)
    records = _put(api, "orders")
    assert "--yes" in run.error("stream", "trim", "orders", "--before", "now")
    assert "in the future" in run.error("stream", "trim", "orders", "--before", "2200-01-01T00:00Z", "--yes")
    for time, cause in {"0": b"is ambiguous", "1M": b"minutes or months", "1h 30M": b"minutes or months"}.items():
        done = run.run("stream", "trim", "orders", "--before", time, "--yes")
        assert done.returncode == 2 and cause in done.stderr
    foreign = clients.kinesis(api).list_shards(StreamName="other")["Shards"][1]["SequenceNumberRange"]
    point = ["--before-sequence-number", foreign["StartingSequenceNumber"]]
    assert "no shard of orders" in run.error("stream", "trim", "orders", *point, "--yes")
    keyboard, terminal = pty.openpty()
    for typed, left in [(b"\n", records), (b"yes\n", {})]:
        os.write(keyboard, typed)
        command = [binary(), "stream", "trim", "orders", "--before", "now", "--no-wait"]
        subprocess.run(command, stdin=terminal, env=run.environment, timeout=SECONDS_MAX, check=not left)
        assert _read(api, "orders") == left
    os.close(keyboard)
    os.close(terminal)


def a_trim_needs_both_rights_and_is_audited(tmp_path):
    trim, delete = (allow([f"kinesis:{action}"], Resource="*") for action in ("TrimStream", "DeleteStream"))
    users = users_with(trimmer=[trim], deleter=[delete], both=[trim, delete])
    with Server(tmp_path, users, telemetry_log_format="json") as server:
        server.create("orders")
        for user in ("trimmer", "deleter", "both"):
            run = Commands(server.api, AWS_ACCESS_KEY_ID=user, AWS_SECRET_ACCESS_KEY=user)
            (run.output if user == "both" else run.error)("stream", "trim", "orders", "--before=2020-01-01", "--yes")
        for fields in ({}, {"time": {"seconds": 2**33}}, {"sequence_number": "x"}):
            call = server.grpc("TrimStream", ADMIN, stream={"name": "orders"}, **fields)
            assert call.code() == grpc.StatusCode.INVALID_ARGUMENT
    assert {(line["caller"], line["action"], line.get("detail"), line["outcome"]) for line in server.audit()} >= {
        ("trimmer", "kinesis:DeleteStream", None, "denied"),
        ("deleter", "kinesis:TrimStream", None, "denied"),
        ("both", "kinesis:TrimStream", "before 2020-01-01T00:00:00.000Z", "succeeded"),
    }


def consumers_report_a_gap_only_if_they_have_missed_records(start_node, tmp_path):
    api = start_node("--no-limits", "--stream=orders:1").api
    run = Commands(api)
    run.output("put", "orders", "--key=k", stdin=b"read\nunread")
    read, unread = (record["sequence_number"] for record in run.records("orders", 2))
    for group, count in {"app": 1, "behind": 1, "current": 2}.items():
        run.output("consume", "orders", "--group", group, "--count", count)
    _trim(api, "orders", "--no-wait")
    run.output("put", "orders", "--key=k", stdin=b"fresh")
    for words, has_gap in {
        "consume --group=behind": True,
        "consume --group=current": False,
        "consume --group=new": False,
        f"tail --after={read}": True,
        f"tail --after={unread}": False,
    }.items():
        done = run.run(*words.split(), "orders", "--count=1")
        assert (done.stdout, b"trimmed unread" in done.stderr) == (b"fresh\n", has_gap), (words, done.stderr)
    with Endpoint() as endpoint, Triggers(api, "orders", tmp_path) as triggers:
        worker = triggers.start(endpoint.option)
        assert endpoint.next().respond() == ["fresh"]
        [document] = map(json.loads, worker.stdout.read_text().splitlines()[1:])
        assert document["KinesisBatchInfo"]["afterSequenceNumber"] == read


def a_consumer_reports_the_trimmed_rest_of_an_aggregate(start_node):
    api = start_node("--no-limits", "--stream=orders:1").api
    run = Commands(api)
    run.output("put", "orders", "--key=k", "--aggregate", stdin=b"part\n" * 50)
    for count in (49, 50):
        run.output("consume", "orders", f"--group=read-{count}", "--count", count)
    _trim(api, "orders", "--no-wait")
    run.output("put", "orders", "--key=k", stdin=b"fresh")
    for count in (49, 50):
        done = run.run("consume", "orders", f"--group=read-{count}", "--count=1")
        assert (done.stdout, b"trimmed unread" in done.stderr) == (b"fresh\n", count == 49), done.stderr


def a_queue_drops_and_counts_its_trimmed_records_and_dead_letters(start_node):
    queue = Queue(start_node().api, shards=1).create(receives=1)
    stored = queue.put(range(10))
    queue.hide(queue.take(3)[:1], 0)
    assert queue.counts() == (7, 2, 1)
    _trim(queue.api, "jobs", "--no-wait", number=stored[8]["SequenceNumber"])
    assert numbers(queue.take(2)) == [8, 9]
    assert queue.counts() == (0, 2, 0)
    metrics = ("ExpiredQueueRecords", "ExpiredDeadLetterQueueRecords")
    wait_until(lambda: list(map(queue.metric, metrics)) == [7, 1], "the counts")


def a_channel_reports_the_gap_and_uploads_no_trimmed_record(start_node):
    with archive.Store() as store:
        store.denied = "orders"
        api = start_node(environment=store.variables).api
        archive.create_stream(api, "orders")
        arn = archive.create_channel(api, "orders")
        Commands(api).output("put", "orders", "--key=k", stdin=numbered([0]))
        archive.wait_for_delivery(api, arn, lambda own: own.failure)
        _trim(api, "orders")
        Commands(api).output("put", "orders", "--key=k", stdin=numbered([1]))
        store.denied = None
        assert archive.wait_for_delivery(api, arn, lambda own: own.delivered_records).expired_records == 1
        assert store.numbers("orders") == [1]


@pytest.mark.parametrize("options", [(), ("--fan-out=copy",)])
def a_mirror_stops_at_a_gap_until_it_is_accepted(start_node, tmp_path, options):
    stream = mirroring.STREAM
    source = start_node("--no-limits", f"--stream={stream}:1").api
    target = start_node("--no-limits").api
    mirror = mirroring.Mirror(source, target, tmp_path)
    _put(source, stream)
    copied = {}
    # Neither a new copy nor one that has caught up misses anything.
    for _ in range(2):
        _trim(source, stream, "--no-wait")
        copied |= _put(source, stream)
        mirror.catch_up(*options)
    _put(source, stream)
    _trim(source, stream, "--no-wait")
    copied |= _put(source, stream)
    assert "were trimmed unread" in mirror.failure(*options)
    mirror.catch_up("--skip-expired", *options)
    assert _read(target, stream).keys() == copied.keys()


@pytest.mark.parametrize("cut", [10, 50])
@pytest.mark.parametrize("how", ["create", "salvage"])
def a_later_backup_continues_an_earlier_one_and_restores_no_trimmed_record(start_node, tmp_path, how, cut):
    node = start_node("--no-limits", "--stream=orders:1")
    run = Commands(node.api)
    location = tmp_path / "backups"
    records = list(_put(node.api, "orders").items())
    run.output("backup", "create", location)
    records += _put(node.api, "orders").items()
    _trim(node.api, "orders", "--no-wait", number=records[cut][1])
    if how == "salvage":
        node.kill()
    done = run.run("backup", how, location, *(["--data-dir", node.data_dir] if how == "salvage" else []))
    assert done.returncode == 0 and b"differs" not in done.stderr + done.stdout, done
    assert not _found(location, dict(records[40:cut]))
    run.output("backup", "verify", location)
    api = start_node("--no-limits").api
    Commands(api).output("backup", "restore", location)
    later = _put(api, "orders")
    _trim(api, "orders", number=records[cut][1])
    assert _read(api, "orders") == dict(records[cut:]) | later


def a_continuous_backup_follows_a_trim(start_node, tmp_path):
    api = start_node("--no-limits", "--stream=orders:2").api
    location = tmp_path / "backups"
    _put(api, "orders")
    with Commands(api) as run:
        series = run.start("backup", "create", location, "--every", "5s")
        backups = (line for line in series.stdout if line.startswith(b"created backup"))
        next(backups)
        _trim(api, "orders", "--no-wait")
        kept = _put(api, "orders")
        while _found(location, kept) != set(kept):
            next(backups)
        next(backups)
        series.terminate()
        assert series.wait(SECONDS_MAX) == 0
    restored = start_node("--no-limits").api
    Commands(restored).output("backup", "restore", location)
    assert _read(restored, "orders") == kept


def an_erasure_outlasts_the_loss_of_a_leader_and_a_split_that_follow_the_trim(start_cluster):
    cluster = start_cluster("--no-limits", "--stream=orders:12", "--stream=other:12")
    cluster.splits_groups = True
    group = min(cluster.shard_groups("orders").items())[1]
    leader = cluster.leader(group)
    api = next(node.api for node in cluster.running() if node is not leader)
    records = list(_put(api, "orders", ExplicitHashKey="0").items())
    kept = _put(api, "other") | dict(records[20:])
    # The idle coordination group must give up its part of the log too.
    Commands(api).output("consume", "other", "--group=app", "--count=1")
    _trim(api, "orders", "--no-wait", number=records[20][1])
    leader.kill()
    assert _read(api, "orders", "other") == kept
    leader.start()
    cluster.wait_settled()
    split(api, group)
    for node in cluster.running():
        wait_until(lambda node=node: not _found(node.data, dict(records[:20])), "the erasure")
        assert _read(node.api, "orders", "other") == kept
