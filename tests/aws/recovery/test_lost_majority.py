"""Groups that have lost their majority stop only their own shards, and the commands report what to do."""

import itertools
import json
import signal

import clients
import cluster as clusters
import grpc
import grpc_stubs
import operators
import pytest
from botocore.exceptions import ClientError
from cluster import wait_until
from data_commands import Commands
from grpc_stubs import pb

# Two per node, so that the cluster creates no more. The coordination group gets the next ID.
DATA_GROUPS = 10
COORDINATION = DATA_GROUPS + 1


def _choose_victims(cluster, coordination_fails=True):
    """Two nodes whose loss stops data groups, but not the catalog. If possible, `coordination_fails` holds.

    Also returns the voters of each group that it stops.
    """
    voters = {
        group: {replica["node"] for replica in claim["replicas"] if replica["state"] == "voter"}
        for group, claim in cluster.claims().items()
    }
    pairs = (set(pair) for pair in itertools.combinations(cluster.nodes, 2))
    losses = [(pair, {group: own for group, own in voters.items() if pair <= own and len(own) < 5}) for pair in pairs]
    losses = [(pair, dead) for pair, dead in losses if 0 not in dead and dead.keys() - {COORDINATION}]
    return max(losses, key=lambda loss: (COORDINATION in loss[1]) == coordination_fails)


def _summary(kinesis, stream):
    return kinesis.describe_stream_summary(StreamName=stream)["StreamDescriptionSummary"]


def _put_to_every_shard(kinesis, stream):
    shards = kinesis.list_shards(StreamName=stream, ShardFilter={"Type": "AT_LATEST"})["Shards"]
    keys = [shard["HashKeyRange"]["StartingHashKey"] for shard in shards]
    records = [{"PartitionKey": "k", "ExplicitHashKey": key, "Data": b"x" * 1000} for key in keys]
    written = kinesis.put_records(StreamName=stream, Records=records)
    assert written["FailedRecordCount"] == 0
    return written["Records"]


def _logged_drops(cluster):
    return sum("has dropped a deleted stream" in line for line in cluster.last_lines(count=100_000))


def streams_are_created_scaled_and_deleted_while_two_of_five_nodes_are_lost(start_cluster):
    cluster = start_cluster("--no-limits", nodes=5, groups=DATA_GROUPS)
    victims, dead = _choose_victims(cluster)
    (survivor,) = (cluster.nodes[node] for node in dead[min(dead)] - victims)
    kinesis = clients.kinesis(survivor.api, attempts=3)
    kinesis.create_stream(StreamName="old", ShardCount=4 * DATA_GROUPS)
    _put_to_every_shard(kinesis, "old")

    for node in victims:
        cluster.nodes[node].kill()
    # The cluster has not noticed the loss yet, so this stream starts in every group.
    kinesis.create_stream(StreamName="new", ShardCount=4 * DATA_GROUPS)
    _put_to_every_shard(kinesis, "new")
    kinesis.update_shard_count(StreamName="new", TargetShardCount=8 * DATA_GROUPS, ScalingType="UNIFORM_SCALING")
    wait_until(lambda: _summary(kinesis, "new")["StreamStatus"] == "ACTIVE", "the end of the scaling")
    assert _summary(kinesis, "new")["OpenShardCount"] == 8 * DATA_GROUPS
    _put_to_every_shard(kinesis, "new")

    health = json.loads(operators.ask(survivor.api, "health").stdout)
    assert health["unavailable_streams"] == ["old"]
    assert any(line.startswith("tables and") for line in health["problems"]) == (COORDINATION in dead)
    assert all(text in health["problems"][-1] for text in ["group recover", *(f"node {node}" for node in victims)])
    with pytest.raises(ClientError, match="has lost its majority"):
        kinesis.update_shard_count(StreamName="old", TargetShardCount=8 * DATA_GROUPS, ScalingType="UNIFORM_SCALING")
    verified = operators.ask(survivor.api, "group", "verify")
    assert verified.returncode == 1 and f"cannot compare group {min(dead)}" in verified.stderr
    with pytest.raises(ClientError, match=r"in group \d+, which has lost its majority"):
        for shard in kinesis.list_shards(StreamName="old")["Shards"]:
            key = shard["HashKeyRange"]["StartingHashKey"]
            clients.kinesis(survivor.api).put_record(StreamName="old", PartitionKey="k", ExplicitHashKey=key, Data=b"x")

    kinesis.delete_stream(StreamName="old")
    kinesis.create_stream(StreamName="old", ShardCount=4)
    survivor.kill()
    survivor.start()
    wait_until(lambda: clusters.page(survivor.api, "/health/ready"), survivor.status)
    assert _logged_drops(cluster) == 0

    cluster.start_all()
    wait_until(lambda: _logged_drops(cluster) >= len(dead.keys() - {COORDINATION}), "the deferred drops")
    assert operators.told(survivor.api, "health", "--wait", "--timeout", "100")["healthy"]
    _put_to_every_shard(clients.kinesis(survivor.api, attempts=3), "old")


