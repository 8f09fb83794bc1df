"""Objects go when their records do and the grace period has ended. Backups and recoveries keep the records."""

import shutil

import clients
import operators
import pytest
import tiered
from channels.archive import shift_signatures
from clocks import confirm_clock, shifted_clock
from cluster import wait_until
from data_commands import Commands
from majorities import losses, recover_command
from restorable import assert_restorable, back_up
from tiered import LOCAL, in_tier, put, put_object, read, wait_for_release


@pytest.fixture
def tier(tmp_path):
    return tmp_path / "tier"


@pytest.fixture
def start(start_node, tier):
    def start(*more, grace="1s", **place):
        return start_node("--no-limits", f"--tier={tier}", f"--tier-grace={grace}", LOCAL, *more, **place)

    return start


def _restart_later(node, monkeypatch, tmp_path, hours):
    node.stop()
    node.environment = shifted_clock(tmp_path, hours)
    shift_signatures(monkeypatch, hours)
    confirm_clock(node.restart().api, node.environment)


def the_objects_of_a_deleted_stream_go_and_those_of_its_successor_stay(start, tier):
    api = start("--stream=orders:2", "--stream=other:1").api
    deleted = put_object(api, "orders")
    others = put_object(api, "other")
    client = clients.kinesis(api)
    client.delete_stream(StreamName="orders")
    client.create_stream(StreamName="orders", ShardCount=2)
    successors = put_object(api, "orders")
    wait_until(lambda: not in_tier(tier, deleted), "the deletion")
    assert (read(api, "orders"), read(api, "other")) == (successors, others)


def the_objects_of_an_idle_stream_expire_and_stay_for_the_grace_period(start, tier, tmp_path, monkeypatch):
    node = start("--stream=orders:1", "--stream=other:1", grace="7d")
    Commands(node.api).output("stream", "retention", "other", "365d")
    expired = put_object(node.api, "orders")
    others = put_object(node.api, "other")
    _restart_later(node, monkeypatch, tmp_path, 25)
    # The metric is also low while a restarted group has not reported yet.
    wait_until(lambda: tiered.storage(node.api, "orders")["tier"]["tiered_bytes"] == 0, "the start of the grace period")
    tiered_bytes = "anabranch_tier_stored_bytes"
    wait_until(lambda: 0 < tiered.metric(node.api, tiered_bytes) < 10_000, "the expiry of one stream")
    assert not read(node.api, "orders") and in_tier(tier, expired) == expired
    _restart_later(node, monkeypatch, tmp_path, 25 + 8 * 24)
    wait_until(lambda: not in_tier(tier, expired), "the deletion")
    assert read(node.api, "other") == others


def a_trim_within_an_object_hides_its_records_at_once_and_erases_them_later(start, tier):
    node = start("--stream=orders:1")
    records = [record for _ in range(3) for record in put_object(node.api, "orders").items()]
    kept = dict(records[30:])
    Commands(node.api).output("stream", "trim", "orders", "--before-sequence-number", records[30][1], "--yes")
    assert read(node.api, "orders") == kept
    wait_until(lambda: in_tier(tier, dict(records)) == kept, "the erasure")
    assert read(node.api, "orders") == kept
    node.kill()
    assert read(node.restart().api, "orders") == kept
    Commands(node.api).output("tier", "verify", "orders")


def a_drill_restores_into_the_same_location_and_deletes_nothing_of_its_source(start, tier, tmp_path):
    source = start("--stream=orders:2").api
    location = tmp_path / "backups"
    records = {}
    for _ in range(2):
        records |= put_object(source, "orders")
        done = Commands(source).run("backup", "create", location)
        assert done.returncode == 0 and b"differs" not in done.stdout + done.stderr, done
    own = tiered.objects(tier)

    drill = start().api
    Commands(drill).output("backup", "restore", location)
    wait_for_release(drill, "orders")
    assert read(drill, "orders") == records
    clients.kinesis(drill).delete_stream(StreamName="orders")
    wait_until(lambda: tiered.objects(tier) == own, "the deletion of the drill's objects")
    assert read(source, "orders") == records


@pytest.mark.parametrize("is_copy_first", [False, True])
def a_copy_of_the_disks_that_runs_with_the_original_deletes_nothing(start, tmp_path, is_copy_first):
    original = start("--stream=orders:1")
    records = put_object(original.api, "orders")
    original.stop()
    disks = shutil.copytree(original.data_dir, tmp_path / "copy")
    copy = start(data_dir=disks) if is_copy_first else None
    # A node that starts beside its copy releases nothing.
    records |= (put if is_copy_first else put_object)(original.restart().api, "orders")
    copy = copy or start(data_dir=disks)
    Commands(copy.api).output("stream", "delete", "orders")
    for run in (Commands(copy.api), Commands(original.api)):
        wait_until(lambda run=run: b"a copy of the other's disks" in run.run("health").stdout, "the fault", seconds=120)
    copy.stop()
    records |= put_object(original.api, "orders")
    assert read(original.api, "orders") == records
    assert b"Restart this node" in run.run("health").stdout


def a_backup_restores_tiered_records_into_a_cluster_without_a_tier(start, start_node, tmp_path):
    source = start("--stream=orders:2").api
    records = put_object(source, "orders") | put(source, "orders")
    Commands(source).output("backup", "create", tmp_path / "backups")
    api = start_node("--no-limits").api
    Commands(api).output("backup", "restore", tmp_path / "backups")
    assert read(api, "orders") == records
    assert "tier" not in tiered.storage(api, "orders")


def a_salvage_needs_the_tier_and_includes_its_records(start, start_node, tier, tmp_path):
    node = start("--stream=orders:2")
    run = Commands(node.api)
    records = put_object(node.api, "orders") | put(node.api, "orders")
    node.kill()
    salvage = "backup", "salvage", tmp_path / "backups", "--data-dir", node.data_dir
    assert f"pass --tier {tier}" in run.error(*salvage)
    assert "not the tier of this cluster" in run.error(*salvage, "--tier", tmp_path)
    run.output(*salvage, "--tier", tier)
    api = start_node("--no-limits").api
    Commands(api).output("backup", "restore", tmp_path / "backups")
    assert read(api, "orders") == records


def a_recovered_group_keeps_its_objects_and_reuses_none_of_their_names(start_cluster, tier, tmp_path):
    cluster = start_cluster("--no-limits", f"--tier={tier}", LOCAL, "--stream=orders:40", nodes=5, groups=10)
    lost, dead = losses(cluster)[0]
    (behind,) = dead.popitem()[1]
    api = cluster.nodes[min(cluster.nodes.keys() - lost - {behind})].api
    early = put_object(api, "orders", count=400)
    cluster.wait_settled(lag_entries_max=0)
    cluster.nodes[behind].stop()
    put_object(api, "orders", count=400)
    back_up(api, tmp_path / "backups")
    before = {path: path.read_bytes() for path in tiered.objects(tier)}
    for node in lost:
        cluster.nodes.pop(node).kill()
    cluster.nodes[behind].start()
    wait_until(lambda: operators.ask(api, *recover_command(lost), "--yes").returncode == 0, "the recovery")
    assert operators.told(api, "health", "--wait", "--timeout", "100")["healthy"]

    later = put_object(api, "orders", count=400)
    assert (early | later).items() <= read(api, "orders").items()
    assert {path: path.read_bytes() for path in before} == before
    assert b"unused" not in Commands(api).output("tier", "verify", "orders")
    assert_restorable(api, tmp_path / "backups")
