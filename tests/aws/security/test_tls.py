"""Mutual TLS between nodes, and the operator commands over TLS. The certificates come from `openssl`."""

import json
import re
import socket
import ssl
import subprocess
import threading
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import clients
import cluster as clusters
import node as nodes
import operators
import proxies
import pytest
import reading
import servers
import upgrading
from authorities import ANY_PEER, Authority

FAILED = "TLS handshake with a peer failed"
# The start of an HTTP/2 connection with empty settings. Source: RFC 9113, section 3.4.
PREFACE = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n" + b"\0\0\0\4\0\0\0\0\0"
STREAM = "encrypted"


@pytest.fixture
def cluster(tmp_path):
    """A cluster without nodes. Unlike `make_cluster`, it lets a test end with nodes that have stopped."""
    cluster = clusters.Cluster(tmp_path / "cluster", groups=2)
    yield cluster
    cluster.end()


@pytest.fixture
def authority(tmp_path):
    return Authority(tmp_path, "first-ca")


def _members(cluster, count):
    free = clusters.free_address
    return list(servers.of_one_list(cluster, {number: (free(), free(), []) for number in range(1, count + 1)}).values())


def _configure(member, issuer, trusted, mode="require", names=ANY_PEER):
    """Gives the node a new certificate from `issuer`, and trust in the CAs `trusted`."""
    certificate, key = issuer.issue(member.data, names)
    authorities = member.data.with_suffix(".ca")
    authorities.write_text("".join(each.certificate.read_text() for each in trusted))
    table = {"certificate": certificate, "key": key, "authority": authorities, "mode": mode}
    lines = "".join(f"{name} = {json.dumps(str(value))}\n" for name, value in table.items())
    file = Path(member.start_command[-1])
    file.write_text(file.read_text().split("[cluster.tls]")[0] + "[cluster.tls]\n" + lines)


def _logged(member, pattern):
    return [line for line in Path(member.log.name).read_text().splitlines() if re.search(pattern, line)]


def _is_served(member, trusted=None, identity=None):
    """Whether the peer port starts HTTP/2. Uses TLS if `trusted` is given, with the client certificate `identity`."""
    host, port = member.peer.split(":")
    connection = socket.create_connection((host, int(port)), timeout=clusters.PATIENCE_SECONDS)
    try:
        if trusted:
            context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
            context.load_verify_locations(trusted.certificate)
            if identity:
                context.load_cert_chain(*identity)
            connection = context.wrap_socket(connection, server_hostname="anabranch-peer")
        connection.sendall(PREFACE)
        return connection.recv(1) != b""
    except (ssl.SSLError, ConnectionError):
        return False
    finally:
        connection.close()


@pytest.mark.parametrize("has_certificates", [False, True])
def a_first_start_forms_a_cluster_without_a_warning_about_peers(cluster, authority, has_certificates):
    members = _members(cluster, 3)
    if has_certificates:
        for member, names in zip(members, [ANY_PEER, "IP:127.0.0.1", ANY_PEER], strict=True):
            _configure(member, authority, [authority], names=names)
    servers.start(cluster, members)
    cluster.wait_settled()
    for member in members:
        assert _logged(member, "(WARN|ERROR).*(cluster::wire|peer_tls|node::join)") == []
        assert not _is_served(member)


@pytest.mark.skipif(proxies.lacking() is not None, reason="needs the fault proxy")
def a_relay_carries_tls_between_two_nodes_without_a_path(cluster, authority):
    members = _members(cluster, 3)
    with proxies.Proxy() as proxy:
        for name, member in enumerate(members):
            _configure(member, authority, [authority])
            # The proxy recognises a node by the address in its command line.
            member.start_command[:0] = ["bash", "-c", 'exec -a "$0" "$@"', member.peer]
            listed = proxy.door(name, member.peer)
            for file in (Path(each.start_command[-1]) for each in members):
                file.write_text(file.read_text().replace(f'peer = "{member.peer}"', f'peer = "{listed}"'))
        servers.start(cluster, members)
        cluster.wait_settled()
        proxy.tell("cut", 0, 1)
        proxy.tell("cut", 1, 0)
        clusters.wait_until(lambda: str(cluster.status(members[2].id)["faults"]).count("relays it") == 2, "the relay")
        # Up to 32 shards share one replication group, whose leader might need no relay.
        clients.kinesis(members[1].api).create_stream(StreamName=STREAM, ShardCount=36)
        records = [{"PartitionKey": str(key), "Data": b"x" * 10_000} for key in range(200)]
        for member in members:
            assert clients.kinesis(member.api).put_records(StreamName=STREAM, Records=records)["FailedRecordCount"] == 0


@pytest.mark.parametrize("mode", ["accept", "prefer"])
def no_round_of_the_switch_to_own_certificates_serves_plaintext(cluster, authority, mode):
    [member] = _members(cluster, 1)
    _configure(member, authority, [authority], mode)
    servers.start(cluster, [member])
    assert _is_served(member, authority, authority.issue(member.data.with_name("client")))
    assert not _is_served(member)


