"""A consumer gets a good copy of a corrupt block, or else an error that lets it skip exactly the corrupt records."""

import json
from datetime import timedelta

import clients
import corruption
import pytest
import reading
from botocore.exceptions import ClientError
from cluster import Cluster, wait_until
from corruption import RECORDS, SHARD
from data_commands import Commands

STREAM = "orders"


@pytest.fixture
def corrupt_node(start_node):
    """A node with a corrupt block in the middle of its first shard, and the sequence numbers of that shard."""
    node = start_node("--no-limits", "--groups", "1", "--stream", f"{STREAM}:2")
    numbers = corruption.fill(clients.kinesis(node.api), STREAM)
    node.stop()
    corruption.flip(node.data_dir, 0.5)
    node.restart()
    return node, numbers


@pytest.fixture
def cluster(tmp_path):
    """Unlike those of `start_cluster`, it may end with corrupt replicas."""
    started = Cluster(tmp_path / "cluster", groups=1)
    try:
        started.start_parent(3, "--no-limits").wait_settled()
        yield started
    finally:
        started.end()


def _positions(records):
    return [int(record["PartitionKey"]) for record in records]


def _until_error(kinesis, iterator):
    records = []
    with pytest.raises(ClientError) as failure:
        for _ in range(RECORDS):
            page = kinesis.get_records(ShardIterator=iterator)
            records, iterator = records + page["Records"], page["NextShardIterator"]
    return records, failure.value.response


def _printed(lines):
    return [int(json.loads(line)["partition_key"]) for line in lines]


def _read_lines(pipe, count):
    return [pipe.readline() for _ in range(count)]


def readers_get_the_earlier_records_and_an_error_from_which_they_can_continue(corrupt_node):
    node, numbers = corrupt_node
    kinesis = clients.kinesis(node.api, attempts=3)
    earlier, response = _until_error(kinesis, reading.iterator(kinesis, STREAM, SHARD))
    assert (response["Error"]["Code"], response["ResponseMetadata"]["RetryAttempts"]) == ("CorruptRecordsException", 0)
    before, after, last = corruption.reported(response["Error"]["Message"], numbers)
    assert _positions(earlier) == before
    for kind in ("AT_SEQUENCE_NUMBER", "AFTER_SEQUENCE_NUMBER"):
        later = reading.to_tip(kinesis, reading.iterator(kinesis, STREAM, SHARD, kind, StartingSequenceNumber=last))
        assert _positions(later) == after

    def at(time):
        return reading.iterator(kinesis, STREAM, SHARD, "AT_TIMESTAMP", Timestamp=time)

    def since(records, time):
        return _positions(record for record in records if record["ApproximateArrivalTimestamp"] >= time)

    # Half a millisecond keeps the time clear of the client's rounding.
    half = timedelta(microseconds=500)
    time = earlier[-1]["ApproximateArrivalTimestamp"]
    assert _positions(_until_error(kinesis, at(time - half))[0]) == since(earlier, time)
    time = later[-corruption.RECORDS_PER_PUT * 3]["ApproximateArrivalTimestamp"]
    assert _positions(reading.to_tip(kinesis, at(time - half))) == since(later, time)

    anabranch = Commands(node.api)
    tail = anabranch.run("tail", STREAM, "--from", "start", "--output", "json")
    assert (tail.returncode, _printed(tail.stdout.splitlines())) == (1, before) and last in tail.stderr.decode()
    tail = anabranch.output("tail", STREAM, "--after", last, "--exit-at-end", "--output", "json")
    assert _printed(tail.splitlines()) == after


def a_subscription_ends_with_the_error_and_continues_after_its_number(corrupt_node):
    node, numbers = corrupt_node
    kinesis = clients.kinesis(node.api)
    arn = kinesis.describe_stream_summary(StreamName=STREAM)["StreamDescriptionSummary"]["StreamARN"]
    consumer = kinesis.register_stream_consumer(StreamARN=arn, ConsumerName="fan")["Consumer"]["ConsumerARN"]

    def subscribe(**position):
        return kinesis.subscribe_to_shard(ConsumerARN=consumer, ShardId=SHARD, StartingPosition=position)["EventStream"]

    records = []
    with pytest.raises(ClientError) as failure:
        for event in subscribe(Type="TRIM_HORIZON"):
            records += event["SubscribeToShardEvent"]["Records"]
    before, after, last = corruption.reported(str(failure.value), numbers)
    assert _positions(records) == before
    with pytest.raises(ClientError, match=f"CorruptRecordsException.*{last}"):
        subscribe(Type="AFTER_SEQUENCE_NUMBER", SequenceNumber=numbers[before[-1]])
    events = subscribe(Type="AFTER_SEQUENCE_NUMBER", SequenceNumber=last)
    assert _positions(next(iter(events))["SubscribeToShardEvent"]["Records"]) == after
    events.close()


