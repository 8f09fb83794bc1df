"""Stored blocks use Zstandard only from feature level 28. The files must show it, because our RocksDB reads both."""

import clients
import servers
import upgrading
from data_commands import Commands

FRAME_START = bytes.fromhex("28b52ffd")


def _put(api, part):
    """The gateway does not compress so small a record, so any frame in a file is RocksDB's."""
    clients.kinesis(api, attempts=10).put_record(StreamName="orders", PartitionKey="k", Data=part * 200)


def _has_zstandard(directory):
    tables = list(directory.rglob("*.sst"))
    assert tables
    return any(FRAME_START in table.read_bytes() for table in tables)


def a_node_writes_no_zstandard_block_until_its_upgrade_is_finished(start_node, make_cluster):
    cluster = make_cluster(groups=1)
    [member] = upgrading.configure(cluster, 1)
    old = start_node("--feature-level=27", "--groups=1", "--stream=orders:2", data_dir=member.data)
    _put(old.api, b"old")
    old.stop()

    servers.start(cluster, [member])
    anabranch = upgrading.operator(member)
    _put(member.api, b"waiting")
    anabranch.output("group", "split", 1)
    member.stop()
    assert not _has_zstandard(member.data)

    member.start()
    anabranch.output("upgrade", "finish")
    _put(member.api, b"finished")
    member.stop()
    assert _has_zstandard(member.data)

    member.start()
    stored = anabranch.output("tail", "orders", "--exit-at-end").split()
    assert stored == [part * 200 for part in (b"old", b"waiting", b"finished")]


def salvage_reads_zstandard_blocks_and_a_restore_below_their_level_writes_none(start_node, tmp_path):
    new = start_node("--groups=1", "--stream=orders:1", data_dir=tmp_path / "new")
    _put(new.api, b"new")
    new.stop()
    assert _has_zstandard(new.data_dir)

    old = start_node("--groups=1", "--feature-level=27", data_dir=tmp_path / "old")
    anabranch = Commands(old.api)
    anabranch.output("backup", "salvage", tmp_path / "backup", "--data-dir", new.data_dir)
    anabranch.output("backup", "restore", tmp_path / "backup")
    assert anabranch.output("tail", "orders", "--exit-at-end").split() == [b"new" * 200]
    old.stop()
    assert not _has_zstandard(old.data_dir)
