"""`anabranch bench` reports what has happened to its records, and leaves nothing behind."""

import base64
import contextlib
import itertools
import json
import os
import signal
import socket
import threading

import clients
import disks
import pytest
import servers
from authorities import Authority
from cluster import free_address
from data_commands import SECONDS_MAX, Commands
from iam_roles import toml
from kinesis_proxy import Proxy
from places import Place
from policy_users import STREAM, users_with

APIS = ["grpc", "aws"]
VIOLATIONS = ["lost", "repeated", "reordered", "corrupt"]
PROBLEMS = [*VIOLATIONS, "failed", "unconfirmed", "undelivered"]
# One shard has 16 keys at this rate, so a run has several records of each.
SHORT = ["--rate=50", "--shards=1", "--duration=2s"]
STORED = {"SequenceNumber": "1", "ShardId": "shardId-000000000000"}
VICTIM = 20


class _PutProxy(Proxy):
    """Only the connections of the writer reach the hooks. Those of gRPC and of subscriptions pass unchanged."""

    def finish_request(self, request, client_address):
        if b".PutRecords" in request.recv(4096, socket.MSG_PEEK):
            super().finish_request(request, client_address)
            return
        host, port = self.upstream.split(":")
        with socket.create_connection((host, int(port))) as upstream:
            threading.Thread(target=_copy, args=[request, upstream], daemon=True).start()
            _copy(upstream, request)


def _copy(source, target):
    with contextlib.suppress(OSError):
        while data := source.recv(65_536):
            target.sendall(data)
        target.shutdown(socket.SHUT_WR)


def _number(record):
    return int(base64.b64decode(record["Data"])[:16], 16)


def _replacing(stored_for, result=STORED):
    """A hook that stores `stored_for(record)` instead of each record. The victim gets `result`."""

    def put(request, forward):
        if stored := [each for record in request["Records"] for each in stored_for(record)]:
            assert not forward(request | {"Records": stored})["FailedRecordCount"]
        return {"Records": [result if _number(record) == VICTIM else STORED for record in request["Records"]]}

    return put


def _planted(violation):
    held = []

    def stored_for(record):
        if held and record["PartitionKey"] == held[0]["PartitionKey"]:
            return [record, held.pop()]
        if _number(record) != VICTIM:
            return [record]
        if violation == "reordered":
            held.append(record)
        other = record | {"Data": base64.b64encode(base64.b64decode(record["Data"])[:-1] + b"x").decode()}
        return {"repeated": [record, record], "corrupt": [record, other]}.get(violation, [])

    return stored_for


def _problems(report):
    return {name: report[name] for name in PROBLEMS if report[name]}


def _through(node, hook):
    with _PutProxy(node.api) as proxy:
        proxy.hooks["PutRecords"] = hook
        done = Commands(proxy.api).run("bench", "--api=aws", *SHORT, "--output=json")
    return done.returncode, json.loads(done.stdout), done.stderr.decode()


def _wait_for_records(bench):
    """Returns the stream's name once a second of the run has had deliveries."""
    stream = bench.stderr.readline().decode().partition(":")[0]
    for line in bench.stderr:
        cells = line.split()
        if cells[0].isdigit() and int(cells[2]):
            return stream
    raise AssertionError("no record was delivered")


def _finish(bench):
    output, errors = bench.communicate(timeout=SECONDS_MAX)
    assert output, errors
    return json.loads(output)


@pytest.mark.parametrize("api", APIS)
def a_run_delivers_every_record_and_deletes_only_its_own_stream(start_node, api):
    commands = Commands(start_node("--stream", "bench-0000000000000000:1").api)
    lines = commands.output("bench", "--api", api, "--rate=100", "--duration=2s", "--size=2KiB").decode().splitlines()

    assert lines[0].split()[:3] == ["second", "puts/s", "reads/s"]
    assert lines[1].split()[0].isdigit()
    facts = {line[:16].strip(): line[18:] for line in lines[lines.index("") + 1 :]}
    count = int(facts["reads"].removesuffix(" delivered"))
    assert 0 < count <= 200
    assert facts["puts"] == f"{count} acknowledged, 0 failed, 0 unconfirmed"
    assert facts["violations"] == "0 lost, 0 repeated, 0 reordered"
    assert [stream["name"] for stream in commands.json("stream", "ls")["streams"]] == ["bench-0000000000000000"]


@pytest.mark.parametrize("violation", VIOLATIONS)
def a_planted_violation_is_reported_and_fails_the_run(node, violation):
    exit_code, report, errors = _through(node, _replacing(_planted(violation)))
    assert (exit_code, _problems(report)) == (3, {violation: 1})
    assert f"1 {violation}" in errors


