"""Whether replicas that have applied the same are the same (I9), by the hashes that nodes keep of it."""

from pathlib import Path

import cluster as clusters
import operators


def _compared(api):
    """What `anabranch group verify` says of each group for data, by group. It fails where two replicas differ."""
    return {group["group"]: group for group in operators.told(api, "group", "verify")["groups"]}


def verify(cluster):
    """Waits until all replicas of every group for data were seen at the same entry; they have to agree there.

    All nodes have to run: a single one has nothing to compare.
    """
    down = [member.id for member in cluster.nodes.values() if not member.is_running()]
    assert not down, f"nodes {down} do not run, so that nobody can compare their replicas"
    cluster.wait_settled()
    if len(cluster.nodes) == 1:
        return
    (asked, *_) = cluster.apis()

    def unknown():
        compared = _compared(asked)
        missing = list(compared.keys() ^ cluster.data_groups())
        # A group may have retired in between, and the end of an upgrade creates the coordination group.
        assert cluster.splits_groups or set(missing) <= {cluster.groups + 1}, compared
        return missing + [group for group in compared.values() if not _agrees(group, len(cluster.nodes))]

    clusters.wait_until(lambda: not unknown(), lambda: f"all replicas of a group at the same entry: {unknown()}")
    for log in cluster.logs:
        assert b"another node's replica differs" not in Path(log.name).read_bytes(), f"an alarm in {log.name}"


def _agrees(group, nodes):
    """Whether the command has compared as many replicas as a group is to have."""
    holders = {replica["node"] for replica in group["replicas"]}
    return group["agree"] is True and len(holders) == min(nodes, clusters.REPLICAS)
