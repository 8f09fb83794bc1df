"""Backups that only refer to the tier, and clusters that borrow its objects."""

import json
import shutil
from datetime import UTC, datetime, timedelta

import clients
import pytest
import tiered
from cluster import wait_until
from data_commands import Commands
from tiered import LOCAL, in_tier, put, put_object, read, wait_for_release


@pytest.fixture
def tier(tmp_path):
    return tmp_path / "tier"


@pytest.fixture
def backups(tmp_path):
    return tmp_path / "backups"


@pytest.fixture
def start(start_node, tier):
    def start(*more, grace="1s"):
        return start_node("--no-limits", f"--tier={tier}", f"--tier-grace={grace}", LOCAL, *more)

    return start


def _back_up(api, backups):
    return Commands(api).json("backup", "create", backups, "--refer-to-tier")


def _with_local_records(api, records):
    Commands(api).output("stream", "retention", "orders", "--local=1h")
    return records | put(api, "orders")


def a_backup_holds_only_local_records_and_says_how_long_the_tier_keeps_the_others(start, backups):
    source = start("--stream=orders:2", grace="2d").api
    records = _with_local_records(source, put_object(source, "orders") | put_object(source, "orders"))
    created = _back_up(source, backups)
    assert created["records"] == 20 and created["tier"]["bytes"] > 40 * 300
    kept_for = datetime.fromisoformat(created["tier"]["kept_until"]) - datetime.now(UTC)
    assert timedelta(hours=47) < kept_for < timedelta(hours=48)
    assert created["tier"]["kept_until"].encode() in Commands(source).output("backup", "ls", backups)

    api = start(grace="2d").api
    printed = Commands(api).output("backup", "restore", backups).decode()
    assert "adopt-tier" in printed and f"began at {created['created']}" in printed
    assert read(api, "orders") == records
    assert tiered.storage(api, "orders")["tier"]["has_borrowed_objects"]
    whole = Commands(source).json("backup", "create", backups)
    assert whole["records"] == 60 and "tier" not in whole


def pruning_keeps_the_last_backup_that_needs_no_tier(start, start_node, backups):
    source = start("--stream=orders:1").api
    run = Commands(source)
    records = put_object(source, "orders")
    older, copy = (run.json("backup", "create", backups)["id"] for _ in range(2))
    put_object(source, "orders")
    referring = _back_up(source, backups)["id"]
    put_object(source, "orders")
    assert run.json("backup", "create", backups, "--refer-to-tier", "--keep=1")["deleted"] == [older, referring]
    api = start_node("--no-limits").api
    Commands(api).output("backup", "restore", backups, "--id", copy)
    assert read(api, "orders") == records


def a_drill_that_trims_and_deletes_its_streams_changes_no_object_of_its_source(start, tier, backups):
    source = start("--stream=orders:1").api
    records = put_object(source, "orders") | put_object(source, "orders")
    _back_up(source, backups)
    before = {path: path.read_bytes() for path in tiered.objects(tier)}

    drill = start().api
    run = Commands(drill)
    run.output("backup", "restore", backups)
    assert "is running and uses its objects" in run.error("backup", "adopt-tier")
    numbers = list(records.values())
    assert "another cluster" in run.error("stream", "trim", "orders", "--before-sequence-number", numbers[30], "--yes")
    own = put_object(drill, "orders")
    assert read(drill, "orders") == dict(list(records.items())[30:]) | own
    assert "another cluster" in run.error(
        "stream", "trim", "orders", "--before-sequence-number", max(own.values()), "--yes"
    )
    wait_until(lambda: len(in_tier(tier, own)) == 1, "the erasure of the drill's own records")
    clients.kinesis(drill).delete_stream(StreamName="orders")
    wait_until(lambda: not in_tier(tier, own), "the deletion of the drill's objects")
    assert {path: path.read_bytes() for path in tiered.objects(tier)} == before
    assert read(source, "orders") == records


