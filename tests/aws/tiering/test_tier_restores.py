"""Restores and verifications of backups whose objects another cluster deletes, or the store loses."""

import json
import shlex
from pathlib import Path
from typing import Any

import pytest
import tiered
from cluster import wait_until
from data_commands import Commands
from tiered import LOCAL, in_tier, put, put_object, read


class Site:
    """A source cluster, its tier and its backups."""

    def __init__(self, start_node: Any, folder: Path, grace: str, shards: int = 1) -> None:
        self.start_node = start_node
        self.tier = folder / "tier"
        self.backups = folder / "backups"
        self.api = self.start(f"--tier-grace={grace}", LOCAL, f"--stream=orders:{shards}")
        self.run = Commands(self.api)

    def start(self, *flags: str) -> Any:
        return self.start_node("--no-limits", f"--tier={self.tier}", *flags).api

    def back_up(self) -> Any:
        return self.run.json("backup", "create", self.backups, "--refer-to-tier")

    def trim(self, number: str) -> None:
        self.run.output("stream", "trim", "orders", "--before-sequence-number", number, "--yes", "--no-wait")

    def verified_gaps(self) -> Any:
        [gaps] = _missing(self.api, "verify", self.backups, "--tier", self.tier).values()
        return gaps


def _missing(api: str, *command: object) -> Any:
    done = Commands(api).run("backup", *command, "--output=json")
    assert done.returncode == 1 and done.stdout, done.stderr
    return json.loads(done.stdout)["missing"]


def _within(gaps: Any, records: tiered.Records) -> list[tiered.Records]:
    return [{data: at for data, at in records.items() if gap["from"] <= at < gap["until"]} for gap in gaps]


def a_stream_that_is_restored_into_another_cluster_outlives_its_objects(start_node: Any, tmp_path: Path) -> None:
    site = Site(start_node, tmp_path, "1h", shards=2)
    records = put_object(site.api, "orders", count=9, size=500_000, ExplicitHashKey="0")
    del records[next(iter(records))]
    site.trim(min(records.values()))
    records |= put_object(site.api, "orders")
    site.run.output("stream", "retention", "orders", "--local=1h")
    records |= put(site.api, "orders")
    site.back_up()
    objects = tiered.objects(site.tier)

    api = site.start()
    restored = Commands(api).json("backup", "restore", site.backups, "--stream=orders")
    assert restored["copied_from_tier"] and "borrowed_until" not in restored
    for path in objects:
        path.unlink()
    assert read(api, "orders") == records
    assert not tiered.storage(api, "orders")["tier"]["has_borrowed_objects"]


def a_restore_of_the_whole_cluster_states_until_when_it_borrows(start_node: Any, tmp_path: Path) -> None:
    site = Site(start_node, tmp_path, "1h")
    put_object(site.api, "orders")
    time = site.back_up()["tier"]["kept_until"]
    assert f"borrowed until {time}" in Commands(site.start()).output("backup", "restore", site.backups).decode()


@pytest.mark.parametrize("choice", [[], ["--stream=orders"]], ids=["borrowed", "copied"])
def every_missing_range_is_reported(start_node: Any, tmp_path: Path, choice: list[str]) -> None:
    site = Site(start_node, tmp_path, "1h")
    parts = [put_object(site.api, "orders") for _ in range(7)]
    records = {data: number for part in parts for data, number in part.items()}
    site.back_up()
    objects = tiered.objects(site.tier)
    for number in (0, 3, 4, 6):
        objects[number].unlink()
    gaps = site.verified_gaps()
    assert _within(gaps, records) == [parts[0], parts[3] | parts[4], parts[6]]

    api = site.start()
    error = Commands(api).error("backup", "restore", site.backups, *choice)
    assert all(gap["until"] in error for gap in gaps) and "starts at its oldest intact object" in error
    assert _missing(api, "restore", site.backups, "--allow-gaps", *choice) == gaps
    if choice:
        assert read(api, "orders") == parts[1] | parts[2] | parts[5]


@pytest.mark.parametrize("is_repaired", [True, False])
def a_copy_stops_at_a_corrupt_page_and_can_be_continued(start_node: Any, tmp_path: Path, is_repaired: bool) -> None:
    site = Site(start_node, tmp_path, "1h")
    first, second, third = (put_object(site.api, "orders") for _ in range(3))
    site.back_up()
    path = tiered.objects(site.tier)[1]
    intact = path.read_bytes()
    path.write_bytes(intact[:-1] + bytes([intact[-1] ^ 1]))

    api = site.start()
    restore = "restore", site.backups, "--stream=orders"
    assert "lacks the records" in Commands(api).error("backup", *restore)
    if is_repaired:
        path.write_bytes(intact)
        Commands(api).output("backup", *restore)
    else:
        assert _within(_missing(api, *restore, "--allow-gaps"), first | second | third) == [second]
    assert read(api, "orders") == first | (second if is_repaired else {}) | third


def records_that_a_later_trim_has_erased_from_an_object_are_a_gap(start_node: Any, tmp_path: Path) -> None:
    site = Site(start_node, tmp_path, "1s")
    records = put_object(site.api, "orders")
    site.back_up()
    erased = dict(list(records.items())[:5])
    kept = dict(list(records.items())[5:])
    site.trim(min(kept.values()))
    wait_until(lambda: not in_tier(site.tier, erased), "the erasure")
    gaps = site.verified_gaps()
    assert _within(gaps, records) == [erased]
    api = site.start()
    assert _missing(api, "restore", site.backups, "--stream=orders", "--allow-gaps") == gaps
    assert read(api, "orders") == kept


def only_objects_with_records_that_the_backup_lacks_get_a_warning(start_node: Any, tmp_path: Path) -> None:
    site = Site(start_node, tmp_path, "1h")
    records = put_object(site.api, "orders")
    site.run.output("stream", "retention", "orders", "--local=1h")
    records |= put(site.api, "orders")
    site.back_up()
    site.run.output("stream", "retention", "orders", "--local=1s")
    tiered.wait_for_release(site.api, "orders")

    def restore() -> bytes:
        api = site.start()
        done = Commands(api).run("backup", "restore", site.backups)
        assert read(api, "orders") == records
        return done.stderr

    assert b"WARNING" not in restore()
    put_object(site.api, "orders")
    assert b"to 000000000002" in restore()


def only_a_real_switch_prints_the_take_over_that_keeps_the_old_cluster_out(start_node: Any, tmp_path: Path) -> None:
    site = Site(start_node, tmp_path, "1h")
    site.backups = tmp_path / "a team's $backups"
    put_object(site.api, "orders")
    site.back_up()
    for flag in ("--generation=127", "--stream=orders"):
        assert b"anabranch backup" not in Commands(site.start()).output("backup", "restore", site.backups, flag)

    # The variable of these commands still names the old cluster.
    api = site.start()
    lines = site.run.output("backup", "restore", site.backups, "--endpoint", api).decode().splitlines()
    take_over, adopt = (shlex.split(line)[1:] for line in lines if line.lstrip().startswith("anabranch "))
    assert adopt == ["backup", "adopt-tier", "--endpoint", api]
    assert "tier" in site.run.json(*take_over)
    assert "another cluster" in site.run.error("backup", "create", site.backups)
