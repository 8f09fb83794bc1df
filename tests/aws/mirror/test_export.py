"""`anabranch export` and `import`, and the stored formats."""

import gzip
import json
import re
from datetime import UTC, datetime, timedelta, timezone
from pathlib import Path

import duckdb
import programs
import pytest
from mirroring import STREAM, Mirror, Stream, ending, shard_id

FIXTURE = Path(__file__).parents[1] / "fixtures" / "export-1.tar.xz"


def _commands(mirror):
    folder = mirror.state.with_name("export")
    export = "export", STREAM, folder, "--source", mirror.source
    return folder, export, ("import", folder, "--target", mirror.target, "--state", mirror.state)


def an_export_and_its_import_both_continue_with_newer_records(source, target, mirror):
    folder, export, load = _commands(mirror)
    source.create()
    for reshard in (lambda: source.split(0), lambda: source.merge(3, 1), lambda: None):
        source.write()
        reshard()
        assert mirror.output(*export).startswith(b"copied 60 records")
        # As after a kill in the middle of a write.
        with (folder / f"{shard_id(2)}.jsonl.gz").open("ab") as file:
            file.write(b"\x1f\x8b torn")
        assert mirror.output(*load).startswith(b"copied 60 records")
    assert (target.read(), target.ranges()) == (source.written, source.ranges())


def jq_and_duckdb_read_an_export(source, mirror):
    folder, export, _ = _commands(mirror)
    source.create().write(rounds=3, keys=500, aggregates=False)
    source.call("put_record", PartitionKey='"é\\\n', Data=b"odd key")
    mirror.output(*export)
    expected = sorted([key, data.decode()] for key, parts in source.read().items() for data in parts)
    lines = programs.run("gzip", "-dc", *folder.glob("*.gz")).stdout
    printed = programs.run(programs.jq(), "-c", "[.partition_key, (.data_base64 | @base64d)]", input=lines).stdout
    assert sorted(map(json.loads, printed.splitlines())) == expected
    database = duckdb.connect(config={"autoinstall_known_extensions": False})
    rows = database.sql(f"SELECT partition_key, decode(from_base64(data_base64)) FROM '{folder}/*.jsonl.gz'").fetchall()
    assert sorted(map(list, rows)) == expected


@pytest.mark.parametrize("limited", ["export", "import"])
def a_time_range_selects_the_records(source, target, mirror, limited):
    _, export, load = _commands(mirror)
    source.create().write().split(0)
    source.written.clear()
    start = datetime.now(UTC).isoformat()
    source.write().split(1)
    expected, end = source.written, datetime.now(UTC).isoformat()
    Stream(source.api).write().split(2)
    for command in (export, load):
        mirror.output(*command, *(["--from", start, "--until", end] if command[0] == limited else []))
    assert target.read() == expected


def exports_of_several_ranges_are_imported_only_oldest_first(source, target, mirror, tmp_path):
    def load(folder, stream):
        return (
            "import",
            tmp_path / folder,
            f"--target={target.api}",
            f"--target-stream={stream}",
            "--state",
            tmp_path / stream,
        )

    source.create().write()
    middle = datetime.now(UTC).isoformat()
    source.write().split(0)
    for folder, options in {"old": ["--until", middle], "new": ["--from", middle], "all": []}.items():
        mirror.output("export", STREAM, tmp_path / folder, "--source", source.api, *options)
    mirror.output(*load("new", "reversed"))
    for folder in ("old", "all"):
        assert "would skip records" in mirror.error(*load(folder, "reversed"))
    for folder in ("old", "new", "all"):
        mirror.output(*load(folder, STREAM))
    assert target.read() == source.written


