"""Conditions on tags, policy variables and dry runs."""

import pytest
import reading
from iam_roles import ADMIN, Server, allow, connect, outcome
from policy_users import STREAM, keys, users_with

DENIED = "AccessDeniedException"
SHARD = "shardId-000000000000"
LIVE = {"aws:ResourceTag/stage": "live"}
TABLES = allow("dynamodb:*", Resource="*")
OWN_TAGS = {
    "StringEqualsIfExists": {"aws:RequestTag/team": "${aws:username}"},
    "ForAllValues:StringEquals": {"aws:TagKeys": ["team", "cost"]},
}


@pytest.fixture(scope="module")
def _server(tmp_path_factory):
    users = users_with(
        guarded=[TABLES, TABLES | {"Effect": "Deny", "Condition": {"StringEquals": LIVE}}],
        granted=[TABLES | {"Condition": {"StringEquals": LIVE}}],
        excepted=[TABLES, TABLES | {"Effect": "Deny", "Condition": {"StringNotEquals": LIVE}}],
        shop=[
            allow("kinesis:*", Resource=STREAM + "${aws:username}.*", Condition=OWN_TAGS),
            TABLES | {"Condition": OWN_TAGS},
            allow("kms:Decrypt", Resource="*", Condition={"StringEquals": {"kms:ViaService": "kinesis"}}),
        ],
    )
    with Server(tmp_path_factory.mktemp("teams"), users) as server:
        yield server


def _create_table(client, name, **tags):
    return client.create_table(
        TableName=name,
        BillingMode="PAY_PER_REQUEST",
        KeySchema=[{"AttributeName": "k", "KeyType": "HASH"}],
        AttributeDefinitions=[{"AttributeName": "k", "AttributeType": "S"}],
        Tags=[{"Key": key, "Value": value} for key, value in tags.items()],
    )["TableDescription"]["TableArn"]


def the_tags_of_a_table_deny_access_and_never_grant_it(_server):
    admin = connect(_server.api, "dynamodb", ADMIN)
    guarded = connect(_server.api, "dynamodb", keys("guarded"))
    arn = _create_table(admin, "live", stage="live")
    _create_table(guarded, "draft", stage="test")
    puts = [{"PutRequest": {"Item": {"k": {"S": "a"}}}}]
    assert outcome(guarded.batch_write_item, RequestItems={"draft": puts, "live": puts}) == DENIED
    assert guarded.scan(TableName="draft")["Count"] == 0
    assert outcome(guarded.delete_table, TableName=arn) == DENIED
    for user in ["guarded", "granted", "excepted"]:
        assert outcome(connect(_server.api, "dynamodb", keys(user)).scan, TableName="live") == DENIED, user
    admin.untag_resource(ResourceArn=arn, TagKeys=["stage"])
    guarded.delete_table(TableName="live")


def conditions_see_the_tags_that_a_request_adds_or_removes(_server):
    shop = _server.kinesis(keys("shop"))
    assert outcome(shop.create_stream, StreamName="bank.a", ShardCount=1) == DENIED
    arn = shop.describe_stream(StreamName=_server.create("shop.a"))["StreamDescription"]["StreamARN"]
    tables = connect(_server.api, "dynamodb", keys("shop"))
    table = _create_table(tables, "shop", cost="1")
    for tags, expected in [({"team": "bank"}, DENIED), ({"cost": "1", "stage": "a"}, DENIED), ({"team": "shop"}, "ok")]:
        assert outcome(shop.create_stream, StreamName="shop.b", ShardCount=1, Tags=tags) == expected
        assert outcome(shop.add_tags_to_stream, StreamARN=arn, Tags=tags) == expected
        assert outcome(shop.tag_resource, ResourceARN=arn, Tags=tags) == expected
        assert outcome(shop.register_stream_consumer, StreamARN=arn, ConsumerName="c", Tags=tags) == expected
        assert outcome(_create_table, tables, "other", **tags) == expected
    for key, expected in [("stage", DENIED), ("cost", "ok")]:
        assert outcome(shop.remove_tags_from_stream, StreamARN=arn, TagKeys=[key]) == expected
        assert outcome(shop.untag_resource, ResourceARN=arn, TagKeys=[key]) == expected
        assert outcome(tables.untag_resource, ResourceArn=table, TagKeys=[key]) == expected


def a_dry_run_reports_the_outcome_and_has_no_effect(_server):
    admin = _server.kinesis()
    shop = _server.kinesis(keys("shop"))
    stream = {"StreamName": _server.create("dry")}
    arn = admin.describe_stream(**stream)["StreamDescription"]["StreamARN"]
    consumer = admin.register_stream_consumer(StreamARN=arn, ConsumerName="c")["Consumer"]["ConsumerARN"]
    record = {"PartitionKey": "k", "Data": b"x"}
    position = stream | {"ShardId": SHARD, "ShardIteratorType": "LATEST"}
    iterator = {"ShardIterator": admin.get_shard_iterator(**position)["ShardIterator"]}
    subscription = {"ConsumerARN": consumer, "ShardId": SHARD, "StartingPosition": {"Type": "LATEST"}}
    for operation, request, mistake in [
        ("put_record", stream | record, {"StreamName": "absent"}),
        ("put_record", stream | record, {"Data": bytes(2**20 + 1)}),
        ("put_records", stream | {"Records": [record]}, {"Records": [{"Data": b"no key"}]}),
        ("get_shard_iterator", position, {"ShardId": "shardId-000000000009"}),
        ("get_records", iterator, {"StreamARN": arn + "2"}),
        ("subscribe_to_shard", subscription, {"ShardId": "shardId-000000000009"}),
    ]:
        call = getattr(admin, operation)
        assert outcome(call, DryRun=True, **request) == "DryRunOperationException", operation
        assert outcome(getattr(shop, operation), DryRun=True, **request) == DENIED, operation
        assert outcome(call, DryRun=True, **request | mistake) == outcome(call, **request | mistake), operation
    # A second subscription within five seconds would be rejected.
    admin.subscribe_to_shard(**subscription)["EventStream"].close()
    admin.put_record(DryRun=False, **stream, **record)
    assert len(reading.shard_to_tip(admin, "dry", SHARD)) == 1