def a_group_reports_the_range_and_serves_its_other_shard_until_the_range_is_skipped(corrupt_node):
    node, numbers = corrupt_node
    with Commands(node.api) as anabranch:

        def consume(group):
            return anabranch.start("consume", STREAM, "--group", group, "--output", "json")

        kinesis = clients.kinesis(node.api)
        _, response = _until_error(kinesis, reading.iterator(kinesis, STREAM, SHARD))
        before, after, last = corruption.reported(response["Error"]["Message"], numbers)
        worker = consume("running")
        assert _printed(_read_lines(worker.stdout, len(before))) == before
        assert any(response["Error"]["Message"] in line.decode() for line in worker.stderr)
        other = {"PartitionKey": "-1", "ExplicitHashKey": str(2**128 - 1), "Data": b"other"}
        kinesis.put_record(StreamName=STREAM, **other)
        assert _printed(_read_lines(worker.stdout, 1)) == [-1]
        # A line is checkpointed only after the command has seen that it was read.
        describe = ("consumer", "describe", STREAM, "running")
        wait_until(lambda: numbers[before[-1]] in str(anabranch.json(*describe)), "the checkpoint")
        anabranch.output("consumer", "skip", STREAM, "running", "--through", last)
        assert _printed(_read_lines(worker.stdout, len(after))) == after

        anabranch.output("consume", STREAM, "--group", "stopped", "--count", 5)
        assert "would skip readable" in anabranch.error("consumer", "skip", STREAM, "stopped", "--through", last)
        anabranch.output("consumer", "skip", STREAM, "stopped", "--through", last, "--force")
        lines = _printed(_read_lines(consume("stopped").stdout, len(after)))
        assert [at for at in lines if at >= 0][:9] == after[:9]


def a_skip_covers_only_the_range_at_the_checkpoint(corrupt_node):
    node, numbers = corrupt_node
    kinesis, anabranch = clients.kinesis(node.api), Commands(node.api)
    _, response = _until_error(kinesis, reading.iterator(kinesis, STREAM, SHARD))
    before, after, last = corruption.reported(response["Error"]["Message"], numbers)
    anabranch.output("consume", STREAM, "--group", "g", "--count", len(before))
    assert f"--through {last}" in anabranch.error("consumer", "skip", STREAM, "g", "--through", numbers[after[0]])
    anabranch.output("consumer", "skip", STREAM, "g", "--through", last)
    assert "would skip readable" in anabranch.error("consumer", "skip", STREAM, "g", "--through", numbers[-1])
    consumed = anabranch.output("consume", STREAM, "--group", "g", "--count", len(after), "--output", "json")
    assert _printed(consumed.splitlines()) == after


def three_corrupt_replicas_serve_every_record_that_one_of_them_has(cluster):
    kinesis = clients.kinesis(cluster.apis()[0], attempts=5)
    kinesis.create_stream(StreamName=STREAM, ShardCount=1)
    numbers = corruption.fill(kinesis, STREAM)
    cluster.wait_settled(lag_entries_max=0)
    members = list(cluster.nodes.values())
    for member in members:
        member.stop()
    for member, share in zip(members, (0.2, 0.4, 0.6), strict=True):
        corruption.flip(member.data, share)
        # A follower can stop before it applies the last put, so the files can differ in length.
        corruption.flip(member.data, 0.8, of_bytes=590_000)
    cluster.start_all()

    kinesis = clients.kinesis(cluster.apis()[0], attempts=5)
    earlier, response = _until_error(kinesis, reading.iterator(kinesis, STREAM, SHARD))
    before, after, last = corruption.reported(response["Error"]["Message"], numbers)
    assert _positions(earlier) == before and len(before) > 0.7 * RECORDS
    kinesis.put_record(StreamName=STREAM, PartitionKey=str(RECORDS), Data=b"still accepted")
    iterator = reading.iterator(kinesis, STREAM, SHARD, "AFTER_SEQUENCE_NUMBER", StartingSequenceNumber=last)
    assert _positions(reading.to_tip(kinesis, iterator)) == [*after, RECORDS]

    leader = cluster.leader(1)
    follower = next(member for member in members if member is not leader)
    follower.kill()
    kinesis = clients.kinesis(leader.api, attempts=2)
    start = {"StartingSequenceNumber": numbers[before[-1]]}
    _, response = _until_error(kinesis, reading.iterator(kinesis, STREAM, SHARD, "AFTER_SEQUENCE_NUMBER", **start))
    assert response["Error"]["Code"] == "InternalFailure" and "may still exist" in response["Error"]["Message"]
    follower.start()
