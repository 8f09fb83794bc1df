"""A profile selects a cluster only with `anabranch_endpoint`, and no other setting can fail a command."""

import json

import pytest
from cluster import free_address
from data_commands import Commands
from tls_server import REGION, TlsServer

PROFILE = "--profile=staging"


@pytest.fixture(scope="module")
def server(tmp_path_factory):
    with TlsServer(tmp_path_factory.mktemp("staging")) as server:
        Commands(server.tls, **server.variables()).output("stream", "create", "orders")
        yield server


@pytest.fixture
def configured(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    (tmp_path / ".aws").mkdir()
    (tmp_path / ".aws/credentials").write_text("[staging]\naws_access_key_id = admin\naws_secret_access_key = first\n")

    def commands(settings, endpoint="", **variables):
        (tmp_path / ".aws/config").write_text(f"\ufeff[profile staging] \n{settings}\n", newline="\r\n")
        return Commands(endpoint, HOME=str(tmp_path), **variables)

    return commands


def _selecting(server):
    return f"Anabranch_Endpoint = {server.tls} \nregion = {REGION}\nca_bundle = {server.bundle}"


def _agent_file(folder):
    (folder / "app.log").write_text("shipped\n")
    flow = {"filePattern": str(folder / "app.log"), "kinesisStream": "orders", "initialPosition": "START_OF_FILE"}
    settings = {"kinesis.endpoint": f"http://{free_address()}", "checkpointFile": "checkpoints", "flows": [flow]}
    (folder / "agent.json").write_text(json.dumps(settings))
    return "--config=agent.json"


def one_word_selects_the_endpoint_the_region_and_the_authority_in_each_kind_of_command(server, configured, tmp_path):
    with configured(_selecting(server)) as commands:
        commands.start("agent", _agent_file(tmp_path), PROFILE)
        assert commands.output("tail", "orders", "--from=start", "--count=1", PROFILE) == b"shipped\n"
        assert commands.json("status", PROFILE)["ready"]
        assert b"copied 1 record" in commands.output("export", "orders", "out", "--source-profile=staging")
        (tmp_path / "app.properties").write_text("executableName = true\nstreamName = absent\napplicationName = a\n")
        assert "Stream absent" in commands.error("multilang", "-p", "app.properties", PROFILE)
        assert "has no endpoint" in commands.error("import", "out", code=2)

    commands = configured(_selecting(server), ANABRANCH_PROFILE="staging")
    assert b"copied 1 record" in commands.output("import", "out", "--target-stream=copy")
    commands.output("stream", "delete", "copy")
    assert "delete copy.mirror" in commands.error("import", "out", "--target-stream=copy")


def options_win_and_a_variable_for_another_cluster_fails_the_command(server, configured, node, stream):
    commands = configured(_selecting(server), node.api)
    by_option = commands.run("stream", "ls", PROFILE, "--endpoint-url", node.api)
    assert stream.encode() in by_option.stdout and not by_option.stderr
    for words in [("stream", "delete", stream), ("health",)]:
        error = commands.error(*words, PROFILE, code=2)
        assert server.tls in error and node.api in error
    assert stream.encode() in commands.output("stream", "ls")
    assert "the region eu-west-3" in configured(_selecting(server), AWS_REGION="eu-west-3").error("tail", "a", PROFILE)
    other_bundle = configured(_selecting(server), AWS_CA_BUNDLE=str(server.folder / "first.crt"))
    assert "AWS_CA_BUNDLE overrides" in other_bundle.error("stream", "ls", PROFILE, code=0)


def without_our_key_only_the_bundle_applies_and_an_endpoint_for_aws_prevents_the_default(server, configured, tmp_path):
    settings = _selecting(server).replace("Anabranch_Endpoint", "endpoint_url")
    assert "the region us-east-1" in configured(settings, server.tls).error("stream", "ls", PROFILE)
    assert b"orders" in configured(settings, server.tls, AWS_REGION=REGION).output("stream", "ls", PROFILE)

    # Without the check, the invalid region would end this command before it connects to a port that is not ours.
    commands = configured(settings, AWS_REGION="no region")
    for words in [("stream", "delete", "orders"), ("health",)]:
        assert f"names {server.tls}, but this command would use" in commands.error(*words, PROFILE, code=2)
    assert server.tls.encode() in configured(settings).run("agent", "--check", _agent_file(tmp_path), PROFILE).stdout


@pytest.mark.parametrize(
    "settings",
    [
        "anabranch_endpoint_url = URL",
        "anabranch_endpoint URL",
        "anabranch_endpoint =",
        "[profile Staging]\nanabranch_endpoint = URL",
    ],
)
def a_mistyped_endpoint_does_not_select_the_default_in_silence(server, configured, settings):
    # The invalid region ends the command before it connects.
    commands = configured(settings.replace("URL", server.tls), AWS_REGION="no region")
    printed = commands.run("stream", "delete", "orders", PROFILE).stderr.decode()
    assert "uses http://127.0.0.1:4567, because the profile staging has no anabranch_endpoint" in printed


def only_a_doubtful_endpoint_of_our_own_fails_a_command(server, configured):
    broken = "ca_bundle = absent\nstray line\nendpoint_url = URL\ns3 =\n  endpoint_url = b\n[unclosed"
    commands = configured(broken.replace("URL", server.tls), server.tls, AWS_REGION=REGION, SSL_CERT_FILE=str(server.bundle))
    assert b"orders" in commands.output("stream", "ls", PROFILE)
    twice = configured(f"{_selecting(server)}\nanabranch_endpoint = {server.api}")
    assert "anabranch_endpoint a second value" in twice.error("stream", "ls", PROFILE, code=2)


def the_plain_port_of_a_node_that_requires_tls_gets_a_hint_about_the_endpoint(server):
    assert "hint: use an https://" in Commands(server.api, **server.variables()).error("stream", "ls")
