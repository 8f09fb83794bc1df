"""The audit log has one line for each change, admin command, assumed role and denial, and nothing else."""

import re

import clients
import pytest
from apis import test_every_operation as tour
from botocore.auth import SigV4Auth
from botocore.awsrequest import AWSRequest
from botocore.credentials import Credentials
from channels.archive import Store
from data_commands import Commands
from iam_roles import ADMIN, ALICE, BOB, assume, connect, outcome, users_file
from teams import GRPC_METHODS, ROOT, Server, operations

STREAM = {"name": "orders"}
GROUP = {"stream": STREAM, "name": "billing"}
# The changes that the Kinesis API lacks.
GRPC_CHANGES = {
    "RebalanceStream": {"stream": STREAM},
    "UpdateStreamLimits": {"stream": STREAM, "limits": {"mode": "LIMITS_MODE_OFF"}},
    "UpdateStreamCap": {"stream": STREAM, "mode": "LIMITS_MODE_OFF"},
    "UpdateStreamProtection": {"stream": STREAM, "is_protected": False},
    "SetShortRetention": {"stream": STREAM, "retention": {"seconds": 3600}},
    "UpdateLocalRetention": {"stream": STREAM, "stop": True},
    "TrimStream": {"stream": STREAM, "time": {"seconds": 1}},
    "ResetConsumerGroup": {"group": GROUP, "start": {"oldest": True}},
    "DeleteConsumerGroup": {"group": GROUP},
    "ResetKclApplication": {"group": GROUP, "start": {"oldest": True}},
}
HANDLES_RECORDS = re.compile(r"PutRecords?|.*QueueRecords.*|Produce|Follow|Consume|Checkpoint|Renew|Leave")


@pytest.fixture
def server(tmp_path):
    with Server(tmp_path, users_file(), telemetry_log_format="json") as server:
        yield server


def _columns(lines, *names):
    return [tuple(line.get(name) for name in names) for line in lines]


def every_change_in_the_table_of_operations_has_one_line_and_no_other_call_has_any(tmp_path):
    table = operations()
    writes = {name for name, (kind, _) in table.items() if kind != "Read"}
    writes |= {name for name in GRPC_METHODS.keys() - table.keys() if not name.startswith(("List", "Describe", "Get"))}
    changes = {name for name in writes if not HANDLES_RECORDS.fullmatch(name)}
    keys = tmp_path / "master-keys"
    Commands("").output("key", "new", "--file", keys)
    called = []

    def observe(model, parsed, **_):
        called.append((model.name, parsed["ResponseMetadata"]["RequestId"]))

    with Store() as store:
        settings = {
            "telemetry_log_format": "json",
            "encryption_key_file": str(keys),
            "channels_buckets": "lake",
            "channels_endpoint": store.variables["ANABRANCH_S3_ENDPOINT"],
            "channels_access_key": store.variables["ANABRANCH_S3_ACCESS_KEY_ID"],
            "channels_secret_key": store.variables["ANABRANCH_S3_SECRET_ACCESS_KEY"],
        }
        with Server(tmp_path, users_file(), **settings) as server:
            client = server.kinesis()
            client.meta.events.register("after-call", observe)
            client.create_stream(StreamName="orders", ShardCount=1)
            for part in tour.PARTS:
                part(client)
            number = client.put_record(StreamName="orders", PartitionKey="k", Data=b".")["SequenceNumber"]
            give_up = {"GiveUpTierRange": {"stream": STREAM, "last_sequence_number": number}}
            for name, fields in (GRPC_CHANGES | give_up).items():
                call = server.grpc(name, ADMIN, **fields)
                called.append((name, dict([*call.initial_metadata(), *call.trailing_metadata()])["x-amzn-requestid"]))
            client.delete_stream(StreamName="orders")
    assert changes - {name for name, _ in called} == set(), "add each new change to GRPC_CHANGES"
    lines = server.audit()
    assert _columns(lines, "action", "request_id") == [
        (f"kinesis:{name}", request) for name, request in called if name in changes
    ]
    for line in lines:
        assert (line["caller"], line["address"]) == ("admin", "127.0.0.1")
        # The stream has no KCL application, no consumer group and no lost object.
        assert line["outcome"] == "succeeded" or line["detail"] in ("billing", number), line
        assert (
            "orders" in line["resource"] + line.get("detail", "") or line["action"] == "kinesis:UpdateAccountSettings"
        )


