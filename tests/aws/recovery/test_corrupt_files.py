"""Each kind of file in a data directory is corrupted in turn. No start deletes the only copy of a record."""

import json
import random
import re
import shutil
import struct
import subprocess

import clients
import pytest
import reading
from botocore.exceptions import ClientError
from cluster import wait_until
from data_commands import Commands
from node import Node, binary, clean_environment

STREAM = "orders"
RECORDS = [random.Random(number).randbytes(200_000) for number in range(90)]


class Server(Node):
    """A single node that flushes, and purges its log, after every 5 MiB."""

    def command(self):
        config = self.data_dir.with_suffix(".toml")
        config.write_text(f"""
data_dir = "{self.data_dir}"
listen = "127.0.0.1:0"
tls_listen = "127.0.0.1:0"
limits = "off"
groups = 1
credentials = [{{ access_key = "{clients.ACCESS_KEY}", secret_key = "{clients.SECRET_KEY}" }}]
log.segment_bytes = {48 << 20}
memory = {{ memtable_bytes = {8 << 20} }}
""")
        return [binary(), "server", "--config", str(config), "--bootstrap"]


@pytest.fixture(scope="module")
def original(tmp_path_factory):
    """The directory of a killed node. Most records are only in SST files, and the last ones are only in the log."""
    node = Server(tmp_path_factory.mktemp("original"))
    kinesis = clients.kinesis(node.start().api)
    try:
        kinesis.create_stream(StreamName=STREAM, ShardCount=1)
        wait_until(lambda: len(list(node.data_dir.glob("groups/00000/*.sst"))) > 1, "a flush of the catalog")
        for data in RECORDS:
            kinesis.put_record(StreamName=STREAM, PartitionKey="key", Data=data)
        wait_until(lambda: _has_flushed_three_times(node.data_dir / "groups/00001"), "the last flush")
        # A corrupt last batch of the log cannot be told from a torn write, so it must hold no record.
        kinesis.add_tags_to_stream(StreamName=STREAM, Tags={"last": "batch"})
    finally:
        node.kill()
    sparse = _copy(node.data_dir, tmp_path_factory.mktemp("sparse") / "node")
    shutil.rmtree(node.data_dir)
    return sparse


def _has_flushed_three_times(store):
    """A kill during a flush would leave an SST file that the MANIFEST lacks, and whose records the log replays."""
    tables = [path for path in store.glob("*.sst") if path.stat().st_size > 1 << 20]
    return len(tables) >= 3 and not any(store.glob("rewrite-*"))


def _copy(source, target):
    """Skips the zeros of the log's segments, which are most of a directory."""
    subprocess.run(["cp", "--recursive", "--sparse=always", source, target], check=True)
    return target


def _middle(content):
    """A segment of the log ends with unused zeros."""
    return len(content.rstrip(b"\0")) // 2


def _flipped(content, at=None):
    flipped = bytearray(content or b"\0")
    flipped[_middle(content) if at is None else at] ^= 0x40
    return flipped


def _flip(path):
    path.write_bytes(_flipped(path.read_bytes()))


def _truncate(path):
    content = path.read_bytes()
    path.write_bytes(content[: _middle(content)])


def _remove(path):
    path.unlink()


