"""Nodes with only a secret encrypt their traffic, and a server without one admits no node."""

import secrets
from contextlib import ExitStack
from pathlib import Path
from types import SimpleNamespace

import node as nodes
import programs
import pytest
import servers
from authorities import Authority
from cluster import Member, free_address, wait_until
from peer_relays import PeerRelay, advertise
from upgrading import configure, operator

OFF = SimpleNamespace(environment={"ANABRANCH_SERVER_CLUSTER_ENCRYPT": "false"})


@pytest.fixture
def stack():
    with ExitStack() as stack:
        yield stack


def _behind_relays(cluster, stack, **options):
    members = configure(cluster, 2)
    relays = [stack.enter_context(PeerRelay(member.peer, **options)) for member in members]
    advertise(members, relays)
    return members, relays


def _can_read_a_record(member, relays):
    text = secrets.token_hex(20).encode()
    operator(member).output("stream", "create", "patients", "--if-not-exists")
    before = sum(len(passed) for relay in relays for passed in relay.directions)
    # So short a record is not compressed.
    operator(member).output("put", "patients", stdin=text)
    assert sum(len(passed) for relay in relays for passed in relay.directions) > before + len(text)
    return any(relay.has_seen(text) for relay in relays)


def _log(member):
    return Path(member.log.name).read_text()


def a_relay_reads_no_record_unless_encryption_is_off_which_a_rolling_restart_can_change(stack, make_cluster):
    cluster = make_cluster(groups=1)
    members, relays = _behind_relays(cluster, stack)
    servers.start(cluster, members)
    assert not _can_read_a_record(members[0], relays)

    for place, readable in [(OFF, [False, True]), (None, [False, False])]:
        for member, expected in zip(members, readable, strict=True):
            member.stop()
            member.place = place
            member.start()
            cluster.wait_settled()
            assert _can_read_a_record(member, relays) == expected


@pytest.mark.parametrize("fault", ["ends TLS", "rejects TLS"])
def no_cluster_forms_through_a_relay_that_does_not_pass_tls(stack, make_cluster, tmp_path, fault):
    cluster = make_cluster(groups=1)
    certificate = Authority(tmp_path, "ca").issue(tmp_path / "relay") if fault == "ends TLS" else None
    [founder] = configure(cluster, 1)
    servers.start(cluster, [founder])
    relay = stack.enter_context(PeerRelay(founder.peer, passes_tls=False, certificate=certificate))

    joining = ["--peer-listen", free_address(), "--join", relay.address, "--secret-file", cluster.directory / "secret"]
    command = [nodes.binary(), "dev", "--listen", "127.0.0.1:0", "--data-dir", tmp_path / "new", *joining]
    new = Member(list(map(str, command)), tmp_path / "new", cluster.open_log("new.log"), joining[1])
    new.launch()
    stack.callback(lambda: new.is_running() and new.kill())
    wait_until(lambda: _log(new).count("still trying to join") >= 3, "three attempts")
    assert len(operator(founder).json("node", "ls")["nodes"]) == 1
    if certificate:
        assert "a proxy between the nodes ends TLS" in _log(new)
        assert relay.has_seen(b"PRI * HTTP/2.0"), "the relay did not decrypt the connection"
    else:
        assert "this node tries plaintext" in _log(new) and "cluster.encrypt = false" in _log(founder)

    new.kill()
    relay.certificate, relay.passes_tls = None, True
    new.start()
    cluster.nodes[new.id] = new


def a_server_without_a_secret_starts_and_admits_no_node(make_cluster, tmp_path):
    cluster = make_cluster(groups=1)
    [server] = configure(cluster, 1)
    file = Path(server.start_command[-1])
    file.write_text("".join(line for line in file.read_text().splitlines(True) if "secret_file" not in line))
    servers.start(cluster, [server])
    assert "no new node can join" in _log(server)

    joining = ["--listen", "127.0.0.1:0", "--peer-listen", free_address(), "--join", server.peer]
    command = [nodes.binary(), "dev", "--data-dir", tmp_path / "intruder", *joining]
    done = programs.run(*command, check=False, env=nodes.clean_environment())
    assert done.returncode == 1 and "a server without a cluster secret admits no new node" in done.stderr
    assert len(operator(server).json("node", "ls")["nodes"]) == 1