def an_unfinished_or_corrupt_export_is_not_imported(source, target, mirror):
    folder, export, load = _commands(mirror)
    source.create(1).write(rounds=3, keys=500)
    assert "is not empty" in mirror.error("export", STREAM, folder.parent, "--source", source.api)
    assert "cannot write" in mirror.with_full_disk(*export)
    assert "did not finish" in mirror.error(*load)
    mirror.output(*export)
    file, manifest = folder / f"{shard_id(0)}.jsonl.gz", folder / "stream.json"
    records, listing = file.read_bytes(), manifest.read_bytes()
    for path, content, cause in [
        (file, records[:-8] + bytes(8), "checksum"),
        (file, records[:-100], file.name),
        (file, gzip.compress(gzip.decompress(records).splitlines()[0]), "its record count is 1,"),
        (manifest, listing.replace(b'"version": 1', b'"version": 2'), "newer Anabranch"),
        (manifest, listing.replace(b"shardId-", b"../"), "not a shard id"),
    ]:
        path.write_bytes(content)
        assert cause in mirror.error(*load)
    assert target.client.list_streams()["StreamNames"] == []
    file.write_bytes(gzip.compress(b"\xef\xbb\xbf" + gzip.decompress(records) + b" \r\n"))
    listing = listing.replace(b'"bytes": %d' % len(records), b'"bytes": %d' % file.stat().st_size)
    manifest.write_bytes(b"\xef\xbb\xbf" + listing.replace(b"\n", b"\r\n"))
    mirror.output(*load)
    assert target.read() == source.written


def _export_three_days(source, mirror, tmp_path):
    start = "start"
    source.create()
    for number, day in enumerate(["mon", "tue", "wed"]):
        source.write(1).split(number)
        end = datetime.now(UTC).isoformat()
        mirror.output("export", STREAM, tmp_path / day, "--source", source.api, "--from", start, "--until", end)
        start = end
    return lambda day, *more: ("import", tmp_path / day, "--target", mirror.target, "--state", mirror.state, *more)


@pytest.mark.parametrize("has_periods", [True, False], ids=["current", "manifests-of-0.2.0"])
def a_missing_export_is_named_before_anything_is_written(source, target, mirror, tmp_path, has_periods):
    load = _export_three_days(source, mirror, tmp_path)
    for manifest in [] if has_periods else tmp_path.glob("*/stream.json"):
        manifest.write_text(re.sub(r',\s+"(from|until)_ms": \d+', "", manifest.read_text()))
    verify = "mirror", "verify", tmp_path / "wed", tmp_path / "mon"
    assert "no export of orders covers" in mirror.error(*verify)
    assert mirror.output(*verify, tmp_path / "tue") == b"verified 60 records in 3 exports\n"
    mirror.output(*load("mon"))
    period = re.search(r"--from \S+ --until \S+Z", mirror.error(*load("wed")))[0]
    mirror.output("export", STREAM, tmp_path / "again", "--source", source.api, *period.split())
    for day in ("again", "wed", "wed"):
        assert "WARN" not in ending(mirror.start(*load(day)), 0)
    assert target.read() == source.written


def an_unfinished_import_is_a_gap_until_that_is_allowed(source, target, mirror, kinesis_proxy, tmp_path):
    load = _export_three_days(source, mirror, tmp_path)
    proxy = kinesis_proxy(target.api)
    proxy.hooks["PutRecords"], mirror.target = lambda *_: {"__type": "AccessDeniedException"}, proxy.api
    mirror.error(*load("mon"))
    mirror.target = target.api
    assert "--allow-gaps" in mirror.error(*load("tue"))
    assert "skipping a period" in ending(mirror.start(*load("tue", "--allow-gaps")), 0)
    assert mirror.output(*load("wed")) == b"copied 20 records, 40 in all\n"


