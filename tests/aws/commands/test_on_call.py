"""The commands of docs/guides/command-line.md, in the cases that the guide does not show."""

import itertools
import json
import os
import signal
import socket
import subprocess
import threading

import clients
import pytest
import reading
import tiered
from cluster import free_address, wait_until
from data_commands import Commands, numbered
from iam_roles import allow, policy
from lease_tables import LeaseTable
from python_library import aggregate
from teams import Server
from tls_server import TlsServer


@pytest.fixture
def commands(node):
    with Commands(node.api) as running:
        yield running


@pytest.fixture
def name(commands, new_name):
    """A stream of four shards."""
    name = new_name()
    commands.output("stream", "create", name, "--shards", 4)
    yield name
    commands.output("stream", "delete", name)


def _put(commands, name, numbers, *options):
    commands.output("put", name, "--key-field", "k", *options, stdin=numbered(numbers))


def _numbers(output):
    return [json.loads(line)["n"] for line in output.splitlines()]


def _start_group(commands, name):
    commands.output("consume", name, "--group", "g", "--exit-at-end")


def a_key_is_found_in_order_through_reshards_and_in_aggregates(commands, name):
    for start, shards, options in [(0, 8, []), (400, 5, ["--aggregate"]), (800, 5, [])]:
        _put(commands, name, range(start, start + 400), *options)
        commands.output("stream", "scale", name, "--shards", shards)
    found = commands.run("tail", name, "--key", "key-7", "--exit-at-end")
    assert _numbers(found.stdout) == list(range(7, 1200, 40))
    assert b"--all-shards" in found.stderr
    assert _numbers(commands.output("tail", name, "--key", "key-7", "--last", 2, "--exit-at-end")) == [1127, 1167]


def only_a_search_of_all_shards_finds_a_record_that_was_routed_otherwise(commands, client, name):
    for hash_key in (0, 2**128 - 1):
        client.put_record(StreamName=name, PartitionKey="a", Data=str(hash_key), ExplicitHashKey=str(hash_key))
    search = ["tail", name, "--key", "a", "--exit-at-end"]
    assert commands.output(*search) == b"0\n"
    assert len(commands.output(*search, "--all-shards").splitlines()) == 2

    commands.output("stream", "mode", name, "on-demand")
    commands.output("stream", "distribution", name, "auto")
    assert len(commands.output(*search).splitlines()) == 2


@pytest.mark.parametrize("is_encrypted", [False, True])
def a_small_backlog_is_exact_also_from_the_middle_of_a_chunk(commands, name, is_encrypted):
    if is_encrypted:
        commands.output("stream", "encrypt", name)
    _put(commands, name, range(3000))
    done = set(_numbers(commands.output("consume", name, "--group", "g", "--count", 1234)))
    rest = [number for number in range(3000) if number not in done]
    size = sum(len(numbered([number])) - 1 + len(f"key-{number % 40}") for number in rest)

    described = commands.json("consumer", "describe", name, "g")
    assert described["backlog"] == {"records": 1766, "bytes": size, "is_estimate": False}
    assert sum(shard["backlog"]["records"] for shard in described["shards"]) == 1766


def a_kcl_application_has_a_backlog_in_which_an_aggregate_is_one_record(commands, node, client, stream):
    first = client.put_record(StreamName=stream, PartitionKey="k", Data=b"1")["SequenceNumber"]
    client.put_record(StreamName=stream, PartitionKey="k", Data=aggregate([("k", None, b"2"), ("k", None, b"3")]))
    LeaseTable(node.api, stream).checkpoint(first)
    assert commands.json("consumer", "describe", stream, stream)["backlog"]["records"] == 1


