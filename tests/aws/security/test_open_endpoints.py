"""What `/status` and `/metrics` show to a caller without credentials, or without the right to list streams."""

import json
import ssl
from collections.abc import Iterator

import clients
import httpx
import pytest
import servers
from cluster import wait_until
from data_commands import Commands
from iam_roles import ALICE, BOB, users_file
from teams import Server
from upgrading import configure, run_older_build, wait_for_upgrade

OPERATOR = {"AWS_ACCESS_KEY_ID": "admin", "AWS_SECRET_ACCESS_KEY": "admin"}
STREAM, GROUP = "takeover", "planner"


@pytest.fixture(scope="module")
def server(tmp_path_factory) -> Iterator[Server]:
    users = users_file()
    # Alice may list the streams, and Bob may not.
    users["users"][0]["policies"] = ["app"]
    with Server(tmp_path_factory.mktemp("server"), users) as server:
        commands = Commands(server.api, **OPERATOR)
        commands.output("stream", "create", STREAM)
        commands.output("put", STREAM, stdin=b"1\n2\n")
        commands.output("consume", STREAM, "--group", GROUP, "--from", "start", "--count", "1")
        wait_until(lambda: commands.json("status")["streams"], "the stream in the status")
        yield server


def _get(server: Server, url: str, keys: tuple[str, str] | None = None) -> httpx.Response:
    trust = ssl.create_default_context(cafile=server.certificate)
    return httpx.get(url, auth=keys, verify=trust, trust_env=False, timeout=clients.CALL_SECONDS_MAX)


def a_status_without_the_right_to_list_streams_has_nodes_and_replicas_but_no_stream(server):
    for port in (server.api, server.tls):
        for keys in (None, ("alice", "wrong"), BOB[:2]):
            response = _get(server, f"{port}/status", keys)
            status = response.json()
            assert status["redacted"] and status["nodes"] and status["groups"][0]["replicas"]
            assert STREAM not in response.text
    status = _get(server, f"{server.tls}/status", ALICE[:2]).json()
    assert (status["redacted"], status["streams"][0]["name"]) == (False, STREAM)


def the_metrics_need_credentials_only_on_the_tls_port(server):
    wait_until(lambda: GROUP in _get(server, f"{server.api}/metrics").text, "the lag of the group")
    assert GROUP in _get(server, f"{server.tls}/metrics", ALICE[:2]).text
    for keys in (None, ("alice", "wrong"), BOB[:2]):
        assert _get(server, f"{server.tls}/metrics", keys).status_code == 403
    assert _get(server, f"{server.tls}/health/ready").status_code == 200


def the_status_command_signs_and_warns_if_it_cannot(server):
    signed = Commands(server.api, **OPERATOR).run("status")
    assert STREAM.encode() in signed.stdout and signed.stderr == b""
    for key, secret in (("", ""), ("admin", "wrong"), BOB[:2]):
        done = Commands(server.api, AWS_ACCESS_KEY_ID=key, AWS_SECRET_ACCESS_KEY=secret).run("status")
        assert b"node 1 is ready" in done.stdout and STREAM.encode() not in done.stdout
        assert b"WARNING: streams, shards and faults are hidden" in done.stderr


def a_development_node_shows_its_streams_to_anyone(node, stream):
    wait_until(lambda: stream.encode() in clients.send(node.api, "GET", None, {}, "/status").body, "the stream")


def an_obstacle_to_an_upgrade_names_its_user_only_to_a_caller_with_credentials(make_cluster):
    cluster = make_cluster(groups=1)
    users = cluster.directory / "users.toml"
    users.write_text('[[users]]\nname = "shop"\nkeys = [{ access_key = "SHOP", secret_key = "any" }]\n')
    [member] = configure(cluster, 1)
    member.start_command[:0] = ["env", f"ANABRANCH_SERVER_USERS_FILE={users}"]
    run_older_build(cluster, member, 29)
    servers.start(cluster, [member])
    wait_until(lambda: "shop" in str(wait_for_upgrade(member)["obstacles"]), "the obstacle")
    public = clients.send(member.api, "GET", None, {}, "/status").body
    assert json.loads(public)["upgrade"]["obstacles"] and b"shop" not in public
