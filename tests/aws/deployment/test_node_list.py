"""What `anabranch node ls` shows of the other nodes, and the machines that stand in for zones."""

import re

import node as nodes
import programs
import pytest
import servers
from cluster import Member, free_address, wait_until
from data_commands import Commands
from upgrading import configure, operator, run_older_build


def _set(member: Member, **keys: str) -> None:
    member.start_command[:0] = ["env", *(f"ANABRANCH_SERVER_{key.upper()}={value}" for key, value in keys.items())]


def _zones(commands: Commands) -> list[str]:
    return sorted(node["zone"] for node in commands.json("node", "ls")["nodes"])


def the_list_has_each_version_and_no_url_that_require_tls_rejects(make_cluster):
    cluster = make_cluster(groups=1)
    plain, strict = members = configure(cluster, 2)
    address = free_address()
    _set(strict, tls_listen=address, require_tls="true")
    servers.start(cluster, members)
    version = programs.run(nodes.binary(), "--version").stdout.split()[1]
    expected = [(version, plain.api), (version, f"https://{address}")]

    def listed() -> list[tuple[str, str]]:
        return re.findall(r"(\S+) +(http.*)", operator(plain).output("node", "ls").decode())

    wait_until(lambda: listed() == expected, lambda: f"{expected}, not {listed()}")
    # The chart's hook probes the first address.
    assert operator(plain).json("node", "ls")["nodes"][1]["addresses"] == [strict.api, f"https://{address}"]
    # The fixture's last check reads each status from the plain port.
    strict.stop()
    strict.start_command = strict.start_command[-4:]
    strict.start()


def a_machine_becomes_the_zone_when_the_upgrade_is_finished(make_cluster):
    cluster = make_cluster(groups=1)
    with_machine, with_zone = members = configure(cluster, 2)
    run_older_build(cluster, with_machine, 29)
    _set(with_machine, cluster_machine="host-1")
    _set(with_zone, cluster_machine="host-2", cluster_zone="east")
    servers.start(cluster, members)
    commands = operator(with_machine)
    wait_until(lambda: _zones(commands) == ["", "east"], "the configured zone alone")
    wait_until(lambda: commands.run("upgrade", "finish").returncode == 0, "the finish")
    wait_until(lambda: _zones(commands) == ["east", "machine:host-1"], "the machine")


@pytest.mark.slow
def six_nodes_without_zones_keep_one_replica_of_each_group_on_each_machine(make_cluster):
    cluster = make_cluster(groups=2)
    members = configure(cluster, 6)
    for number, member in enumerate(members):
        _set(member, cluster_machine=f"host-{number // 2}")
    servers.start(cluster, members)
    machines = {member.id: number // 2 for number, member in enumerate(members)}

    def spread() -> set[tuple[int, ...]]:
        groups = operator(members[0]).json("group", "ls")["groups"][1:]
        return {tuple(sorted(machines[replica["node"]] for replica in group["replicas"])) for group in groups}

    wait_until(lambda: spread() == {(0, 1, 2)}, spread)
    operator(members[0]).output("health", "--wait")
