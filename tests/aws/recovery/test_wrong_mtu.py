"""Paths between nodes that drop only large packets, so that heartbeats still pass."""

import itertools
import os
import shutil

import clients
import network as networks
import pytest
import servers
from botocore.exceptions import BotoCoreError, ClientError
from cluster import page, wait_until
from mirroring import Stream
from upgrading import operator

pytestmark = [pytest.mark.slow]

SHARDS = 24


@pytest.fixture
def network():
    if lacking := networks.lacking() or (not shutil.which("nft") and "nft is missing: install nftables"):
        pytest.skip(f"no packet can be dropped here: {lacking}")
    with networks.Network(3) as created:
        yield created
        created.pass_large()


@pytest.fixture
def cluster(make_cluster):
    return make_cluster()


@pytest.fixture
def nodes(network, cluster):
    """By place."""
    addresses = {
        place: (
            f"{network.address(networks.CLIENTS, place)}:4567",
            f"{network.address(networks.PEERS, place)}:4569",
            network.command_at(place),
        )
        for place in network.places
    }
    members = servers.of_one_list(cluster, addresses)
    servers.start(cluster, list(members.values()))
    cluster.wait_settled()
    Stream(members[1].api).create(SHARDS)

    yield members
    network.pass_large()
    wait_until(lambda: operator(members[1]).run("health").returncode == 0, "a healthy cluster")


def _leader_first(cluster, nodes):
    """The places, starting with one that leads shards of the stream, so that its fault has an effect."""
    groups = wait_until(lambda: cluster.shard_groups("orders"), "the groups of the stream")
    leader = cluster.leader(min(groups.values()))
    return sorted(nodes, key=lambda place: nodes[place] is not leader)


def _stores(member, record_bytes):
    """Whether every shard accepts a record through this node."""
    keys = [str(((2 * nth + 1) << 127) // SHARDS) for nth in range(SHARDS)]
    records = [{"PartitionKey": "key", "ExplicitHashKey": key, "Data": os.urandom(record_bytes)} for key in keys]
    try:
        return clients.kinesis(member.api).put_records(StreamName="orders", Records=records)["FailedRecordCount"] == 0
    except BotoCoreError, ClientError:
        return False


def _is_ready(member):
    return page(member.api, "/health/ready") is not None


def _wait_for_fault(member, text):
    def is_reported():
        done = operator(member).run("health")
        return done.returncode == 1 and text in done.stdout.decode()

    wait_until(is_reported, f"`{text}` in health")


def a_node_with_a_wrong_mtu_withdraws_leads_nothing_and_returns_after_the_repair(network, cluster, nodes):
    place, *other_places = _leader_first(cluster, nodes)
    faulty, others = nodes[place], [nodes[other] for other in other_places]
    for other in other_places:
        network.drop_large(place, other)
    wait_until(lambda: all(_stores(member, 5_000) for member in others), "puts through the healthy nodes")
    _wait_for_fault(others[0], f"node {faulty.id} has withdrawn")
    assert [_is_ready(member) for member in [faulty, *others]] == [False, True, True]
    assert "recover" not in operator(faulty).run("health").stdout.decode()
    report = operator(faulty).run("health", "--endpoint", f"{faulty.api},{others[0].api}").stdout.decode()
    assert f"node {faulty.id} has withdrawn" in report and "is cut off" not in report
    assert all(_stores(member, 5_000) for _ in range(50) for member in others)

    network.pass_large()
    wait_until(lambda: _is_ready(faulty) and _stores(faulty, 5_000), "the return of the node")


def one_such_path_is_relayed(network, cluster, nodes):
    one, other, third = _leader_first(cluster, nodes)
    network.drop_large(one, other)
    wait_until(lambda: all(_stores(member, 5_000) for member in nodes.values()), "puts through every node")
    _wait_for_fault(nodes[third], f"so node {nodes[third].id} relays it")
    assert all(map(_is_ready, nodes.values()))


def no_node_withdraws_if_all_paths_are_alike_but_health_fails(network, nodes):
    for one, other in itertools.combinations(network.places, 2):
        network.drop_large(one, other)
    assert not _stores(nodes[1], 5_000)
    _wait_for_fault(nodes[1], "loses large packets: check the MTU")
    assert "withdrawn" not in operator(nodes[1]).run("health").stdout.decode()