@pytest.mark.slow
def a_large_stream_gets_marked_estimates_within_a_tenth(commands, client, name):
    _start_group(commands, name)
    keys = ("whale" if number % 5 < 2 else f"key-{number}" for number in range(100_000))
    # The estimate assumes puts of equal size. Those of `put` vary with the machine's load.
    for batch in itertools.batched(keys, 500, strict=True):
        records = [{"PartitionKey": key, "Data": os.urandom(500).hex()} for key in batch]
        assert client.put_records(StreamName=name, Records=records)["FailedRecordCount"] == 0
    commands.output("consume", name, "--group", "g", "--count", 20_000)

    backlog = commands.json("consumer", "describe", name, "g")["backlog"]
    assert backlog["is_estimate"]
    assert backlog["records"] == pytest.approx(80_000, rel=0.1)
    assert b"backlog  ~" in commands.output("consumer", "describe", name, "g")
    top = commands.json("shard", "hot", name, "--from", "start")
    assert top["is_estimate"]
    assert [(key["partition_key"], key["percent_of_stream"]) for key in top["keys"]] == [
        ("whale", pytest.approx(40, rel=0.1))
    ]


def a_backlog_in_the_tier_is_estimated_without_its_objects(start_node, tmp_path):
    tier = tmp_path / "tier"
    api = start_node("--no-limits", f"--tier={tier}", "--tier-local-retention=1s", "--stream=orders:1").api
    commands = Commands(api)
    _start_group(commands, "orders")
    tiered.put(api, "orders", count=100, size=1000)
    tiered.wait_for_release(api, "orders")
    backlog = commands.json("consumer", "describe", "orders", "g")["backlog"]
    assert backlog == {"records": None, "bytes": pytest.approx(100_000, rel=0.1), "is_estimate": True}


def the_top_keys_count_records_bytes_and_the_parts_of_aggregates_and_stay_text(commands, client, name):
    assert commands.output("shard", "hot", name) == b"no records have arrived\n"
    commands.output("put", name, "--key", "many\x1b[2J", "--aggregate", stdin=b"x\n" * 60)
    client.put_record(StreamName=name, PartitionKey="large", Data=bytes(100_000))
    _put(commands, name, range(39))

    top = commands.json("shard", "hot", name)
    assert (top["records"], top["is_estimate"], len(top["keys"])) == (100, False, 20)
    assert [(key["partition_key"], key["records"]) for key in top["keys"][:2]] == [("large", 1), ("many\x1b[2J", 60)]
    assert b"60.0%" in (text := commands.output("shard", "hot", name))
    assert b"\x1b" not in text


def a_key_has_one_row_with_its_open_shard_after_a_reshard(commands, stream):
    commands.output("put", stream, "--key", "whale", stdin=b"x\n" * 300)
    commands.output("stream", "scale", stream, "--shards", 2)
    commands.output("put", stream, "--key", "whale", stdin=b"x\n" * 100)
    commands.output("put", stream, "--key", "small", stdin=b"x\n" * 350)
    whale, _ = commands.json("shard", "hot", stream)["keys"]
    assert (whale["partition_key"], whale["records"]) == ("whale", 400)
    assert whale["shard_id"] != "shardId-000000000000"


def measuring_takes_nothing_from_the_read_limit(start_node):
    api = start_node("--stream=orders:1").api
    commands, client = Commands(api), clients.kinesis(api)
    _start_group(commands, "orders")
    commands.output("put", "orders", stdin=(b"x" * 100_000 + b"\n") * 8)
    position = reading.iterator(client, "orders", reading.only_shard(client, "orders"))
    for _ in range(6):
        commands.output("shard", "hot", "orders")
        commands.output("consumer", "describe", "orders", "g")
    assert len(client.get_records(ShardIterator=position)["Records"]) == 8


