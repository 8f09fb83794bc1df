"""Stored blocks use Zstandard. The files must show it, because RocksDB also reads LZ4."""

import clients
from data_commands import Commands

FRAME_START = bytes.fromhex("28b52ffd")


def _put(api, part):
    """The gateway does not compress so small a record, so any frame in a file is RocksDB's."""
    clients.kinesis(api, attempts=10).put_record(StreamName="orders", PartitionKey="k", Data=part * 200)


def _has_zstandard(directory):
    tables = list(directory.rglob("*.sst"))
    assert tables
    return any(FRAME_START in table.read_bytes() for table in tables)


def salvage_reads_zstandard_blocks(start_node, tmp_path):
    new = start_node("--groups=1", "--stream=orders:1", data_dir=tmp_path / "new")
    _put(new.api, b"new")
    new.stop()
    assert _has_zstandard(new.data_dir)

    anabranch = Commands(start_node().api)
    anabranch.output("backup", "salvage", tmp_path / "backup", "--data-dir", new.data_dir)
    anabranch.output("backup", "restore", tmp_path / "backup")
    assert anabranch.output("tail", "orders", "--exit-at-end").split() == [b"new" * 200]
