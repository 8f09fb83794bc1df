"""A queue through kills, restores, wrong clocks, lost keys and corruption."""

import copy
import itertools
import tarfile
from datetime import UTC, datetime, timedelta
from pathlib import Path

import boto3
import clients
import corruption
import pytest
from botocore.exceptions import ClientError
from clocks import confirm_clock, shifted_clock
from cluster import page, wait_until
from data_commands import Commands
from queue_client import Queue, numbers, pb

TESTS = Path(__file__).parents[1]


def _in_use(api):
    """A queue with 10 acknowledged records, 5 dead ones, 5 in flight and 10 new ones."""
    queue = Queue(api)
    queue.put([-1])
    queue.create(receives=1).put(range(20))
    records = sorted(queue.take(20), key=lambda record: int(record["Data"]))
    assert queue.acknowledge(records[:10]) == queue.hide(records[10:15], 0) == []
    queue.put(range(20, 30))
    return queue, records[15:]


def _check_restored(queue):
    queue.put([30])
    assert queue.counts() == (16, 0, 5)
    assert numbers(queue.take(16)) == list(range(15, 31))
    assert numbers(queue.take(5, dead=True)) == list(range(10, 15))


@pytest.fixture
def clock_ahead(tmp_path):
    return lambda seconds: shifted_clock(tmp_path, seconds / 3600)


@pytest.mark.parametrize("end", ["kill", "stop"])
def a_restart_with_a_later_clock_keeps_handles_and_deadlines(start_node, own_node, clock_ahead, end):
    queue, held = _in_use(own_node.api)
    assert queue.hide(held, 200) == []
    getattr(own_node, end)()
    queue.connect(start_node(data_dir=own_node.data_dir, environment=clock_ahead(250)).api)
    assert numbers(queue.take(10)) == list(range(20, 30)) and queue.counts() == (0, 15, 5)
    assert queue.hide(held, 200) == queue.acknowledge(held) == []


def records_leave_a_queue_when_they_expire(start_node, own_node, clock_ahead, capfd):
    queue, _ = _in_use(own_node.api)
    own_node.stop()
    node = start_node(data_dir=own_node.data_dir, environment=clock_ahead(25 * 3_600))
    queue.connect(node.api)
    assert sum(queue.counts()) == 20
    confirm_clock(node.api, node.environment)
    wait_until(lambda: queue.counts() == (0, 0, 0), queue.counts)
    wait_until(lambda: [queue.metric(f"Expired{kind}QueueRecords") for kind in ("", "DeadLetter")] == [15, 5], "counts")
    log = capfd.readouterr().err
    assert "undelivered=10" in log and "unacknowledged=5 dead_letters=5" in log


def expiry_counts_each_queue_from_its_own_position_also_in_closed_shards(start_node, clock_ahead):
    node = start_node("--no-limits")
    source = Queue(node.api)
    queues = []
    for puts in (9, 1, 0):
        queues.append(copy.copy(source.create(name=f"before-{puts}")))
        for _ in range(puts):
            source.put(range(500), ExplicitHashKey="0")
    source.reshard(8)
    node.stop()
    node = start_node(data_dir=node.data_dir, environment=clock_ahead(25 * 3_600))
    confirm_clock(node.api, node.environment)
    for queue in queues:
        queue.connect(node.api)
    wait_until(lambda: [queue.metric("ExpiredQueueRecords") for queue in queues] == [5_000, 500, 0], "the counts")


def a_dead_letter_is_reported_long_before_it_expires(start_node, own_node, clock_ahead):
    queue = Queue(own_node.api).create(receives=1)
    queue.put([1])
    assert queue.hide(queue.take(1), 0) == []
    own_node.stop()
    queue.connect(start_node(data_dir=own_node.data_dir, environment=clock_ahead(18 * 3_600)).api)
    assert round(wait_until(lambda: queue.metric("QueueRetentionUsedPercent", "max"), "the metric")) == 75


def a_queue_that_starts_in_the_future_has_no_earlier_record(start_node, own_node, clock_ahead):
    queue = Queue(own_node.api).create("AT_TIMESTAMP", Timestamp=datetime.now(UTC) + timedelta(seconds=200))
    queue.put(range(100))
    queue.reshard(8)
    queue.put(range(100, 200))
    assert queue.receive(WaitTimeSeconds=1) == [] and queue.counts() == (0, 0, 0)
    own_node.stop()
    queue.connect(start_node(data_dir=own_node.data_dir, environment=clock_ahead(250)).api)
    queue.put(range(200, 230))
    assert queue.counts() == (30, 0, 0) and numbers(queue.take(30)) == list(range(200, 230))