def only_a_trusted_certificate_is_served_and_each_cause_is_logged_once(cluster, authority, tmp_path):
    [member] = _members(cluster, 1)
    _configure(member, authority, [authority])
    servers.start(cluster, [member])
    foreign = Authority(tmp_path, "foreign-ca").issue(tmp_path / "foreign")
    for _ in range(3):
        assert not _is_served(member)
        assert not _is_served(member, authority)
        assert not _is_served(member, authority, foreign)
    assert _is_served(member, authority, authority.issue(tmp_path / "client"))
    member.stop()
    causes = ["without TLS.*mode prefer", "no certificates", "UnknownIssuer.*cluster.tls.authority"]
    assert [len(_logged(member, f"{FAILED}.*{cause}")) for cause in causes] == [1, 1, 1]


@pytest.mark.parametrize(
    ("fault", "remedy"),
    [("name", "subject alternative names"), ("trust", "authority on the peer"), ("none", "use mode accept")],
)
def a_node_that_cannot_connect_logs_the_remedy_once(cluster, authority, tmp_path, fault, remedy):
    caller, callee = _members(cluster, 2)
    other = Authority(tmp_path, "other-ca")
    _configure(caller, other if fault == "trust" else authority, [authority, other])
    if fault != "none":
        _configure(callee, authority, [authority], names="DNS:elsewhere.example" if fault == "name" else ANY_PEER)
    try:
        callee.launch()
        clusters.wait_until(lambda: _logged(callee, "still trying to join"), "the start of the callee")
        caller.launch()
        clusters.wait_until(lambda: len(_logged(caller, "still trying to join")) >= 4, "four attempts")
    finally:
        for member in (caller, callee):
            if member.is_running():
                member.stop()
    assert len(_logged(caller, f"{FAILED}.*Outgoing.*{remedy}")) == 1
    assert bool(_logged(callee, "will reject this node's certificate")) == (fault == "name")


def the_expiry_metric_follows_the_earliest_date_of_the_chain_in_use(cluster, authority, tmp_path):
    [member] = _members(cluster, 1)
    _configure(member, authority, [authority])
    certificate, key = member.data.with_suffix(".crt"), member.data.with_suffix(".key")
    file = Path(member.start_command[-1])
    file.write_text(f'tls_listen = "127.0.0.1:0"\n{file.read_text()}[tls]\ncertificate = "{certificate}"\nkey = "{key}"\n')
    servers.start(cluster, [member])
    leaf, sooner = tmp_path / "leaf.crt", tmp_path / "sooner.crt"
    leaf.write_text(certificate.read_text())
    Authority._request(sooner, tmp_path / "sooner.key", "-subj", "/CN=intermediate", "-days", "2")

    def reports(path):
        date = subprocess.check_output(["openssl", "x509", "-noout", "-enddate", "-in", path], text=True)
        seconds = ssl.cert_time_to_seconds(date.strip().removeprefix("notAfter="))
        name = "anabranch_tls_certificate_expiry_timestamp_seconds"
        return all(member.metric(f'{name}{{port="{port}"}}') == seconds for port in ("client", "peer"))

    clusters.wait_until(lambda: reports(leaf), "the date of the leaf")
    # This certificate does not match the key.
    certificate.write_text(sooner.read_text())
    clusters.wait_until(lambda: len(_logged(member, "invalid; keeping the previous")) == 2, "both rejections")
    assert reports(leaf)
    certificate.write_text(leaf.read_text() + sooner.read_text())
    clusters.wait_until(lambda: reports(sooner), "the date of the intermediate")


def an_expired_certificate_is_logged_once_and_the_commands_advise_its_renewal(cluster, authority):
    [member] = _members(cluster, 1)
    _configure(member, authority, [authority], names="IP:127.0.0.1")
    certificate, key = member.data.with_suffix(".crt"), member.data.with_suffix(".key")
    file, address = Path(member.start_command[-1]), clusters.free_address()
    file.write_text(f'tls_listen = "{address}"\n{file.read_text()}[tls]\ncertificate = "{certificate}"\nkey = "{key}"\n')
    servers.start(cluster, [member])
    issuer = ["-CA", authority.certificate, "-CAkey", authority.key]
    x509 = ["openssl", "x509", "-copy_extensions", "copy"]
    request = subprocess.check_output([*x509, "-x509toreq", "-in", certificate, "-key", key])
    certificate.write_bytes(subprocess.check_output([*x509, "-req", *issuer, "-days", "0"], input=request))

    errors = [f"ERROR.* in {table}.certificate has expired" for table in ("tls", "cluster.tls")]
    clusters.wait_until(lambda: all(_logged(member, error) for error in errors), "an error for each port")
    for noun in ("stream", "node"):
        done = operators.ask(f"https://{address}", noun, "ls", f"--ca-file={authority.certificate}")
        assert "renew the server's certificate" in done.stderr and "--ca-file" not in done.stderr, done.stderr
    assert [len(_logged(member, error)) for error in errors] == [1, 1]

    health = upgrading.operator(member)
    clusters.wait_until(lambda: health.run("health").returncode == 1, "the fault in health")
    assert b"the certificate in cluster.tls of node 1 expired at" in health.run("health").stdout
    assert member.status()["ready"]


