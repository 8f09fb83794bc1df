"""Data directories that earlier builds wrote still open. docs/internals/formats.md lists the fixtures."""

import tarfile
import time
import uuid
from pathlib import Path

import boto3
import clients
import grpc_stubs
import pytest
import reading
import servers
import upgrading
from channels.archive import Store, wait_for_delivery
from clocks import shifted_clock
from cluster import free_address, wait_until
from data_commands import Commands
from grpc_stubs import pb

# The first group and item were flushed to RocksDB. The second ones are only in the log, because the node was killed.
LEVEL_9_CHECKPOINTS = {
    "flushed": ("49681495082522692530535239706086742503084885094506168322", 4),
    "logged": ("49681495082522692530535239864543067531613560350313545730", 9),
}


def _unpack(level, folder):
    with tarfile.open(Path(__file__).parents[1] / f"fixtures/level-{level}.tar.xz") as fixture:
        fixture.extractall(folder)
    return folder / "data"


def _check_records(node, parts):
    """Both streams of the fixtures of levels 8 and 11 have 20 records of each part, in order per key.

    `orders` is kept for a year and was split after the part `flushed`. The part `logged` is only in the log.
    The node that wrote them had its clock in 2077, so that they do not expire.
    """
    client = clients.kinesis(node.api)
    for stream in ("orders", "other"):
        by_key = {}
        for records in reading.stream_to_tip(client, stream).values():
            for record in records:
                by_key.setdefault(record["PartitionKey"], []).append(record["Data"].decode())
        assert by_key == {f"k{number}": [f"{part} {number}" for part in parts] for number in range(20)}


def a_directory_of_feature_level_9_keeps_its_items_and_checkpoints(start_node, tmp_path):
    node = start_node(data_dir=_unpack(9, tmp_path))
    keys = {"aws_access_key_id": clients.ACCESS_KEY, "aws_secret_access_key": clients.SECRET_KEY}
    tables = boto3.client("dynamodb", endpoint_url=node.api, region_name=clients.REGION, **keys)
    groups = grpc_stubs.consumer_groups(node.api)
    for name, (sequence_number, epoch) in LEVEL_9_CHECKPOINTS.items():
        assert tables.get_item(TableName="leases", Key={"leaseKey": {"S": name}})["Item"]["leaseCounter"] == {"N": "7"}
        request = pb.DescribeConsumerGroupRequest(group={"stream": {"name": "orders"}, "name": name})
        [shard] = groups.DescribeConsumerGroup(request).shards
        checkpoint = pb.RecordPosition(sequence_number=sequence_number, sub_sequence_number=3)
        assert (shard.owner, shard.epoch, shard.checkpoint) == ("w", epoch, checkpoint)


def a_directory_of_feature_level_10_opens_with_its_named_node_and_deleted_streams(start_node, tmp_path):
    """The stream `flushed` was created and deleted before a flush, and `logged` after it."""
    client = clients.kinesis(start_node(data_dir=_unpack(10, tmp_path)).api)
    assert client.list_streams()["StreamNames"] == ["orders"]
    assert client.put_record(StreamName="orders", PartitionKey="k", Data=b"x")["ShardId"] == "shardId-000000000000"


def a_directory_of_the_first_release_keeps_its_records_while_its_buckets_are_indexed(start_node, tmp_path, capfd):
    node = start_node(data_dir=_unpack(8, tmp_path))
    _check_records(node, ["flushed", "logged"])
    log = []
    wait_until(lambda: log.append(capfd.readouterr().err) or "indexed a bucket" in "".join(log), "the bucket's index")
    client = clients.kinesis(node.api)
    for stream in ("orders", "other"):
        for number in range(20):
            client.put_record(StreamName=stream, PartitionKey=f"k{number}", Data=f"new {number}".encode())
    node.kill()
    _check_records(node.restart(), ["flushed", "logged", "new"])


def a_directory_of_feature_level_11_keeps_its_records(start_node, tmp_path):
    _check_records(start_node(data_dir=_unpack(11, tmp_path)), ["flushed", "logged"])


def a_directory_of_feature_level_12_replays_its_table_writes_with_the_work_limit(start_node, tmp_path):
    """The log has the put of `logged`, and a delete of `flushed` that was rejected for its work."""
    node = start_node(data_dir=_unpack(12, tmp_path))
    keys = {"aws_access_key_id": clients.ACCESS_KEY, "aws_secret_access_key": clients.SECRET_KEY}
    tables = boto3.client("dynamodb", endpoint_url=node.api, region_name=clients.REGION, **keys)
    assert {item["k"]["S"] for item in tables.scan(TableName="leases")["Items"]} == {"flushed", "logged"}


