"""A lost site returns, and backs up to the location from which its successor was restored."""

import re

import clients
import pytest
from data_commands import Commands
from restorable import DRILL
from tiered import put, read


@pytest.fixture
def location(tmp_path):
    return tmp_path / "backups"


@pytest.fixture
def sites(start_node, location):
    old = start_node("--stream=orders:1").api
    put(old, "orders")
    Commands(old).output("backup", "create", location)
    new = start_node().api
    Commands(new).output("backup", "restore", location)
    put(new, "orders")
    return old, new


def both_sites_back_up_and_a_restore_needs_a_choice_until_one_takes_over(start_node, sites, location):
    newest = {}
    for api in sites * 2:
        newest[api] = Commands(api).json("backup", "create", location, "--keep=1")
    old, new = sites
    assert Commands(old).json("backup", "ls", location)["backups"] == [
        {key: value for key, value in backup.items() if not key.startswith(("uploaded", "deleted"))}
        for backup in newest.values()
    ]

    target = start_node().api
    before = sorted(location.rglob("*"))
    for flags in ([], ["--stream=orders"]):
        error = Commands(target).error("backup", "restore", location, *flags)
        choices = re.findall(r"--id (\S+) is the newest of cluster ([0-9a-f-]+)", error)
        assert sorted(choices) == [(backup["id"], backup["cluster"]) for backup in newest.values()]
    assert sorted(location.rglob("*")) == before
    assert clients.kinesis(target).list_streams()["StreamNames"] == []
    Commands(target).output("backup", "restore", location, "--id", newest[new]["id"], DRILL)
    assert read(target, "orders") == read(new, "orders")

    assert b"also backs up" in Commands(old).run("backup", "create", location).stderr
    last = Commands(new).json("backup", "create", location, "--take-over")["id"]
    assert "has taken" in Commands(old).error("backup", "create", location)
    assert Commands(start_node().api).json("backup", "restore", location)["id"] == last


@pytest.mark.slow
def two_series_continue_past_each_other_and_keep_few_backups(sites, location):
    with Commands(sites[0]) as old, Commands(sites[1]) as new:
        both = [site.start("backup", "create", location, "--every=5s") for site in (old, new)]
        for series in both * 6:
            assert any(line.startswith(b"created backup") for line in series.stdout), series.stderr.read()
        # Each has its first and its newest, and one may not have deleted its previous one yet.
        assert len(new.json("backup", "ls", location)["backups"]) <= 1 + 2 * 2 + 1

        both[1].terminate()
        assert both[1].wait() == 0
        new.output("backup", "create", location, "--take-over")
        assert both[0].wait(60) == 1 and b"has taken" in both[0].stderr.read()
    new.output("backup", "verify", location)
