"""The mirror's proxies, profiles and roles, against a node that verifies signatures."""

import base64
import contextlib
import json
import select
import socket
import socketserver
import threading
from datetime import UTC, datetime
from http.server import BaseHTTPRequestHandler

import iam_roles
import pytest
from cluster import free_address, wait_until
from iam_roles import ADMIN, ALICE, IAM
from mirroring import Mirror, Stream


@pytest.fixture
def server(tmp_path):
    with iam_roles.Server(tmp_path, iam_roles.users_file()) as server:
        yield server


@pytest.fixture
def mirror(source, server, tmp_path):
    """Its home directory is `tmp_path`, and it has no credentials and no proxy."""
    (tmp_path / ".aws").mkdir()
    with Mirror(source.api, server.api, tmp_path) as mirror:
        mirror.environment = {name: mirror.environment[name] for name in ("PATH", "AWS_REGION")}
        mirror.environment["HOME"] = str(tmp_path)
        source.name = mirror.stream = "app-orders"
        source.create(1).write(1)
        yield mirror


@contextlib.contextmanager
def _serving(handler):
    with socketserver.ThreadingTCPServer(("127.0.0.1", 0), handler) as listener:
        listener.daemon_threads = True
        threading.Thread(target=listener.serve_forever, args=[0.05], daemon=True).start()
        try:
            yield f"127.0.0.1:{listener.server_address[1]}"
        finally:
            listener.shutdown()


def _lines(keys):
    return f"aws_access_key_id = {keys[0]}\naws_secret_access_key = {keys[1]}\naws_session_token = {keys[2] or ''}\n"


def _document(keys, **more):
    return json.dumps(
        {"Version": 1, "AccessKeyId": keys[0], "SecretAccessKey": keys[1], "SessionToken": keys[2]} | more
    )


@pytest.mark.parametrize("scheme", ["http", "https"])
def the_proxy_variables_apply_on_request_and_also_to_sts(server, mirror, tmp_path, scheme):
    port, heads = int((server.api if scheme == "http" else server.tls).rsplit(":", 1)[1]), []

    class Proxy(socketserver.BaseRequestHandler):
        def handle(self):
            near = self.request
            heads.append(head := near.recv(65536))
            with socket.create_connection(("127.0.0.1", port)) as far, contextlib.suppress(ConnectionError):
                if head.startswith(b"CONNECT"):
                    near.sendall(b"HTTP/1.1 200 OK\r\n\r\n")
                else:
                    far.sendall(head)
                while data := (ready := select.select([near, far], [], [])[0][0]).recv(65536):
                    (far if ready is near else near).sendall(data)

    (tmp_path / ".aws/credentials").write_text("[alice]\n" + _lines(ALICE))
    authority = next(server.data_dir.rglob("self-signed.crt"))
    flags = ["--target-profile=alice", f"--target-role-arn={IAM}:role/app", f"--target-ca-file={authority}"]
    with _serving(Proxy) as proxy:
        mirror.environment[f"{scheme}_proxy"] = f"http://user:p%40ss@{proxy}"
        mirror.catch_up(*flags)
        unreachable = f"localhost:{free_address().split(':')[1]}"
        mirror.target = f"{scheme}://{unreachable}"
        assert "add --target-use-proxy" in mirror.failure(*flags)
        assert not heads
        mirror.environment["NO_PROXY"] = "example.invalid, 127.0.0.0/8"
        flags += ["--source-use-proxy", "--target-use-proxy"]
        assert mirror.catch_up(*flags) == "copied 0 records, 20 in all\n"
    line = f"POST http://{unreachable}/ " if scheme == "http" else f"CONNECT {unreachable} "
    assert all(head.startswith(line.encode()) and base64.b64encode(b"user:p@ss") in head for head in heads if head)
    assert f"cannot use the proxy http://{proxy}" in mirror.failure(*flags)