def records_that_vanish_after_their_delivery_are_lost(node):
    with Commands(node.api) as commands:
        bench = commands.start("bench", "--shards=1", "--duration=4s", "--output=json")
        stream = _wait_for_records(bench)
        *trimmed, kept = commands.records(stream, 11)
        commands.output("stream", "trim", stream, "--before-sequence-number", kept["sequence_number"], "--yes")
        report = _finish(bench)
    assert (bench.returncode, _problems(report)) == (3, {"lost": sum(record["data"] != "probe" for record in trimmed)})


def a_closed_terminal_deletes_the_stream(own_node):
    with Commands(own_node.api) as commands:
        # Under nohup, the command would inherit that the signal is ignored.
        previous = signal.signal(signal.SIGHUP, signal.SIG_DFL)
        try:
            bench = commands.start("bench", "--duration=1h", "--output=json")
        finally:
            signal.signal(signal.SIGHUP, previous)
        _wait_for_records(bench)
        bench.send_signal(signal.SIGHUP)
        assert (bench.wait(SECONDS_MAX), commands.json("stream", "ls")["streams"]) == (130, [])


@pytest.mark.slow
def a_command_that_cannot_be_repeated_skips_a_frozen_first_node(node, own_node, new_name):
    commands = Commands(f"{own_node.api},{node.api}")
    own_node.process.send_signal(signal.SIGSTOP)
    try:
        commands.output("stream", "create", new_name())
        assert commands.json("bench", *SHORT)["delivered"]
    finally:
        own_node.process.send_signal(signal.SIGCONT)


def a_rejected_put_fails_the_run_but_is_no_violation(node):
    rejection = {"ErrorCode": "ValidationException", "ErrorMessage": "not this one"}
    exit_code, report, errors = _through(node, _replacing(_planted("lost"), rejection))
    assert (exit_code, _problems(report)) == (1, {"failed": 1})
    assert "not this one" in report["first_error"] and f"1 of {report['sent']} puts were not acknowledged" in errors


@pytest.mark.slow
@pytest.mark.parametrize("api", APIS)
def puts_that_are_still_rejected_at_the_end_have_failed(own_node, api):
    with Commands(own_node.api) as commands:
        bench = commands.start("bench", "--api", api, "--duration=15s", "--output=json")
        commands.output("stream", "limits", _wait_for_records(bench), "--stored-bytes", "1MiB")
        report = _finish(bench)
    assert (bench.returncode, list(_problems(report))) == (1, ["failed"])
    assert "cap" in report["first_error"]


@pytest.fixture
def own_disks(tmp_path):
    if lacking := disks.lacking(tmp_path):
        pytest.skip(f"no disk can be made here: {lacking}")
    with contextlib.ExitStack() as stack:
        yield [stack.enter_context(disks.Disk(tmp_path / name)) for name in "abc"]


@pytest.mark.slow
@pytest.mark.parametrize("api", APIS)
def one_full_disk_is_outlasted_and_a_majority_of_them_stops_the_run(own_disks, make_cluster, api):
    cluster = make_cluster()
    members = servers.of_one_list(cluster, {number: (free_address(), free_address(), []) for number in (1, 2, 3)})
    for member, disk in zip(members.values(), own_disks, strict=True):
        member.place = Place("a", disk.data, environment={"ANABRANCH_SERVER_DATA_DIR": str(disk.data)})
    servers.start(cluster, members.values())
    cluster.wait_settled()

    def run(disk, duration):
        bench = commands.start("bench", "--api", api, "--shards=12", "--duration", duration, "--output=json")
        _wait_for_records(bench)
        with disk.filler.open("wb") as filler:
            os.posix_fallocate(filler.fileno(), 0, disk.available_bytes() - 300 * disks.MIB)
        output, errors = bench.communicate(timeout=SECONDS_MAX)
        return bench.returncode, list(_problems(json.loads(output))), errors.decode()

    keys = {"AWS_ACCESS_KEY_ID": clients.ACCESS_KEY, "AWS_SECRET_ACCESS_KEY": clients.SECRET_KEY}
    with Commands(members[1].api, **keys) as commands:
        assert run(own_disks[0], "20s")[:2] == (0, [])
        exit_code, problems, errors = run(own_disks[1], "1h")
        assert exit_code == 1 and "failed" in problems and "the disk is nearly full" in errors
        assert commands.json("stream", "ls")["streams"] == []
    for disk in own_disks[:2]:
        disk.filler.unlink()


def a_put_whose_response_is_lost_is_stored_once(node):
    calls = itertools.count()

    def put(request, forward):
        response = forward(request)
        return None if next(calls) == VICTIM else response

    exit_code, report, _ = _through(node, put)
    assert (exit_code, _problems(report)) == (0, {})


