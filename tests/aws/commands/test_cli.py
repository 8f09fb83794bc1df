"""`anabranch stream`, `put`, `tail`, `consume` and `consumer` against one node."""

import base64
import gzip
import hashlib
import os
import pty
import signal
import socket
import subprocess

import boto3
import clients
import pytest
import reading
from data_commands import SECONDS_MAX, Commands, is_in_order_per_key, numbered

SHARD = "shardId-00000000000"


@pytest.fixture
def anabranch(node):
    with Commands(node.api) as commands:
        yield commands


def _stored(client, stream):
    return [record["Data"] for record in reading.shard_to_tip(client, stream, f"{SHARD}0")]


def a_stream_is_created_resharded_described_and_deleted(anabranch, new_name):
    name = new_name()
    assert anabranch.output("stream", "create", name, "--shards", 2) == f"created {name} with 2 shards\n".encode()
    assert anabranch.output("stream", "split", name, 0) == f"{name} has 3 open shards\n".encode()
    anabranch.output("stream", "merge", name, 3, f"{SHARD}1")
    shards = anabranch.json("stream", "describe", name)["shards"]
    assert [(shard["open"], shard["parents"], int(shard["starting_hash_key"])) for shard in shards[2:]] == [
        (True, [f"{SHARD}0"], 0),
        (False, [f"{SHARD}0"], 2**126),
        (True, [f"{SHARD}3", f"{SHARD}1"], 2**126),
    ]
    assert b"25.00-100.00%" in anabranch.output("stream", "describe", name)
    assert anabranch.output("stream", "scale", name, "--shards", 4) == f"{name} has 4 open shards\n".encode()
    for period, hours in [("7d", 168), ("36h", 36)]:
        anabranch.output("stream", "retention", name, period)
        assert anabranch.json("stream", "describe", name)["retention_hours"] == hours
    assert name in [stream["name"] for stream in anabranch.json("stream", "ls")["streams"]]
    anabranch.output("stream", "delete", name)
    assert "anabranch stream ls" in anabranch.error("stream", "describe", name)


def describe_shows_the_load_of_a_shard(own_node):
    with Commands(own_node.api) as anabranch:
        anabranch.output("stream", "create", "s", "--shards", 2)
        assert "--shards 4" in anabranch.error("stream", "scale", "s", "--shards", 9)
        # The first query starts the measurement.
        anabranch.output("stream", "describe", "s")
        anabranch.output("put", "s", "--key", "alice", stdin=b"line\n" * 500)
        busy, idle = (shard["load"] for shard in anabranch.json("stream", "describe", "s")["shards"])
        assert busy["records_per_second"] > 0 and idle["records_per_second"] == 0


def files_give_the_same_records_however_they_were_saved(anabranch, client, stream, tmp_path):
    clean = "één\ntwo\n"
    variants = [clean, clean.replace("\n", "\r\n"), "\ufeff" + clean, clean[:-1], "\n" + clean + "\n"]
    contents = [text.encode() for text in variants] + [clean.encode("utf-16")]
    files = [tmp_path / str(number) for number in range(len(contents))]
    for file, content in zip(files, contents, strict=True):
        file.write_bytes(content)
    done = anabranch.run("put", stream, *files, "-", stdin=clean.encode())
    assert (done.returncode, done.stderr) == (0, f"put 14 records to {stream}\n".encode())
    assert _stored(client, stream) == clean.encode().split() * 7


def lines_without_a_key_go_to_the_shards_in_turn(anabranch, new_name):
    name = new_name()
    anabranch.output("stream", "create", name, "--shards", 3)
    anabranch.output("put", name, stdin=b"0\n1\n2\n3\n4\n5\n")
    records = sorted(anabranch.records(name, 6), key=lambda record: record["shard_id"])
    assert "".join(record["data"] for record in records) == "031425"


@pytest.mark.parametrize(
    ("line", "cause"),
    [
        (b"not json", "one JSON object per line"),
        (b'{"other":1}', 'no field "k"'),
        (b'{"k":null}', "must be a string"),
        (b'{"k":""}', "1 to 256 characters"),
        (b"x" * (2**20 + 1), "maximum record size of 1048576 bytes"),
    ],
    ids=["json", "field", "null", "key", "size"],
)
def put_stops_at_a_bad_line_and_names_it(anabranch, client, stream, line, cause):
    error = anabranch.error("put", stream, "--key-field", "k", stdin=b'{"k":1}\n' + line + b'\n{"k":3}\n')
    assert "put 1 record " in error and "standard input, line 2" in error and cause in error
    assert _stored(client, stream) == [b'{"k":1}']