def a_directory_of_feature_level_13_keeps_its_receipts_and_its_restored_stream(start_node, tmp_path):
    """Each part was one call of `_put_part`. `other` is encrypted, and was deleted and restored."""
    node = start_node(data_dir=_unpack(13, tmp_path))
    _check_records(node, ["flushed", "logged"])
    for part in ("flushed", "logged"):
        _put_part(node, "orders", part)
    _check_records(node, ["flushed", "logged"])


def a_directory_of_feature_level_14_keeps_its_records(start_node, tmp_path):
    """The node enforced the shard limits for the part `flushed`, and not for the part `logged`."""
    _check_records(start_node(data_dir=_unpack(14, tmp_path)), ["flushed", "logged"])


def a_directory_of_feature_level_15_keeps_the_limits_of_its_streams(start_node, tmp_path):
    """The limits of `orders` were set before a flush, and those of `other` after it."""
    anabranch = Commands(start_node(data_dir=_unpack(15, tmp_path)).api)
    assert anabranch.json("stream", "limits", "orders")["rates"]["write_records_per_second"] == 7
    assert anabranch.json("stream", "limits", "other") == {"mode": "OFF", "rates": None}


def a_directory_of_feature_level_16_keeps_its_distribution_its_queue_and_its_channel(start_node, tmp_path):
    """Records 0 to 4 have no key. In the queue, 0 and 3 are acknowledged, 1 is dead and 2 is in flight.

    The channel has logged the range of record 4 and delivered the others. Everything after record 2 is only in the log.
    """
    with Store() as store:
        node = start_node(data_dir=_unpack(16, tmp_path), environment=store.variables)
        client = clients.kinesis(node.api)
        [channel] = client.list_channels()["ChannelSummaries"]
        wait_for_delivery(node.api, channel["ChannelARN"], lambda status: status.delivered_records == 5)
        assert store.numbers("lake") == [4]
    for stream, strategy in {"orders": "AUTO", "other": "USER_PARTITION_KEY"}.items():
        summary = client.describe_stream_summary(StreamName=stream)["StreamDescriptionSummary"]
        assert summary["RecordDistributionStrategy"] == strategy
    queue = Commands(node.api).json("queue", "describe", "jobs")
    assert queue["visibility_timeout_seconds"] == 77
    assert [queue["counts"][state] for state in ("visible", "in_flight", "dead_letters")] == [1, 1, 1]
    [record] = client.receive_queue_records(QueueARN=queue["arn"])["QueueRecords"]
    assert record["Data"] == b'{"n":4}' and "PartitionKey" not in record


def a_directory_of_feature_level_17_keeps_its_streams(make_cluster, tmp_path):
    """The stream `flushed` is from level 16. The finish and the stream `logged` are only in the log."""
    cluster = make_cluster(groups=1)
    [member] = upgrading.configure(cluster, 1)
    _unpack(17, tmp_path).rename(member.data)
    servers.start(cluster, [member])
    assert upgrading.cluster_level(member) == 29
    assert clients.kinesis(member.api).list_streams()["StreamNames"] == ["flushed", "logged"]


def a_directory_of_feature_level_18_keeps_its_settings_clock_and_recovered_groups(start_node, tmp_path):
    """The node ran in 2076, and once with a clock a year ahead. Both its groups were recovered without a survivor.

    The streams that are named after their modes are only in the log.
    """
    api = start_node(data_dir=_unpack(18, tmp_path)).api
    client = clients.kinesis(api)
    assert [group["generation"] for group in Commands(api).json("group", "recover")["recovered"]] == [1, 1]
    client.put_record(StreamName="other", PartitionKey="k", Data=b"new")
    for stream, year, data in [("orders", 2077, [b"future"]), ("other", 2076, [b"flushed", b"logged", b"new"])]:
        [records] = reading.stream_to_tip(client, stream).values()
        assert [record["Data"] for record in records] == data
        assert {record["ApproximateArrivalTimestamp"].year for record in records} == {year}
    for mode in ("PROVISIONED", "ON_DEMAND"):
        summary = client.describe_stream_summary(StreamName=mode)["StreamDescriptionSummary"]
        assert (summary["StreamModeDetails"]["StreamMode"], summary["MaxRecordSizeInKiB"]) == (mode, 2048)
        assert client.list_tags_for_stream(StreamName=mode)["Tags"] == [{"Key": "team", "Value": "billing"}]