def a_put_that_is_rejected_after_a_lost_response_is_unconfirmed(node):
    attempts = itertools.count()

    def put(request, forward):
        if VICTIM not in map(_number, request["Records"]):
            return forward(request)
        return {"__type": "ValidationException"} if next(attempts) else None

    exit_code, report, _ = _through(node, put)
    assert (exit_code, list(_problems(report))) == (1, ["unconfirmed"])


@pytest.mark.parametrize("api", APIS)
def a_stall_shows_in_the_latencies_and_a_signal_deletes_the_stream(own_node, api):
    with Commands(own_node.api) as commands:
        bench = commands.start("bench", "--api", api, "--duration=1h", "--output=json")
        _wait_for_records(bench)
        own_node.process.send_signal(signal.SIGSTOP)
        for _ in range(3):
            assert bench.stderr.readline()
        own_node.process.send_signal(signal.SIGCONT)
        _wait_for_records(bench)
        bench.send_signal(signal.SIGINT)

        report = _finish(bench)
        assert bench.returncode == 130
        assert min(report["longest_pause_ms"], report["put_ms"]["p99"], report["delivery_ms"]["p99"]) > 1_000
        assert commands.json("stream", "ls")["streams"] == []


@pytest.mark.slow
@pytest.mark.parametrize("api", APIS)
def the_highest_rate_names_the_limits_that_bound_it(own_node, api):
    arguments = ["bench", "--api", api, "--rate=max", "--shards=1", "--size=50kB", "--duration=3s"]
    limited = Commands(own_node.api).json(*arguments)
    assert "shard_limits" in limited["bounds"] and not _problems(limited)
    assert "shard_limits" not in Commands(own_node.api).json(*arguments, "--no-limits")["bounds"]


@pytest.mark.parametrize(
    "option", ["--rate=0", "--rate=fast", "--size=31", "--size=1MiB", "--shards=0", "--duration=0"]
)
def an_invalid_option_is_named(node, option):
    assert option.partition("=")[0] in Commands(node.api).error("bench", option, code=2)


def _secure_cluster(cluster, folder):
    """The commands of a user who may use only the temporary streams, over TLS."""
    authority = Authority(folder, "authority")
    certificate, key = authority.issue(folder / "node", "IP:127.0.0.1")
    allowed = {"Effect": "Allow", "Action": "kinesis:*", "Resource": f"{STREAM}bench-*"}
    no_puts = {"Effect": "Deny", "Action": "kinesis:PutRecord*", "Resource": "*"}
    users = folder / "users.toml"
    users.write_text(toml(users_with(loader=[allowed], reader=[allowed, no_puts])))

    members = servers.of_one_list(cluster, {number: (free_address(), free_address(), []) for number in (1, 2, 3)})
    endpoints = [free_address() for _ in members]
    for number, endpoint in zip(members, endpoints, strict=True):
        file = cluster.directory / f"server-{number}.toml"
        tls = f'tls_listen = "{endpoint}"\ntls = {{ certificate = "{certificate}", key = "{key}" }}\n'
        file.write_text(f'{tls}users_file = "{users}"\n{file.read_text()}')
    servers.start(cluster, members.values())
    cluster.wait_settled()

    def commands_of(user, secret=None):
        keys = {"AWS_ACCESS_KEY_ID": user, "AWS_SECRET_ACCESS_KEY": secret or user}
        urls = ",".join(f"https://{endpoint}" for endpoint in endpoints)
        return Commands(urls, ANABRANCH_CA_FILE=str(authority.certificate), **keys)

    return members[1], commands_of


@pytest.mark.slow
@pytest.mark.parametrize("api", APIS)
def a_run_passes_through_a_kill_and_a_reshard_with_tls_and_users(make_cluster, tmp_path, api):
    first, commands_of = _secure_cluster(make_cluster(), tmp_path)
    operator = commands_of(clients.ACCESS_KEY, clients.SECRET_KEY)
    assert "no put was acknowledged" in commands_of("reader").error("bench", "--api", api)

    with commands_of("loader") as commands:
        bench = commands.start("bench", "--api", api, "--shards=40", "--duration=25s", "--output=json")
        stream = _wait_for_records(bench)
        first.kill()
        operator.output("stream", "scale", stream, "--shards", 30)
        assert bench.poll() is None
        report = _finish(bench)

    assert (bench.returncode, _problems(report)) == (0, {})
    assert report["delivered"] == report["sent"] > 4_000
    assert operator.json("stream", "ls")["streams"] == []
    first.start()