def a_scaling_that_loses_a_group_is_reported_and_finishes_unless_a_new_retention_cancels_it(start_cluster):
    cluster = start_cluster("--no-limits", nodes=5, groups=DATA_GROUPS)
    victims, _ = _choose_victims(cluster)
    api = next(member.api for node, member in cluster.nodes.items() if node not in victims)
    kinesis = clients.kinesis(api, attempts=3)
    expected = {"finished": 8 * DATA_GROUPS, "cancelled": 4 * DATA_GROUPS}
    for stream in expected:
        kinesis.create_stream(StreamName=stream, ShardCount=4 * DATA_GROUPS)
    for node in victims:
        cluster.nodes[node].kill()
    # The cluster has not noticed the loss yet, so it accepts the calls.
    for stream in expected:
        kinesis.update_shard_count(StreamName=stream, TargetShardCount=8 * DATA_GROUPS, ScalingType="UNIFORM_SCALING")
    wait_until(lambda: "(and of 1 more) is stalled" in operators.ask(api, "health").stdout, "the stall", seconds=120)
    kinesis.increase_stream_retention_period(StreamName="cancelled", RetentionPeriodHours=48)
    assert "the reshard of stream finished is stalled" in operators.ask(api, "health").stdout

    cluster.start_all()
    wait_until(lambda: all(_summary(kinesis, name)["StreamStatus"] == "ACTIVE" for name in expected), "both streams")
    assert {name: _summary(kinesis, name)["OpenShardCount"] for name in expected} == expected
    assert operators.told(api, "health", "--wait", "--timeout", "100")["healthy"]


def a_group_cannot_skip_intact_records_of_a_shard_that_is_unavailable(start_cluster):
    cluster = start_cluster("--no-limits", nodes=5, groups=DATA_GROUPS)
    victims, _ = _choose_victims(cluster, coordination_fails=False)
    api = next(member.api for node, member in cluster.nodes.items() if node not in victims)
    kinesis, anabranch = clients.kinesis(api, attempts=3), Commands(api)
    # A stream uses one more group for every four shards.
    kinesis.create_stream(StreamName="s", ShardCount=4 * DATA_GROUPS)
    kinesis.put_record(StreamName="s", PartitionKey="k", Data=b"x")
    anabranch.output("consume", "s", "--group", "g", "--count", 1)
    newest = {record["ShardId"]: record["SequenceNumber"] for record in _put_to_every_shard(kinesis, "s")}
    for node in victims:
        cluster.nodes[node].kill()
    wait_until(lambda: json.loads(operators.ask(api, "health").stdout)["unavailable_streams"], "the outage")
    shards = operators.told(api, "consumer", "describe", "s", "g")["shards"]
    unread = [shard["shard_id"] for shard in shards if shard["lag_millis"] is None]
    assert "cannot be read now" in anabranch.error("consumer", "skip", "s", "g", "--through", newest[unread[0]])
    cluster.start_all()


def a_shard_that_stops_responding_ends_one_consume_call_and_not_the_next(start_cluster):
    cluster = start_cluster("--no-limits", nodes=5, groups=DATA_GROUPS)
    victims, _ = _choose_victims(cluster, coordination_fails=False)
    api = next(member.api for node, member in cluster.nodes.items() if node not in victims)
    kinesis, groups = clients.kinesis(api, attempts=3), grpc_stubs.consumer_groups(api)
    kinesis.create_stream(StreamName="s", ShardCount=4 * DATA_GROUPS)
    shards = {record["ShardId"] for record in _put_to_every_shard(kinesis, "s")}
    request = pb.ConsumeRequest(
        group=pb.GroupRef(stream={"name": "s"}, name="g"), worker_name="w", lease_time={"seconds": 600}
    )

    def read(events, shards_read):
        for event in events:
            if event.HasField("records"):
                shards_read.add(event.records.lease.shard_id)
            if shards_read == shards:
                return

    events = groups.Consume(request, timeout=60)
    read(events, set())
    for node in victims:
        cluster.nodes[node].kill()
    with pytest.raises(grpc.RpcError, match="cannot reach the leader of shardId-") as ended:
        list(events)
    assert ended.value.code() == grpc.StatusCode.UNAVAILABLE

    # Longer than a read waits for a leader.
    events, shards_read = groups.Consume(request, timeout=15), set()
    with pytest.raises(grpc.RpcError) as ended:
        read(events, shards_read)
    assert ended.value.code() == grpc.StatusCode.DEADLINE_EXCEEDED and shards_read
    cluster.start_all()


def commands_name_the_cause_when_nodes_are_paused(start_cluster):
    cluster = start_cluster(groups=6)
    running, *paused = cluster.nodes.values()
    for member in paused:
        member.signal(signal.SIGSTOP)
    try:
        waited = operators.ask(paused[0].api, "health", "--wait", "--timeout", "1")
        drained = operators.ask(running.api, "node", "drain", str(running.id))
    finally:
        for member in paused:
            member.signal(signal.SIGCONT)
    assert waited.returncode == 1 and "no health report within 1 s" in waited.stderr
    assert drained.returncode == 1 and "may have lost its majority" in drained.stderr
    cluster.wait_settled()
