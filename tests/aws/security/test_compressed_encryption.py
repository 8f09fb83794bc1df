"""With `encryption.compress`, large records take less space, and every reader and limit sees the plain record."""

import json

import clients
import node as nodes
import programs
import pytest
import reading
import servers
import tiered
import upgrading
from channels import archive
from cluster import wait_until
from data_commands import Commands
from queue_client import Queue

STREAM = "orders"
# Both forms share a chunk.
LINES = [json.dumps({"n": n, "text": "private " * (4_000 if n % 2 else 1)}).encode() for n in range(20)]
PLAIN_BYTES = sum(map(len, LINES))


@pytest.fixture
def cluster(make_cluster):
    cluster = make_cluster(groups=1)
    programs.run(nodes.binary(), "key", "new", "--file", cluster.key_file)
    return cluster


def _start(cluster, settings="compress = true\n"):
    [member] = upgrading.configure(cluster, 1, f'[encryption]\nkey_file = "{cluster.key_file}"\n{settings}')
    servers.start(cluster, [member])
    return member


def _encrypt(member):
    client = clients.kinesis(member.api)
    client.start_stream_encryption(StreamName=STREAM, EncryptionType="KMS", KeyId="alias/aws/kinesis")
    archive.wait_active(client, STREAM)


def _start_with_stream(cluster, *arguments, **named):
    member = _start(cluster, *arguments, **named)
    upgrading.operator(member).output("stream", "create", STREAM, "--shards", 1)
    _encrypt(member)
    return member


def _put(member, lines=LINES):
    records = [{"PartitionKey": "k", "Data": line} for line in lines]
    return clients.kinesis(member.api, attempts=10).put_records(StreamName=STREAM, Records=records)["Records"]


def _read(api):
    return Commands(api, **tiered.KEYS).output("tail", STREAM, "--exit-at-end").splitlines()


def _file_bytes(member):
    member.stop()
    stored = b"".join(path.read_bytes() for path in member.data.rglob("*.sst"))
    member.start()
    assert b"private" not in stored
    return len(stored)


def nothing_is_compressed_without_the_setting(cluster):
    member = _start_with_stream(cluster, "")
    _put(member)
    assert _file_bytes(member) > PLAIN_BYTES


def records_shrink_and_count_with_their_plain_size(cluster):
    member = _start_with_stream(cluster)
    _put(member)
    before = _file_bytes(member)
    _put(member)
    assert _file_bytes(member) - before < PLAIN_BYTES / 4
    assert _read(member.api) == LINES * 2
    assert tiered.storage(member.api, STREAM)["stored_bytes"] == pytest.approx(2 * PLAIN_BYTES, rel=0.02)


def a_page_a_shard_limit_and_a_cap_count_plain_bytes(cluster):
    member = _start_with_stream(cluster)
    client = clients.kinesis(member.api)
    anabranch = upgrading.operator(member)
    large = [b"0" * 1_000_000] * 4
    for _ in range(3):
        [*_, last] = _put(member, large)
    position = reading.iterator(client, STREAM, last["ShardId"])
    assert len(client.get_records(ShardIterator=position)["Records"]) == 10

    anabranch.output("stream", "limits", STREAM, "--write-bytes", "1MiB")
    assert "Rate exceeded" in _put(member, large)[-1]["ErrorMessage"]
    anabranch.output("stream", "limits", STREAM, "--stored-bytes", "10MiB")
    assert " cap" in _put(member, [b"x"])[0]["ErrorMessage"]


@pytest.mark.slow
def a_queue_a_channel_and_the_tier_return_both_forms(cluster, tmp_path):
    tier = tmp_path / "tier"
    tier.mkdir()
    with archive.Store() as store:
        settings = f"""compress = true
            [tier]
            location = "{tier}"
            [channels]
            buckets = ["lake"]
            endpoint = "{store.variables["ANABRANCH_S3_ENDPOINT"]}"
            access_key = "STOREKEY"
            secret_key = "store-secret"
        """
        member = _start(cluster, settings)
        queue = Queue(member.api, STREAM).create()
        _encrypt(member)
        archive.create_channel(member.api, STREAM)
        _put(member)
        assert sorted(record["Data"] for record in queue.take(len(LINES))) == sorted(LINES)
        wait_until(lambda: store.lines(STREAM) == list(map(json.loads, LINES)), "the channel's object")

    upgrading.operator(member).output("stream", "retention", STREAM, "--local", "1s")
    tiered.wait_for_release(member.api, STREAM)
    assert _read(member.api) == LINES
    assert sum(path.stat().st_size for path in tiered.objects(tier)) < PLAIN_BYTES / 4
    upgrading.operator(member).output("tier", "verify", STREAM)


@pytest.mark.parametrize("command", ["create", "salvage"])
def a_backup_of_a_trimmed_chunk_restores(cluster, start_node, tmp_path, command):
    member = _start_with_stream(cluster)
    anabranch = upgrading.operator(member)
    kept = _put(member)[2]["SequenceNumber"]
    anabranch.output("stream", "trim", STREAM, "--before-sequence-number", kept, "--yes")
    if command == "create":
        anabranch.output("backup", "create", tmp_path / "backup")
    else:
        member.stop()
        anabranch.output("backup", "salvage", tmp_path / "backup", "--data-dir", member.data)
        member.start()

    target = start_node(f"--key-file={cluster.key_file}")
    Commands(target.api).output("backup", "restore", tmp_path / "backup")
    assert _read(target.api) == LINES[2:]