def a_directory_of_feature_level_19_keeps_its_split_groups_and_its_pause(start_node, tmp_path):
    """Group 1 was split into group 2 before a flush. A cancelled split, and the split into group 4, are in the log."""
    node = start_node(data_dir=_unpack(19, tmp_path))
    for stream in ("orders", "other"):
        _put_part(node, stream, "new")
    _check_records(node, ["flushed", "logged", "split", "new"])
    status = Commands(node.api).json("status")
    assert {shard["group"] for shard in status["shards"]} == {1, 2, 4}
    assert status["balancing"]["paused"]


def a_directory_of_feature_level_20_keeps_its_caps_protection_retention_and_trims(start_node, tmp_path):
    """Each stream had 20 records, and lost five by time and five by sequence number. A kill followed `logged`."""
    run = Commands(start_node(data_dir=_unpack(20, tmp_path)).api)
    for stream in ("flushed", "logged"):
        assert run.output("tail", stream, "--exit-at-end").split() == [b"%d" % number for number in range(10, 20)]
        described = run.json("stream", "describe", stream)
        assert (described["retention_hours"], described["storage"]["cap_bytes"]) == (2, 1 << 20)
        assert "is protected" in run.error("stream", "delete", stream)


def a_directory_of_feature_level_21_keeps_its_compressed_chunks(start_node, tmp_path):
    """Each part is one chunk. A kill followed `logged`."""
    run = Commands(start_node(data_dir=_unpack(21, tmp_path)).api)
    expected = [f"{part} {number:0500}" for part in ("flushed", "logged") for number in range(20)]
    assert run.output("tail", "orders", "--exit-at-end").decode().splitlines() == expected


def a_directory_of_feature_level_22_keeps_its_tiered_records(start_node, tmp_path):
    """Only the tier has `flushed` and `logged`, and five records are trimmed. A kill followed `local`."""
    run = Commands(start_node(f"--tier={tmp_path / 'tier'}", data_dir=_unpack(22, tmp_path)).api)
    expected = [f"{part} {number:0500}" for part in ("flushed", "logged", "local") for number in range(20)]
    assert run.output("tail", "orders", "--exit-at-end").decode().splitlines() == expected[5:]
    assert run.json("stream", "describe", "orders")["storage"]["tier"]["local_retention_seconds"] == 3600


def a_directory_of_feature_level_23_opens_without_its_expired_shards(start_node, tmp_path):
    """The group forgot shard 0 before a flush, and shards 1 and 2 after it. A kill followed `logged`."""
    node = start_node(data_dir=_unpack(23, tmp_path))
    assert Commands(node.api).output("tail", "orders", "--exit-at-end").split() == [b"flushed", b"logged"]
    put = clients.kinesis(node.api).put_record(StreamName="orders", PartitionKey="k", Data=b"new")
    assert put["ShardId"] == "shardId-000000000003"


def a_directory_of_feature_level_24_keeps_its_extended_rows_and_checked_releases(start_node, tmp_path):
    """The directory was restored twice, and took `flushed` and `logged` from the tier. A kill followed the release of `new`."""
    run = Commands(start_node(f"--tier={tmp_path / 'tier'}", data_dir=_unpack(24, tmp_path)).api)
    assert run.json("stream", "describe", "orders")["storage"]["stored_bytes"] == 0
    assert run.output("tail", "orders", "--exit-at-end").split() == [b"flushed", b"logged", b"new"]


def a_directory_of_feature_level_25_keeps_its_catalog_recovery_and_its_mark(start_node, tmp_path):
    """A recovery of restored disks followed `flushed` and `logged`. A kill and a third mark followed `last`."""
    run = Commands(start_node(data_dir=_unpack(25, tmp_path)).api)
    recovered = run.json("group", "recover", "--yes")["catalog"]
    assert (recovered["is_restored"], recovered["generation"]) == (True, 9)
    run.output("put", "orders", stdin=b"new\n")
    assert run.output("tail", "orders", "--exit-at-end").split() == [b"flushed", b"logged", b"last", b"new"]


def a_directory_of_feature_level_26_keeps_its_scale_in(start_node, tmp_path):
    """The scale-in of this drained node waits for a second one, which is down."""
    node = start_node("--peer-listen", free_address(), data_dir=_unpack(26, tmp_path))
    own, _ = Commands(node.api).json("node", "ls")["nodes"]
    assert (own["state"], own["state_before_scale_in"]) == ("decommissioning", "draining")


