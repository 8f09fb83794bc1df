"""`anabranch apply` and `anabranch stream settings`."""

import json
import tomllib

import clients
import pytest
from data_commands import Commands
from teams import Server

OPERATOR = {"AWS_ACCESS_KEY_ID": "admin", "AWS_SECRET_ACCESS_KEY": "admin"}


def _file(name, settings=""):
    return f'[[streams]]\nname = "{name}"\n{settings}\n'.encode()


def _settings(commands, name):
    [stream] = tomllib.loads(commands.output("stream", "settings", name).decode())["streams"]
    return stream


def _every_setting(name):
    statement = {
        "Effect": "Allow",
        "Principal": {"AWS": "111122223333"},
        "Action": "kinesis:GetRecords",
        "Resource": f"arn:aws:kinesis:us-east-1:000000000000:stream/{name}",
    }
    return _file(
        name,
        f"""mode = "on-demand"
distribution = "auto"
retention = "6h"
max_record_size = "2MiB"
limits = {{ write_bytes = "5MiB" }}
cap = "1GB"
encryption = true
protected = true
tags = {{ team = "shop", "cost.centre" = "7" }}
policy = '''{json.dumps({"Version": "2012-10-17", "Statement": [statement]}, indent=2)}'''""",
    )


@pytest.fixture
def commands(node):
    with Commands(node.api) as running:
        yield running


def every_setting_is_set_once_and_the_printed_file_sets_them_back(commands, client, stream):
    plain = commands.output("stream", "settings", stream)
    commands.output("apply", "-", "--yes", stdin=_every_setting(stream))
    summary = client.describe_stream_summary(StreamName=stream)["StreamDescriptionSummary"]
    assert summary["StreamModeDetails"]["StreamMode"] == "ON_DEMAND"
    assert (summary["RetentionPeriodHours"], summary["EncryptionType"]) == (6, "KMS")
    assert len(client.list_tags_for_stream(StreamName=stream)["Tags"]) == 2
    assert "111122223333" in client.get_resource_policy(ResourceARN=summary["StreamARN"])["Policy"]
    changed = _settings(commands, stream)
    assert (changed["limits"]["write_bytes"], changed["limits"]["read_calls"]) == ("5MiB", 5)

    for same in (_every_setting(stream), commands.output("stream", "settings", stream), _file(stream)):
        assert commands.output("apply", "-", "--dry-run", stdin=same) == b"nothing to change in 1 stream\n"
    commands.output("apply", "-", stdin=plain)
    assert commands.output("stream", "settings", stream) == plain


def a_change_waits_for_a_reshard_that_it_meets(own_node):
    commands = Commands(own_node.api)
    # Enough shards for the reshard to outlast the command's start.
    commands.output("stream", "create", "busy", "--shards", 1000)
    client = clients.kinesis(own_node.api)
    client.update_shard_count(StreamName="busy", TargetShardCount=1501, ScalingType="UNIFORM_SCALING")
    # This changes a setting as `apply` does, but does not first wait to compare the stream.
    commands.output("stream", "mode", "busy", "on-demand")
    assert _settings(commands, "busy")["mode"] == "on-demand"


def a_new_stream_gets_every_setting_without_a_confirmation(own_node):
    commands = Commands(own_node.api)
    commands.output("apply", "-", stdin=_every_setting("new"))
    commands.output("apply", "-", "--dry-run", stdin=_every_setting("new"))
    commands.output("apply", "-", "--dry-run", stdin=commands.output("stream", "settings"))


@pytest.mark.parametrize(
    ("second", "options", "code", "cause"),
    [
        ("shards = 2", ["--dry-run"], 3, "differ"),
        ("shards = 2\nretension = '2d'", [], 2, "-:6: retension: unknown key"),
        ("retention = '1h'", [], 1, "--yes"),
        ("distribution = 'auto'", [], 2, "-:5: distribution: auto needs"),
    ],
)
def a_run_that_cannot_finish_its_second_stream_does_not_create_the_first(
    commands, stream, second, options, code, cause
):
    before = _settings(commands, stream)
    text = f'[[streams]]\nname = "{stream}-new"\n'.encode() + _file(stream, second)
    assert cause in commands.error("apply", "-", *options, stdin=text, code=code)
    assert "not found" in commands.error("stream", "describe", f"{stream}-new")
    assert _settings(commands, stream) == before


def a_wrong_key_says_that_the_new_stream_is_unencrypted_and_the_corrected_file_continues(own_node):
    commands = Commands(own_node.api)
    error = commands.error("apply", "-", stdin=_file("pii", "retention = '2h'\nencryption = 'alias/typo'"))
    assert "pii, which stores its records unencrypted" in error
    commands.output("apply", "-", stdin=_file("pii", "retention = '2h'\nencryption = true"))
    assert _settings(commands, "pii")["encryption"] == "alias/aws/kinesis"


@pytest.mark.slow
def a_node_without_a_majority_does_not_report_that_a_stream_matches(start_cluster):
    cluster = start_cluster()
    commands = Commands(cluster.apis()[0])
    text = _file("pii", "encryption = true")
    commands.output("apply", "-", stdin=text)
    for member in cluster.running()[1:]:
        member.kill()
    started = [commands.start("apply", "-", "--dry-run"), commands.start("stream", "encrypt", "pii")]
    for process in started:
        process.communicate(text, timeout=120)
        assert process.returncode == 1
    cluster.start_all()


def a_killed_run_is_continued_in_as_many_steps_as_the_api_needs(commands, stream, tmp_path):
    path = tmp_path / "streams.toml"
    path.write_bytes(b"\xef\xbb\xbf" + _file(stream, "shards = 9").replace(b"\n", b"\r\n"))
    first = commands.start("apply", path)
    while commands.json("stream", "describe", stream)["open_shard_count"] == 1:
        assert first.poll() in (None, 0)
    first.kill()
    first.wait()
    commands.output("apply", path)
    described = commands.json("stream", "describe", stream)
    assert (described["status"], described["open_shard_count"]) == ("ACTIVE", 9)

    path.write_bytes(_file(stream, "shards = 2"))
    [change] = commands.json("apply", path)["changes"]
    assert (change["setting"], change["from"], change["to"]) == ("shards", 9, 2)
    assert _settings(commands, stream)["shards"] == 2


def a_team_applies_its_own_streams_and_changes_nothing_if_the_plan_needs_an_operator(tmp_path):
    users = tmp_path / "users"
    key = Commands("").output("user", "new", "shop", "--dir", users).decode().strip()
    secret = (users / "shop.secret").read_text().strip()
    with Server(tmp_path, {}, users_file=str(users)) as server:
        team = Commands(server.api, AWS_ACCESS_KEY_ID=key, AWS_SECRET_ACCESS_KEY=secret)
        denied = team.run("apply", "-", stdin=_file("shop.a", "shards = 2\ncap = 'off'"))
        assert (denied.returncode, b"cap off (needs an operator)" in denied.stdout) == (1, True)
        assert "nothing was changed" in team.error("apply", "-", stdin=_file("shop.a") + _file("other"))
        assert Commands(server.api, **OPERATOR).json("stream", "ls")["streams"] == []

        team.output("apply", "-", stdin=_file("shop.a", "shards = 2\nretention = '2h'\ntags.a = 'b'\nprotected = true"))
        team.output("apply", "-", stdin=team.output("stream", "settings", "shop.a").replace(b"shop.a", b"shop.b"))
        assert _settings(team, "shop.b") == _settings(team, "shop.a") | {"name": "shop.b"}