def every_admin_route_logs_its_caller_and_its_denials(server):
    sources = "".join(path.read_text() for path in (ROOT / "crates/api/admin/src").glob("*.rs"))
    routes = re.findall(r'= "/admin/v1/(.*)";', sources)
    assert len(routes) >= 10
    expected = []
    for route in routes:
        for keys, result in [(ADMIN, "failed"), (ALICE, "denied")]:
            # No route accepts this body, so nothing changes.
            request = AWSRequest("POST", f"{server.api}/admin/v1/{route}", data=b"7")
            SigV4Auth(Credentials(*keys), "kinesis", clients.REGION).add_auth(request)
            response = clients.send(server.api, "POST", b"7", dict(request.headers), f"/admin/v1/{route}")
            expected.append((f"admin:{route}", keys[0], result, response.headers["x-amzn-requestid"]))
    assert _columns(server.audit(), "action", "caller", "outcome", "request_id") == expected


def tables_and_backups_are_logged_without_their_data(server, tmp_path):
    tables = connect(server.api, "dynamodb", ADMIN)
    tables.create_table(
        TableName="leases",
        KeySchema=[{"AttributeName": "k", "KeyType": "HASH"}],
        AttributeDefinitions=[{"AttributeName": "k", "AttributeType": "S"}],
        BillingMode="PAY_PER_REQUEST",
    )
    tables.put_item(TableName="leases", Item={"k": {"S": "confidential"}})
    Commands(server.api, AWS_ACCESS_KEY_ID="admin", AWS_SECRET_ACCESS_KEY="admin").output(
        "backup", "create", tmp_path / "backups"
    )
    assert [outcome(tables.delete_table, TableName="leases") for _ in range(2)] == ["ok", "ResourceNotFoundException"]
    created, *backup, deleted, missing = _columns(server.audit(), "action", "resource", "outcome")
    assert created == ("dynamodb:CreateTable", "table/leases", "succeeded")
    assert [deleted, missing] == [
        ("dynamodb:DeleteTable", "table/leases", result) for result in ["succeeded", "failed"]
    ]
    assert {(action, result) for action, _, result in backup} == {("admin:backup", "succeeded")}
    assert not re.search("confidential|Export", server.log.read_text())


def a_session_is_traced_to_its_user_and_no_secret_is_logged(server):
    key, secret, token = keys = assume(server.api, "app")
    server.kinesis(keys).create_stream(StreamName="app-1", ShardCount=1)
    outcome(server.kinesis(keys).put_record, StreamName="other", PartitionKey="k", Data=b"x")
    outcome(assume, server.api, "operator", BOB)
    outcome(server.kinesis(("alice", "wrong", None)).list_streams)
    outcome(server.kinesis((secret, key, None)).list_streams)
    server.grpc("ListStreams", (secret, key, None)).exception()
    lines = server.audit()
    assert _columns(lines, "caller", "access_key", "session", "action", "resource", "outcome") == [
        ("alice", "alice", None, "sts:AssumeRole", "role/app", "succeeded"),
        ("alice", key, "app/test", "kinesis:CreateStream", "stream/app-1", "succeeded"),
        ("alice", key, "app/test", "kinesis:PutRecord", "stream/other", "denied"),
        ("bob", "bob", None, "sts:AssumeRole", "role/operator", "denied"),
        ("anonymous", "alice", None, "kinesis:ListStreams", "*", "denied"),
        ("anonymous", None, None, "kinesis:ListStreams", "*", "denied"),
        ("anonymous", None, None, "grpc:anabranch.v1.Streams/ListStreams", "*", "denied"),
    ]
    assert key in lines[0]["detail"]
    assert secret not in server.log.read_text() and token not in server.log.read_text()


def repeated_denials_are_counted_and_repeated_changes_are_all_logged(server):
    server.create("orders")
    for client in [server.kinesis(ADMIN)] * 30 + [server.kinesis(ALICE)] * 30:
        outcome(client.add_tags_to_stream, StreamName="orders", Tags={"a": "b"})
    assert _columns(server.audit(), "outcome", "lines") == [("succeeded", None)] * 31 + [("denied", None)] * 20 + [
        (None, 10)
    ]


def a_callers_text_cannot_forge_a_field_or_a_line(tmp_path):
    with Server(tmp_path, users_file()) as server:
        outcome(assume, server.api, 'x" outcome="succeeded"\nanabranch_audit' + "y" * 5000)
    [line] = [line for line in server.log.read_text().splitlines() if "anabranch_audit" in line]
    assert re.findall(r' outcome="(\w+)"', line) == ["failed"] and len(line) < 1500
