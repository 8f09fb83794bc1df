"""A cluster from before the last release rises to that release's feature level, and keeps its data."""

from pathlib import Path

import boto3
import clients
import node as nodes
import programs
import pytest
import reading
import servers
import stored_clusters
from botocore.exceptions import ClientError
from cluster import PATIENCE_SECONDS, page, wait_until
from data_commands import Commands
from majorities import recover_command
from upgrading import cluster_level, level_of, operator, wait_for_upgrade

FLOOR = 29
slow = pytest.mark.slow


def _numbers(member, stream):
    """Checks the order of each key."""
    shards = reading.stream_to_tip(clients.kinesis(member.api, attempts=20), stream).values()
    numbers = [int(record["Data"]) for records in shards for record in records]
    for key in range(7):
        own = [number for number in numbers if number % 7 == key]
        assert own == sorted(own)
    return sorted(numbers)


def _check_data(cluster, member, level):
    count = stored_clusters.acknowledged(cluster)
    for stream in ("orders", "secret"):
        assert _numbers(member, stream) in (list(range(count)), list(range(count + 1)))
    if level < 22:
        return
    anabranch = operator(member)
    keys = {"aws_access_key_id": clients.ACCESS_KEY, "aws_secret_access_key": clients.SECRET_KEY}
    tables = boto3.client("dynamodb", endpoint_url=member.api, region_name=clients.REGION, **keys)
    assert tables.scan(TableName="leases")["Items"] == [{"k": {"S": "item"}}]
    stored = len(_numbers(member, "orders"))
    assert anabranch.json("queue", "describe", "jobs")["counts"]["visible"] == stored - 5
    unprocessed = anabranch.output("consume", "orders", "--group=app", "--count", stored - 20).split()
    assert sorted(map(int, unprocessed)) == list(range(20, stored))


def _check_healthy(member):
    anabranch = operator(member)
    anabranch.output("health", "--wait", "--timeout", PATIENCE_SECONDS)
    anabranch.output("group", "verify")
    anabranch.output("put", "secret", stdin=b"new\n")


def _launch_below_floor(cluster, member):
    """Such a node prints no ready line, but serves its status."""
    member.launch()
    cluster.nodes[member.data] = member
    config = Path(member.start_command[-1]).read_text()
    member.api = "http://" + config.partition('\nlisten = "')[2].partition('"')[0]
    wait_until(lambda: "`anabranch group recover`" in str(member.status()), "the reason in the status")
    member.id = member.status()["node"]
    cluster.nodes[member.id] = cluster.nodes.pop(member.data)
    assert page(member.api, "/health/ready") is None


def _recover(member, *command):
    anabranch = operator(member)
    wait_until(lambda: anabranch.run(*command, "--output", "json").stdout, lambda: anabranch.run(*command).stderr)
    assert anabranch.json(*command, "--yes")["plan"]["finishes_upgrade"]


@pytest.mark.parametrize("level", [8, pytest.param(22, marks=slow), pytest.param(28, marks=slow)])
def a_cluster_whose_nodes_all_restart_rises_to_the_floor_and_then_waits(make_cluster, level):
    cluster = make_cluster()
    members = stored_clusters.unpack(cluster, level)
    servers.start(cluster, members)
    assert cluster_level(members[0]) == FLOOR
    wait_for_upgrade(members[0], older_nodes=[], down_nodes=[])
    _check_data(cluster, members[2], level)
    _check_healthy(members[2])
    assert operator(members[0]).json("upgrade", "finish") == {"cluster_feature_level": level_of(nodes.binary())}


@slow
@pytest.mark.parametrize("level", [8, 22])
def a_dead_node_does_not_hold_the_cluster_back_and_can_return(make_cluster, level):
    cluster = make_cluster()
    *running, late = stored_clusters.unpack(cluster, level)
    servers.start(cluster, running)
    assert cluster_level(running[0]) == FLOOR
    _check_data(cluster, running[0], level)

    servers.start(cluster, [late])
    assert _numbers(late, "secret") == _numbers(running[0], "secret")
    _check_healthy(late)
    assert ("snapshot" in Path(late.log.name).read_text()) == (level == 22)


@slow
def a_restarted_node_is_ready_although_the_first_consumer_group_waits_for_a_dead_one(make_cluster):
    cluster = make_cluster()
    first, second, late = stored_clusters.unpack(cluster, 8)
    servers.start(cluster, [first, second])
    with operator(first) as anabranch:
        groups = len(anabranch.json("group", "ls")["groups"])
        anabranch.start("consume", "orders", "--group=first")
        wait_until(lambda: len(anabranch.json("group", "ls")["groups"]) > groups, "the coordination group")
    for member in (first, second):
        member.stop()
        member.start()
        wait_until(lambda member=member: page(member.api, "/health/ready"), "readiness")

    servers.start(cluster, [late])
    _check_healthy(late)
    assert operator(first).output("consume", "orders", "--group=first", "--count=1")


@slow
def the_survivor_of_a_lost_majority_rises_with_its_recovery(make_cluster):
    cluster = make_cluster()
    survivor, *_ = stored_clusters.unpack(cluster, 22)
    _launch_below_floor(cluster, survivor)
    with pytest.raises(ClientError, match="ServiceUnavailable"):
        clients.kinesis(survivor.api).list_streams()

    _recover(survivor, *recover_command({2, 3}))
    operator(survivor).output("health", "--wait", "--timeout", PATIENCE_SECONDS)
    assert cluster_level(survivor) >= FLOOR
    # The survivor may have lacked the last records, which the other two had.
    numbers = _numbers(survivor, "secret")
    assert numbers[:50] == list(range(50)) and len(numbers) == len(set(numbers))


@slow
def restored_disks_rise_with_their_recovery(make_cluster):
    cluster = make_cluster()
    members = stored_clusters.unpack(cluster, 28)
    for member in members:
        Commands("http://127.0.0.1:1").output("group", "recover", "--restored", member.data, "--yes")
        _launch_below_floor(cluster, member)

    _recover(members[0], "group", "recover")
    operator(members[0]).output("health", "--wait", "--timeout", PATIENCE_SECONDS)
    assert cluster_level(members[0]) == FLOOR
    _check_data(cluster, members[0], 28)


@slow
def a_node_exits_beside_an_older_build_and_can_go_back_or_follow_the_advice(make_cluster):
    release = programs.last_release()
    cluster = make_cluster()
    members = stored_clusters.unpack(cluster, 28)
    for member in members:
        member.start_command[0] = release
    servers.start(cluster, members)
    first, *_, last = members
    operator(first).output("health", "--wait", "--timeout", PATIENCE_SECONDS)
    last.stop()

    command = [nodes.binary(), *last.start_command[1:]]
    refused = programs.run(*command, check=False, env=nodes.clean_environment())
    message = refused.stderr.splitlines()[-1]
    assert refused.returncode == 1 and "node 1 runs an older build" in message, refused.stderr
    assert "`anabranch upgrade finish`, or stop all nodes" in message
    last.start()
    assert cluster_level(last) == 28
    _check_data(cluster, last, 28)

    hook = operator(first).run("node", "scale-in", "pod", "--keep=3", "--pod-urls", first.api)
    assert hook.returncode == 1 and b"below feature level 29" in hook.stderr, hook

    operator(first).output("upgrade", "finish")
    last.stop()
    last.start_command[0] = nodes.binary()
    last.start()
    _check_healthy(last)
