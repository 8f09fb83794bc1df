"""Clusters of three nodes that earlier builds wrote, in 2077, until all were killed under load.

Each put the same numbers into `orders` and into the encrypted `secret`. From level 22, the consumer group `app` has
processed the first 20, the queue `jobs` has acknowledged five, and the table `leases` has one item. The last node of level 22
stopped early, and the others have purged the log entries that it lacks. Level 28 is 0.7.0 during an upgrade's wait.
"""

import tarfile
from pathlib import Path

import node as nodes
import servers
import upgrading
from cluster import Cluster, Member, free_address


def unpack(cluster: Cluster, level: int, cluster_keys: str = "") -> list[Member]:
    """Nodes of this build that have not started. They have new addresses."""
    with tarfile.open(Path(__file__).parents[1] / f"fixtures/cluster-{level}.tar.xz") as fixture:
        fixture.extractall(cluster.directory)
    return upgrading.configure(cluster, 3, f'{cluster_keys}\n[encryption]\nkey_file = "{cluster.key_file}"\n')


def start_for_development(cluster: Cluster, level: int) -> list[Member]:
    """Starts the first two nodes, without credentials."""
    members = unpack(cluster, level)
    for member in members:
        addresses = [f"--listen={free_address()}", "--tls-listen=127.0.0.1:0", f"--peer-listen={member.peer}"]
        others = ",".join(other.peer for other in members if other is not member)
        files = [f"--data-dir={member.data}", f"--key-file={cluster.key_file}"]
        member.start_command = [nodes.binary(), "dev", *addresses, *files, f"--join={others}"]
    servers.start(cluster, members[:2])
    return members


def acknowledged(cluster: Cluster) -> int:
    """How many numbers both streams have at least."""
    return int((cluster.directory / "acknowledged").read_text())
