"""Nodes of `anabranch server` that change their build."""

import re
from pathlib import Path
from typing import Any

import clients
import cluster as clusters
import node as nodes
import programs
import servers
from cluster import Cluster, Member
from data_commands import Commands


def level_of(binary: str) -> int:
    printed = re.search(r"feature level (\d+)", programs.run(binary, "--version").stdout)
    assert printed, f"{binary} prints no level"
    return int(printed[1])


def operator(member: Member) -> Commands:
    return Commands(member.api, AWS_ACCESS_KEY_ID=clients.ACCESS_KEY, AWS_SECRET_ACCESS_KEY=clients.SECRET_KEY)


def configure(cluster: Cluster, count: int, cluster_keys: str = "") -> list[Member]:
    """Nodes of this build that have not started. `cluster_keys` follows their `[cluster]` table."""
    free = clusters.free_address
    listed = servers.of_one_list(cluster, {number + 1: (free(), free(), []) for number in range(count)})
    for member in listed.values():
        file = Path(member.start_command[-1])
        file.write_text(file.read_text() + cluster_keys)
    return list(listed.values())


def run_older_build(cluster: Cluster, member: Member, level: int) -> None:
    """Starts and stops a stand-in for a build of `level` on the directory of a single node."""
    nodes.Node(member.data, "--feature-level", str(level), "--groups", str(cluster.groups)).start().stop()


def wait_for_upgrade(member: Member, **expected: object) -> dict[str, Any]:
    """The `upgrade` of the node's status, once it has the expected fields."""

    def current() -> dict[str, Any]:
        return (member.status() or {}).get("upgrade") or {}

    upgrade: dict[str, Any] = clusters.wait_until(
        lambda: expected.items() <= (found := current()).items() and found, lambda: f"{expected} in {current()}"
    )
    return upgrade


def cluster_level(member: Member) -> int:
    """Unlike the status, the node list is never cached."""
    return int(operator(member).json("node", "ls")["cluster_feature_level"])
