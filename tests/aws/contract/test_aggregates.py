"""Every worker that unpacks aggregates delivers each of their parts. The trigger passes them whole."""

import json
from collections import Counter
from typing import Any

import clients
import iam_roles
import pytest
from clocks import shifted_clock
from driver_programs import LIBRARIES, each
from numbered_stream import NumberedStream
from producer_program import ProducerProgram
from python_library import aggregate
from worker_group import CORE_WORKERS

# The Rust producer up to 0.7.0 set it.
OLD_TAG = b"atomic"
_unpacking_workers = each(CORE_WORKERS, slow=["multilang"])


def _put_aggregate(stream: Any, tag: bytes) -> list[bytes]:
    """Stores new lines, with keys from all shards, in the first shard."""
    lines: list[bytes] = stream.next_lines(50, keys=50)
    data = aggregate([(json.loads(line)["k"], None, line) for line in lines], tag)
    stream.kinesis.put_record(StreamName=stream.name, PartitionKey="key", ExplicitHashKey="0", Data=data)
    return lines


@_unpacking_workers
@pytest.mark.parametrize("tag", [b"other", OLD_TAG], ids=["foreign", "copied from 0.7.0"])
def an_aggregate_with_the_keys_of_several_shards_is_delivered_whole(new_stream, workers_of, tag):
    stream = new_stream(4)
    _put_aggregate(stream, tag)
    group = workers_of(stream)
    group.start()
    group.finish()


@_unpacking_workers
def a_copy_of_our_aggregates_is_delivered_whole_in_a_stream_that_just_had_the_sources_shard(new_stream, workers_of):
    source = new_stream()
    source.put(source.next_lines(500), "--aggregate")
    aggregates = list(source.stored().values())
    assert len(aggregates) < 50

    target = new_stream()
    target.reshard(is_split=True)
    for data in aggregates:
        target.kinesis.put_record(StreamName=target.name, PartitionKey="key", Data=data)
    target.lines = source.lines
    group = workers_of(target)
    group.start()
    group.finish()


@each(slow=[*CORE_WORKERS, "multilang"])
def a_copy_with_the_old_tag_is_delivered_whole_long_after_a_reshard(start_node, workers_of, tmp_path):
    node = start_node("--groups=1")
    stream = NumberedStream([node.api])
    stream.reshard(is_split=True)
    node.stop()
    node.environment = shifted_clock(tmp_path, hours=3 / 60)
    stream.api = stream.endpoints = node.restart().api
    stream.kinesis = clients.kinesis(stream.api, attempts=10)

    _put_aggregate(stream, OLD_TAG)
    group = workers_of(stream)
    group.start()
    group.finish()


@_unpacking_workers
def aggregated_records_arrive_once_through_a_split_and_a_merge(new_stream, workers_of, cleanup, tmp_path_factory):
    stream = new_stream()
    producer = cleanup.enter_context(ProducerProgram("put", stream, tmp_path_factory.mktemp("put")))
    producer.start(wrap=lambda *command: [*command, "--aggregate"])
    group = workers_of(stream)
    group.start()
    for is_split in (True, True, False):
        # The producer knows the old shards when it packs the next records.
        producer.write(500)
        group.wait_for_all()
        stream.reshard(is_split)
    producer.write(500)
    assert producer.close() == 0
    group.finish()
    assert len(stream.stored()) < len(stream.lines) / 4


def _misroute_and_resend(stream: Any) -> list[bytes]:
    """Does what the producer of 0.7.0 did in a split. Returns the resent lines."""
    stream.reshard(is_split=True)
    resent = _put_aggregate(stream, OLD_TAG)
    stream.put(resent)
    return resent


@_unpacking_workers
def an_aggregate_with_the_old_tag_that_a_reshard_explains_is_skipped(new_stream, workers_of):
    stream = new_stream()
    _misroute_and_resend(stream)
    _put_aggregate(stream, b"other")
    group = workers_of(stream)
    group.start()
    group.wait_for_all()
    group.stop()
    assert Counter(group.processed()) == Counter(stream.lines)


@each(slow=LIBRARIES)
def that_aggregate_is_skipped_although_its_shard_is_on_the_second_page_of_the_listing(own_node, workers_of):
    stream = NumberedStream([own_node.api], 1000)
    stream.reshard(is_split=True)
    lines = stream.next_lines(3, keys=1)
    parts = [("key", 0, lines[0]), ("key", 2**128 // 1001, lines[1])]
    for data in (aggregate(parts, OLD_TAG), *lines):
        stream.kinesis.put_record(StreamName=stream.name, PartitionKey="key", ExplicitHashKey="0", Data=data)
    group = workers_of(stream)
    group.start()
    group.finish()


@each(slow=LIBRARIES)
def a_worker_that_may_not_list_the_shards_delivers_that_aggregate_too(workers_of, cleanup, tmp_path_factory):
    def users(*statements: Any) -> dict[str, Any]:
        key = {"access_key": clients.ACCESS_KEY, "secret_key": clients.SECRET_KEY}
        own = iam_roles.policy(iam_roles.allow("kinesis:*", Resource="*"), *statements)
        return {"users": [{"name": "reader", "policies": ["own"], "keys": [key]}], "policies": {"own": own}}

    server = cleanup.enter_context(iam_roles.Server(tmp_path_factory.mktemp("server"), users()))
    stream = NumberedStream([server.api])
    resent = _misroute_and_resend(stream)
    server.users.write_text(iam_roles.toml(users({"Effect": "Deny", "Action": "kinesis:ListShards", "Resource": "*"})))
    iam_roles.wait(
        lambda: iam_roles.outcome(lambda: stream.kinesis.list_shards(StreamName=stream.name)) == "AccessDeniedException"
    )

    group = workers_of(stream)
    group.start()
    group.wait_for(lambda: Counter(group.processed()) == Counter(resent * 2), "both copies")
    group.stop()