def a_bucket_with_files_of_both_codecs_keeps_its_records(start_node, tmp_path):
    """`lz4` was flushed at feature level 27, and `zstd` at level 28."""
    run = Commands(start_node(data_dir=_unpack("28-blocks", tmp_path)).api)
    assert run.output("tail", "orders", "--exit-at-end").split() == [b"lz4" * 200, b"zstd" * 200]


def a_directory_of_feature_level_28_keeps_its_gaps_and_its_confirmation(start_node, tmp_path):
    """The node ran in 2077. A confirmed stop of 100 hours followed `old`. A later one of five is only in the log."""
    killed_at = 3_377_104_520
    clock = shifted_clock(tmp_path, (killed_at - time.time()) / 3600)
    run = Commands(start_node(data_dir=_unpack(28, tmp_path), environment=clock).api)
    for stream, hours, parts in [("plain", 5, ["flushed", "logged"]), ("guarded", 105, ["old", "flushed", "logged"])]:
        delay = run.json("stream", "describe", stream)["storage"]["expiry_delay_seconds"]
        assert round(delay / 3600) == hours
        expected = [f"{part} {number:0500}" for part in parts for number in range(20)]
        # A development node hides `old` from readers that store no position.
        assert run.output("consume", stream, "--group=new", "--count", len(expected)).decode().splitlines() == expected


def a_directory_of_feature_level_29_keeps_records_that_were_compressed_before_encryption(start_node, tmp_path):
    """Each part was one call with a short and a long record. A kill followed `logged`."""
    run = Commands(start_node(data_dir=_unpack(29, tmp_path)).api)
    expected = [part * times for part in (b"flushed", b"logged") for times in (1, 1_000)]
    assert run.output("tail", "orders", "--exit-at-end").split() == expected
    assert run.json("stream", "describe", "orders")["storage"]["stored_bytes"] > 13_000


@pytest.mark.parametrize("fixture", ["30", "30-directory-3"])
def a_directory_of_feature_level_30_keeps_the_gaps_of_its_restored_streams(start_node, tmp_path, fixture):
    """Both streams were restored in 2077, from a backup that was 100 hours old. A kill followed `logged`."""
    killed_at = 3_377_200_010
    clock = shifted_clock(tmp_path, (killed_at - time.time()) / 3600)
    run = Commands(start_node(data_dir=_unpack(fixture, tmp_path), environment=clock).api)
    for stream in ("flushed", "logged"):
        assert round(run.json("stream", "describe", stream)["storage"]["expiry_delay_seconds"] / 3600) == 100
        assert run.output("consume", stream, "--group=new", "--count=1") == b"old\n"


def a_directory_of_feature_level_27_replays_its_bundles(start_node, tmp_path):
    """Each part was one call to 64 shards. A kill followed `logged`."""
    run = Commands(start_node(data_dir=_unpack(27, tmp_path)).api)
    expected = [f"{part} {number:0500}" for part in ("flushed", "logged") for number in range(100)]
    assert sorted(run.output("tail", "orders", "--exit-at-end").decode().splitlines()) == expected


@pytest.mark.parametrize("level", [8, 11])
def a_server_serves_a_directory_of_0_1_0_at_the_floor_until_the_finish(make_cluster, tmp_path, level):
    cluster = make_cluster(groups=1)
    [member] = upgrading.configure(cluster, 1)
    _unpack(level, tmp_path).rename(member.data)
    servers.start(cluster, [member])
    for stream in ("orders", "other"):
        _put_part(member, stream, "waiting")
    _check_records(member, ["flushed", "logged", "waiting"])
    assert upgrading.cluster_level(member) == 29
    upgrading.operator(member).output("upgrade", "finish")
    assert upgrading.cluster_level(member) > 29
    _check_records(member, ["flushed", "logged", "waiting"])


def _put_part(node, stream, part):
    def set_id(request, **_):
        request.headers["amz-sdk-invocation-id"] = str(uuid.uuid5(uuid.NAMESPACE_OID, part))

    client = clients.kinesis(node.api)
    client.meta.events.register("before-send.kinesis.*", set_id)
    records = [{"PartitionKey": f"k{number}", "Data": f"{part} {number}".encode()} for number in range(20)]
    assert client.put_records(StreamName=stream, Records=records)["FailedRecordCount"] == 0
