"""`anabranch export` and `import`, and the stored formats."""

import gzip
import json
from datetime import UTC, datetime
from pathlib import Path

import duckdb
import programs
import pytest
from mirroring import STREAM, Mirror, Stream, shard_id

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
        (file, gzip.compress(gzip.decompress(records).splitlines()[0]), "it has 1 records"),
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


def a_corrupt_state_does_not_cut_exported_records_off(source, target, mirror):
    folder, export, load = _commands(mirror)
    source.create(1).write()
    mirror.output(*export)
    state = folder / "export.state"
    state.write_bytes(state.read_bytes().replace(b'"source":"4', b'"source":"5'))
    assert "can still be imported" in mirror.error(*export, "--until", "1h")
    mirror.output(*load)
    assert target.read() == source.written


def version_1_of_the_export_is_imported(target, tmp_path):
    programs.run("tar", "-xf", FIXTURE, "-C", tmp_path)
    mirror = Mirror(None, target.api, tmp_path)
    mirror.output(*_commands(mirror)[2])
    assert target.read() == Stream(target.api, "expected").create().write(rounds=2, keys=5).written
    assert len(target.shards()) == 3