def bad_arguments_are_rejected_before_anything_is_written(anabranch, client, stream, tmp_path):
    assert "cannot read" in anabranch.error("put", stream, "-", tmp_path / "missing", stdin=b"line\n")
    assert "is a directory" in anabranch.error("put", stream, tmp_path)
    assert "zcat" in anabranch.error("put", stream, stdin=gzip.compress(b"line\n"))
    assert "anabranch stream create" in anabranch.error("put", "no-such-stream", stdin=b"line\n")
    assert "1 to 256" in anabranch.error("put", stream, "--key", "", code=2)
    assert "with a zone" in anabranch.error("tail", stream, "--from", "yesterday", code=2)
    assert "48h" in anabranch.error("stream", "retention", stream, "48", code=2)
    assert "http://HOST:PORT" in anabranch.error("stream", "ls", "--endpoint", "localhost:1", code=2)
    assert "anabranch consumer ls" in anabranch.error("consumer", "describe", stream, "no-such-group")
    assert _stored(client, stream) == []


def the_first_endpoint_that_works_is_used(anabranch, node):
    with socket.socket() as unused:
        unused.bind(("127.0.0.1", 0))
        dead = f"http://127.0.0.1:{unused.getsockname()[1]}"
        error = anabranch.error("stream", "ls", "--endpoint", dead)
        assert dead in error and "anabranch dev" in error
        assert anabranch.output("stream", "ls", "--endpoint", f"{dead},{node.api}").startswith(b"NAME")


def tls_needs_the_certificate_authority(node):
    [certificate] = map(str, node.data_dir.rglob("self-signed.crt"))
    Commands(node.tls).output("stream", "ls", "--ca-file", certificate)
    Commands(node.tls, AWS_CA_BUNDLE=certificate).output("stream", "ls")
    Commands(node.tls, ANABRANCH_CA_FILE=certificate, AWS_CA_BUNDLE=__file__).output("stream", "ls")
    assert "PEM" in Commands(node.tls, AWS_CA_BUNDLE=__file__).error("stream", "ls", code=2)
    assert Commands(node.tls).run("stream", "ls").returncode != 0


def tail_escapes_data_only_on_a_terminal(anabranch, client, stream):
    data = b"\x1b[2J\xff\nend"
    client.put_record(StreamName=stream, PartitionKey="k", Data=data)
    assert anabranch.output("tail", stream, "--from", "1h", "--count", 1) == data + b"\n"
    assert base64.b64decode(anabranch.records(stream, 1)[0]["data_base64"]) == data
    screen, terminal = pty.openpty()
    assert anabranch.start("tail", stream, "--from", "start", "--count", 1, stdout=terminal).wait(SECONDS_MAX) == 0
    assert os.read(screen, 100).strip() == rb"\x1b[2J\xff\nend"
    os.close(screen)
    os.close(terminal)


def tail_reads_an_aggregate_of_another_producer(anabranch, client, stream):
    message = b"\x0a\x01a\x0a\x01b" + b"\x1a\x07\x08\x01\x1a\x03one" + b"\x1a\x07\x08\x00\x1a\x03two"
    aggregate = b"\xf3\x89\x9a\xc2" + message + hashlib.md5(message).digest()
    client.put_record(StreamName=stream, PartitionKey="outer", Data=aggregate)
    parts = [
        (part["sub_sequence_number"], part["partition_key"], part["data"]) for part in anabranch.records(stream, 2)
    ]
    assert parts == [(0, "b", "one"), (1, "a", "two")]


