"""The commands under the policies that producers and consumers have on AWS."""

import contextlib
import json
import re
import subprocess
from pathlib import Path

import node as nodes
import pytest
import reading
from iam_roles import Server, allow, outcome, toml, wait
from policy_users import STREAM, keys, users_with

DOCS = Path(__file__).parents[3] / "docs"
READ = allow(["kinesis:DescribeStream*", "kinesis:Get*", "kinesis:ListShards"], Resource="*")
TRIGGER = ["trigger", "orders", "--group", "billing", "--url"]


@pytest.fixture
def _server(tmp_path):
    section = (DOCS / "reference/access.md").read_text().split("### Consumer groups")[1]
    users = users_with(
        writer=[allow("kinesis:PutRecords", Resource=STREAM + "orders")],
        reader=[READ],
        billing=[json.loads(re.search(r"```json(.*?)```", section, re.DOTALL)[1])],
    )
    with Server(tmp_path, users) as server:
        server.create("orders")
        yield server


@contextlib.contextmanager
def _start(server, user, *arguments):
    variables = {"AWS_ACCESS_KEY_ID": user, "AWS_SECRET_ACCESS_KEY": user, "ANABRANCH_ENDPOINT": server.api}
    pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "stderr": subprocess.STDOUT}
    environment = nodes.clean_environment() | variables
    with subprocess.Popen([nodes.binary(), *arguments], env=environment, text=True, **pipes) as process:
        try:
            yield process
        finally:
            process.kill()


def _run(server, user, *arguments, stdin="", code=0):
    with _start(server, user, *arguments) as process:
        output = process.communicate(stdin, timeout=60)[0]
    assert process.returncode == code, output
    return output


def _stored(server):
    return [one["Data"].strip() for one in reading.shard_to_tip(server.kinesis(), "orders", "shardId-000000000000")]


def put_and_the_agent_need_only_the_right_to_put(_server, tmp_path):
    for options in [[], ["--key", "k"], ["--aggregate"]]:
        _run(_server, "writer", "put", "orders", *options, stdin="a\nb\n")
    assert "kinesis:PutRecords" in _run(_server, "reader", "put", "orders", stdin="denied\n", code=1)
    assert _run(_server, "reader", "tail", "orders", "--from", "start", "--exit-at-end") == "a\nb\n" * 3
    (tmp_path / "app.log").write_text("long" * 50_000 + "\n")
    flow = {"filePattern": f"{tmp_path}/app.log", "kinesisStream": "orders", "initialPosition": "START_OF_FILE"}
    config = tmp_path / "agent.json"
    config.write_text(json.dumps({"checkpointFile": f"{tmp_path}/positions", "flows": [flow]}))
    with _start(_server, "writer", "agent", "--config", config):
        wait(lambda: _stored(_server)[-1] == b"long" * 50_000)


def a_team_uses_only_the_consumer_groups_that_its_policy_names(_server):
    _run(_server, "writer", "put", "orders", stdin="a\n")
    for group, code in [("billing-1", 0), ("shipping", 1)]:
        for command in [
            f"consume orders --group {group} --from start --count 1",
            f"consumer describe orders {group}",
            f"consumer reset orders {group} --from start",
            f"consumer delete orders {group}",
        ]:
            assert ("not authorized" in _run(_server, "billing", *command.split(), code=code)) == bool(code)


@pytest.mark.parametrize("tool", ["trigger", "multilang"])
def a_worker_prints_a_statement_with_which_it_starts(_server, tmp_path, tool):
    properties = tmp_path / "app.properties"
    properties.write_text("executableName = sleep 60\nstreamName = orders\napplicationName = billing\n")
    command = [*TRIGGER, _server.api] if tool == "trigger" else [tool, "--properties-file", properties]
    statement = json.loads(_run(_server, "reader", *command, code=1).split("to the policy: ")[1])
    _server.users.write_text(toml(users_with(worker=[statement])))
    wait(lambda: outcome(_server.kinesis(keys("worker")).list_shards, StreamName="orders") == "ok")
    with _start(_server, "worker", *command) as worker:
        wait(lambda: "billing" in _run(_server, "admin", "consumer", "ls", "orders"))
        if tool == "multilang":
            assert any("cannot check for the checkpoints of a KCL application" in line for line in worker.stdout)
    assert "not authorized" in _run(_server, "worker", "consume", "orders", "--group", "other", code=1)


def a_trigger_does_not_start_if_it_may_not_write_its_failures(_server):
    output = _run(_server, "reader", *TRIGGER, _server.api, "--on-failure-stream", _server.create("failed"), code=1)
    statement = json.loads(output.split("to the policy: ")[1])
    assert "kinesis:PutRecords" in statement["Action"]
    assert statement["Resource"].endswith(":stream/failed")
