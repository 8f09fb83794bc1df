"""Records are stored compressed, and only a client that requests that form receives it."""

import hashlib
import importlib
import json
import os
import struct

import clients
import grpc
import grpc_stubs
import pytest
import reading
from cluster import wait_until
from data_commands import Commands
from tiered import metric

pb = importlib.import_module("anabranch.v1.records_pb2")
rpc = importlib.import_module("anabranch.v1.records_pb2_grpc")

PACKED = [("anabranch-packed", "1")]
ZSTD = [("anabranch-compressed", "zstd")]
PLAIN = 1
COMPRESSED = 3
EVENTS = [
    json.dumps({"order": hashlib.sha256(b"%d" % number).hexdigest(), "lines": [{"quantity": 1}] * 5}).encode()
    for number in range(500)
]
LINES = b"".join(event + b"\n" for event in EVENTS)


def _put(api, stream, payloads=EVENTS):
    records = [{"PartitionKey": "k", "Data": data} for data in payloads]
    results = clients.kinesis(api, attempts=10).put_records(StreamName=stream, Records=records)["Records"]
    return [result["SequenceNumber"] for result in results]


def _data(api, stream):
    [records] = reading.stream_to_tip(clients.kinesis(api, attempts=10), stream).values()
    return [record["Data"] for record in records]


def _chunks(*lists):
    """The version and the body of each chunk."""
    rest = b"".join(lists)
    while rest:
        version, length = struct.unpack_from(">16xB3xI", rest)
        yield version, rest[24 : 24 + length]
        rest = rest[24 + length :]


def _versions(*lists):
    return [version for version, _ in _chunks(*lists)]


def _follow(api, stream, metadata=ZSTD):
    request = pb.FollowRequest(stream={"name": stream}, shard_id="shardId-000000000000", position={"trim_horizon": {}})
    with grpc.insecure_channel(api.removeprefix("http://")) as channel:
        return next(rpc.RecordsStub(channel).Follow(request, metadata=metadata, timeout=60))


def each_read_returns_compressed_chunks_only_on_request(node, client, stream, shard):
    _put(node.api, stream)
    assert _data(node.api, stream) == EVENTS
    assert _versions(_follow(node.api, stream).chunks) == [COMPRESSED] * 2
    assert _versions(_follow(node.api, stream, PACKED).chunks) == [PLAIN] * 2

    def get_records(metadata):
        request = pb.GetRecordsRequest(shard_iterator=reading.iterator(client, stream, shard))
        with grpc.insecure_channel(node.api.removeprefix("http://")) as channel:
            return rpc.RecordsStub(channel).GetRecords(request, metadata=metadata)

    def consume(metadata):
        request = grpc_stubs.pb.ConsumeRequest(group={"stream": {"name": stream}, "name": os.urandom(4).hex()})
        # A small first batch would cut the chunks.
        request.max_records = len(EVENTS)
        events = grpc_stubs.consumer_groups(node.api).Consume(request, metadata=metadata, timeout=60)
        return next(event.records for event in events if event.HasField("records"))

    for read in (get_records, consume):
        assert _versions(*read(ZSTD).packed.chunks) == [COMPRESSED] * 2
        for metadata in ([], PACKED, [("anabranch-compressed", "other")]):
            assert [record.data for record in read(metadata).records] == EVENTS


def a_large_call_is_compressed_chunk_by_chunk_and_keeps_its_order(node, client, stream):
    # Each record fills a chunk, and the call is too large to be packed on an async task.
    payloads = [os.urandom(40_000) if number % 3 == 1 else LINES[number:][:40_000] for number in range(9)]
    _put(node.api, stream, payloads)
    assert _data(node.api, stream) == payloads
    request = pb.GetRecordsRequest(shard_iterator=reading.iterator(client, stream, "shardId-000000000000"))
    with grpc.insecure_channel(node.api.removeprefix("http://")) as channel:
        chunks = rpc.RecordsStub(channel).GetRecords(request, metadata=ZSTD).packed.chunks
    assert _versions(*chunks) == [COMPRESSED, PLAIN, COMPRESSED] * 3


def one_counter_has_the_plain_bytes_of_puts_and_another_their_bytes_in_the_log(start_node):
    api = start_node("--no-limits", "--stream=orders:1").api
    _put(api, "orders")
    plain = sum(len("k") + len(event) for event in EVENTS)
    assert metric(api, "anabranch_storage_put_plain_bytes_total") == plain
    assert 0 < metric(api, "anabranch_storage_put_bytes_total") < plain / 2


def the_rust_client_and_a_queue_expand_the_chunks(start_node):
    api = start_node().api
    run = Commands(api)
    run.output("stream", "create", "orders", "--on-demand")
    run.output("queue", "create", "jobs", "--stream", "orders", "--from", "start")
    _put(api, "orders")
    assert run.output("tail", "orders", "--exit-at-end") == LINES
    assert run.output("consume", "orders", "--group", "billing", "--count", len(EVENTS)) == LINES
    arn = run.json("queue", "describe", "jobs")["arn"]
    received = [record["Data"] for record in clients.kinesis(api).receive_queue_records(QueueARN=arn)["QueueRecords"]]
    assert received and received == EVENTS[: len(received)]