def profiles_combine_both_files_processes_and_roles(source, mirror, tmp_path):
    (tmp_path / "key #1").write_text(_document(ALICE))
    (tmp_path / ".aws/credentials").write_text(f"[alice]\n{_lines(ALICE)}[admin]\n{_lines(ADMIN)}")
    (tmp_path / ".aws/config").write_text(f"""
[default]
credential_process = "cat" "{tmp_path}/key #1"
s3 =
  max_concurrent_requests = 20
[profile partner]
role_arn = {IAM}:role/partner
external_id = agreed
source_profile = default
[profile "my app"]
role_arn = {IAM}:role/app
source_profile = alice
duration_seconds = 900
[profile itself]
role_arn = {IAM}:role/app
source_profile = itself
{_lines(ALICE)}
# A key in the credentials file makes this section void.
[profile admin]
role_arn = {IAM}:role/closed
source_profile = admin
[profile chained]
role_arn = {IAM}:role/empty
role_session_name = move
source_profile = my app
[profile sso]
sso_session = company
[sso-session company]
[profile console]
login_session = {IAM}:user/alice
[profile failing]
credential_process = false hidden
[profile chatty]
credential_process = echo hidden
[profile a]
role_arn = a
source_profile = b
[profile b]
role_arn = b
source_profile = a
""")
    mirror.environment["AWS_PROFILE"] = "partner"
    assert "pass --target-profile partner" in mirror.failure()
    for flags in (["partner"], ["my app"], ["itself"], ["admin"], ["default", f"--target-role-arn={IAM}:role/app"]):
        assert mirror.catch_up("--target-profile", *flags).startswith("copied 20 records")
        source.write(1)
    for profile, code, cause in [
        ("chained", 1, "assumed-role/empty/move"),
        ("failing", 1, "exit status: 1"),
        ("chatty", 1, "not JSON"),
        ("sso", 2, "aws configure export-credentials --profile sso"),
        ("console", 2, "aws configure export-credentials --profile console"),
        ("company", 2, "has no [profile company]"),
        ("a", 2, "a loop"),
    ]:
        error = mirror.error(*mirror.arguments("run", "--target-profile", profile), code=code)
        assert cause in error and "hidden" not in error


def the_role_of_a_pod_is_fetched_only_on_request(mirror, tmp_path):
    calls = []

    class Agent(BaseHTTPRequestHandler):
        def do_GET(self):
            calls.append(self.path)
            self.send_response_only(200)
            self.end_headers()
            self.wfile.write(_document(ALICE, Token="", Expiration="2100-01-01T00:00:00Z").encode())

    (tmp_path / ".aws/config").write_text(f"[default]\nrole_arn = {IAM}:role/app\ncredential_source = EcsContainer")
    (tmp_path / "token").write_text("token")
    with _serving(Agent) as agent:
        # With both variables, the metadata address is not used.
        mirror.environment["AWS_CONTAINER_CREDENTIALS_FULL_URI"] = f"http://{agent}/"
        mirror.environment["AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE"] = str(tmp_path / "token")
        assert "add --target-instance-credentials" in mirror.failure("--target-profile=default")
        assert not calls
        for role in ("--target-profile=default", f"--target-role-arn={IAM}:role/app"):
            assert mirror.catch_up(role, "--target-instance-credentials").endswith("20 in all\n")


@pytest.mark.parametrize("origin", ["file", "process"])
def an_expired_session_pauses_the_copy_until_the_next_login(source, server, mirror, tmp_path, origin):
    def log_in(role, **more):
        keys = iam_roles.assume(server.api, role)
        (tmp_path / "key").write_text(_document(keys, **more))
        settings = _lines(keys) if origin == "file" else f"credential_process = cat '{tmp_path}/key'"
        (tmp_path / ".aws/credentials").write_text(f"[work]\n{settings}")

    log_in("app", Expiration=datetime.now(UTC).isoformat())
    process = mirror.follow("--target-profile=work")
    log_in("brief")
    assert any(b"renew the target's credentials" in line for line in process.stderr)
    source.write(1)
    log_in("app")
    copy = Stream(server.api, source.name)
    copy.client = server.kinesis()
    copy.wait_for(source)


def an_expired_session_in_the_variables_ends_the_mirror(server, mirror):
    names = "AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY", "AWS_SESSION_TOKEN"
    mirror.environment |= zip(names, iam_roles.assume(server.api, "brief"), strict=True)
    assert "ExpiredTokenException" in mirror.error(*mirror.arguments("run"))


def a_process_runs_again_when_its_key_is_due_and_may_then_fail(source, mirror, tmp_path):
    (tmp_path / "key").write_text(_document(ADMIN, Expiration=datetime.now(UTC).isoformat()))
    (tmp_path / ".aws/config").write_text(f"[default]\ncredential_process = cat '{tmp_path}/key'")
    process = mirror.follow("--target-profile=default")
    (tmp_path / "key").unlink()
    assert any(b"using the current ones" in line for line in process.stderr)
    source.write(1)
    wait_until(lambda: mirror.metric("records_total") == 40, "the copies")