@pytest.mark.parametrize("way", ["cluster", "stream", "salvage"])
def a_restore_delivers_exactly_the_unacknowledged_records(start_node, own_node, tmp_path, way):
    (queue, held), location, anabranch = _in_use(own_node.api), tmp_path / "backups", Commands(own_node.api)
    if way == "salvage":
        own_node.kill()
        # The second one builds on the first.
        for _ in range(2):
            anabranch.output("backup", "salvage", location, "--data-dir", own_node.data_dir)
    else:
        anabranch.output("backup", "create", location)
    if way == "stream":
        queue.kinesis.delete_queue(QueueARN=queue.arn)
        queue.kinesis.delete_stream(StreamName=queue.stream)
        anabranch.output("backup", "restore", location, "--stream", queue.stream)
    else:
        api = start_node().api
        Commands(api).output("backup", "restore", location)
        queue.connect(api)
    assert set(queue.acknowledge(held)) == {"InvalidArgumentException"}
    _check_restored(queue)


def the_first_backup_format_with_queues_is_restored(own_node, tmp_path):
    """The fixture is a backup of `_in_use`. Its clock was in 2077, so nothing has expired."""
    with tarfile.open(TESTS / "fixtures/backup-queues.tar.xz") as fixture:
        fixture.extractall(tmp_path)
    queue = Queue(own_node.api)
    queue.kinesis.delete_stream(StreamName=queue.stream)
    Commands(own_node.api).output("backup", "restore", tmp_path / "backups")
    [queue.arn] = [summary["QueueARN"] for summary in queue.kinesis.list_queues()["QueueSummaries"]]
    _check_restored(queue)


def a_missing_master_key_creates_no_dead_letters(own_node, tmp_path):
    queue = Queue(own_node.api).create(receives=1)
    queue.kinesis.start_stream_encryption(StreamName=queue.stream, EncryptionType="KMS", KeyId="alias/aws/kinesis")
    queue.put([1])

    def move_keys(source, target):
        own_node.stop()
        (source / "master-keys").rename(target / "master-keys")
        own_node.restart()
        queue.connect(own_node.api)

    move_keys(own_node.data_dir, tmp_path)
    for _ in range(3):
        with pytest.raises(ClientError, match="KMSAccessDeniedException"):
            queue.receive(WaitTimeSeconds=3)
    move_keys(tmp_path, own_node.data_dir)
    assert [(record["Data"], record["ReceiveCount"]) for record in queue.take(1)] == [(b"1", 1)]


def corrupt_records_are_skipped_and_reported(start_node):
    node = start_node("--no-limits", "--groups", "1")
    queue = Queue(node.api).create()
    corruption.fill(queue.kinesis, queue.stream)
    node.stop()
    corruption.flip(node.data_dir, 0.5)
    node.restart()
    queue.connect(node.api)
    keys = {record["PartitionKey"] for record in queue.take(queue.counts()[0])}
    assert 0 < corruption.RECORDS - len(keys) <= 2 * corruption.RECORDS_PER_PUT
    wait_until(lambda: "anabranch_storage_queue_skipped_ranges_total 1" in page(node.api, "/metrics"), "the metric")


def a_drain_ends_a_waiting_receive(own_node):
    queue = Queue(own_node.api).create()
    request = pb.ReceiveQueueRecordsRequest(queue_arn=queue.arn, wait={"seconds": 20})
    queue.counts()
    waiting = queue.grpc.ReceiveQueueRecords.future(request)
    # It follows the receive on the same connection.
    queue.counts()
    own_node.stop()
    assert not waiting.result().records


