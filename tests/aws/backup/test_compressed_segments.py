"""A backup takes about the space of its stream, and continues one whose segments are not compressed."""

import json
import random
import tarfile
from pathlib import Path

from data_commands import Commands

VERSION_AT = len(b"ANBK")


def _events(numbers):
    words = random.Random(1)
    cities = ["Lisbon", "Oslo", "Quito", "Hanoi", "Accra"]
    events = ({"order": number, "stops": words.choices(cities, k=20)} for number in numbers)
    return [json.dumps(event).encode() for event in events]


def _read(run, stream):
    return sorted(run.output("tail", stream, "--from=start", "--exit-at-end").splitlines())


def _segments(location, version):
    objects = (path for path in location.glob("objects/*/*") if path.read_bytes()[VERSION_AT] == version)
    return sorted(objects, key=lambda path: path.stat().st_size)


def a_backup_of_json_is_compressed_and_its_damage_is_found_and_repaired(start_node, tmp_path):
    run, location, events = Commands(start_node("--no-limits").api), tmp_path / "backups", _events(range(5_000))
    run.output("stream", "create", "orders", "--shards", 4)
    run.output("put", "orders", stdin=b"\n".join(events))
    run.output("backup", "create", location)
    assert sum(path.stat().st_size for path in location.glob("objects/*/*")) < sum(map(len, events)) / 3

    segment = _segments(location, 4)[-1]
    intact = segment.read_bytes()
    for at, flipped in [(VERSION_AT, 5), (len(intact) // 2, 1)]:
        segment.write_bytes(intact[:at] + bytes([intact[at] ^ flipped]) + intact[at + 1 :])
        verified = run.run("backup", "verify", location)
        assert verified.returncode == 1
        assert segment.name.encode() in verified.stdout + verified.stderr

    run.output("backup", "create", location)
    assert run.json("backup", "create", location)["uploaded_records"] == 0
    run.output("backup", "restore", location, "--stream", "orders", "--as", "copy")
    assert _read(run, "copy") == sorted(events)


def a_chain_of_an_uncompressed_and_a_compressed_backup_is_restored(start_node, tmp_path):
    """Release 0.7.0 has backed up the fixture's first hundred events, and level 30 the next."""
    with tarfile.open(Path(__file__).parents[1] / "fixtures/backup-4.tar.xz") as fixture:
        fixture.extractall(tmp_path)
    run, location = Commands(start_node().api), tmp_path / "backups"
    assert len(_segments(location, 4)) == 1
    run.output("backup", "verify", location)
    run.output("backup", "restore", location)
    assert [
        json.loads(line)["order"] for line in run.output("tail", "orders", "--from=start", "--exit-at-end").splitlines()
    ] == list(range(200))
