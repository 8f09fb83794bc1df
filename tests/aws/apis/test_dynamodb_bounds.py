"""The most expensive valid table requests are bounded in work and in memory."""

import tarfile
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import boto3
import clients
import pytest
from botocore.config import Config
from botocore.exceptions import ClientError

TABLE = "heavy"
KEYS = [{"k": {"S": str(number)}} for number in range(4)]


def _client(node):
    keys = {"aws_access_key_id": clients.ACCESS_KEY, "aws_secret_access_key": clients.SECRET_KEY}
    config = Config(retries={"total_max_attempts": 1}, parameter_validation=False, max_pool_connections=64)
    return boto3.client("dynamodb", endpoint_url=node.api, region_name=clients.REGION, config=config, **keys)


def _with_items(node, value):
    """Returns a client for a new table, in which each of KEYS has `value` as its attribute `a`."""
    db = _client(node)
    db.create_table(
        TableName=TABLE,
        BillingMode="PAY_PER_REQUEST",
        KeySchema=[{"AttributeName": "k", "KeyType": "HASH"}],
        AttributeDefinitions=[{"AttributeName": "k", "AttributeType": "S"}],
    )
    for key in KEYS:
        db.put_item(TableName=TABLE, Item=key | {"a": value})
    return db


def _examining(parameter, count, times=100):
    """An expression that holds after `count` tests, each of which examines the attribute `a` that many `times`."""
    tests = [":z IN (" + ",".join(["size(a)"] * times) + ")"] * count
    expression = " OR ".join([*tests, "attribute_exists(a)"])
    return {"TableName": TABLE, parameter: expression, "ExpressionAttributeValues": {":z": {"N": "0"}}}


def _rejected(naming, call, **request):
    with pytest.raises(ClientError) as failure:
        call(**request)
    error = failure.value.response["Error"]
    assert error["Code"] == "ValidationException" and naming in error["Message"], error


def _deletions():
    return [{"Delete": _examining("ConditionExpression", 1) | {"Key": key}} for key in KEYS]


def a_request_past_the_work_limit_is_rejected_and_changes_nothing(own_node):
    # Bytes count as much as text, whose length a slow build on a busy machine may not compute in time.
    db = _with_items(own_node, {"B": bytes(400_000)})
    _rejected("work limit of 64 MiB", db.transact_write_items, TransactItems=_deletions())
    _rejected("work limit of 64 MiB", db.scan, **_examining("FilterExpression", 2))
    assert db.describe_table(TableName=TABLE)["Table"]["ItemCount"] == len(KEYS)
    db.transact_write_items(TransactItems=_deletions()[:1])
    assert db.describe_table(TableName=TABLE)["Table"]["ItemCount"] == len(KEYS) - 1


@pytest.mark.parametrize("kind", ["writes", "reads"])
@pytest.mark.alone
def a_burst_of_expensive_requests_does_not_stop_the_leases_of_another_table(kind, own_node):
    db = _with_items(own_node, {"S": "é" + "x" * 400_000})
    heavy = db.describe_table(TableName=TABLE)["Table"]
    schema = {name: heavy[name] for name in ("KeySchema", "AttributeDefinitions")}
    db.create_table(TableName="leases", BillingMode="PAY_PER_REQUEST", **schema)
    lease = {"TableName": "leases", "Key": KEYS[0]}

    def expensive():
        if kind == "reads":
            return db.scan(Select="COUNT", Limit=1, **_examining("FilterExpression", 1, 12))
        return db.transact_write_items(
            TransactItems=[{"ConditionCheck": _examining("ConditionExpression", 1, 12) | {"Key": KEYS[0]}}]
        )

    with ThreadPoolExecutor(60) as pool:
        burst, renewals = [pool.submit(expensive) for _ in range(60)], 0
        while not all(request.done() for request in burst):
            db.update_item(**lease, UpdateExpression="ADD c :one", ExpressionAttributeValues={":one": {"N": "1"}})
            renewals += 1
            assert db.scan(TableName="leases")["Items"] == [KEYS[0] | {"c": {"N": str(renewals)}}]
    codes = {error and error.response["Error"]["Code"] for error in (request.exception() for request in burst)}
    # On a slow machine, an expensive request can also time out.
    assert codes <= {None, "ProvisionedThroughputExceededException", "InternalServerError", "ServiceUnavailable"}
    expensive()


def an_item_from_before_the_limits_on_memory_is_replayed_and_read_whole(start_node, tmp_path):
    def maps(count):
        return {"L": [{"M": {"a": {"NULL": True}}}] * count}

    with tarfile.open(Path(__file__).parents[1] / "fixtures/level-12-large-item.tar.xz") as fixture:
        fixture.extractall(tmp_path)
    db = _client(start_node(data_dir=tmp_path / "data"))
    assert db.get_item(TableName=TABLE, Key=KEYS[0])["Item"]["a"] == maps(5000)
    _rejected("4 MiB in memory", db.put_item, TableName=TABLE, Item=KEYS[1] | {"a": maps(5000)})
    _rejected("8 MiB in memory", db.put_item, TableName=TABLE, Item=KEYS[1] | {"a": maps(9000)})


def items_that_are_far_larger_when_decoded_are_returned_whole(own_node):
    maps = {"L": [{"M": {"a": {"NULL": True}}}] * 2000}
    db = _with_items(own_node, maps)
    read = db.transact_get_items(TransactItems=[{"Get": {"TableName": TABLE, "Key": key}} for key in KEYS])
    assert [response["Item"] for response in read["Responses"]] == [key | {"a": maps} for key in KEYS]
    with pytest.raises(ClientError) as failure:
        db.delete_item(
            TableName=TABLE,
            Key=KEYS[0],
            ConditionExpression="attribute_not_exists(a)",
            ReturnValuesOnConditionCheckFailure="ALL_OLD",
        )
    assert failure.value.response["Item"] == KEYS[0] | {"a": maps}
    filtered = {"FilterExpression": "a IN (" + ",".join([":v"] * 20) + ")", "ExpressionAttributeValues": {":v": maps}}
    _rejected("Repeated names and values", db.scan, TableName=TABLE, **filtered)


def a_read_whose_text_exceeds_the_memory_budget_is_rejected(own_node):
    # Each number takes 4 bytes in the table and 135 in JSON, so 3.1 MB of items are 105 MB of text.
    db = _with_items(own_node, {"NULL": True})
    keys = [{"k": {"S": str(number)}} for number in range(12)]
    for key in keys:
        db.put_item(TableName=TABLE, Item=key | {"a": {"L": [{"N": "1e125"}] * 13_000}})
        db.update_item(TableName=TABLE, Key=key, UpdateExpression="SET b = a, c = a, d = a, e = a")
    with pytest.raises(ClientError, match="no memory free"):
        db.transact_get_items(TransactItems=[{"Get": {"TableName": TABLE, "Key": key}} for key in keys])
    assert db.get_item(TableName=TABLE, Key=keys[0], ProjectionExpression="k")["Item"] == keys[0]