def a_node_does_not_start_with_a_missing_file(cluster, authority):
    [member] = _members(cluster, 1)
    _configure(member, authority, [authority])
    missing = member.data.with_suffix(".ca")
    missing.unlink()
    member.launch()
    assert member.wait() != 0
    assert _logged(member, f"cluster.tls.*{re.escape(str(missing))}")


def the_certificate_and_the_authorities_change_without_a_restart(cluster, authority, tmp_path):
    [member] = _members(cluster, 1)
    _configure(member, authority, [authority])
    servers.start(cluster, [member])
    second = Authority(tmp_path, "second-ca")
    old, new = authority.issue(tmp_path / "old"), second.issue(tmp_path / "new")

    _configure(member, authority, [authority, second])
    clusters.wait_until(lambda: _is_served(member, authority, new), "trust in the second CA")
    assert _is_served(member, authority, old)

    _configure(member, second, [second])
    clusters.wait_until(lambda: _is_served(member, second, new), "the certificate of the second CA")
    clusters.wait_until(lambda: not _is_served(member, second, old), "the end of trust in the first CA")

    member.data.with_suffix(".key").write_text("not a key")
    clusters.wait_until(lambda: _logged(member, "keeping the previous ones"), "the error about the key")
    assert _is_served(member, second, new)


def three_rolling_restarts_switch_to_own_certificates_without_an_error(cluster, authority):
    members = _members(cluster, 3)
    servers.start(cluster, members)
    cluster.wait_settled()
    clients.kinesis(members[0].api).create_stream(StreamName=STREAM, ShardCount=4)
    acknowledged = set()

    def write(api, done):
        client = clients.kinesis(api, attempts=3)
        while not done.wait(0.02):
            put = client.put_record(StreamName=STREAM, PartitionKey=str(len(acknowledged)), Data=b"x")
            acknowledged.add((put["ShardId"], put["SequenceNumber"]))

    for mode in ("accept", "prefer", "require"):
        for member, neighbour in zip(members, members[1:] + members[:1], strict=True):
            with ThreadPoolExecutor(1) as pool:
                done = threading.Event()
                writing = pool.submit(write, neighbour.api, done)
                try:
                    member.stop()
                    _configure(member, authority, [authority], mode)
                    member.start()
                    cluster.wait_settled()
                finally:
                    done.set()
                writing.result()

    shards = reading.stream_to_tip(clients.kinesis(members[0].api, attempts=3), STREAM)
    stored = {(shard, record["SequenceNumber"]) for shard, records in shards.items() for record in records}
    assert acknowledged and acknowledged <= stored
    assert [_logged(member, FAILED) for member in members] == [[], [], []]
    assert not any(_is_served(member) for member in members)


def _run(*words, **variables):
    inherited = {name: value for name, value in nodes.clean_environment().items() if not name.startswith("AWS_")}
    command, seconds = [nodes.binary(), *words], clusters.PATIENCE_SECONDS
    return subprocess.run(command, check=False, capture_output=True, text=True, env=inherited | variables, timeout=seconds)


def commands_trust_the_flag_the_variables_and_the_system(node, authority):
    right, wrong = str(node.data_dir / "tls/self-signed.crt"), str(authority.certificate)
    for words, variables in [
        (["--ca-file", right], {"ANABRANCH_CA_FILE": wrong}),
        ([], {"ANABRANCH_CA_FILE": right, "AWS_CA_BUNDLE": wrong}),
        ([], {"ANABRANCH_CA_FILE": "", "AWS_CA_BUNDLE": right}),
        (["--ca-file", wrong], {"SSL_CERT_FILE": right}),
    ]:
        done = _run("status", "--endpoint", node.tls, "--output", "json", *words, **variables)
        assert done.returncode == 0, done
        assert json.loads(done.stdout)["node"] == 1


def signed_and_waiting_commands_work_over_tls(node):
    trust = ["--ca-file", str(node.data_dir / "tls/self-signed.crt")]
    assert [entry["id"] for entry in operators.told(node.tls, "node", "ls", *trust)["nodes"]] == [1]
    assert operators.told(node.tls, "health", "--wait", *trust)["healthy"]


def a_command_names_the_cause_of_a_tls_failure(node, tmp_path):
    for words, remedy in [
        (["--endpoint", node.tls], "--ca-file"),
        (["--endpoint", node.tls, "--ca-file", str(tmp_path / "missing.crt")], "missing.crt"),
        (["--endpoint", node.api.replace("http:", "https:")], "needs http://"),
        (["--endpoint", node.tls.replace("https:", "http:")], "needs https://"),
    ]:
        done = _run("health", "--wait", *words)
        assert done.returncode == 1 and remedy in done.stderr, done
