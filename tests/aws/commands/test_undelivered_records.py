"""The reading commands report the records that they skip, and wait for those that can come back."""

import sys

import clients
import pytest
import servers
import stored_clusters
from clocks import confirm_clock, shifted_clock
from cluster import wait_until
from data_commands import SECONDS_MAX, Commands
from mirroring import aggregate, hashed
from node import binary
from triggers import Endpoint, Triggers

READERS = ["tail", "consume", "multilang"]
PROCESSOR = """
import base64, json, sys
for message in map(json.loads, sys.stdin):
    for record in message.get("records", []):
        print(base64.b64decode(record["data"]).decode())
    print(json.dumps(dict(action="status", responseFor=message["action"])), flush=True)
"""
EXPIRED = "may have expired unread"


def _start(triggers, command):
    """A reader that prints each record. Its group has the name of the command."""
    (triggers.folder / "processor.py").write_text(PROCESSOR)
    (triggers.folder / "app.properties").write_text(
        f"executableName = {sys.executable} processor.py\nstreamName = {triggers.stream}\n"
        "applicationName = multilang\ninitialPositionInStream = TRIM_HORIZON\n"
    )
    options = {
        "tail": [triggers.stream, "--from=start"],
        "consume": [triggers.stream, "--group=consume"],
        "multilang": ["-p", "app.properties", "--processor-output=raw"],
    }
    return triggers.spawn([binary(), command, *options[command]])


@pytest.mark.parametrize("command", READERS)
def the_parts_of_an_aggregate_are_delivered_whichever_shard_has_it(node, client, new_name, tmp_path, command):
    stream = new_name()
    client.create_stream(StreamName=stream, ShardCount=2)
    elsewhere = {"ExplicitHashKey": str(hashed("k") ^ 1 << 127)}
    with Triggers(node.api, stream, tmp_path) as triggers:
        reader = _start(triggers, command)
        client.put_record(StreamName=stream, **aggregate("k", [b"first", b"second"]) | elsewhere)
        reader.printed("first\nsecond\n")
        reader.stop()
        assert triggers.commands.output("tail", stream, "--last=10", "--exit-at-end") == b"first\nsecond\n"
    client.delete_stream(StreamName=stream)


def a_reader_warns_only_if_it_may_have_missed_expired_records(start_node, tmp_path):
    names = ["lost", "raised", "split", "kept", "silent"]
    node = start_node("--groups=1", *(f"--stream={name}:1" for name in names))
    commands = Commands(node.api)
    commands.output("stream", "retention", "kept", "48h")
    for name in names:
        commands.output("put", name, "--key=k", stdin=b"read\nunread")
        for group in ("consume", "multilang"):
            commands.output("consume", name, f"--group={group}", "--count=1")
    commands.output("stream", "split", "split", "shardId-000000000000")
    read = {name: commands.records(name, 1)[0]["sequence_number"] for name in ("lost", "kept")}

    node.stop()
    node.environment = shifted_clock(tmp_path, 25)
    commands = Commands(node.restart().api)
    confirm_clock(node.api, node.environment)
    wait_until(lambda: not commands.output("tail", "raised", "--exit-at-end"), "the expiry", SECONDS_MAX)
    commands.output("stream", "retention", "raised", "48h")
    for name in names[:-1]:
        commands.output("put", name, "--key=k", stdin=b"fresh")
        for group in ("consume", "new"):
            done = commands.run("consume", name, f"--group={group}", "--count=1")
            assert done.returncode == 0
            assert (EXPIRED in done.stderr.decode()) == (name != "kept" and group != "new"), (name, group)
    for name, number in read.items():
        assert (EXPIRED in commands.error("tail", name, "--after", number, "--count=1", code=0)) == (name == "lost")
        note = commands.error("tail", name, "--from=3d", "--exit-at-end", code=0)
        assert "older than the retention period" in note if name == "lost" else not note
        assert not commands.error("tail", name, "--from=23h", "--exit-at-end", code=0)
    with Triggers(node.api, "silent", tmp_path) as triggers:
        triggers.commands.environment |= node.environment
        _start(triggers, "multilang").logged(EXPIRED)


