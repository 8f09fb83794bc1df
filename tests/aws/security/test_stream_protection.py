"""Protection and short retention, the rights to change them or a cap, and their backups."""

import clients
import grpc
import pytest
from data_commands import Commands
from iam_roles import ADMIN, allow, outcome
from policy_users import users_with
from teams import Server


def a_protected_stream_loses_no_record_until_the_protection_is_off(start_node):
    node = start_node("--stream", "orders:1")
    run = Commands(node.api)
    client = clients.kinesis(node.api)
    run.output("put", "orders", stdin=b"kept\n")
    run.output("stream", "protect", "orders")
    run.output("stream", "retention", "orders", "48h")
    changes = [("trim", "--before", "0s", "--yes", "--no-wait"), ("retention", "24h"), ("retention", "1h"), ("delete",)]
    for command, *arguments in changes:
        assert "stream protect orders --off" in run.error("stream", command, "orders", *arguments)
    assert outcome(client.delete_stream, StreamName="orders", EnforceConsumerDeletion=True) == "ResourceInUseException"
    shorten = client.decrease_stream_retention_period
    assert outcome(shorten, StreamName="orders", RetentionPeriodHours=24) == "ResourceInUseException"
    assert run.output("tail", "orders", "--exit-at-end") == b"kept\n"
    run.output("stream", "protect", "orders", "--off")
    assert outcome(shorten, StreamName="orders", RetentionPeriodHours=23) == "InvalidArgumentException"
    for command, *arguments in changes:
        run.output("stream", command, "orders", *arguments)


def each_change_needs_its_rights_and_is_audited(tmp_path):
    def may(*actions):
        return [allow([f"kinesis:{action}" for action in ("Describe*", *actions)], Resource="*")]

    users = users_with(
        owner=may("*"),
        usual=may("UpdateShardCount", "*RetentionPeriod", "DeleteStream"),
        narrow=may("SetShortRetention", "UpdateStreamProtection"),
    )
    steps = [
        ("owner", "limits --stored-bytes 1MiB", "UpdateStreamCap", None),
        ("admin", "limits --stored-bytes 1MiB", "UpdateStreamCap", "1048576 bytes"),
        ("usual", "retention 1h", "SetShortRetention", None),
        ("narrow", "retention 1h", "DeleteStream", None),
        ("owner", "retention 1h", "SetShortRetention", "1h"),
        ("usual", "protect", "UpdateStreamProtection", None),
        ("narrow", "protect", "UpdateStreamProtection", "on"),
        ("owner", "retention 2h", "SetShortRetention", "2h"),
        ("owner", "protect --off", "UpdateStreamProtection", None),
        ("admin", "protect --off", "UpdateStreamProtection", "off"),
    ]
    with Server(tmp_path, users, telemetry_log_format="json") as server:
        server.create("orders")
        for user, words, _, detail in steps:
            command, *arguments = words.split()
            run = Commands(server.api, AWS_ACCESS_KEY_ID=user, AWS_SECRET_ACCESS_KEY=user)
            (run.output if detail else run.error)("stream", command, "orders", *arguments)
    assert [(line["caller"], line["action"], line.get("detail"), line["outcome"]) for line in server.audit()[1:]] == [
        (user, f"kinesis:{action}", detail, "succeeded" if detail else "denied") for user, _, action, detail in steps
    ]


def invalid_settings_are_rejected(tmp_path):
    with Server(tmp_path, {}) as server:
        stream = {"name": server.create("orders")}
        for method, fields in [
            ("UpdateStreamCap", {"cap_bytes": 1}),
            ("UpdateStreamCap", {"mode": "LIMITS_MODE_CUSTOM"}),
            ("UpdateStreamCap", {"mode": "LIMITS_MODE_OFF", "cap_bytes": 1}),
            ("UpdateStreamProtection", {}),
            ("DecreaseStreamRetentionPeriod", {"retention": {"seconds": 3600}}),
            *[("SetShortRetention", {"retention": {"seconds": seconds}}) for seconds in (-3600, 0, 5400, 86_400)],
        ]:
            assert server.grpc(method, ADMIN, stream=stream, **fields).code() == grpc.StatusCode.INVALID_ARGUMENT


@pytest.mark.parametrize("kind", ["create", "salvage"])
def a_restore_keeps_the_settings_and_the_records_above_the_cap(start_node, tmp_path, kind):
    old = start_node("--stream", "orders:1")
    run = Commands(old.api)
    data = b"x" * 100_000 + b"\n"
    run.output("put", "orders", stdin=data)
    run.output("stream", "limits", "orders", "--stored-bytes", "64KiB")
    run.output("stream", "retention", "orders", "2h")
    run.output("stream", "protect", "orders")
    if kind == "salvage":
        old.kill()
    run.output("backup", kind, tmp_path / "backup", *(["--data-dir", old.data_dir] if kind == "salvage" else []))

    new = start_node()
    run = Commands(new.api)
    run.output("backup", "restore", tmp_path / "backup")
    assert run.json("stream", "describe", "orders")["retention_hours"] == 2
    assert "is protected" in run.error("stream", "delete", "orders")
    assert run.output("tail", "orders", "--exit-at-end") == data
    put = clients.kinesis(new.api).put_record
    assert outcome(put, StreamName="orders", PartitionKey="k", Data=b"x") == "ProvisionedThroughputExceededException"
