"""`anabranch group recover` continues groups that have lost their majority. tests/clients/kcl has it under load."""

import json
import os
import pty
import signal
import subprocess
import threading
from concurrent.futures import ThreadPoolExecutor

import clients
import node as nodes
import operators
import pytest
import reading
import servers
import upgrading
from cluster import wait_until
from data_commands import Commands
from majorities import losses, recover_command, voters
from restorable import assert_restorable, back_up

RECOVERY_SECONDS = 300


def _put_to_every_shard(kinesis, stream, label):
    shards = kinesis.list_shards(StreamName=stream, ShardFilter={"Type": "AT_LATEST"})["Shards"]
    keys = [shard["HashKeyRange"]["StartingHashKey"] for shard in shards]
    puts = [kinesis.put_record(StreamName=stream, PartitionKey="k", ExplicitHashKey=key, Data=label) for key in keys]
    return {put["ShardId"]: int(put["SequenceNumber"]) for put in puts}


def _labels(kinesis, stream):
    shards = reading.stream_to_tip(kinesis, stream)
    return {shard: [record["Data"].decode() for record in records] for shard, records in shards.items()}


def _run(api, *words, stdin=subprocess.DEVNULL):
    keys = {"AWS_ACCESS_KEY_ID": clients.ACCESS_KEY, "AWS_SECRET_ACCESS_KEY": clients.SECRET_KEY}
    command = [nodes.binary(), *words, "--endpoint", api]
    environment = nodes.clean_environment() | keys
    return subprocess.run(
        command, stdin=stdin, capture_output=True, text=True, env=environment, timeout=RECOVERY_SECONDS, check=False
    )


def _answer(api, lost, answer):
    keyboard, terminal = pty.openpty()
    try:
        os.write(keyboard, answer)
        return _run(api, *recover_command(lost), stdin=terminal)
    finally:
        os.close(keyboard)
        os.close(terminal)


def _plan(api, lost):
    """Waits until the cluster has noticed the loss."""
    return json.loads(wait_until(lambda: _run(api, *recover_command(lost), "--output", "json").stdout, "a plan"))


def _shard_groups(cluster, stream):
    return wait_until(lambda: cluster.shard_groups(stream), f"the shards of {stream}")


def a_survivor_that_was_down_gets_the_splits_creations_and_deletions_that_it_missed(start_cluster, tmp_path):
    cluster = start_cluster("--no-limits", nodes=5, groups=10)
    lost, dead = losses(cluster)[0]
    group, (behind,) = dead.popitem()
    api = cluster.nodes[min(cluster.nodes.keys() - lost - {behind})].api
    kinesis = clients.kinesis(api, attempts=10)
    for stream in ("orders", "deleted"):
        kinesis.create_stream(StreamName=stream, ShardCount=40)
        _put_to_every_shard(kinesis, stream, "early")
    parent, kept, *_ = (shard for shard, own in _shard_groups(cluster, "orders").items() if own == group)
    assert f"node {min(lost)} responds" in _run(api, *recover_command(lost), "--yes").stderr
    cluster.wait_settled(lag_entries_max=0)

    cluster.nodes[behind].stop()
    missed = _put_to_every_shard(kinesis, "orders", "missed")
    assert _run(api, "stream", "split", "orders", parent).returncode == 0
    kinesis.delete_stream(StreamName="deleted")
    kinesis.create_stream(StreamName="created", ShardCount=40)
    assert group in _shard_groups(cluster, "created").values()
    assert _run(api, "backup", "create", str(tmp_path / "backups")).returncode == 0
    for node in lost:
        cluster.nodes.pop(node).kill()
    cluster.nodes[behind].start()

    planned = _plan(api, lost)
    assert {"orders", "created"} == {own["stream"] for own in planned["streams"] if own["group"] == group}
    declined = _answer(api, lost, b"no\n")
    assert declined.returncode == 1 and f"Group {group} continues from node {behind}" in declined.stderr
    (arrival,) = (own["arrival"] for own in planned["last_records"] if own["group"] == group)
    assert arrival < planned["last_backup"] and group in planned["behind_backup"]
    for text in (arrival, planned["last_backup"], "WARNING: a backup may be later", "backup ls"):
        assert text in declined.stderr
    assert f"`anabranch {' '.join(recover_command(lost))}`" in _run(api, "health").stdout
    accepted = _answer(api, lost, b"Yes \n")
    assert f"Group {group} is recovered. Its newest surviving record arrived at" in accepted.stdout, accepted.stderr
    assert operators.told(api, "health", "--wait", "--timeout", "100")["healthy"]

    assert _put_to_every_shard(kinesis, "orders", "later")[kept] > missed[kept]
    _put_to_every_shard(kinesis, "created", "later")
    labels = _labels(kinesis, "orders")
    assert (labels[parent], labels[kept]) == (["early"], ["early", "later"])
    after_lost_record = {"ShardIteratorType": "AFTER_SEQUENCE_NUMBER", "StartingSequenceNumber": str(missed[parent])}
    iterator = kinesis.get_shard_iterator(StreamName="orders", ShardId=parent, **after_lost_record)["ShardIterator"]
    assert len(kinesis.get_records(ShardIterator=iterator)["ChildShards"]) == 2
    assert _run(api, "group", "verify").returncode == 0
    assert _run(api, *recover_command(lost), "--yes").stdout == accepted.stdout
    assert_restorable(api, tmp_path / "backups")


