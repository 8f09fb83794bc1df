"""Chooses the nodes whose loss costs replication groups their majority, but not the catalog."""

import itertools

import operators
from cluster import Cluster


def voters(cluster: Cluster) -> dict[int, set[int]]:
    """The nodes that vote in each group. Unlike the status, the list of groups is never cached."""
    groups = operators.told(cluster.running()[0].api, "group", "ls")["groups"]
    return {group["id"]: {own["node"] for own in group["replicas"] if own["state"] == "voter"} for group in groups}


def losses(cluster: Cluster, count: int = 2) -> list[tuple[set[int], dict[int, set[int]]]]:
    """Each such set of nodes, with the survivors of the data groups that it stops."""
    groups = {group: own for group, own in voters(cluster).items() if group != cluster.coordination}
    sets = [set(nodes) for nodes in itertools.combinations(cluster.nodes, count)]
    found = [
        (lost, {group: own - lost for group, own in groups.items() if 2 * len(own & lost) > len(own)}) for lost in sets
    ]
    return [(lost, dead) for lost, dead in found if dead and 0 not in dead]


def recover_command(lost: set[int]) -> list[str]:
    return ["group", "recover", "--lost-nodes", ",".join(map(str, sorted(lost)))]
