"""`anabranch consumer reset --kcl`."""

import time

import clients
import pytest
from data_commands import Commands
from iam_roles import ADMIN, Server, allow, connect, policy

SHARD = "shardId-000000000000"


class _Table:
    def __init__(self, api, name, key="leaseKey", keys=(clients.ACCESS_KEY, clients.SECRET_KEY, None)):
        self.name = name
        self.client = connect(api, "dynamodb", keys)
        self.client.create_table(
            TableName=name,
            KeySchema=[{"AttributeName": key, "KeyType": "HASH"}],
            AttributeDefinitions=[{"AttributeName": key, "AttributeType": "S"}],
            BillingMode="PAY_PER_REQUEST",
        )

    def put(self, key=SHARD, counter=1, **texts):
        item = {name: {"S": text} for name, text in (texts | {"leaseKey": key}).items()}
        self.client.put_item(TableName=self.name, Item=item | {"leaseCounter": {"N": str(counter)}})

    def leases(self):
        items = self.client.scan(TableName=self.name)["Items"]
        plain = [{name: value for name, typed in item.items() for value in typed.values()} for item in items]
        return sorted(plain, key=lambda lease: lease["leaseKey"])


def _reset(stream, start):
    return "consumer", "reset", stream, stream, "--kcl", "--from", start


def _put(client, stream, data):
    return client.put_record(StreamName=stream, PartitionKey="k", Data=data)["SequenceNumber"]


def _unread(client, stream, lease):
    """As KCL, starts at the checkpoint and drops the records up to it."""
    at = lease["checkpoint"].replace("TRIM_HORIZON", "")
    start = {"ShardIteratorType": "AT_SEQUENCE_NUMBER", "StartingSequenceNumber": at}
    start = start if at else {"ShardIteratorType": "TRIM_HORIZON"}
    iterator = client.get_shard_iterator(StreamName=stream, ShardId=SHARD, **start)["ShardIterator"]
    records = client.get_records(ShardIterator=iterator)["Records"]
    return b"".join(record["Data"] for record in records if int(record["SequenceNumber"]) > int(at or 0))


def an_application_continues_at_a_time_at_the_next_record_or_at_the_oldest(node, client, stream):
    commands = Commands(node.api)
    table = _Table(node.api, stream)
    first = _put(client, stream, b"a")
    table.put(checkpoint=first, pendingCheckpoint=first, entityType="LEASE")
    # A record's arrival has whole milliseconds, and the command between these puts takes longer.
    commands.output("stream", "describe", stream)
    _put(client, stream, b"b")
    second = commands.records(stream, 2)[1]["arrival"]
    for start, unread in [(second, b"b+"), ("now", b"+"), ("start", b"ab+++")]:
        assert commands.output(*_reset(stream, start)) == f"reset KCL application {stream} of {stream}\n".encode()
        _put(client, stream, b"+")
        assert _unread(client, stream, table.leases()[0]) == unread
    assert table.leases() == [
        {
            "leaseKey": SHARD,
            "checkpoint": "TRIM_HORIZON",
            "checkpointSubSequenceNumber": "0",
            "leaseCounter": "4",
            "ownerSwitchesSinceCheckpoint": "0",
            "startingHashKey": "0",
            "endingHashKey": str(2**128 - 1),
            "entityType": "LEASE",
        }
    ]


def a_reset_to_now_passes_every_part_of_the_last_aggregate(node, stream):
    commands = Commands(node.api)
    table = _Table(node.api, stream)
    table.put(f"000000000000:{stream}:1:{SHARD}", checkpoint="TRIM_HORIZON")
    commands.output("put", stream, "--aggregate", "--key", "k", stdin=b"line\n" * 100)
    last = commands.records(stream, 100)[-1]
    assert last["sub_sequence_number"] > 0
    commands.output(*_reset(stream, "now"))
    [lease] = table.leases()
    assert lease["checkpoint"] == last["sequence_number"]
    assert lease["checkpointSubSequenceNumber"] == str(last["sub_sequence_number"])


