"""Policies with names that match nothing are accepted, and the node warns about each name."""

import json
import subprocess

import clients
import cluster as clusters
import node as nodes
import pytest
from botocore.exceptions import ClientError

ADMIN, SHOP = ("ADMIN", "secret"), ("SHOP", "secret")
BOM = "\ufeff"


class _Server(nodes.Node):
    """`anabranch server` with a users file, a region, and stderr in a file."""

    def __init__(self, folder, log_filter):
        super().__init__(folder / "data")
        self.users, self.config, self.log = folder / "users.toml", folder / "node.toml", folder / "stderr"
        self.config.write_text(f"""
data_dir = {json.dumps(str(self.data_dir))}
listen = "127.0.0.1:0"
region = "{clients.REGION}"
groups = 1
users_file = {json.dumps(str(self.users))}
credentials = [{{ access_key = "{ADMIN[0]}", secret_key = "{ADMIN[1]}" }}]
telemetry = {{ log_filter = "{log_filter}" }}
""")

    def command(self):
        server = [nodes.binary(), "server", "--bootstrap", "--config", str(self.config)]
        return ["sh", "-c", 'exec "$@" 2>"$0"', str(self.log), *server]

    def deny(self, action, resource):
        """Replaces the users file with one whose text and policy both start with a byte order mark."""
        allow = {"Effect": "Allow", "Action": "kinesis:*", "Resource": "*"}
        policy = json.dumps({"Statement": [allow, {"Effect": "Deny", "Action": action, "Resource": resource}]})
        key = f'{{ access_key = "{SHOP[0]}", secret_key = "{SHOP[1]}" }}'
        users = f'users = [{{ name = "shop", policies = ["guard"], keys = [{key}] }}]'
        written = self.users.with_suffix(".new")
        written.write_text(f"{BOM}{users}\npolicies.guard = '{BOM}{policy}'\n", encoding="utf-8")
        written.rename(self.users)

    def warnings(self):
        return [line for line in self.log.read_text().splitlines() if "matches nothing" in line]


@pytest.fixture
def _server(tmp_path, request):
    server = _Server(tmp_path, request.param)
    server.deny("kinesis:PutRecrod", "*")
    yield server.start()
    server.end()


@pytest.mark.parametrize("_server", ["off"], indirect=True)
def the_users_file_is_checked_at_start_and_at_each_reload_even_with_logging_off(_server):
    (warning,) = _server.warnings()
    assert f'{_server.users}: policy "guard": action "kinesis:PutRecrod" matches nothing' in warning
    check = [nodes.binary(), "config", "check", "--config", str(_server.config)]
    checked = subprocess.run(check, env=nodes.clean_environment(), capture_output=True, text=True, check=True)
    assert warning in checked.stderr.splitlines()
    assert clients.kinesis(_server.api, signs_with=SHOP).list_streams()["StreamNames"] == []
    _server.deny("kinesis:PutRecord", "arn:aws:kinesis:*:*:stream/orders ")
    clusters.wait_until(lambda: len(_server.warnings()) == 2, "the warning of the reload")
    assert 'resource "arn:aws:kinesis:*:*:stream/orders " matches nothing' in _server.warnings()[1]


@pytest.mark.parametrize("_server", ["warn"], indirect=True)
def a_resource_policy_with_a_byte_order_mark_applies_and_its_unknown_user_is_logged(_server):
    admin, shop = (clients.kinesis(_server.api, signs_with=key) for key in (ADMIN, SHOP))
    admin.create_stream(StreamName="orders", ShardCount=1)
    arn = admin.describe_stream_summary(StreamName="orders")["StreamDescriptionSummary"]["StreamARN"]
    users = [f"arn:aws:iam::000000000000:user/{name}" for name in ("shop", "ADMIN", "sho\np")]
    statement = {"Effect": "Deny", "Principal": {"AWS": users}, "Action": "kinesis:PutRecord", "Resource": arn}
    policy = json.dumps({"Version": "2012-10-17", "Statement": statement})
    admin.put_resource_policy(ResourceARN=arn, Policy=BOM + policy)
    assert admin.get_resource_policy(ResourceARN=arn)["Policy"] == policy
    with pytest.raises(ClientError, match="AccessDeniedException"):
        shop.put_record(StreamName="orders", PartitionKey="key", Data=b"")
    clusters.wait_until(lambda: len(_server.warnings()) == 2, "the warning in the log")
    assert r'user/sho\np" matches nothing: there is no such user' in _server.warnings()[1]


@pytest.mark.parametrize("_server", ["warn"], indirect=True)
def admin_commands_work_with_a_signature_for_any_region(_server):
    credentials = {"AWS_ACCESS_KEY_ID": ADMIN[0], "AWS_SECRET_ACCESS_KEY": ADMIN[1], "AWS_REGION": "ap-south-2"}
    command = [nodes.binary(), "node", "ls", "--endpoint", _server.api]
    listed = subprocess.run(command, env=nodes.clean_environment() | credentials, capture_output=True, check=False)
    assert listed.returncode == 0, listed.stderr
