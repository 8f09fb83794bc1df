"""The console and KCL's lease tables."""

import time

import boto3
import clients
import shop
from browser import expect

SHARD = "shardId-000000000000"


def _leases(api, name, *items):
    keys = {"aws_access_key_id": "any", "aws_secret_access_key": "any"}
    table = boto3.resource("dynamodb", endpoint_url=api, region_name=clients.REGION, **keys).create_table(
        TableName=name,
        KeySchema=[{"AttributeName": "leaseKey", "KeyType": "HASH"}],
        AttributeDefinitions=[{"AttributeName": "leaseKey", "AttributeType": "S"}],
        BillingMode="PAY_PER_REQUEST",
    )
    for item in items:
        table.put_item(Item={"leaseKey": SHARD, "leaseCounter": 1} | item)
    return table


def _put(client, stream, data="a"):
    return client.put_record(StreamName=stream, PartitionKey="k", ExplicitHashKey="0", Data=data)["SequenceNumber"]


def _next_second():
    time.sleep(1.01 - time.time() % 1)


def streams_of_the_same_second_are_told_apart_only_by_evidence(start_node, new_tab):
    api = start_node().api
    client, streams = clients.kinesis(api), {"left": 1, "right": 1, "wide": 2}
    _next_second()
    for stream, shards in streams.items():
        client.create_stream(StreamName=stream, ShardCount=shards)
    left, right, wide = (shop.open_shards(api, s)[0]["SequenceNumberRange"]["StartingSequenceNumber"] for s in streams)
    _put(client, "left")
    _next_second()
    _leases(api, "by-record", {"checkpoint": _put(client, "right")})
    _leases(api, "by-range", {"checkpoint": wide, "startingHashKey": "0", "endingHashKey": str(2**127 - 1)})
    _leases(api, "unclear", {"checkpoint": left})
    tab = new_tab(api)
    tab.expects_failed_requests = True
    tab.open("consumers")
    # A slow machine can miss the second.
    unclear = "Unknown" if left == right else "left"
    for name, stream in {"by-record": "right", "by-range": "wide", "unclear": unclear}.items():
        expect(tab.page.get_by_role("row", name=name).get_by_role("cell").nth(1)).to_have_text(stream)
    _reset(tab, "by-record", "left", "latest")
    tab.sees("may belong to another stream" if left == right else "no leases that match")


def _reset(tab, name, stream, to, at=None):
    tab.open(f"consumers/kcl/{name}?stream={stream}")
    tab.click("Reset")
    tab.page.get_by_label("Continue at").select_option(to)
    if at:
        tab.page.get_by_label("Local time").fill(time.strftime("%FT%T", time.gmtime(at)).removesuffix(":00"))
    tab.page.get_by_label("to confirm").fill(name)
    tab.page.get_by_role("dialog").get_by_role("button").last.click()


def _items(table):
    return sorted(table.scan()["Items"], key=lambda item: item["leaseKey"])


def _unread(client, table):
    """As KCL, starts at each checkpoint and drops the records up to it."""
    data = b""
    for lease in _items(table):
        at = lease["checkpoint"].replace("TRIM_HORIZON", "")
        start = {"ShardIteratorType": "TRIM_HORIZON"}
        if at:
            start = {"ShardIteratorType": "AT_SEQUENCE_NUMBER", "StartingSequenceNumber": at}
        iterator = client.get_shard_iterator(StreamName="orders", ShardId=lease["leaseKey"], **start)["ShardIterator"]
        records = client.get_records(ShardIterator=iterator)["Records"]
        data += b"".join(record["Data"] for record in records if int(record["SequenceNumber"]) > int(at or 0))
    return data


def a_reset_continues_at_the_chosen_record_even_in_a_deleted_parent_lease(start_node, new_tab):
    api = start_node("--stream", "orders:1").api
    client, tab = clients.kinesis(api), new_tab(api)
    _put(client, "orders", "a")
    _next_second()
    between = time.time()
    _put(client, "orders", "b")
    shop.reshard(api, "orders", "split", 0)
    last = _put(client, "orders", "c")
    table = _leases(api, "app", {"leaseKey": "shardId-000000000001", "checkpoint": last, "pendingCheckpoint": last})
    for to, at, unread in [("time", between, b"bc+"), ("oldest", None, b"abc++"), ("latest", None, b"+")]:
        _reset(tab, "app", "orders", to, at)
        expect(tab.page.get_by_role("dialog")).to_be_hidden()
        _put(client, "orders", "+")
        assert _unread(client, table) == unread
    assert [item.get("parentShardId") for item in _items(table)] == [None, {SHARD}, {SHARD}]
    assert "pendingCheckpoint" not in _items(table)[1]
    tab.expects_failed_requests = True
    _reset(tab, "app", "orders", "time", between + 3600)
    tab.sees("That time is in the future")


def a_reset_waits_out_a_stopped_owner_and_leaves_other_streams_alone(start_node, new_tab):
    api = start_node("--stream", "orders:2").api
    other, own = (f"000000000000:{stream}:1" for stream in ("clicks", "orders"))
    ended = {"checkpoint": "SHARD_END", "leaseCounter": 1}
    foreign, lease = ended | {"leaseKey": f"{other}:{SHARD}"}, ended | {"leaseKey": f"{own}:{SHARD}"}
    table, tab = _leases(api, "app", foreign, lease | {"leaseOwner": "worker"}), new_tab(api)
    _reset(tab, "app", "orders", "oldest")
    expect(tab.page.get_by_role("dialog")).to_be_hidden()
    first, *rest = _items(table)
    assert first == foreign
    assert [(item["streamName"], item["checkpoint"]) for item in rest] == [(own, "TRIM_HORIZON")] * 2
    assert not any("leaseOwner" in item for item in rest)
