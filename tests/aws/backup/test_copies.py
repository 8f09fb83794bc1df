"""`backup restore --stream NAME --as NEW`."""

import json

import clients
import iam_roles
import programs
import pytest
import tiered
from channels import archive
from cluster import wait_until
from data_commands import Commands, numbered
from tiered import LOCAL, put, put_object, read, wait_for_release

AS_COPY = ("--stream=orders", "--as=copy")


def _streams(api):
    return clients.kinesis(api).list_streams()["StreamNames"]


@pytest.mark.parametrize(("deleted", "kept"), [("orders", "copy"), ("copy", "orders")])
def a_copy_undoes_a_trim_and_either_stream_outlives_the_objects_of_the_other(start_node, tmp_path, deleted, kept):
    tier = tmp_path / "tier"
    backups = tmp_path / "backups"
    node = start_node("--no-limits", f"--tier={tier}", "--tier-grace=1h", LOCAL, "--stream=orders:2")
    run = Commands(node.api)
    client = clients.kinesis(node.api)
    client.start_stream_encryption(StreamName="orders", EncryptionType="KMS", KeyId="alias/aws/kinesis")
    archive.wait_active(client, "orders")
    trimmed = put_object(node.api, "orders")
    run.output("stream", "split", "orders", 0)
    trimmed |= put_object(node.api, "orders")
    backup = run.json("backup", "create", backups, "--refer-to-tier")["id"]
    run.output("stream", "trim", "orders", "--before=now", "--yes", "--no-wait")
    newer = put_object(node.api, "orders")
    run.output("backup", "create", backups, "--refer-to-tier")
    before = {path: path.read_bytes() for path in tiered.objects(tier)}

    assert run.json("backup", "restore", backups, "--id", backup, *AS_COPY)["copied_from_tier"]
    records = {"orders": newer, "copy": trimmed | put(node.api, "copy")}
    wait_for_release(node.api, "copy")
    assert {name: read(node.api, name) for name in records} == records
    assert {path: path.read_bytes() for path in before} == before

    objects = {"orders": set(before), "copy": set(tiered.objects(tier)) - set(before)}
    client.delete_stream(StreamName=deleted)
    node.stop()
    node.arguments[node.arguments.index("--tier-grace=1h")] = "--tier-grace=1s"
    api = node.restart().api
    wait_until(lambda: objects[deleted].isdisjoint(tiered.objects(tier)), "the end of the grace period")
    records[kept] |= put_object(api, kept)
    assert read(api, kept) == records[kept]

    run = Commands(api)
    newest = run.json("backup", "create", backups, "--refer-to-tier")["id"]
    run.output("backup", "restore", backups, "--id", newest, "--stream", kept, "--as=again")
    assert read(api, "again") == records[kept]


def a_copy_has_the_checkpoints_and_the_policy_but_no_consumer_queue_or_channel(start_node, tmp_path):
    with archive.Store() as store:
        api = start_node(environment=store.variables).api
        archive.create_stream(api, "orders")
        run = Commands(api)
        client = clients.kinesis(api)
        arn = run.json("stream", "describe", "orders")["arn"]
        analyst = {"AWS": "arn:aws:iam::111111111111:user/analyst"}
        denial = {"Effect": "Deny", "Principal": analyst, "Action": "kinesis:GetRecords", "Resource": arn}
        client.put_resource_policy(ResourceARN=arn, Policy=json.dumps({"Version": "2012-10-17", "Statement": [denial]}))
        client.register_stream_consumer(StreamARN=arn, ConsumerName="audit")
        run.output("queue", "create", "jobs", "--stream=orders", "--from=start")
        archive.create_channel(api, "orders")
        run.output("put", "orders", "--key=k", stdin=numbered(range(3)))
        run.output("consume", "orders", "--group=billing", "--count=1")
        run.output("backup", "create", tmp_path / "backups")

        def attached(arn):
            policy = client.get_resource_policy(ResourceARN=arn)["Policy"]
            return "Deny" in policy and f'"{arn}"' in policy, len(
                client.list_stream_consumers(StreamARN=arn)["Consumers"]
            )

        done = run.run("backup", "restore", tmp_path / "backups", *AS_COPY)
        assert done.returncode == 0 and b"An Allow that names orders" in done.stderr, done.stderr
        assert attached(arn) == (True, 1)
        assert attached(arn.replace("orders", "copy")) == (True, 0)
        assert run.output("queue", "ls").count(b"jobs") == 1
        assert len(client.list_channels()["ChannelSummaries"]) == 1
        for stream in ("copy", "orders"):
            assert run.output("consume", stream, "--group=billing", "--count=2") == numbered([1, 2])