def a_reset_is_rejected_while_a_worker_renews_a_lease(node, client, stream):
    table = _Table(node.api, stream)
    lease = {"checkpoint": _put(client, stream, b"a"), "leaseOwner": "worker"}
    counter = 1
    table.put(counter=counter, **lease)
    with Commands(node.api) as commands:
        reset = commands.start(*_reset(stream, "start"))
        deadline = time.monotonic() + clients.CALL_SECONDS_MAX
        while reset.poll() is None:
            assert time.monotonic() < deadline
            counter += 1
            table.put(counter=counter, **lease)
        assert reset.returncode == 1
        error = reset.stderr.read()
        assert b"still renew their leases" in error and b"shows the owners of its leases" in error


def a_reset_that_stops_halfway_can_be_repeated_and_leaves_other_streams_alone(start_node):
    api = start_node("--stream", "orders:101").api
    commands = Commands(api)
    table = _Table(api, "orders")
    own = "000000000000:orders:1"
    last = f"{own}:shardId-000000000100"
    table.put(f"000000000000:clicks:1:{SHARD}", checkpoint="SHARD_END")
    table.put(f"{own}:{SHARD}", checkpoint="SHARD_END")
    # Without a checkpoint it is no lease, so the reset meets its counter only when it writes.
    table.put(last)
    foreign = table.leases()[0]
    assert "stopped after 100 of 101 shards" in commands.error(*_reset("orders", "start"))
    assert [lease.get("checkpoint") for lease in table.leases()[1:]] == ["TRIM_HORIZON"] * 100 + [None]
    table.put(last, checkpoint="SHARD_END")
    commands.output(*_reset("orders", "start"))
    first, *rest = table.leases()
    assert first == foreign
    assert [(lease["streamName"], lease["checkpoint"]) for lease in rest] == [(own, "TRIM_HORIZON")] * 101


def only_the_flag_resets_an_application_and_it_spares_a_group_of_the_same_name(node, client, stream):
    commands = Commands(node.api)
    table = _Table(node.api, stream)
    table.put(checkpoint=_put(client, stream, b"a"))
    before = table.leases()
    plain = ("consumer", "reset", stream, stream, "--from", "start")
    assert "add --kcl" in commands.error(*plain)
    commands.output("consume", stream, "--group", stream, "--from", "start", "--count", 1)
    commands.output(*plain)
    assert table.leases() == before
    commands.output(*_reset(stream, "start"))
    assert commands.json("consumer", "describe", stream, stream)["generation"] == 2


@pytest.mark.parametrize(
    ("key", "lease_keys", "cause"),
    [
        (None, [], "Table: {stream} not found\nhint: a KCL application's lease table"),
        ("ShardID", [], 'is not a KCL lease table: its partition key is "ShardID"'),
        ("leaseKey", [], "has no leases that match {stream}"),
        ("leaseKey", ["shardId-000000000001"], "has no leases that match {stream}"),
        ("leaseKey", ["0:{stream}:1:" + SHARD, "0:{stream}:2:" + SHARD], "has several sets of leases"),
    ],
)
def a_table_without_one_set_of_fitting_leases_is_an_error(node, stream, key, lease_keys, cause):
    table = key and _Table(node.api, stream, key)
    for lease_key in lease_keys:
        table.put(lease_key.format(stream=stream), checkpoint="SHARD_END")
    assert cause.format(stream=stream) in Commands(node.api).error(*_reset(stream, "start"))


def a_reset_needs_the_permissions_of_its_reads_and_writes_and_no_others(tmp_path):
    needed = [
        "dynamodb:Scan",
        "dynamodb:PutItem",
        "kinesis:ListShards",
        "kinesis:GetShardIterator",
        "kinesis:GetRecords",
    ]
    # Each user is named after the permission that it lacks.
    lacks = {action.split(":")[1]: action for action in needed} | {"nothing": None}
    users = [{"name": name, "policies": [name], "keys": [{"access_key": name, "secret_key": name}]} for name in lacks]
    policies = {name: policy(allow([one for one in needed if one != lacks[name]], Resource="*")) for name in lacks}
    with Server(tmp_path, {"users": users, "policies": policies}) as server:
        stream = server.create("orders")
        table = _Table(server.api, stream, keys=ADMIN)
        table.put(checkpoint=_put(server.kinesis(), stream, b"a"))
        for name, action in lacks.items():
            commands = Commands(server.api, AWS_ACCESS_KEY_ID=name, AWS_SECRET_ACCESS_KEY=name)
            if action:
                assert f"not authorized to perform: {action}" in commands.error(*_reset(stream, "now"))
            else:
                commands.output(*_reset(stream, "now"))
        assert table.leases()[0]["leaseCounter"] == "2"