@pytest.mark.parametrize("is_continuous", [False, True], ids=["single", "continuous"])
def the_plan_warns_of_a_backup_that_follows_another_within_a_minute(start_cluster, tmp_path, is_continuous):
    cluster = start_cluster("--no-limits", nodes=5, groups=10)
    lost, dead = losses(cluster)[0]
    group, (behind,) = dead.popitem()
    api = cluster.nodes[min(cluster.nodes.keys() - lost - {behind})].api
    kinesis = clients.kinesis(api, attempts=10)
    kinesis.create_stream(StreamName="orders", ShardCount=40)
    create = ("backup", "create", tmp_path / "backups")
    with Commands(api) as anabranch:
        if is_continuous:
            series = anabranch.start(*create, "--every", "5s")
            assert series.stdout.readline()
        else:
            anabranch.output(*create)
        _put_to_every_shard(kinesis, "orders", "early")
        cluster.wait_settled(lag_entries_max=0)

        cluster.nodes[behind].stop()
        missed = _put_to_every_shard(kinesis, "orders", "missed")
        if is_continuous:
            assert any(b" %d records" % (2 * len(missed)) in line for line in series.stdout)
        else:
            anabranch.output(*create)
    for node in lost:
        cluster.nodes.pop(node).kill()
    cluster.nodes[behind].start()

    assert group in _plan(api, lost)["behind_backup"]
    assert "WARNING: a backup may be later" in _run(api, *recover_command(lost), "--yes").stderr
    assert operators.told(api, "health", "--wait", "--timeout", "100")["healthy"]


@pytest.mark.alone
def a_group_without_a_survivor_continues_empty(start_cluster, tmp_path):
    cluster = start_cluster("--no-limits", nodes=6, groups=12)
    lost, dead = min(losses(cluster, 3), key=lambda loss: min(map(len, loss[1].values())))
    api = cluster.nodes[min(cluster.nodes.keys() - lost)].api
    kinesis = clients.kinesis(api, attempts=10)
    kinesis.create_stream(StreamName="orders", ShardCount=48)
    early = _put_to_every_shard(kinesis, "orders", "early")
    groups = _shard_groups(cluster, "orders")
    back_up(api, tmp_path / "backups")
    cluster.wait_settled(lag_entries_max=0)
    emptied = {group for group, own in voters(cluster).items() if own == lost} - {cluster.coordination}
    assert emptied, dead
    for node in lost:
        cluster.nodes.pop(node).kill()

    _plan(api, lost)
    assert "does not respond: start it, or add it" in _run(api, *recover_command(lost - {min(lost)}), "--yes").stderr
    done = _run(api, *recover_command(lost), "--yes")
    assert f"Group {min(emptied)} has no survivor" in done.stderr and "ALL its records are lost" in done.stdout, done
    later = _put_to_every_shard(kinesis, "orders", "later")
    assert all(later[shard] > number for shard, number in early.items())
    expected = {shard: ["later"] if group in emptied else ["early", "later"] for shard, group in groups.items()}
    assert _labels(kinesis, "orders") == expected
    assert operators.told(api, "health", "--wait", "--timeout", "100")["healthy"]
    assert_restorable(api, tmp_path / "backups")


def paused_nodes_that_resume_together_acknowledge_nothing(start_cluster):
    cluster = start_cluster("--no-limits", nodes=5, groups=10)
    lost, _ = losses(cluster)[0]
    paused = [cluster.nodes[node] for node in lost]
    api = cluster.nodes[min(cluster.nodes.keys() - lost)].api
    clients.kinesis(api).create_stream(StreamName="orders", ShardCount=40)
    writers = [clients.kinesis(member.api) for member in paused] * 20
    sending = threading.Semaphore(0)
    for writer in writers[:2]:
        _put_to_every_shard(writer, "orders", "early")
        writer.meta.events.register("before-send.kinesis.*", lambda **_: sending.release())
    for member in paused:
        member.signal(signal.SIGSTOP)
    _plan(api, lost)
    assert f"node {max(lost)}. Start them" in _run(api, *recover_command({min(lost)}), "--yes").stderr
    assert _run(api, *recover_command(lost), "--yes").returncode == 0

    with ThreadPoolExecutor(len(writers)) as pool:
        puts = [
            pool.submit(writer.put_record, StreamName="orders", PartitionKey=str(key), Data="late")
            for key, writer in enumerate(writers)
        ]
        for _ in puts:
            sending.acquire()
        for member in paused:
            member.signal(signal.SIGCONT)
    for node in lost:
        cluster.nodes.pop(node).kill()
    assert all(put.exception() for put in puts)
    assert operators.told(api, "health", "--wait", "--timeout", "100")["healthy"]


def a_waiting_upgrade_keeps_its_level_through_a_recovery(make_cluster):
    cluster = make_cluster()
    members = upgrading.configure(cluster, 5)
    upgrading.run_older_build(cluster, members[0], 29)
    servers.start(cluster, members)
    cluster.wait_settled()
    lost, _ = losses(cluster)[0]
    survivor = cluster.nodes[min(cluster.nodes.keys() - lost)]
    for node in lost:
        cluster.nodes.pop(node).kill()

    assert not _plan(survivor.api, lost)["plan"]["finishes_upgrade"]
    done = _run(survivor.api, *recover_command(lost), "--yes")
    assert done.returncode == 0, done
    assert operators.told(survivor.api, "health", "--wait", "--timeout", "100")["healthy"]
    assert upgrading.cluster_level(survivor) == 29
