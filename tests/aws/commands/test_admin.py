"""The admin commands: lists of endpoints, and the feature levels that a rollback depends on."""

import contextlib
import http.client
import http.server
import re
import ssl
import subprocess
import threading

import clients
import pytest
import servers
from cluster import Cluster, free_address, page, wait_until
from data_commands import Commands

OLDER_LEVEL = 29


def _gauges(api):
    found = re.findall(r"^anabranch_(node|cluster)_feature_level (\d+)$", page(api, "/metrics") or "", re.MULTILINE)
    return {name: int(value) for name, value in found}


def a_command_passes_a_stopped_node_and_names_the_one_that_responded(start_node, tmp_path):
    node, stopped = start_node(), f"http://{free_address()}"
    anabranch = Commands(f"{stopped}, {node.api}")
    for command in (
        ["health", "--wait", "--round-trip"],
        ["status"],
        ["node", "ls"],
        ["node", "undrain", 1, "--wait"],
        ["group", "ls"],
        ["shard", "hot"],
        ["backup", "create", tmp_path / "backups"],
    ):
        done = anabranch.run(*command)
        assert done.returncode == 0, done
        assert done.stderr.decode().count(f"the response is from {node.api}\n") == 1, done
    assert Commands(f"{node.api},{stopped}").run("status").stderr == b""
    assert stopped in Commands(stopped).error("status")


def health_prints_one_line_for_a_development_node(own_node):
    anabranch = Commands(own_node.api)
    assert re.fullmatch(rb"healthy: 1 node, \d+ groups\n", anabranch.output("health", "--wait"))
    assert anabranch.json("health")["missing_redundancy"] == []


def every_output_shows_the_feature_level_before_and_after_an_upgrade(capfd, start_node):
    version = Commands("").output("--version").decode()
    printed = re.fullmatch(r"anabranch \d+\.\d+\.\d+ \(feature level (\d+)\)\n", version)
    assert printed, version
    node = start_node("--feature-level", str(OLDER_LEVEL))
    _check_level(node, OLDER_LEVEL, capfd)
    node.stop()
    _check_level(start_node(data_dir=node.data_dir), int(printed[1]), capfd)


def _check_level(node, level, capfd):
    anabranch = Commands(node.api)
    wait_until(lambda: _gauges(node.api) == {"node": level, "cluster": level}, f"gauges of level {level}")
    for document in (anabranch.json("status"), anabranch.json("node", "ls")):
        assert (document["cluster_feature_level"], document["nodes"][0]["feature_level"]) == (level, level)
    assert anabranch.output("status").decode().splitlines()[0].endswith(f", feature level {level}")
    head, row, _, last = anabranch.output("node", "ls").decode().splitlines()
    assert row.split()[head.split().index("LEVEL")] == str(level)
    assert last == f"the cluster uses feature level {level}"

    log = []

    def is_logged():
        log.append(capfd.readouterr().err)
        return all(f" {field}={level}" in "".join(log) for field in ("feature_level", "cluster_feature_level"))

    wait_until(is_logged, "both levels in the log")


class _Http1Proxy(http.server.BaseHTTPRequestHandler):
    """Forwards requests with their signed headers, as nginx does by default without HTTP/2."""

    protocol_version = "HTTP/1.1"

    def do_POST(self):
        body = self.rfile.read(int(self.headers.get("content-length", 0)))
        with contextlib.closing(http.client.HTTPConnection(self.server.node)) as node:
            node.request(self.command, self.path, body, dict(self.headers))
            response = node.getresponse()
            content = response.read()
        self.send_response(response.status)
        self.send_header("content-length", str(len(content)))
        self.end_headers()
        self.wfile.write(content)

    do_GET = do_POST


@pytest.mark.parametrize("scheme", ["http", "https"])
def signed_commands_work_through_a_proxy_without_http2(scheme, tmp_path):
    certificate, key, address = tmp_path / "proxy.pem", tmp_path / "proxy.key", free_address()
    with contextlib.ExitStack() as stack:
        cluster = Cluster(tmp_path / "cluster")
        stack.callback(cluster.end)
        servers.start(cluster, list(servers.of_one_list(cluster, {1: (address, free_address(), [])}).values()))
        proxy = stack.enter_context(http.server.ThreadingHTTPServer(("127.0.0.1", 0), _Http1Proxy))
        proxy.node, variables = address, {}
        if scheme == "https":
            subject = ["-subj", "/CN=proxy", "-addext", "subjectAltName=IP:127.0.0.1"]
            create = ["openssl", "req", "-x509", "-newkey", "ed25519", "-nodes", "-addext", "basicConstraints=CA:FALSE"]
            subprocess.run([*create, *subject, "-out", certificate, "-keyout", key], check=True, capture_output=True)
            context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
            context.load_cert_chain(certificate, key)
            proxy.socket = context.wrap_socket(proxy.socket, server_side=True)
            variables["ANABRANCH_CA_FILE"] = str(certificate)
        threading.Thread(target=proxy.serve_forever).start()
        stack.callback(proxy.shutdown)

        url = f"{scheme}://127.0.0.1:{proxy.server_port}"
        variables["AWS_ACCESS_KEY_ID"] = clients.ACCESS_KEY
        anabranch = Commands(url, **variables, AWS_SECRET_ACCESS_KEY=clients.SECRET_KEY)
        for command in (["health", "--wait"], ["status"], ["backup", "create", tmp_path / "backups"]):
            anabranch.output(*command)
        assert "signature" in Commands(url, **variables, AWS_SECRET_ACCESS_KEY="wrong").error("node", "ls")


def groups_that_have_lost_their_majority_are_shown_without_a_leader(start_cluster):
    cluster = start_cluster()
    survivor, *lost = cluster.nodes.values()
    anabranch = Commands(survivor.api)
    anabranch.output("health", "--wait")

    def states(*command):
        lines = anabranch.output(*command).decode().splitlines()
        rows = [line for line in lines if "@" in line]
        return {(row.split()[1] == "-", row.count("down"), row.endswith("no leader")) for row in rows}

    assert states("group", "ls") == states("status") == {(False, 0, False)}
    for node in lost:
        node.kill()
    assert states("group", "ls") == {(True, 2, True)}
    assert {group["leader"] for group in anabranch.json("group", "ls")["groups"]} == {None}
    wait_until(lambda: states("status") == {(True, 2, True)}, "the next survey of the survivor")
    cluster.start_all()


def a_removed_node_is_passed_over(start_cluster):
    cluster = start_cluster()
    member, removed = cluster.nodes[1], cluster.add()
    Commands(member.api).output("node", "decommission", removed.id, "--wait")
    wait_until(lambda: "removed" in str(removed.status()["reasons"]), "the node to learn of its removal")
    assert "was removed" in Commands(removed.api).error("group", "verify")
    assert b"healthy: 3 nodes" in Commands(f"{removed.api},{member.api}").output("health", "--wait")
    cluster.nodes.pop(removed.id).stop()
