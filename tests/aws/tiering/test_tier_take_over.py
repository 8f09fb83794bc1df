"""The time between a restore that borrows objects and their adoption."""

import json

import clients
import pytest
import tiered
from cluster import wait_until
from data_commands import Commands
from tiered import LOCAL, in_tier, put_object, read

STREAMS = ["--stream=orders:1", "--stream=other:1"]


@pytest.fixture
def tier(tmp_path):
    return tmp_path / "tier"


@pytest.fixture
def backups(tmp_path):
    return tmp_path / "backups"


@pytest.fixture
def start(start_node, tier):
    return lambda *more: start_node("--no-limits", f"--tier={tier}", "--tier-grace=1s", LOCAL, *more)


@pytest.fixture
def restore(start, backups):
    def restore(source, *options):
        Commands(source.api).output("backup", "create", backups, "--refer-to-tier")
        node = start()
        Commands(node.api).output("backup", "restore", backups, *options)
        return node

    return restore


def _notes(node, *arguments):
    done = Commands(node.api).run("backup", *arguments)
    assert done.returncode == 0, done.stderr
    return done.stderr.decode()


def _take_over(node, location):
    return _notes(node, "create", location, "--refer-to-tier", "--take-over")


def _fill(node):
    return put_object(node.api, "orders"), put_object(node.api, "other")


def _discard(node, orders):
    """Leaves one record."""
    Commands(node.api).output("stream", "trim", "orders", "--before-sequence-number", max(orders.values()), "--yes")
    clients.kinesis(node.api).delete_stream(StreamName="other")


def _wait_until_replaced(node):
    wait_until(lambda: b"adopted or reserved" in Commands(node.api).run("health").stdout, "the warning")


def a_take_over_stops_the_deletions_of_a_running_owner_until_its_successor_adopts(start, restore, tier, backups):
    owner = start(*STREAMS)
    orders, others = _fill(owner)
    successor = restore(owner)
    assert "reserved the objects of cluster" in _take_over(successor, backups)
    _wait_until_replaced(owner)

    _discard(owner, orders)
    control = start(*STREAMS)
    later_orders, later_others = _fill(control)
    _discard(control, later_orders)
    wait_until(lambda: len(in_tier(tier, later_orders | later_others)) == 1, "the same deletions by a later cluster")
    assert (read(successor.api, "orders"), read(successor.api, "other")) == (orders, others)
    assert tiered.storage(successor.api, "orders")["tier"]["has_borrowed_objects"]
    Commands(successor.api).output("health")

    owner.kill()
    assert "no adopted record is missing" in _notes(successor, "adopt-tier")
    assert "reserved" not in _take_over(successor, backups)
    _discard(successor, orders)
    wait_until(lambda: len(in_tier(tier, orders | others)) == 1, "the successor's deletions")


def a_take_over_ends_the_adoption_of_the_cluster_that_it_replaces(start, restore, tier, backups):
    first = start(*STREAMS)
    _fill(first)
    second = restore(first)
    first.kill()
    _take_over(second, backups)
    _notes(second, "adopt-tier")

    _take_over(restore(second), backups)
    _wait_until_replaced(second)
    assert tiered.storage(second.api, "orders")["tier"]["has_borrowed_objects"]
    [note] = tier.glob("*/heir")
    reservation = note.read_text()
    assert "WARNING: no objects of the tier were reserved" in _take_over(second, backups)
    assert note.read_text() == reservation


@pytest.mark.parametrize("is_drill", [True, False], ids=["drill", "other-location"])
def a_copy_that_does_not_replace_its_source_reserves_nothing(start, restore, tier, backups, tmp_path, is_drill):
    owner = start(*STREAMS)
    _fill(owner)
    copy = restore(owner, "--generation=127") if is_drill else restore(owner)
    notes = _take_over(copy, backups if is_drill else tmp_path / "elsewhere")
    assert ("WARNING: no objects of the tier were reserved" in notes) != is_drill
    assert not list(tier.glob("*/heir"))


def a_take_over_reserves_although_the_owner_has_deleted_the_restored_backup(start, restore, backups):
    owner = start(*STREAMS)
    _fill(owner)
    successor = restore(owner)
    assert Commands(owner.api).json("backup", "create", backups, "--refer-to-tier", "--keep=1")["deleted"]
    _take_over(successor, backups)
    _wait_until_replaced(owner)


def an_adoption_gives_no_all_clear_if_a_known_trim_can_hide_a_later_one(start, restore, tier):
    owner = start(*STREAMS)
    orders = put_object(owner.api, "orders")
    fifth = sorted(orders.values())[4]
    Commands(owner.api).output("stream", "trim", "orders", "--before-sequence-number", fifth, "--yes")
    successor = restore(owner)
    _discard(owner, orders)
    wait_until(lambda: len(in_tier(tier, orders)) == 1, "the second erasure")
    owner.kill()

    done = Commands(successor.api).run("backup", "adopt-tier", "--output=json")
    assert json.loads(done.stdout)["uncertain_streams"] == ["orders"]
    assert b"orders was trimmed" in done.stderr and b"no adopted record is missing" not in done.stderr


def a_late_adoption_names_the_records_that_the_owner_has_deleted_or_erased(start, restore, tier):
    owner = start(*STREAMS, "--stream=kept:1")
    orders, others = _fill(owner)
    put_object(owner.api, "kept")
    successor = restore(owner)
    _discard(owner, orders)
    wait_until(lambda: len(in_tier(tier, orders | others)) == 1, "the owner's deletions")
    owner.kill()

    notes = _notes(successor, "adopt-tier")
    assert "WARNING: the tier lacks records" in notes
    assert {line.split(":")[0] for line in notes.splitlines() if line.startswith("gap in")} == {
        "gap in orders",
        "gap in other",
    }

    run = Commands(successor.api)
    run.output("tier", "give-up", "other", "--through", max(others.values()))
    assert [gap["stream"] for gap in run.json("backup", "adopt-tier")["missing"]] == ["orders"]
