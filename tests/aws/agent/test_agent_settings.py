"""The agent's endpoint and credentials, and what it reports about its configuration."""

import contextlib
import http.server
import threading

import pytest
from agents import Agent

NOT_A_NODE = "is not an Anabranch node"


@pytest.fixture(autouse=True)
def _no_aws_endpoint(monkeypatch):
    for name in ["AWS_ENDPOINT_URL_KINESIS", "AWS_ENDPOINT_URL"]:
        monkeypatch.delenv(name, raising=False)


def _flows(pattern, stream="logs"):
    return [{"filePattern": str(pattern), "kinesisStream": stream}]


@contextlib.contextmanager
def _unused_port():
    """Its server refuses connections until it is activated."""
    address, handler = ("127.0.0.1", 0), http.server.BaseHTTPRequestHandler
    with http.server.ThreadingHTTPServer(address, handler, bind_and_activate=False) as server:
        server.server_bind()
        yield server, f"http://127.0.0.1:{server.server_address[1]}"


def an_idle_agent_waits_for_a_server_that_is_down_and_names_one_that_is_not_a_node(tmp_path):
    with _unused_port() as (server, url), Agent(tmp_path, url, _flows(tmp_path / "app.log")) as agent:
        agent.wait_until(lambda: f"cannot connect to {url}" in agent.log())
        assert NOT_A_NODE not in agent.log()
        server.server_activate()
        threading.Thread(target=server.serve_forever, daemon=True).start()
        try:
            agent.wait_until(lambda: f"{url} {NOT_A_NODE}" in agent.log())
            agent.stop()
        finally:
            server.shutdown()


def a_profile_replaces_the_key_in_the_configuration(node, stream, tmp_path, monkeypatch):
    (tmp_path / "credentials").write_text("[ship]\naws_access_key_id = shipper\naws_secret_access_key = secret\n")
    monkeypatch.setenv("AWS_SHARED_CREDENTIALS_FILE", str(tmp_path / "credentials"))
    # The client cannot sign with this key ID.
    key = {"awsAccessKeyId": "not/valid", "awsSecretAccessKey": "secret"}
    agent = Agent(tmp_path, node.api, _flows(tmp_path / "app.log", stream), **key)
    assert "the access key ID must be" in agent.run("--check").stderr
    assert agent.run("--check", "--profile", "ship").returncode == 0
    missing = agent.run("--profile", "other")
    assert missing.returncode == 2 and "no [other]" in missing.stderr


def the_endpoint_of_aws_tools_gets_a_warning_if_the_configuration_has_another(node, tmp_path, monkeypatch):
    agent, warning = Agent(tmp_path, node.api, _flows(tmp_path / "app.log")), "AWS_ENDPOINT_URL_KINESIS is"
    monkeypatch.setenv("AWS_ENDPOINT_URL_KINESIS", f"{node.api}/")
    assert warning not in agent.run("--check").stdout
    monkeypatch.setenv("AWS_ENDPOINT_URL_KINESIS", node.tls)
    assert f"{warning} {node.tls}, but this command uses {node.api}" in agent.run("--check").stdout
    assert warning not in agent.run("--check", "--endpoint", node.api).stdout
    with agent:
        agent.stop()
    assert warning in agent.log()


def a_pattern_without_files_and_an_edit_of_the_stream_are_logged(node, tmp_path):
    with Agent(tmp_path, node.api, _flows(tmp_path / "app.log")) as agent:
        agent.stop()
    assert "no file matches the filePattern" in agent.log() and "WARN" not in agent.log()
    (tmp_path / "app.log").write_text("written between the two starts\n")
    for _ in range(2):
        with Agent(tmp_path, node.api, _flows(tmp_path / "app.log", "other")) as agent:
            agent.stop()
        assert agent.log().count(f'earlier="logs:{tmp_path}/app.log"') == 1
    assert agent.log().count("does not send its existing lines") == 1


def a_log_that_was_created_and_rotated_while_the_agent_was_down_is_sent_in_full(node, stream, tmp_path):
    with Agent(tmp_path, node.api, _flows(tmp_path / "*.log", stream)) as agent:
        agent.stop()
        (tmp_path / "pod").mkdir()
        (tmp_path / "pod/0.log.20260131-101010").write_text("one\n")
        (tmp_path / "pod/0.log").write_text("two\n")
        (tmp_path / "app.log").symlink_to("pod/0.log")
        agent.start().wait_until_sent(2)