def the_successor_of_a_lost_cluster_adopts_its_objects_and_is_restored_in_turn(start, tier, backups):
    lost = start("--stream=orders:1", "--stream=other:1")
    trimmed = put_object(lost.api, "orders")
    records = put_object(lost.api, "orders")
    deleted = put_object(lost.api, "other")
    _back_up(lost.api, backups)
    lost.kill()

    second = start()
    run = Commands(second.api)
    run.output("backup", "restore", backups)
    run.error("stream", "trim", "orders", "--before-sequence-number", min(records.values()), "--yes")
    clients.kinesis(second.api).delete_stream(StreamName="other")
    records |= put_object(second.api, "orders")
    assert in_tier(tier, trimmed | deleted) == trimmed | deleted
    assert len(run.json("backup", "adopt-tier")["adopted_clusters"]) == 1
    wait_until(lambda: not in_tier(tier, trimmed | deleted), "the deletion")
    assert not tiered.storage(second.api, "orders")["tier"]["has_borrowed_objects"]
    assert _back_up(second.api, backups)["records"] == 0
    second.kill()

    third = start().api
    Commands(third).output("backup", "restore", backups)
    assert read(third, "orders") == records


def an_owner_that_comes_back_in_its_grace_period_ends_the_adoption_and_loses_nothing(start, tier, backups, capfd):
    source = start("--stream=orders:1", "--stream=other:1", grace="1h")
    put_object(source.api, "orders")
    others = put_object(source.api, "other")
    began = datetime.fromisoformat(_back_up(source.api, backups)["created"])
    source.stop()
    heir = start()
    api = heir.api
    run = Commands(api)
    run.output("backup", "restore", backups)
    run.output("health")
    run.output("backup", "adopt-tier")
    wait_until(lambda: not tiered.storage(api, "orders")["tier"]["has_borrowed_objects"], "the adoption")
    own = put_object(api, "other")
    clients.kinesis(api).delete_stream(StreamName="other")
    wait_until(lambda: not in_tier(tier, own), "the deletion of the heir's own objects")
    run.output("health")
    source.restart()
    wait_until(lambda: tiered.storage(api, "orders")["tier"]["has_borrowed_objects"], "its end")
    assert read(source.api, "other") == others

    deadline = (began + timedelta(hours=1)).isoformat(timespec="milliseconds").replace("+00:00", "Z")
    warning = f"may delete objects that this one reads from {deadline} on. Stop it, revoke its write access"
    wait_until(lambda: warning.encode() in run.run("health").stdout, "the warning")
    assert tiered.metric(api, "anabranch_tier_failing") == 1
    assert warning in capfd.readouterr().err
    heir.stop()
    run = Commands(heir.restart().api)
    wait_until(lambda: warning.encode() in run.run("health").stdout, "the warning after a restart")
    source.stop()
    run.output("backup", "adopt-tier")
    run.output("health")


@pytest.mark.parametrize("has_own_objects", [False, True], ids=["only-adopted", "own-objects"])
def a_replaced_cluster_cannot_take_objects_back_from_its_stopped_successor(start, tier, backups, has_own_objects):
    def replace(node):
        _back_up(node.api, backups)
        node.kill()
        heir = start()
        Commands(heir.api).output("backup", "restore", backups)
        Commands(heir.api).output("backup", "adopt-tier")
        return heir

    first = start("--stream=orders:1")
    put_object(first.api, "orders")
    second = replace(first)
    if has_own_objects:
        put_object(second.api, "orders")
    replace(second).stop()

    run = Commands(second.restart().api)
    wait_until(lambda: b"another cluster has adopted" in run.run("health").stdout, "the warning")
    notes = {path: path.read_text() for path in tier.glob("*/heir")}
    assert "If that cluster replaces this one" in run.error("backup", "adopt-tier")
    assert {path: path.read_text() for path in tier.glob("*/heir")} == notes

    for path in notes:
        path.unlink()
    run.output("backup", "adopt-tier")
    run.output("health")


def _discard_all(api, records):
    Commands(api).output("stream", "trim", "orders", "--before-sequence-number", max(records.values()), "--yes")
    clients.kinesis(api).delete_stream(StreamName="other")


