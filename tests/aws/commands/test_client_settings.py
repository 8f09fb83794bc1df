"""The commands use a profile, warn of an ignored endpoint, and recognise a server that is not a node."""

import concurrent.futures
import contextlib
import http.server
import socketserver
import threading

import grpc
import h2.config
import h2.connection
import h2.events
import pytest
from data_commands import Commands

NOT_A_NODE = "is not an Anabranch node"


@contextlib.contextmanager
def _serving(handler):
    with socketserver.ThreadingTCPServer(("127.0.0.1", 0), handler) as server:
        server.daemon_threads = True
        threading.Thread(target=server.serve_forever, daemon=True).start()
        yield f"http://127.0.0.1:{server.server_address[1]}"
        server.shutdown()


def _http2(respond):
    """A handler that responds with the HTTP status that `respond` returns for the request's headers."""

    class Handler(socketserver.BaseRequestHandler):
        def handle(self):
            connection = h2.connection.H2Connection(h2.config.H2Configuration(client_side=False))
            connection.initiate_connection()
            while data := self.request.recv(65536):
                for event in connection.receive_data(data):
                    if isinstance(event, h2.events.RequestReceived):
                        status = str(respond(dict(event.headers)))
                        connection.send_headers(event.stream_id, [(":status", status)], end_stream=True)
                self.request.sendall(connection.data_to_send())

    return Handler


def a_server_of_http_1_is_recognised_and_skipped(node, tmp_path):
    properties = tmp_path / "app.properties"
    properties.write_text("executableName = true\nstreamName = s\napplicationName = a\n")
    with _serving(http.server.BaseHTTPRequestHandler) as url:
        for command in [("stream", "ls"), ("tail", "s"), ("put", "s"), ("multilang", "-p", properties)]:
            error = Commands(url).error(*command)
            assert f"{url} {NOT_A_NODE}" in error and "not in HTTP/2" in error
        assert Commands(f"{url},{node.api}").output("stream", "ls").startswith(b"NAME")


def a_server_of_http_2_or_of_other_grpc_services_is_recognised():
    with _serving(_http2(lambda _: 400)) as url:
        assert "plain HTTP (400 Bad Request)" in Commands(url).error("stream", "ls")
    server = grpc.server(concurrent.futures.ThreadPoolExecutor(1))
    port = server.add_insecure_port("127.0.0.1:0")
    server.start()
    try:
        assert "has no anabranch.v1.Streams" in Commands(f"http://127.0.0.1:{port}").error("stream", "ls")
    finally:
        server.stop(None)


def a_tls_port_without_https_is_named(node):
    assert "needs https://" in Commands(node.tls.replace("https:", "http:")).error("stream", "ls")


def a_proxy_whose_nodes_are_down_is_retried():
    statuses = iter([503] * 4)
    with _serving(_http2(lambda _: next(statuses, 403))) as url:
        assert NOT_A_NODE not in Commands(url).error("stream", "ls")
    assert next(statuses, None) is None


@pytest.mark.parametrize("command", [("stream", "ls"), ("node", "ls")], ids=["data", "admin"])
def only_the_profile_option_selects_a_profile(command, tmp_path):
    (tmp_path / ".aws").mkdir()
    for file, key in [(".aws/credentials", "home"), ("other", "other")]:
        (tmp_path / file).write_text(f"[ci]\naws_access_key_id = {key}\naws_secret_access_key = secret\n")
    signatures = []

    def signer(*options, **variables):
        keys = {"AWS_ACCESS_KEY_ID": "variable", "AWS_SECRET_ACCESS_KEY": "secret"}
        Commands(url, HOME=str(tmp_path), **keys, **variables).error(*command, *options)
        return signatures.pop().split(b"Credential=")[1].split(b"/")[0]

    with _serving(_http2(lambda headers: signatures.append(headers[b"authorization"]) or 403)) as url:
        assert signer("--profile", "ci") == b"home"
        assert signer(ANABRANCH_PROFILE="ci", AWS_SHARED_CREDENTIALS_FILE="~/other") == b"other"
        assert signer(AWS_PROFILE="ci") == b"variable"
        error = Commands(url, HOME=str(tmp_path)).error(*command, "--profile", "prod", code=2)
        assert "no [prod]" in error and '"ci"' in error


@pytest.mark.parametrize("command", [("stream", "ls"), ("node", "ls")], ids=["data", "admin"])
def the_endpoint_of_aws_tools_fails_a_command_only_if_the_default_would_be_used(command, node):
    aws = {"AWS_ENDPOINT_URL_KINESIS": node.api}
    # Without the check, the invalid region would end the command before it connects to a port that is not ours.
    invalid = {"AWS_REGION": "?", "AWS_ACCESS_KEY_ID": "a", "AWS_SECRET_ACCESS_KEY": "b"}
    error = Commands("", **aws, **invalid).error(*command, code=2)
    assert f"AWS_ENDPOINT_URL_KINESIS is {node.api}, but this command would use http://127.0.0.1:4567" in error
    aws = {"AWS_ENDPOINT_URL_KINESIS": "http://other.invalid"}
    assert Commands("", **aws).run(*command, "--endpoint", node.api).stderr == b""
    assert Commands(node.api, **aws).run(*command).stderr == b""
