"""Cancelled splits, and backups, salvage and recovery at the steps of a split."""

import itertools
import shutil
import signal
import subprocess
from pathlib import Path

import operators
import pytest
from cluster import wait_until
from data_commands import Commands, numbered
from majorities import losses, recover_command
from node import Node
from queue_client import Queue, numbers
from restorable import assert_restorable, back_up
from splitting import group_ids, groups_of, split, status, stored, wait_for_verdicts

STREAM = "orders"


def _put(api, first):
    """Writes 200 records, and returns all that the stream then has."""
    Commands(api).output("put", STREAM, stdin=numbered(range(first, first + 200)))
    records = stored(api, STREAM)
    assert len(records) == first + 200
    return records


def _salvaged(start_node, location, *runs):
    """The records after one salvage for each list of directories, and a restore."""
    node = start_node("--no-limits", "--groups", "1")
    commands = Commands(node.api)
    for directories in runs:
        commands.output("backup", "salvage", location, "--data-dir", *directories)
    commands.output("backup", "restore", location)
    records = stored(node.api, STREAM)
    node.stop()
    shutil.rmtree(node.data_dir)
    shutil.rmtree(location)
    return records


@pytest.fixture
def cluster(start_cluster):
    started = start_cluster("--no-limits", "--stream", f"{STREAM}:12")
    started.splits_groups = True
    return started


def a_split_that_a_replica_cannot_join_is_cancelled_and_leaves_nothing(cluster):
    leaders = cluster.leaders()
    api = cluster.nodes[leaders[0]].api
    follower = next(member for member in cluster.running() if member.id not in (leaders[0], leaders[1]))
    before = _put(api, 0)
    groups = group_ids(api)
    follower.signal(signal.SIGSTOP)
    try:
        error = Commands(api).error("group", "split", 1)
    finally:
        follower.signal(signal.SIGCONT)
    assert "cancelled" in error and f"node {follower.id}" in error
    assert group_ids(api) == groups
    assert stored(api, STREAM) == before
    after = _put(api, 200)
    cluster.wait_settled()
    copies = f"groups/{max(groups) + 1:05}*"
    wait_until(lambda: not any(any(member.data.glob(copies)) for member in cluster.running()), "deleted copies")
    split(api, 1)
    assert stored(api, STREAM) == after


def a_continuous_backup_follows_records_and_queues_into_new_groups(cluster, start_node, tmp_path):
    api = cluster.apis()[0]
    queue = Queue(api, shards=12).create()
    output = tmp_path / "backup.out"
    with Commands(api) as commands, output.open("wb") as file:
        backup = commands.start("backup", "create", tmp_path / "backups", "--every", "5s", stdout=file)

        def wait_for_backups(more):
            due = output.read_text().count("created backup") + more
            wait_until(lambda: output.read_text().count("created backup") >= due or backup.poll(), "more backups")

        groups = groups_of(api, queue.stream)
        for nth, group in enumerate(groups):
            queue.put(range(nth, 180, len(groups)))
            wait_for_backups(1)
            split(api, group)
        done = queue.take(100)
        assert queue.acknowledge(done) == []
        wait_for_backups(2)
        backup.terminate()
        errors = backup.communicate()[1]
        assert backup.returncode == 0 and b"warning" not in errors, errors

    restored = start_node("--no-limits").api
    Commands(restored).output("backup", "restore", tmp_path / "backups")
    assert stored(restored, queue.stream) == stored(api, queue.stream)
    queue.connect(restored)
    assert numbers(done + queue.take(80)) == list(range(180))


def survivors_from_before_and_after_a_split_are_salvaged_in_any_order(cluster, start_node, tmp_path):
    api = cluster.nodes[1].api
    _put(api, 0)
    cluster.nodes[3].stop()
    old = shutil.copytree(cluster.nodes[3].data, tmp_path / "old")
    cluster.start_all()
    cluster.wait_settled()
    split(api, 1)
    expected = _put(api, 200)
    cluster.kill_all()
    new = [cluster.nodes[1].data, cluster.nodes[2].data]
    for runs in ([[old, *new]], [[old], new], [new, [old]]):
        assert _salvaged(start_node, tmp_path / "backups", *runs) == expected
    cluster.start_all()
    cluster.wait_settled()
    assert stored(api, STREAM) == expected


@pytest.mark.parametrize(("files", "stride"), [("log", 1), ("groups", 5)])
def a_node_that_crashes_at_any_step_is_salvaged_and_restarts_with_every_record(start_node, tmp_path, files, stride):
    library = tmp_path / "crash_points.so"
    source = Path(__file__).parents[1] / "support/crash_points.c"
    subprocess.run(["cc", "-shared", "-fPIC", "-o", library, source], check=True)
    armed = tmp_path / "armed"
    data = tmp_path / "crashing"
    variables = {"LD_PRELOAD": str(library), "CRASH_ARMED": str(armed), "CRASH_PATH": str(data / files)}
    for step in itertools.count(1, stride):
        arguments = ("--no-limits", "--groups", "1", "--stream", f"{STREAM}:4")
        node = Node(data, *arguments, environment=variables | {"CRASH_CALL": str(step)}).start()
        try:
            expected = _put(node.api, 0)
            armed.touch()
            with Commands(node.api) as commands:
                command = commands.start("group", "split", 1)
                both = (command, node.process)
                wait_until(lambda both=both: any(own.poll() is not None for own in both), "the split or the crash")
            node.kill()
            armed.unlink()
            assert _salvaged(start_node, tmp_path / "backups", [data]) == expected, step
            outdated = tmp_path / "outdated"
            subprocess.run(["cp", "-a", "--sparse=always", data, outdated], check=True)
            node.restart()
            wait_for_verdicts(node.api)
            assert stored(node.api, STREAM) == expected, step
            expected = _put(node.api, 200)
            print(f"a crash at step {step} leaves the groups {group_ids(node.api)}")
        finally:
            node.end()
        assert _salvaged(start_node, tmp_path / "backups", [outdated, data]) == expected, step
        shutil.rmtree(outdated)
        shutil.rmtree(data)
        if command.returncode == 0:
            assert step > 1
            return
        assert step < 200, "the split never succeeds"


@pytest.mark.alone
@pytest.mark.parametrize("stage", ["begun", "committed"])
def a_group_that_loses_its_majority_around_a_split_is_recovered(start_cluster, tmp_path, stage):
    cluster = start_cluster("--no-limits", "--stream", f"{STREAM}:40", nodes=5, groups=10)
    cluster.splits_groups = True
    operators.told(cluster.apis()[0], "balance", "pause")
    expected = _put(cluster.apis()[0], 0)
    back_up(cluster.apis()[0], tmp_path / "backups")
    cluster.wait_settled(lag_entries_max=0)
    controller = cluster.leader(0)
    api = controller.api
    lost, dead = next(loss for loss in losses(cluster) if controller.id not in loss[0])
    if stage == "committed":
        split(api, min(dead))
    for node in lost:
        cluster.nodes.pop(node).kill()
    if stage == "begun":
        # The catalog has not noticed the loss yet, and the group can no longer log a verdict.
        with Commands(api) as commands:
            commands.start("group", "split", min(dead))
            wait_until(lambda: status(api)["balancing"]["splits"], "the split")

    wait_until(lambda: operators.ask(api, *recover_command(lost)).stdout, "a plan")
    operators.told(api, *recover_command(lost), "--yes")
    wait_for_verdicts(api)
    cluster.wait_settled()
    assert stored(api, STREAM) == expected
    _put(api, 200)
    assert_restorable(api, tmp_path / "backups")