def an_owner_that_comes_back_deletes_nothing_until_an_operator_removes_the_note_of_its_heir(start, tier, backups):
    source, control = (start("--stream=orders:1", "--stream=other:1") for _ in range(2))
    orders = put_object(source.api, "orders") | put_object(source.api, "orders")
    others = put_object(source.api, "other")
    _back_up(source.api, backups)
    source.kill()
    heir = start()
    Commands(heir.api).output("backup", "restore", backups)
    [adopted] = Commands(heir.api).json("backup", "adopt-tier")["adopted_clusters"]

    # The second start finds a note that the first has rejected.
    source.restart()
    wait_until(lambda: (tier / adopted / "heir").read_text() == "rejected", "the rejection")
    source.kill()
    run = Commands(source.restart().api)
    _discard_all(source.api, orders)
    control.kill()
    later_orders = put_object(control.restart().api, "orders")
    later = later_orders | put_object(control.api, "other")
    _discard_all(control.api, later_orders)
    wait_until(lambda: len(in_tier(tier, later)) == 1, "the same deletions by a cluster that began later")
    assert in_tier(tier, orders | others) == orders | others
    assert (read(heir.api, "orders"), read(heir.api, "other")) == (orders, others)
    health = run.run("health")
    assert health.returncode != 0 and f"delete the object {adopted}/heir".encode() in health.stdout

    heir.stop()
    (tier / adopted / "heir").unlink()
    wait_until(lambda: len(in_tier(tier, orders | others)) == 1, "the postponed deletions")
    run.output("health", "--wait", "--timeout=30s")


@pytest.mark.parametrize("grace", ["1h", "1s"], ids=["ahead", "passed"])
def a_backup_of_borrowed_objects_has_no_later_deadline_than_their_owner(start, backups, grace):
    source = start("--stream=orders:1", grace=grace).api
    put_object(source, "orders")
    owners = datetime.fromisoformat(_back_up(source, backups)["tier"]["kept_until"])
    api = start(grace="2d").api
    Commands(api).output("backup", "restore", backups)
    wait_until(lambda: grace == "1h" or datetime.now(UTC) > owners, "the owner's deadline")
    borrowers = datetime.fromisoformat(_back_up(api, backups)["tier"]["kept_until"])
    assert owners - timedelta(minutes=1) < borrowers <= owners


@pytest.mark.parametrize("has_backup", [True, False], ids=["after-its-backup", "first"])
def a_salvage_of_borrowed_objects_has_no_later_deadline_than_their_owner(start, backups, has_backup):
    source = start("--stream=orders:1", grace="1h").api
    put_object(source, "orders")
    owners = datetime.fromisoformat(_back_up(source, backups)["tier"]["kept_until"])
    borrower = start(grace="2d")
    run = Commands(borrower.api)
    run.output("backup", "restore", backups)
    if has_backup:
        _back_up(borrower.api, backups)
    borrower.stop()

    salvaged = run.json("backup", "salvage", backups, "--data-dir", borrower.data_dir, "--refer-to-tier")
    earliest = owners - timedelta(minutes=1 if has_backup else 61)
    assert earliest < datetime.fromisoformat(salvaged["tier"]["kept_until"]) <= owners


def an_adoption_names_the_folders_that_no_cluster_will_delete(start, tier, backups):
    lost = start("--stream=orders:1", "--stream=secret:1", grace="1h")
    put_object(lost.api, "secret")
    [folder] = (str(path.parents[2].relative_to(tier)) for path in tiered.objects(tier))
    put_object(lost.api, "orders")
    Commands(lost.api).output("stream", "delete", "secret")
    _back_up(lost.api, backups)
    lost.kill()

    run = Commands(start().api)
    run.output("backup", "restore", backups)
    done = run.run("backup", "adopt-tier", "--output=json")
    assert json.loads(done.stdout)["abandoned_folders"] == [folder]
    assert b"WARNING: no cluster will delete" in done.stderr and f"\n  {folder}\n".encode() in done.stderr


def an_owner_that_may_not_delete_still_rejects_an_adoption(start_node, backups):
    with tiered.Store() as store:
        source = start_node("--no-limits", LOCAL, "--stream=orders:1", environment=store.variables).api
        put_object(source, "orders")
        _back_up(source, backups)
        run = Commands(start_node(environment=store.variables).api)
        run.output("backup", "restore", backups)
        assert "is running and uses its objects" in run.error("backup", "adopt-tier")


