"""`put` with JSON lines and whole files, and on a throttled stream."""

import json
import signal
from collections import defaultdict

import pytest
import reading
from data_commands import SECONDS_MAX, Commands, numbered
from mirroring import aggregate

RECORD_BYTES_MAX = 2**20


@pytest.fixture
def anabranch(node):
    with Commands(node.api) as commands:
        yield commands


def _stored(client, stream):
    records = reading.shard_to_tip(client, stream, "shardId-000000000000")
    return [(record["PartitionKey"], record["Data"]) for record in records]


def the_json_of_tail_copies_any_data_with_its_keys(anabranch, client, stream, new_name):
    data = [bytes(range(256)), b"", b" line\r\n", "\ufeff\u2028🌊".encode(), b"\0" * RECORD_BYTES_MAX]
    sent = sorted(zip(["plain", " 007 ", 'a"\\\n\x1b', "é\u202e🌊", "k" * 256], data, strict=True))
    for key, content in sent:
        client.put_record(StreamName=stream, PartitionKey=key, Data=content)
    copy = new_name()
    anabranch.output("stream", "create", copy)
    lines = anabranch.output("tail", stream, "--exit-at-end", "--output", "json")
    anabranch.output("put", copy, "--input", "json", stdin=lines)
    assert sorted(_stored(client, copy)) == sent


def key_options_replace_the_keys_of_json_lines(anabranch, client, stream):
    anabranch.output("put", stream, "--input", "json", "--key", "new", stdin=b'{"data":"a"}')
    line = rb'{"partition_key":"old","data":"{\"id\":7}"}'
    anabranch.output("put", stream, "--input", "json", "--key-field", "id", stdin=line)
    assert _stored(client, stream) == [("new", b"a"), ("7", b'{"id":7}')]


@pytest.mark.parametrize(
    ("line", "cause"),
    [
        (b'["k","a",null]', "one object per line"),
        (b'{"partition_key":"k","data":{}}', "expected a string"),
        (b'{"data":"a"}', "no partition_key"),
        (b'{"partition_key":"k"}', "no field data"),
        (b'{"partition_key":"k","data":"a","data_base64":"YQ=="}', "both"),
        (b'{"partition_key":"k","data_base64":"?"}', "not valid base64"),
        (b'{"partition_key":"k","data":"%s"}' % (b"x" * (RECORD_BYTES_MAX + 1)), "maximum record size of 1048576"),
    ],
    ids=["array", "type", "key", "data", "both", "base64", "size"],
)
def put_stops_at_a_bad_json_line_and_names_it(anabranch, client, stream, line, cause):
    good = b'{"partition_key":"k","data":"a"}\n'
    error = anabranch.error("put", stream, "--input", "json", stdin=good + line + b"\n" + good)
    assert "standard input, line 2" in error and cause in error
    assert _stored(client, stream) == [("k", b"a")]


def each_file_is_one_record_byte_for_byte(anabranch, client, stream, tmp_path):
    contents = [b"\x1f\x8b\r\n\n", b"\xef\xbb\xbftwo\nlines\n", b"", b"x" * RECORD_BYTES_MAX]
    files = [tmp_path / str(number) for number in range(len(contents) + 1)]
    for file, content in zip(files, [*contents, contents[-1] + b"x"], strict=True):
        file.write_bytes(content)
    assert f"{files[-1]}: the data exceeds" in anabranch.error("put", stream, *files, "--input", "file", "--key", "k")
    assert _stored(client, stream) == [("k", content) for content in contents]


def an_input_that_is_an_aggregate_is_stored_as_its_parts(anabranch, client, stream):
    anabranch.output("put", stream, "--input=file", stdin=aggregate("k", [b"a", b"b"])["Data"])
    assert _stored(client, stream) == [("k", b"a"), ("k", b"b")]


@pytest.mark.parametrize("options", [[], ["--aggregate"]], ids=["plain", "aggregated"])
def each_shard_has_the_order_of_the_input_whatever_the_keys(start_node, options):
    anabranch = Commands(start_node("--no-limits", "--stream=s:3").api)
    anabranch.output("put", "s", "--key-field=k", *options, stdin=numbered(range(12_000), keys=500))
    shards = defaultdict(list)
    for record in anabranch.records("s", 12_000):
        shards[record["shard_id"]].append(json.loads(record["data"])["n"])
    assert len(shards) == 3
    assert all(numbers == sorted(numbers) for numbers in shards.values())


def if_not_exists_leaves_an_existing_stream_unchanged(anabranch, new_name):
    name = new_name()
    racers = [anabranch.start("stream", "create", name, "--if-not-exists") for _ in range(3)]
    assert [racer.wait(SECONDS_MAX) for racer in racers] == [0, 0, 0]
    assert sum(racer.stdout.read().startswith(b"created") for racer in racers) == 1
    again = anabranch.output("stream", "create", name, "--shards", 3, "--if-not-exists")
    assert again == f"{name} exists already, with 1 open shard\n".encode()
    anabranch.error("stream", "create", name)


def a_throttled_put_names_the_remedies_and_has_little_to_finish_after_ctrl_c(own_node, tmp_path):
    (tmp_path / "lines").write_bytes(b"".join(b"%d\n" % number for number in range(200_000)))
    with Commands(own_node.api) as anabranch:
        anabranch.output("stream", "create", "s")
        put = anabranch.start("put", "s", tmp_path / "lines")
        notice = put.stderr.readline()
        assert b"throttled" in notice and b"--aggregate" in notice and b"stream scale s" in notice
        put.send_signal(signal.SIGINT)
        assert put.wait(SECONDS_MAX) == 130
        count = len(anabranch.output("tail", "s", "--exit-at-end").split())
        assert f"line {count}:".encode() in put.stderr.read()
        # The producer's buffer alone would hold 50,000.
        assert count < 40_000
