"""Nodes that know each other by name, while DNS is slow or down."""

import os
from pathlib import Path

import clients
import pytest
import servers
import upgrading
from cluster import wait_until
from mirroring import Stream
from name_server import NAME, NameServer

pytestmark = [pytest.mark.slow]


def _start(cluster, names):
    members = upgrading.configure(cluster, 3)
    for member in members:
        file = Path(member.start_command[-1])
        text = file.read_text().replace(' peer = "127.0.0.1:', f' peer = "{NAME}:')
        file.write_text(f'{text}advertise_peer = "{member.peer.replace("127.0.0.1", NAME)}"\n')
        member.start_command = names.command(*member.start_command)
    servers.start(cluster, members)
    cluster.wait_settled()
    Stream(members[0].api).create(6)
    return members


def _put_large_records(members):
    """They use connections that open on demand."""
    for member in members:
        for key in range(20):
            kinesis = clients.kinesis(member.api, attempts=3)
            kinesis.put_record(StreamName="orders", PartitionKey=str(key), Data=os.urandom(300_000))


@pytest.fixture
def names(is_first_silent, tmp_path):
    with NameServer(tmp_path, is_first_silent=is_first_silent) as server:
        yield server


@pytest.mark.parametrize("is_first_silent", [True])
def a_cluster_forms_and_restarts_while_the_first_name_server_is_down(names, make_cluster):
    cluster = make_cluster()
    members = _start(cluster, names)
    cluster.kill_all()
    cluster.start_all()
    cluster.wait_settled()
    _put_large_records(members)

    assert "WARN" in next(line for line in cluster.last_lines(10_000) if "DNS is slow or down" in line)
    health = upgrading.operator(members[0])
    wait_until(lambda: health.run("health").returncode == 0, "a healthy cluster")
    assert f"warning: DNS is slow or down on node {members[0].id}" in health.output("health").decode()


@pytest.mark.parametrize("is_first_silent", [False])
def running_nodes_keep_reaching_each_other_without_dns(names, make_cluster):
    members = _start(make_cluster(), names)
    names.delay_seconds = None
    _put_large_records(members)