@pytest.mark.parametrize("rewritten", [1, 2])
def objects_that_were_written_again_after_a_rollback_of_the_disks_are_a_gap(start, tier, backups, tmp_path, rewritten):
    node = start("--stream=orders:1")
    put_object(node.api, "orders")
    node.stop()
    image = shutil.copytree(node.data_dir, tmp_path / "image")
    api = node.restart().api
    for _ in range(2):
        put_object(api, "orders")
    _back_up(api, backups)
    node.stop()
    for path in tiered.objects(tier)[1:]:
        path.unlink()
    node.data_dir = image
    api = node.restart().api
    for _ in range(rewritten):
        put_object(api, "orders")
    assert "lacks the records" in Commands(start().api).error("backup", "restore", backups)


def a_deleted_stream_that_is_restored_in_its_grace_period_keeps_its_objects(start, tier, backups):
    node = start("--stream=orders:2", "--stream=other:1", grace="1h")
    records = put_object(node.api, "orders")
    others = put_object(node.api, "other")
    _back_up(node.api, backups)
    for stream in ("orders", "other"):
        clients.kinesis(node.api).delete_stream(StreamName=stream)
    Commands(node.api).output("backup", "restore", backups, "--stream=orders")
    node.stop()
    node.arguments[node.arguments.index("--tier-grace=1h")] = "--tier-grace=1s"
    api = node.restart().api
    wait_until(lambda: not in_tier(tier, others), "the end of the grace period")
    assert read(api, "orders") == records
    clients.kinesis(api).delete_stream(StreamName="orders")
    wait_until(lambda: not tiered.objects(tier), "the deletion")


def objects_that_the_source_has_deleted_since_are_a_gap(start, start_node, tier, backups):
    source = start("--stream=orders:1").api
    run = Commands(source)
    parts = [put_object(source, "orders") for _ in range(5)]
    local = _with_local_records(source, {})
    deadline = _back_up(source, backups)["tier"]["kept_until"]
    run.output("backup", "verify", backups, "--tier", tier)
    run.output("stream", "trim", "orders", "--before-sequence-number", min(parts[3].values()), "--yes")
    wait_until(lambda: len(tiered.objects(tier)) == 2, "the deletion")
    assert b"not checked" in run.run("backup", "verify", backups).stderr
    assert "gaps" in run.error("backup", "verify", backups, "--tier", tier)

    for api, cause, left in [
        (start().api, "lacks the records", parts[3] | parts[4]),
        (start_node().api, "has none", {}),
    ]:
        error = Commands(api).error("backup", "restore", backups)
        assert cause in error and f"only until {deadline}" in error
        assert not clients.kinesis(api).list_streams()["StreamNames"]
        done = Commands(api).run("backup", "restore", backups, "--allow-gaps", "--output=json")
        [gap] = json.loads(done.stdout)["missing"]
        assert done.returncode == 1 and max(parts[2].values()) < gap["until"] < min((left | local).values())
        assert read(api, "orders") == left | local


def a_salvage_can_refer_to_the_tier_without_reading_it(start, tier, backups):
    node = start("--stream=orders:2")
    run = Commands(node.api)
    records = put_object(node.api, "orders")
    _back_up(node.api, backups)
    records = _with_local_records(node.api, records | put_object(node.api, "orders"))
    node.kill()
    away = tier.rename(tier.with_name("away"))
    assert run.json("backup", "salvage", backups, "--data-dir", node.data_dir, "--refer-to-tier")["records"] == 20
    away.rename(tier)
    api = start().api
    Commands(api).output("backup", "restore", backups)
    assert read(api, "orders") == records


def encrypted_records_are_readable_under_a_new_uid(start, backups):
    api = start("--stream=orders:1", grace="1h").api
    client = clients.kinesis(api)
    client.start_stream_encryption(StreamName="orders", EncryptionType="KMS", KeyId="alias/aws/kinesis")
    client.get_waiter("stream_exists").wait(StreamName="orders", WaiterConfig={"Delay": 0.05, "MaxAttempts": 2000})
    records = put_object(api, "orders")
    _back_up(api, backups)
    client.delete_stream(StreamName="orders")
    Commands(api).output("backup", "restore", backups, "--stream=orders")
    records |= put(api, "orders")
    wait_for_release(api, "orders")
    assert read(api, "orders") == records