def a_copy_is_refused_while_it_would_escape_a_denial_of_reads(tmp_path):
    def deny(action, name):
        return iam_roles.allow(action, Effect="Deny", Resource=f"arn:aws:kinesis:*:*:stream/{name}")

    everything = iam_roles.allow("kinesis:*", Resource="*")
    users = iam_roles.users_file()
    users["users"][0]["policies"] = ["reader"]
    users["policies"] |= {
        "reader": iam_roles.policy(everything, deny("kinesis:Get*", "orders*")),
        "app": iam_roles.policy(everything, deny("kinesis:SubscribeToShard", "orders*/consumer/*")),
        "assume": iam_roles.policy(everything, deny("kinesis:DeleteStream", "orders")),
    }
    with iam_roles.Server(tmp_path, users) as server:
        run = Commands(server.api, AWS_ACCESS_KEY_ID="admin", AWS_SECRET_ACCESS_KEY="admin")
        run.output("put", server.create("orders"), stdin=numbered(range(3)))
        run.output("backup", "create", tmp_path / "backups")

        error = run.error("backup", "restore", tmp_path / "backups", *AS_COPY)
        assert "the policies of alice, app, brief, closed, partner deny reads of orders" in error, error
        assert server.kinesis().list_streams()["StreamNames"] == ["orders"]

        run.output("backup", "restore", tmp_path / "backups", "--stream=orders", "--as=orders-copy")
        for keys, expected in [(iam_roles.ALICE, "AccessDeniedException"), (iam_roles.BOB, "ok")]:
            start = {"StreamName": "orders-copy", "ShardId": "shardId-000000000000", "ShardIteratorType": "LATEST"}
            assert iam_roles.outcome(server.kinesis(keys).get_shard_iterator, **start) == expected


def an_unfinished_copy_continues_only_from_its_own_source(start_node, tmp_path):
    backups = tmp_path / "backups"
    api = start_node("--stream=orders:1", "--stream=copy:1", "--stream=other:1").api
    run = Commands(api)
    records = put(api, "orders")
    put(api, "copy", count=1)
    put(api, "other", count=1)
    run.output("backup", "create", backups)
    assert "stream copy exists" in run.error("backup", "restore", backups, *AS_COPY)
    clients.kinesis(api).delete_stream(StreamName="copy")

    segment = max(backups.glob("objects/*/*"), key=lambda path: path.stat().st_size)
    intact = segment.read_bytes()
    segment.write_bytes(intact[:-1] + bytes([intact[-1] ^ 1]))
    assert "unfinished" in run.error("backup", "restore", backups, *AS_COPY)
    assert read(api, "orders") == records
    for wrong in (["--stream=other", "--as=copy"], ["--stream=copy"], ["--stream=orders", "--as=new"], []):
        error = run.error("backup", "restore", backups, *wrong)
        assert " --stream orders --as copy)" in error and "unfinished" not in error

    segment.write_bytes(intact)
    run.output("backup", "restore", backups, *AS_COPY)
    assert read(api, "copy") == records
    assert "already restored" in run.error("backup", "restore", backups, *AS_COPY)


def wrong_names_are_rejected_and_a_backup_from_after_a_trim_gets_a_warning(start_node, tmp_path):
    api = start_node("--stream=orders:1").api
    run = Commands(api)
    put(api, "orders")
    run.output("stream", "trim", "orders", "--before=now", "--yes", "--no-wait")
    run.output("backup", "create", tmp_path / "backups")
    restore = "backup", "restore", tmp_path / "backups"

    assert "--stream" in run.error(*restore, "--as=copy", code=2)
    assert "a b" in run.error(*restore, "--stream=orders", "--as=a b", code=2)
    assert "exactly one" in run.error(*restore, *AS_COPY, "--stream=other")
    assert "own name" in run.error(*restore, "--stream=orders", "--as=orders")
    assert _streams(api) == ["orders"]
    assert b"from after a trim" in run.run(*restore, *AS_COPY).stderr


def a_copy_names_the_last_backup_before_a_shortened_retention_or_a_trim(start_node, tmp_path):
    api = start_node("--stream=orders:1").api
    run = Commands(api)
    backups = tmp_path / "backups"
    put(api, "orders")

    def back_up():
        return run.json("backup", "create", backups)["id"]

    def notes(name, *flags):
        done = run.run("backup", "restore", backups, "--stream=orders", "--as", name, *flags)
        assert done.returncode == 0, done.stderr
        return done.stderr.decode()

    def refusal():
        return run.error("backup", "restore", backups, *AS_COPY)

    back_up()
    run.output("stream", "retention", "orders", "48h")
    before = back_up()
    assert "from after" not in notes("longer")

    run.output("stream", "retention", "orders", "24h")
    back_up()
    last = back_up()
    assert f"a shortened retention of orders: the last backup before it is --id {before}" in refusal()
    assert "from after" not in notes("chosen", "--id", last)

    run.output("stream", "trim", "orders", "--before=now", "--yes", "--no-wait")
    back_up()
    assert f"a trim of orders: the last backup before it is --id {last}" in refusal()
    assert "copy" not in _streams(api)


@pytest.mark.slow
def a_cluster_below_the_floor_gets_no_restore(start_node, tmp_path, monkeypatch):
    Commands(start_node("--stream=orders:1").api).output("backup", "create", tmp_path / "backups")
    monkeypatch.setenv("ANABRANCH_BIN", programs.last_release())
    api = start_node("--feature-level=28").api
    monkeypatch.undo()

    assert "below feature level 29" in Commands(api).error("backup", "restore", tmp_path / "backups", *AS_COPY)
    assert _streams(api) == []
