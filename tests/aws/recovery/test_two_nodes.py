"""Two nodes keep two copies."""

import json

import programs
import pytest
import servers
from cluster import wait_until
from data_commands import numbered
from majorities import recover_command
from node import binary
from upgrading import configure, operator

LINES = numbered(range(200))


def _read(member):
    return sorted(operator(member).output("tail", "orders", "--exit-at-end").splitlines())


def _recover(member, *command):
    def plan():
        return operator(member).run(*command, "--output", "json")

    assert json.loads(wait_until(lambda: plan().stdout, lambda: plan().stderr))
    operator(member).output(*command, "--yes")
    operator(member).output("health", "--wait", "--timeout", 100)


@pytest.mark.parametrize("lost", [0, pytest.param(1, marks=pytest.mark.slow)], ids=["founder", "second"])
def either_survivor_has_every_record_and_can_be_recovered(make_cluster, lost):
    cluster = make_cluster(groups=2)
    members = configure(cluster, 2)
    servers.start(cluster, members)
    operator(members[0]).output("stream", "create", "orders", "--shards=4")
    operator(members[0]).output("put", "orders", stdin=LINES)
    health = operator(members[1]).output("health", "--wait")
    assert b"two copies, so one node that is down stops reads and writes" in health

    dead = cluster.nodes.pop(members.pop(lost).id)
    dead.kill()
    [survivor] = members
    _recover(survivor, *recover_command({dead.id}))
    assert _read(survivor) == sorted(LINES.splitlines())
    operator(survivor).output("put", "orders", stdin=b"later")


@pytest.mark.slow
def a_cluster_grows_through_two_copies_to_three_and_shrinks_to_one(make_cluster):
    cluster = make_cluster(groups=2)
    first = cluster.add("--stream=orders:4", first=True)
    operator(first).output("put", "orders", stdin=LINES)
    for copies in (2, 3):
        last = cluster.add()
        cluster.wait_settled()
        assert {len(claim["replicas"]) for claim in cluster.claims().values()} == {copies}
    for member in [member for member in cluster.running() if member is not last]:
        operator(last).output("node", "decommission", member.id, "--wait")
        cluster.nodes.pop(member.id).kill()
    assert _read(last) == sorted(LINES.splitlines())


@pytest.mark.slow
def two_nodes_of_the_last_release_are_warned_before_the_finish(make_cluster):
    cluster = make_cluster(groups=1)
    members = configure(cluster, 2)
    for member in members:
        member.start_command[0] = programs.last_release()
    servers.start(cluster, members)
    for member in members:
        member.stop()
        member.start_command[0] = binary()
        member.start()
    assert b"After the upgrade's finish there are two" in operator(members[0]).output("health", "--wait")
    operator(members[0]).output("upgrade", "finish")
    wait_until(lambda: {len(claim["replicas"]) for claim in cluster.claims().values()} == {2}, "two copies")