def small_and_random_records_stay_plain_and_encrypted_ones_follow_compressed_ones(node, client, stream):
    payloads = [bytes(1_000), os.urandom(50_000), bytes(50_000)]
    for data in payloads:
        _put(node.api, stream, [data])
    assert _versions(_follow(node.api, stream).chunks) == [PLAIN, PLAIN, COMPRESSED]
    client.start_stream_encryption(StreamName=stream, EncryptionType="KMS", KeyId="alias/aws/kinesis")
    _put(node.api, stream)
    assert _versions(_follow(node.api, stream).chunks) == [PLAIN, PLAIN, COMPRESSED, PLAIN, PLAIN]
    assert _data(node.api, stream) == payloads + EVENTS


def a_trim_within_a_chunk_erases_its_frame_and_counts_plain_bytes(start_node):
    node = start_node("--no-limits", "--stream=orders:1")
    run = Commands(node.api)
    numbers = _put(node.api, "orders")
    before = run.json("stream", "describe", "orders")["storage"]["stored_bytes"]
    [(_, divided), (_, kept)] = _chunks(_follow(node.api, "orders").chunks)
    run.output("stream", "trim", "orders", "--before-sequence-number", numbers[100], "--yes")
    after = run.json("stream", "describe", "orders")["storage"]["stored_bytes"]
    # A record has its key and two lengths.
    assert before - after == 100 * (len(EVENTS[0]) + 4)
    node.stop()
    tables = b"".join(path.read_bytes() for path in node.data_dir.rglob("*.sst"))
    assert kept in tables and divided[100:200] not in tables
    node.restart()
    assert _data(node.api, "orders") == EVENTS[100:]
    assert _versions(_follow(node.api, "orders").chunks) == [COMPRESSED] * 2


@pytest.mark.parametrize("kind", ["create", "salvage"])
def a_backup_of_level_29_is_plain_and_its_restore_compresses(start_node, tmp_path, kind):
    old = start_node("--stream=orders:1", "--feature-level=29")
    _put(old.api, "orders")
    if kind == "salvage":
        old.stop()
    backup = tmp_path / "backup"
    Commands(old.api).output("backup", kind, backup, *(["--data-dir", old.data_dir] if kind == "salvage" else []))
    objects = b"".join(path.read_bytes() for path in backup.glob("objects/*/*"))
    assert all(event in objects for event in EVENTS)
    api = start_node().api
    Commands(api).output("backup", "restore", backup)
    _put(api, "orders")
    assert _data(api, "orders") == EVENTS * 2
    assert _versions(_follow(api, "orders").chunks) == [COMPRESSED] * 4


def every_node_forwards_logs_and_serves_the_same_frames(start_cluster):
    nodes = start_cluster("--no-limits", "--stream=orders:1").nodes.values()
    for node in nodes:
        _put(node.api, "orders", EVENTS[:400])
    for node in nodes:
        assert _data(node.api, "orders") == EVENTS[:400] * 3
        chunks = list(_chunks(_follow(node.api, "orders").chunks))
        assert chunks == [(COMPRESSED, body) for _, body in chunks[:2]] * 3

        def is_logged(log=node.data / "log", frame=chunks[0][1]):
            return any(frame in path.read_bytes() for path in log.glob("segment-*"))

        wait_until(is_logged, "the frame in the log")


def _spread(api: str) -> None:
    records = [{"PartitionKey": str(number), "Data": data} for number, data in enumerate(EVENTS)]
    assert clients.kinesis(api, attempts=10).put_records(StreamName="orders", Records=records)["FailedRecordCount"] == 0


def _sorted_data(api: str) -> list[bytes]:
    shards = reading.stream_to_tip(clients.kinesis(api, attempts=10), "orders")
    return sorted(record["Data"] for records in shards.values() for record in records)


def small_chunks_shrink_in_the_log_and_can_be_salvaged(start_node, tmp_path):
    node = start_node("--no-limits", "--stream=orders:100")
    _spread(node.api)
    plain = metric(node.api, "anabranch_storage_put_plain_bytes_total")
    assert plain == sum(len(str(number)) + len(event) for number, event in enumerate(EVENTS))
    assert metric(node.api, "anabranch_storage_put_bytes_total") < plain * 0.6

    node.kill()
    api = start_node("--no-limits").api
    Commands(api).output("backup", "salvage", tmp_path / "backup", "--data-dir", node.data_dir)
    Commands(api).output("backup", "restore", tmp_path / "backup")
    assert _sorted_data(api) == sorted(EVENTS)


def every_node_forwards_bundles_and_serves_their_records(start_cluster):
    apis = [node.api for node in start_cluster("--no-limits", "--stream=orders:64").nodes.values()]
    # A connection's first put is a call of its own, and later ones use its stream.
    for api in apis * 2:
        _spread(api)
    for api in apis:
        assert _sorted_data(api) == sorted(EVENTS * 6)
