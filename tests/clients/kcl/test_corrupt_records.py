"""KCL and `anabranch multilang` report corrupt records, skip none by themselves, and continue as the guide says."""

import clients
import corruption
import pytest
from applications import KCL, LIBRARIES, Application, aws, java
from corruption import SHARD
from data_commands import Commands

NAME = "orders"


@pytest.fixture
def corrupt_node(start_node):
    node = start_node("off")
    kinesis = clients.kinesis(node.api, attempts=10)
    kinesis.create_stream(StreamName=NAME, ShardCount=1)
    numbers = corruption.fill(kinesis, NAME)
    node.stop()
    corruption.flip(node.data_dir, 0.5)
    node.restart()
    return node, numbers


def _positions(application):
    return [int(line.split()[0]) for line in application.lines()]


def _wait_for_error(application, numbers):
    """Returns the positions of all readable records, and the sequence number that skips the others."""
    application.wait_for(lambda: corruption.RANGE.search(application.log.read_text()), "the error")
    before, after, last = corruption.reported(application.log.read_text(), numbers)
    application.wait_for(lambda: _positions(application) == before, "the records before the range")
    return before, after, last


@pytest.mark.parametrize("mode", ["polling", "fan-out"])
def kcl_3_continues_once_its_checkpoint_is_the_number_in_the_error(mode, corrupt_node, tmp_path):
    KCL.build()
    node, numbers = corrupt_node
    dynamodb, lease = aws("dynamodb", node.api), {"TableName": NAME, "Key": {"leaseKey": {"S": SHARD}}}
    command = java(KCL.folder(), "Consumer", NAME, NAME, "worker", mode)
    with Application(NAME, node.api, tmp_path) as application:
        worker = application.start(command)
        before, after, last = _wait_for_error(application, numbers)
        reached = {"S": numbers[before[-1]]}
        application.wait_for(lambda: dynamodb.get_item(**lease)["Item"]["checkpoint"] == reached, "the checkpoint")
        application.kill(worker)
        dynamodb.update_item(
            **lease,
            UpdateExpression="SET checkpoint = :n, checkpointSubSequenceNumber = :z",
            ConditionExpression="attribute_exists(leaseKey)",
            ExpressionAttributeValues={":n": {"S": last}, ":z": {"N": "0"}},
        )
        application.start(command)
        application.wait_for(lambda: _positions(application) == before + after, "the records after the range")


def multilang_continues_once_its_group_skips_the_range(corrupt_node, tmp_path):
    LIBRARIES.build()
    node, numbers = corrupt_node
    anabranch = Commands(node.api, AWS_ACCESS_KEY_ID=clients.ACCESS_KEY, AWS_SECRET_ACCESS_KEY=clients.SECRET_KEY)
    with Application(NAME, node.api, tmp_path) as application:
        application.start_multilang("python", NAME, native=True)
        before, after, last = _wait_for_error(application, numbers)
        anabranch.output("consumer", "skip", NAME, NAME, "--through", last)
        application.wait_for(lambda: _positions(application) == before + after, "the records after the range")