def each_command_works_with_the_rights_that_the_manual_names(tmp_path):
    reading_actions = ["ListShards", "GetShardIterator", "GetRecords", "DescribeStreamSummary"]
    needs = {
        ("shard", "hot", "s"): ["GetRecords"],
        ("tail", "s", "--key", "k", "--exit-at-end"): reading_actions,
        ("consume", "s", "--group", "g", "--exit-at-end"): ["JoinConsumerGroup", "GetRecords", "DescribeConsumerGroup"],
        ("consumer", "describe", "s", "g"): ["DescribeConsumerGroup"],
        ("stream", "ls", "--long"): ["ListStreams"],
        ("stream", "mode", "s", "on-demand"): ["UpdateStreamMode"],
    }
    names = ["nobody", *(f"user{number}" for number in range(len(needs)))]
    actions = [["DescribeLimits"], *needs.values()]
    users = {
        "users": [{"name": it, "policies": [it], "keys": [{"access_key": it, "secret_key": it}]} for it in names],
        "policies": {
            name: policy(allow([f"kinesis:{action}" for action in own], Resource="*"))
            for name, own in zip(names, actions, strict=True)
        },
    }
    with Server(tmp_path, users) as server:
        server.kinesis().put_record(StreamName=server.create("s"), PartitionKey="k", Data=b"x")
        nobody, *allowed = (Commands(server.api, AWS_ACCESS_KEY_ID=it, AWS_SECRET_ACCESS_KEY=it) for it in names)
        for command, user in zip(needs, allowed, strict=True):
            assert "is not authorized" in nobody.error(*command)
            assert user.output(*command)


def workers_end_together_while_records_keep_arriving_and_lose_none(commands, client, name, tmp_path):
    _put(commands, name, range(2000))
    commands.output("stream", "scale", name, "--shards", 6)
    _put(commands, name, range(2000, 4000))
    stop = threading.Event()

    def keep_putting():
        while not stop.is_set():
            client.put_record(StreamName=name, PartitionKey=os.urandom(4).hex(), Data=b'{"n":-1}')

    writer = threading.Thread(target=keep_putting)
    writer.start()
    try:
        outputs = [tmp_path / "one", tmp_path / "other"]
        consume = ["consume", name, "--group", "g", "--exit-at-end"]
        workers = [commands.start(*consume, stdout=path.open("wb")) for path in outputs]
        assert [worker.wait(60) for worker in workers] == [0, 0]
    finally:
        stop.set()
        writer.join()
    printed = [number for path in outputs for number in _numbers(path.read_bytes()) if number >= 0]
    assert sorted(printed) == list(range(4000))


def the_end_waits_for_the_shard_of_another_worker_and_an_interruption_is_no_success(commands, stream):
    commands.output("put", stream, "--aggregate", "--key", "k", stdin=(b"x" * 1000 + b"\n") * 200)
    # Its pipe is full, so it has processed a part of the one aggregate.
    blocked = commands.start("consume", stream, "--group", "g")
    blocked.stdout.readline()

    def start_job():
        job = commands.start("consume", stream, "--group", "g", "--exit-at-end", stdout=subprocess.DEVNULL)
        wait_until(lambda: len(commands.json("consumer", "describe", stream, "g")["workers"]) == 2, "the join")
        return job

    job = start_job()
    job.send_signal(signal.SIGINT)
    assert job.wait(60) == 130
    job = start_job()
    assert len([blocked.stdout.readline() for _ in range(199)]) == 199
    assert job.wait(60) == 0


def the_long_listing_shows_what_the_commands_have_changed(commands, name):
    def row():
        return next(
            line.split()
            for line in commands.output("stream", "ls", "--long").decode().splitlines()
            if line.startswith(f"{name} ")
        )

    assert row()[2:] == ["PROVISIONED", "4", "1d", "0B", "0B", "off", "no"]
    commands.output("stream", "mode", name, "ON_DEMAND")
    commands.output("stream", "encrypt", name)
    commands.output("stream", "protect", name)
    assert [row()[2], *row()[-2:]] == ["ON_DEMAND", "alias/aws/kinesis", "yes"]
    commands.output("stream", "protect", name, "--off")
    commands.output("stream", "encrypt", name, "--off")
    assert row()[-2:] == ["off", "no"]


def a_node_that_waits_to_join_says_so_on_its_tls_port(tmp_path):
    server, api = TlsServer(tmp_path), free_address()
    server.configure(tls_listen=api, cluster_peer_listen=free_address(), cluster_secret="s" * 40)
    commands = Commands(f"https://{api}", **server.variables())
    with Commands("", **server.environment) as processes, socket.create_server(("127.0.0.1", 0)) as silent:
        processes.start("server", "--join", f"127.0.0.1:{silent.getsockname()[1]}")
        for command in ("health", "status"):
            wait_until(lambda command=command: "has not joined a cluster" in commands.error(command), command)