def _flip_a_length(manifest):
    """RocksDB takes a record that is longer than the rest of the MANIFEST for its end."""
    content = manifest.read_bytes()
    starts = [0]
    while starts[-1] < len(content):
        starts.append(starts[-1] + 7 + struct.unpack_from("<H", content, starts[-1] + 4)[0])
    manifest.write_bytes(_flipped(content, starts[len(starts) // 2] + 5))


def _one_of_each_kind(directory):
    """The newest file of each name pattern in each folder. Large SST files hold records, and small ones metadata."""
    files = sorted(path for path in directory.rglob("*") if path.is_file())
    kinds = {(path.parent, re.sub(r"\d+", "", path.name), path.stat().st_size > 1 << 20): path for path in files}
    return [path.relative_to(directory) for path in kinds.values()]


def _served(node):
    shards = reading.stream_to_tip(clients.kinesis(node.api), STREAM)
    return [record["Data"] for records in shards.values() for record in records]


def _serves_all(directory):
    node = Server(directory)
    try:
        node.start()
    except AssertionError as error:
        assert re.search("ended with [12] ", str(error)), "a start fails with an error, not with a crash"
        return False
    try:
        return _served(node) == RECORDS
    except ClientError:
        return False
    finally:
        node.process.terminate()
        node.wait()


def _salvaged(start_node, directory):
    """The report of a salvage, and the records that its restore yields."""
    location = directory.with_name("backups")
    command = [binary(), "backup", "salvage", location, "--output", "json", "--data-dir", directory]
    done = subprocess.run(command, capture_output=True, env=clean_environment(), check=False)
    assert done.stdout, done.stderr
    node = start_node("--no-limits")
    restored = Commands(node.api).run("backup", "restore", location, "--allow-gaps")
    assert b"restored backup" in restored.stdout, restored.stderr
    return json.loads(done.stdout), _served(node)


@pytest.mark.parametrize("corrupt", [_flip, _truncate, _remove])
def a_start_serves_every_record_or_all_return_with_the_intact_file(original, start_node, tmp_path, corrupt):
    names = _one_of_each_kind(original)
    failed = []
    for name in names:
        directory = _copy(original, tmp_path / "node")
        corrupt(directory / name)
        if not _serves_all(directory):
            failed.append(name)
            # The log keeps a corrupt segment under another name.
            for kept in directory.glob("log/quarantined-*"):
                kept.unlink()
            _copy(original / name, directory / name)
            if not _serves_all(directory):
                # The log remembers a quarantine.
                assert name.parent.name == "log" and _salvaged(start_node, directory)[1] == RECORDS, name
        shutil.rmtree(directory)
    assert 0 < len(failed) < len(names)


def a_corrupt_block_of_the_catalog_stops_the_start_with_a_remedy(original, tmp_path, capfd):
    directory = _copy(original, tmp_path / "node")
    table = sorted(directory.glob("groups/00000/*.sst"))[1]
    # The stop flushes a newer file, so the store then opens without reading this one.
    assert _serves_all(directory)
    table.write_bytes(_flipped(table.read_bytes(), 10))
    assert not _serves_all(directory)
    assert re.search("the catalog is corrupt: .* To recover", capfd.readouterr().err)


@pytest.mark.parametrize("group", ["00000", "00001"])
@pytest.mark.parametrize("corrupt", [_flip_a_length, _flip, _remove])
def a_corrupt_manifest_deletes_no_file_and_a_salvage_has_every_record(
    original, start_node, tmp_path, capfd, group, corrupt
):
    directory = _copy(original, tmp_path / "corrupt")
    [manifest] = directory.glob(f"groups/{group}/MANIFEST-*")
    tables = set(manifest.parent.glob("*.sst"))
    corrupt(manifest)
    assert not _serves_all(directory)
    assert "anabranch backup salvage" in capfd.readouterr().err
    assert set(manifest.parent.glob("*.sst")) == tables
    report, records = _salvaged(start_node, directory)
    assert records == RECORDS and not report["missing"]
    assert any("rebuilt from its SST files" in problem for problem in report["problems"])


@pytest.mark.parametrize("corrupt", [_truncate, _remove])
@pytest.mark.parametrize("nth", [0, 1, -1])
def a_lost_sst_file_costs_a_salvage_only_its_own_records(original, start_node, tmp_path, corrupt, nth):
    directory = _copy(original, tmp_path / "corrupt")
    table = sorted(path for path in directory.glob("groups/00001/*.sst") if path.stat().st_size > 1 << 20)[nth]
    content = table.read_bytes()
    corrupt(table)
    report, records = _salvaged(start_node, directory)
    assert records == [data for data in RECORDS if data[1000:1032] not in content]
    assert report["missing"]
