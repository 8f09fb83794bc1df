"""`tail` reads a chosen part of a stream, and streams of more shards than a node has streaming calls."""

import json
import time

import pytest
from data_commands import SECONDS_MAX, Commands, is_in_order_per_key, numbered


@pytest.fixture
def anabranch(node):
    with Commands(node.api) as commands:
        yield commands


def _records(anabranch, stream, *options):
    return [json.loads(line) for line in anabranch.output("tail", stream, "--output", "json", *options).splitlines()]


def exit_at_end_prints_parents_and_children_and_exits(anabranch, stream):
    assert anabranch.output("tail", stream, "--exit-at-end") == b""
    for step, reshard in enumerate([("split", stream, 0), ("merge", stream, 1, 2)]):
        anabranch.output("put", stream, "--key-field", "k", stdin=numbered(range(step * 100, step * 100 + 100)))
        anabranch.output("stream", *reshard)
    anabranch.output("put", stream, "--key-field", "k", stdin=numbered(range(200, 300)))
    lines = anabranch.output("tail", stream, "--exit-at-end").splitlines()
    assert sorted(lines) == sorted(numbered(range(300)).splitlines()) and is_in_order_per_key(lines)


def until_and_from_divide_a_stream_without_a_gap_or_an_overlap(anabranch, stream):
    anabranch.output("put", stream, stdin=b"a\nb\n")
    anabranch.output("stream", "split", stream, 0)
    anabranch.output("put", stream, "--key", "k", stdin=b"c\n")
    anabranch.output("put", stream, "--key", "k", stdin=b"d\n")
    first, _, _, last = (record["arrival"] for record in _records(anabranch, stream, "--until", "now"))
    assert anabranch.output("tail", stream, "--until", first) == b""
    assert anabranch.output("tail", stream, "--until", last) == b"a\nb\nc\n"
    assert anabranch.output("tail", stream, "--from", last, "--exit-at-end") == b"d\n"
    assert "must be later" in anabranch.error("tail", stream, "--from", last, "--until", first)


def a_future_until_ends_an_idle_stream(anabranch, stream):
    anabranch.output("put", stream, stdin=b"a\n")
    until = time.time() + 1
    assert anabranch.output("tail", stream, "--until", f"{until:.3f}") == b"a\n"
    assert anabranch.output("tail", stream, "--until", "2999-01-01", "--exit-at-end") == b"a\n"


def a_date_is_read_in_utc(anabranch, stream):
    anabranch.output("put", stream, stdin=b"a\n")
    done = anabranch.run("tail", stream, "--from", "2020-01-02", "--exit-at-end")
    assert done.stdout == b"a\n" and done.stderr.count(b"midnight in UTC") == 1


def a_capital_m_and_a_bare_zero_are_rejected_and_an_ignored_start_is_named(anabranch, stream):
    anabranch.output("put", stream, stdin=b"a\nb\n")
    for words in (["tail", stream], ["consume", stream, "--group=g"], ["consumer", "reset", stream, "g"]):
        assert "write start" in anabranch.error(*words, "--from", "0", code=2)
        assert "minutes or months" in anabranch.error(*words, "--from", "1M", code=2)
    consume = ["consume", stream, "--group=g", "--count=1", "--from=1month"]
    assert anabranch.error(*consume, code=0) == ""
    assert "--from is ignored" in anabranch.error(*consume, code=0)


def shard_selects_shards_without_their_children(anabranch, new_name):
    name = new_name()
    anabranch.output("stream", "create", name, "--shards", 3)
    anabranch.output("put", name, stdin=b"0\n1\n2\n")
    assert sorted(anabranch.output("tail", name, "--shard", "0,2", "--exit-at-end").split()) == [b"0", b"2"]
    anabranch.output("stream", "split", name, 1)
    anabranch.output("put", name, stdin=b"new\n" * 4)
    done = anabranch.run("tail", name, "--shard", "shardId-000000000001", "--from", "start")
    assert (done.returncode, done.stdout) == (0, b"1\n") and b"closed" in done.stderr
    assert "has no shardId-000000000009" in anabranch.error("tail", name, "--shard", 9)


@pytest.mark.parametrize("flags", [[], ["--aggregate"]], ids=["plain", "aggregated"])
def last_prints_the_newest_records_and_then_follows(anabranch, stream, flags):
    assert anabranch.output("tail", stream, "--last", 3, "--exit-at-end") == b""
    anabranch.output("put", stream, *flags, stdin=b"1\n2\n3\n4\n5\n")
    assert anabranch.output("tail", stream, "--last", 9, "--exit-at-end") == b"1\n2\n3\n4\n5\n"
    tail = anabranch.start("tail", stream, "--last", 2, "--count", 3)
    assert [tail.stdout.readline(), tail.stdout.readline()] == [b"4\n", b"5\n"]
    anabranch.output("put", stream, stdin=b"6\n")
    assert (tail.stdout.read(), tail.wait(SECONDS_MAX)) == (b"6\n", 0)


def last_counts_over_all_shards_after_a_large_burst(anabranch, new_name):
    name = new_name()
    anabranch.output("stream", "create", name, "--shards", 2)
    anabranch.output("put", name, "--key", "k", stdin=b"".join(b"%d %s\n" % (n, b"x" * 10_000) for n in range(500)))
    anabranch.output("put", name, stdin=b"a\nb\n")
    lines = anabranch.output("tail", name, "--last", 4, "--exit-at-end").splitlines()
    assert sorted(line.split()[0] for line in lines) == [b"498", b"499", b"a", b"b"]


def every_one_of_5000_shards_is_followed_through_a_split_and_producers_still_work(start_node):
    with Commands(start_node("--no-limits").api) as anabranch:
        anabranch.output("stream", "create", "wide", "--shards", 5000)
        sent = [b"%d\n" % number for number in range(10_001)]
        anabranch.output("put", "wide", stdin=b"".join(sent[:5000]))
        tail = anabranch.start("tail", "wide", "--from", "start", "--count", len(sent))
        assert {tail.stdout.readline() for _ in range(5000)} == set(sent[:5000])
        anabranch.output("stream", "split", "wide", 4999)
        anabranch.output("put", "wide", stdin=b"".join(sent[5000:]))
        assert set(tail.stdout) == set(sent[5000:])
        assert (tail.wait(SECONDS_MAX), tail.stderr.read()) == (0, b"")


def readers_poll_once_the_node_has_no_streaming_call_left(start_node):
    with Commands(start_node("--no-limits").api) as anabranch:
        anabranch.output("stream", "create", "wide", "--shards", 900)
        sent = {b"%d\n" % number for number in range(900)}
        anabranch.output("put", "wide", stdin=b"".join(sent))
        for _ in range(5):
            tail = anabranch.start("tail", "wide", "--from", "start")
            assert {tail.stdout.readline() for _ in sent} == sent