def cloudwatch_and_prometheus_report_a_queue(own_node):
    queue, _ = _in_use(own_node.api)
    session = boto3.Session(clients.ACCESS_KEY, clients.SECRET_KEY, region_name=clients.REGION)
    cloudwatch, queue_id = session.client("cloudwatch", endpoint_url=own_node.api), queue.arn.split("/")[1]

    def values(name, statistic):
        points = cloudwatch.get_metric_statistics(
            Namespace="AWS/Kinesis",
            MetricName=name,
            Dimensions=[{"Name": "QueueName", "Value": queue.name}, {"Name": "QueueId", "Value": queue_id}],
            StartTime=datetime.now(UTC) - timedelta(minutes=9),
            EndTime=datetime.now(UTC) + timedelta(minutes=2),
            Period=60,
            Statistics=[statistic],
        )
        return [point[statistic] for point in points["Datapoints"]]

    assert [sum(values(f"{name}QueueRecords", "Sum")) for name in ("Received", "Acknowledged")] == [20, 10]
    gauges = {"VisibleQueueRecords": 10, "InFlightQueueRecords": 5, "VisibleDeadLetterQueueRecords": 5}
    wait_until(lambda: all(value in values(name, "Maximum") for name, value in gauges.items()), "the counts")
    line = f'anabranch_queue_metric_sum{{queue="{queue.name}",queue_id="{queue_id}",metric="ReceivedQueueRecords"}} 20'
    wait_until(lambda: line in page(own_node.api, "/metrics"), line)


def groups_without_a_leader_do_not_stall_the_others(start_cluster):
    cluster = start_cluster(nodes=4)
    queue = Queue(cluster.nodes[1].api).create()
    # Up to 32 shards share one replication group.
    queue.reshard(36)
    puts = queue.put(range(40))
    wait_until(lambda: {put["ShardId"] for put in puts} <= set(cluster.shard_groups(queue.stream)), "the new shards")
    groups, claims = cluster.shard_groups(queue.stream), cluster.claims()
    hosts = [{replica["node"] for replica in claims[groups[put["ShardId"]]]["replicas"]} for put in puts]
    pairs = map(set, itertools.combinations(cluster.nodes, 2))
    victims = next(pair for pair in pairs if len({pair <= nodes for nodes in hosts}) == 2)
    served = [number for number, nodes in enumerate(hosts) if not victims <= nodes]
    queue.connect(cluster.nodes[min(set(cluster.nodes) - victims)].api)
    assert queue.hide(queue.take(40), 0) == []
    for victim in victims:
        cluster.nodes[victim].kill()
    records = queue.take(len(served), VisibilityTimeoutSeconds=60)
    assert numbers(records) == served and queue.acknowledge(records) == []
    assert "may have more records" in Commands(cluster.apis()[0]).error("queue", "receive", queue.arn)
    cluster.start_all()
    assert numbers(records + queue.take(40 - len(served), VisibilityTimeoutSeconds=60)) == list(range(40))


def the_state_of_a_queue_moves_with_a_replica_and_is_dropped_after_its_deletion(start_cluster):
    cluster = start_cluster(nodes=4)
    queue, held = _in_use(cluster.nodes[1].api)

    def holders():
        counts = {node.id: node.metric("anabranch_storage_queue_records") for node in cluster.running()}
        return {node: count for node, count in counts.items() if count}

    wait_until(lambda: list(holders().values()) == [10] * 3, holders)
    [group] = set(wait_until(lambda: cluster.shard_groups(queue.stream), "the shards").values())
    source, [target] = cluster.leader(group), set(cluster.nodes) - set(holders())
    Commands(source.api).output("group", "move", group, "--from", source.id, "--to", target, "--wait")
    wait_until(lambda: holders() == dict.fromkeys(set(cluster.nodes) - {source.id}, 10), holders)
    assert queue.hide(held, 200) == [] and numbers(queue.take(10)) == list(range(20, 30))

    queue.connect(source.api)
    cluster.nodes[target].stop()
    queue.kinesis.delete_queue(QueueARN=queue.arn)
    cluster.start_all()
    cluster.wait_settled()
    wait_until(lambda: not holders(), holders)


def an_unavailable_queue_is_not_reported_as_empty(start_cluster):
    cluster = start_cluster()
    api = cluster.nodes[1].api
    queue = Queue(api).create()
    queue.put([1])
    for victim in (2, 3):
        cluster.nodes[victim].kill()
    with pytest.raises(ClientError, match=r"ServiceUnavailable|InternalFailure"):
        clients.kinesis(api).receive_queue_records(QueueARN=queue.arn, WaitTimeSeconds=20)
    cluster.start_all()
    assert numbers(queue.take(1)) == [1]