@pytest.mark.parametrize("flags", [[], ["--aggregate"]], ids=["plain", "aggregated"])
def each_key_keeps_its_order_through_reshards(anabranch, new_name, flags):
    name = new_name()
    anabranch.output("stream", "create", name)
    tail = anabranch.start("tail", name, "--from", "start")
    put = anabranch.start("put", name, "--key-field", "k", *flags)
    followed, sent = [], numbered(range(2000)).splitlines(keepends=True)
    for step, reshard in enumerate([("split", name, 0), ("split", name, 2), ("merge", name, 1, 3), None]):
        put.stdin.writelines(sent[step * 500 : step * 500 + 500])
        put.stdin.flush()
        # The producer now knows the shards, so the reshard outdates its list.
        followed += [tail.stdout.readline() for _ in range(500)]
        if reshard:
            anabranch.output("stream", *reshard)
    put.stdin.close()
    assert put.wait(SECONDS_MAX) == 0
    read = anabranch.output("tail", name, "--from", "start", "--count", 2000)
    consumed = anabranch.output("consume", name, "--group", "g", "--count", 2000)
    for lines in [followed, read.splitlines(keepends=True), consumed.splitlines(keepends=True)]:
        assert sorted(lines) == sorted(sent) and is_in_order_per_key(lines)


def consume_continues_exactly_after_what_it_printed(anabranch, client, stream):
    anabranch.output("put", stream, "--aggregate", stdin=b"".join(b"%d\n" % number for number in range(10)))
    assert len(_stored(client, stream)) < 10
    assert anabranch.output("consume", stream, "--group", "g", "--count", 3) == b"0\n1\n2\n"
    assert anabranch.output("consume", stream, "--group", "g", "--count", 7, "--from", "now").split()[0] == b"3"
    [group] = anabranch.json("consumer", "ls", stream)["groups"]
    assert (group["name"], group["workers"], group["lag_millis"]) == ("g", [], 0)

    anabranch.output("consumer", "reset", stream, "g", "--from", "start")
    assert anabranch.json("consumer", "describe", stream, "g")["lag_millis"] > 0
    assert anabranch.output("consume", stream, "--group", "g", "--count", 1) == b"0\n"
    anabranch.output("consumer", "delete", stream, "--group", "g")
    assert anabranch.output("consumer", "ls", stream) == b"GROUP  WORKERS  LAG\n"


def consume_checkpoints_nothing_that_it_cannot_print(anabranch, stream):
    anabranch.output("put", stream, stdin=b"line\n")
    with open("/dev/full", "wb") as full:
        consume = anabranch.start("consume", stream, "--group", "g", stdout=full)
    assert consume.wait(SECONDS_MAX) == 1 and b"standard output" in consume.stderr.read()
    assert anabranch.output("consume", stream, "--group", "g", "--count", 1) == b"line\n"


def a_closed_pipe_ends_tail_of_an_idle_stream(anabranch, stream):
    anabranch.output("put", stream, stdin=b"line\n")
    reader = anabranch.start("tail", "--from", "start", stream)
    assert reader.stdout.readline() == b"line\n"
    reader.stdout.close()
    assert (reader.wait(SECONDS_MAX), reader.stderr.read()) == (0, b"")


def ctrl_c_ends_put_and_names_the_last_line(anabranch, stream):
    put = anabranch.start("put", stream)
    put.stdin.write(b"line\n")
    put.stdin.flush()
    anabranch.records(stream, 1)
    put.send_signal(signal.SIGINT)
    assert put.wait(SECONDS_MAX) == 130 and b"stopped after standard input, line 1" in put.stderr.read()


def describe_finds_a_kcl_application(anabranch, node, stream):
    tables = boto3.client(
        "dynamodb", endpoint_url=node.api, region_name=clients.REGION, aws_access_key_id="a", aws_secret_access_key="a"
    )
    application = f"kcl-of-{stream}"
    tables.create_table(
        TableName=application,
        KeySchema=[{"AttributeName": "leaseKey", "KeyType": "HASH"}],
        AttributeDefinitions=[{"AttributeName": "leaseKey", "AttributeType": "S"}],
        BillingMode="PAY_PER_REQUEST",
    )
    lease = {"leaseKey": f"{SHARD}0", "leaseOwner": "host\x1b[2J", "checkpoint": "TRIM_HORIZON"}
    tables.put_item(TableName=application, Item={name: {"S": value} for name, value in lease.items()})
    text = anabranch.output("consumer", "describe", stream, application)
    assert b"KCL application" in text and rb"host\x1b[2J" in text and b"\x1b" not in text


def the_completions_are_valid_bash_and_know_the_commands(anabranch):
    script = anabranch.output("completions", "bash")
    assert b"--key-field" in script and b"--data-dir" in script
    subprocess.run(["bash", "-n"], input=script, check=True)