def the_records_around_a_flipped_bit_are_imported_and_the_lost_ones_counted(source, target, mirror):
    folder, export, load = _commands(mirror)
    source.create().write(rounds=12, keys=500, aggregates=False)
    mirror.output(*export)
    (folder / f"{shard_id(1)}.jsonl.gz").unlink()
    file = folder / f"{shard_id(0)}.jsonl.gz"
    content = bytearray(file.read_bytes())
    content[len(content) // 2] ^= 4
    file.write_bytes(content)
    logs = [mirror.error("mirror", "verify", folder), mirror.error(*load)]
    assert target.client.list_streams()["StreamNames"] == []
    logs += [ending(mirror.start(*load, "--allow-gaps"), 0) for _ in range(2)]
    originals, copies = ([record["Data"] for record in stream.records(shard_id(0))] for stream in (source, target))
    lost = len(originals) - len(copies)
    first = next(at for at, copy in enumerate(copies) if copy != originals[at])
    assert lost < 700 and copies == originals[:first] + originals[first + lost :]
    assert all(f"{6000 - len(copies)} of 6000 records" in log for log in logs)


@pytest.mark.parametrize("percent", [1, 50, 99])
def the_advice_for_a_corrupt_export_gets_every_record_into_the_target(source, target, mirror, tmp_path, percent):
    folder, export, load = _commands(mirror)
    source.create().write(rounds=10, keys=500, aggregates=False).split(0)
    source.write()
    mirror.output(*export)
    file = folder / f"{shard_id(0)}.jsonl.gz"
    content = bytearray(file.read_bytes())
    content[len(content) * percent // 100] ^= 4
    file.write_bytes(content)
    log = mirror.error("mirror", "verify", folder)

    def export_again(name, options):
        mirror.output("export", STREAM, tmp_path / name, "--source", source.api, *options.split())
        return tmp_path / name

    def imported(path, name):
        options = "--target-stream", name, "--state", tmp_path / f"{name}.mirror", "--allow-gaps"
        mirror.output("import", path, "--target", target.api, *options)
        return {record["Data"] for record in Stream(target.api, name).records(shard_id(0))}

    gap = export_again("gap", re.search(r'gaps=\["(.*?)"', log)[1])
    assert len(imported(gap, "gap") | imported(folder, "intact")) == len(source.records(shard_id(0)))
    export_options, *import_options = re.findall(r"`(--.*?)`", log)
    assert bool(import_options) == (percent > 1)
    rest = export_again("rest", export_options)
    for options in import_options:
        mirror.output(*load, *options.split())
    mirror.output("import", rest, *load[2:])
    assert target.read() == source.written


def repeating_the_last_import_restores_a_lost_state(source, target, mirror, tmp_path):
    load = _export_three_days(source, mirror, tmp_path)
    for day in ("mon", "tue"):
        mirror.output(*load(day))
    mirror.state.unlink()
    advice = re.search(r"repeat the last import with (.*?)\.", mirror.error(*load("wed", "--take-over")))[1]
    assert "may be missing" not in ending(mirror.start(*load("tue", *advice.split())), 0)
    assert "WARN" not in ending(mirror.start(*load("wed")), 0)
    assert target.read() == source.written


def a_take_over_by_a_later_export_warns_of_a_missing_one(source, mirror, tmp_path):
    load = _export_three_days(source, mirror, tmp_path)
    mirror.output(*load("mon"))
    mirror.state.unlink()
    assert "may be missing" in ending(mirror.start(*load("wed", "--take-over", "--allow-foreign-records")), 0)


def arrival_times_may_have_an_offset(source, target, mirror):
    folder, export, load = _commands(mirror)
    source.create(1).write().split(0)
    source.written.clear()
    start = datetime.now(UTC).isoformat()
    source.write()
    mirror.output(*export)
    manifest = json.loads((folder / "stream.json").read_text())
    for shard, listed in manifest["shards"].items():
        file = folder / f"{shard}.jsonl.gz"
        lines = list(map(json.loads, gzip.decompress(file.read_bytes()).splitlines()))
        for line in lines:
            line["arrival"] = str(datetime.fromisoformat(line["arrival"]).astimezone(timezone(timedelta(hours=2))))
        listed["bytes"] = file.write_bytes(gzip.compress("\n".join(map(json.dumps, lines)).encode()))
    (folder / "stream.json").write_text(json.dumps(manifest))
    mirror.output(*load, "--from", start)
    assert target.read() == source.written


def a_corrupt_state_does_not_cut_exported_records_off(source, target, mirror):
    folder, export, load = _commands(mirror)
    source.create(1).write()
    mirror.output(*export)
    state = folder / "export.state"
    state.write_bytes(state.read_bytes().replace(b'"source":"4', b'"source":"5'))
    assert "can still be imported" in mirror.error(*export, "--until", "1h")
    mirror.output(*load)
    assert target.read() == source.written


def the_periods_of_a_stored_export_are_read(target, tmp_path):
    programs.run("tar", "-xf", FIXTURE.with_name("export-1-periods.tar.xz"), "-C", tmp_path)
    mirror = Mirror(None, target.api, tmp_path)
    folder, _, load = _commands(mirror)
    log = mirror.error("mirror", "verify", folder)
    assert "may lack records" in log and "does not state its period" not in log
    assert mirror.output(*load) == b"copied 4 records, 4 in all\n"


def version_1_of_the_export_is_imported(target, tmp_path):
    programs.run("tar", "-xf", FIXTURE, "-C", tmp_path)
    mirror = Mirror(None, target.api, tmp_path)
    mirror.output(*_commands(mirror)[2])
    assert target.read() == Stream(target.api, "expected").create().write(rounds=2, keys=5).written
    assert len(target.shards()) == 3
