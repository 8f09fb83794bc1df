"""What operators ask of a cluster is done when the command says so (D11)."""

import json

import cluster as clusters
import operators

NODES = 4


def _groups(api):
    """The nodes that have a replica, by group, as the node at `api` tells it now."""
    groups = operators.told(api, "group", "ls")["groups"]
    return {group["id"]: {replica["node"] for replica in group["replicas"]} for group in groups}


def _cluster(make_cluster, **options):
    cluster = make_cluster(**options)
    for nth in range(NODES):
        cluster.add("--no-limits", first=nth == 0)
    cluster.wait_settled()
    return cluster


def a_node_may_be_wiped_as_soon_as_the_command_that_decommissions_it_ends(make_cluster):
    cluster = _cluster(make_cluster)
    leaving = cluster.leader(0)
    asked = next(member for member in cluster.running() if member.id != leaving.id)
    words = ["node", "decommission", str(leaving.id), "--wait"]
    refused = operators.ask(leaving.api, *words)
    assert refused.returncode == 1 and "use --endpoint to connect to another node" in refused.stderr, refused
    states = {node["state"] for node in operators.told(asked.api, "node", "ls")["nodes"]}
    assert states == {"active"}, "what is refused changes nothing"
    assert operators.told(asked.api, *words)["finished"]
    leaving.kill()
    leaving.lose_data()
    del cluster.nodes[leaving.id]
    groups = _groups(asked.api)
    assert all(leaving.id not in holders for holders in groups.values()), groups
    cluster.wait_settled()


def a_node_that_its_cluster_has_let_go_is_not_ready(make_cluster):
    cluster = _cluster(make_cluster)
    leaving = cluster.leader(0)
    asked = next(member for member in cluster.running() if member.id != leaving.id)

    def says_so():
        reasons = (leaving.status() or {"reasons": []})["reasons"]
        return any(reason.startswith("cluster: ") for reason in reasons)

    operators.told(asked.api, "node", "decommission", str(leaving.id), "--wait")
    clusters.wait_until(says_so, "a node that is not ready")
    # What is on its disk may still say that it is a member.
    leaving.stop()
    leaving.start()
    clusters.wait_until(says_so, "the same after a restart")
    leaving.stop()
    del cluster.nodes[leaving.id]
    cluster.wait_settled()


def _move(cluster, to):
    """Moves a replica to node `to`, of a group that has none there; the group, and what became of the command."""
    (asked, *_) = (member for member in cluster.running() if member.id != to)
    group, holders = next((group, holders) for group, holders in _groups(asked.api).items() if to not in holders)
    from_node = min(holders)
    words = ["group", "move", str(group), "--from", str(from_node), "--to", str(to), "--wait"]
    return group, holders, from_node, operators.ask(asked.api, *words)


def a_replica_moves_where_it_is_told_and_a_move_to_a_node_that_is_down_ends(make_cluster):
    # With the coordination group, there are 27 replicas: a node that has one less than the others may get one more.
    cluster = _cluster(make_cluster, groups=8)
    clusters.wait_until(
        lambda: sorted(replicas for replicas, _ in cluster.balance().values()) == [6, 7, 7, 7],
        lambda: f"an even balance: {cluster.balance()}",
    )
    cluster.wait_settled()
    balance = cluster.balance()
    to = min(balance, key=lambda identity: balance[identity][0])
    group, holders, from_node, done = _move(cluster, to)
    assert done.returncode == 0 and json.loads(done.stdout)["finished"], done
    cluster.wait_settled()
    assert _groups(cluster.nodes[to].api)[group] == holders - {from_node} | {to}

    cluster.nodes[to].kill()
    group, holders, _, given_up = _move(cluster, to)
    assert given_up.returncode == 1 and f"cannot move group {group} to node {to}" in given_up.stderr, given_up
    cluster.nodes[to].start()
    cluster.wait_settled()
    assert _groups(cluster.nodes[to].api)[group] == holders
