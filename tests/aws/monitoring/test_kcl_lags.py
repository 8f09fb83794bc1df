"""The lag that a node measures from KCL's lease tables, and the time left that `consumer describe` shows."""

import re

import clients
import pytest
import reading
from cluster import page, wait_until
from data_commands import Commands
from lease_tables import FIRST_SHARD, LeaseTable
from skipped_time import DAY, HOUR, MINUTE, SkippedTime


@pytest.fixture
def time(monkeypatch, tmp_path):
    time = SkippedTime(tmp_path, monkeypatch)
    time.syncs.lie()
    return time


def _put(client, stream, hash_key=0):
    return client.put_record(StreamName=stream, PartitionKey="k", ExplicitHashKey=str(hash_key), Data="x")


def _wait_for_hours(node, expected):
    """`expected` has the rounded lags of all series, by stream and application."""

    def hours():
        lines = re.findall(r'anabranch_kcl_lag_seconds\{stream="(.*)",application="(.*)"\} (.*)', metrics())
        return {(stream, application): round(float(lag) / HOUR) for stream, application, lag in lines}

    def metrics():
        return page(node.api, "/metrics") or ""

    wait_until(lambda: hours() == expected, lambda: f"the lags {expected}, not {hours()}")


def the_lag_is_that_of_the_one_busy_shard_among_many_with_older_checkpoints(time, start_node):
    node = start_node("--stream=orders:30", environment=time.environment)
    client, table = clients.kinesis(node.api, attempts=5), LeaseTable(node.api, "billing")
    keys = [shard["HashKeyRange"]["StartingHashKey"] for shard in client.list_shards(StreamName="orders")["Shards"]]
    time.skip(MINUTE)
    for key in keys:
        put = _put(client, "orders", key)
        table.checkpoint(put["SequenceNumber"], put["ShardId"])
    time.skip(5 * HOUR)
    _wait_for_hours(node, {("orders", "billing"): 0})

    _put(client, "orders", keys[-1])
    time.skip(2 * HOUR)
    _wait_for_hours(node, {("orders", "billing"): 2})
    assert 'metric="GetRecords' not in page(node.api, "/metrics")

    table.delete()
    time.skip(MINUTE)
    _wait_for_hours(node, {})


def an_application_that_stopped_before_a_reshard_is_behind_in_the_children(time, start_node):
    node = start_node("--stream=orders:1", environment=time.environment)
    client, commands = clients.kinesis(node.api, attempts=5), Commands(node.api, **time.environment)
    LeaseTable(node.api, "billing").checkpoint(_put(client, "orders")["SequenceNumber"])
    client.split_shard(StreamName="orders", ShardToSplit=FIRST_SHARD, NewStartingHashKey=str(2**127))
    wait_until(lambda: _put(client, "orders")["ShardId"] != FIRST_SHARD, "a record in a child")
    time.skip(20 * HOUR)
    _wait_for_hours(node, {("orders", "billing"): 20})

    described = commands.json("consumer", "describe", "orders", "billing")
    assert [shard["shard_id"] for shard in described["shards"]] == reading.shard_ids(client, "orders")
    assert described["time_left_millis"] + described["lag_millis"] == described["retention_millis"] == DAY * 1000
    assert b"it loses records in 3h 5" in commands.output("consumer", "describe", "orders", "billing")


def streams_of_the_same_second_are_told_apart_by_a_record_and_stay_so_after_its_expiry(time, start_node):
    node = start_node(environment=time.environment)
    client = clients.kinesis(node.api, attempts=5)
    starts = {}

    def create_twins():
        stream = f"stream-{len(starts)}"
        client.create_stream(StreamName=stream, ShardCount=1)
        [shard] = wait_until(lambda: client.describe_stream(StreamName=stream)["StreamDescription"]["Shards"], stream)
        starts[stream] = shard["SequenceNumberRange"]["StartingSequenceNumber"]
        twins = [name for name in starts if starts[name] == starts[stream]]
        return len(twins) == 2 and twins

    older, newer = wait_until(create_twins, "two streams of the same second")
    time.skip(MINUTE)
    LeaseTable(node.api, "by-record").checkpoint(_put(client, newer)["SequenceNumber"])
    LeaseTable(node.api, "unclear").checkpoint(starts[older])
    LeaseTable(node.api, "by-name").checkpoint("TRIM_HORIZON", f"000000000000:{newer}:1:{FIRST_SHARD}")
    time.skip(HOUR)
    _put(client, older)
    time.skip(2 * HOUR)
    _wait_for_hours(node, {(newer, "by-record"): 0, ("", "unclear"): 2, (newer, "by-name"): 3})
    assert f'anabranch_kcl_retention_seconds{{application="unclear"}} {DAY}\n' in page(node.api, "/metrics")

    _put(client, newer)
    time.skip(23 * HOUR)
    _wait_for_hours(node, {(newer, "by-record"): 23, ("", "unclear"): 0, (newer, "by-name"): 23})


def a_lease_at_latest_leaves_only_an_upper_bound_for_the_time_left(node, client, new_name):
    stream = new_name()
    client.create_stream(StreamName=stream, ShardCount=2)
    client.get_waiter("stream_exists").wait(StreamName=stream, WaiterConfig={"Delay": 0.05, "MaxAttempts": 2000})
    LeaseTable(node.api, stream).checkpoint("TRIM_HORIZON").checkpoint("LATEST", "shardId-000000000001")
    commands = Commands(node.api)
    assert commands.json("consumer", "describe", stream, stream)["time_left_millis"] is None
    assert b"it loses records in at most 1day\n" in commands.output("consumer", "describe", stream, stream)