def a_shard_waits_for_its_disabled_key_while_the_others_continue(start_node, tmp_path):
    node = start_node("--groups=1", "--stream=orders:2")
    client = clients.kinesis(node.api)
    key = {"StreamName": "orders", "EncryptionType": "KMS", "KeyId": "alias/aws/kinesis"}

    def put(shard, data):
        clients.kinesis(node.api).put_record(
            StreamName="orders", PartitionKey="k", ExplicitHashKey=str(shard << 127), Data=data
        )

    client.start_stream_encryption(**key)
    put(0, "secret")
    client.stop_stream_encryption(**key)
    put(0, "later")
    keys = node.data_dir / "master-keys"
    enabled = keys.read_text()
    node.stop()
    keys.write_text(enabled.replace(" enabled ", " disabled "))
    with Endpoint() as endpoint, Triggers(node.restart().api, "orders", tmp_path) as triggers:
        readers = [_start(triggers, command) for command in READERS]
        trigger = triggers.start(endpoint.option, "--batch-size=1", "--maximum-retry-attempts=0")
        for reader in [*readers, trigger]:
            reader.logged("a shard waits for its master key")
        trigger.wait(lambda: trigger.metric("shards_waiting_for_key") == 1)
        assert "disabled" in triggers.commands.error("tail", "orders", "--exit-at-end")
        put(1, "other")
        assert endpoint.next().respond() == ["other"]
        for reader in readers:
            reader.printed("other")

        keys.write_text(enabled)
        assert endpoint.next().respond() + endpoint.next().respond() == ["secret", "later"]
        trigger.wait(lambda: trigger.metric("shards_waiting_for_key") == 0)
        for reader in readers:
            reader.printed("other\nsecret\nlater\n")


def queue_commands_report_a_disabled_key_and_a_follower_waits_for_it(start_node, tmp_path):
    node = start_node("--groups=1")
    run = Commands(node.api).output
    run("stream", "create", "orders", "--on-demand")
    run("queue", "create", "jobs", "--stream=orders")
    run("queue", "create", "failed", "--stream=orders", "--max-receive-count=1", "--visibility-timeout=1")
    run("put", "orders", "--key=a", stdin=b"plain")
    key = {"StreamName": "orders", "EncryptionType": "KMS", "KeyId": "alias/aws/kinesis"}
    clients.kinesis(node.api).start_stream_encryption(**key)
    run("put", "orders", "--key=b", stdin=b"secret")
    run("queue", "receive", "failed", "--count=3", "--wait=3")
    keys = node.data_dir / "master-keys"
    enabled = keys.read_text()
    node.stop()
    keys.write_text(enabled.replace(" enabled ", " disabled "))
    with Triggers(node.restart().api, "orders", tmp_path) as triggers:
        follower = triggers.spawn([binary(), "queue", "receive", "jobs", "--ack", "--follow"])
        error = triggers.commands.error("queue", "dead", "restore", "failed", "--all")
        assert "restored 1 of 2" in error and "disabled" in error
        follower.logged("records wait for their master key")
        keys.write_text(enabled)
        follower.printed("plain\nsecret\n")
        node.stop()
        follower.logged("receiving failed; retrying")


def workers_wait_at_their_start_until_the_cluster_can_create_their_groups(make_cluster, tmp_path):
    # This cluster has no coordination group yet, and one node is down.
    cluster = make_cluster()
    first, _, absent = stored_clusters.start_for_development(cluster, 8)
    with Endpoint() as endpoint, Triggers(first.api, "late", tmp_path) as triggers:
        triggers.commands.output("stream", "create", "late", "--shards=1")
        triggers.put("waiting")
        readers = [_start(triggers, command) for command in ("consume", "multilang")]
        trigger = triggers.spawn([binary(), "trigger", "late", "--group=app", endpoint.option])
        for worker in [*readers, trigger]:
            worker.logged("cannot start yet")
        servers.start(cluster, [absent])
        assert endpoint.next().respond() == ["waiting"]
        for reader in readers:
            reader.printed("waiting")
