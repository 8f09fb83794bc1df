"""A cluster member that is restored from an old copy of its directory stops. A single node starts."""

import shutil
import signal
import struct
from pathlib import Path

import clients
import cluster as clusters
import ledger
import pytest
import reading
import tiered
from data_commands import Commands
from load import Load
from restorable import assert_restorable, back_up

STREAM = "kept"
ERROR = "the data directory was restored from an old copy"
# The layout of the file `epochs` (docs/internals/formats.md).
HEADER, PEER = struct.Struct(">IB16sQQH"), struct.Struct(">QQQ")


def _epochs(directory, peer):
    """Returns the directory's own epoch for `peer`, and the one that it remembers of `peer`."""
    path = directory / "epochs"
    data = path.read_bytes() if path.exists() else b""
    count = HEADER.unpack_from(data)[-1] if data else 0
    peers = PEER.iter_unpack(data[HEADER.size : HEADER.size + count * PEER.size])
    return next(((own, remembered) for node, own, remembered in peers if node == peer), (0, 0))


def _copy_running(member, copy):
    """Pauses the process, so that the copy shows one moment, as a disk snapshot does."""
    member.signal(signal.SIGSTOP)
    try:
        stat = Path(f"/proc/{member.pid}/stat")
        clusters.wait_until(lambda: stat.read_text().rpartition(") ")[2].startswith("T"), "the pause")
        shutil.copytree(member.data, copy)
    finally:
        member.signal(signal.SIGCONT)


def _copy_stopped(member, copy):
    member.stop()
    shutil.copytree(member.data, copy)
    member.start()


def _restore(copy, directory):
    shutil.rmtree(directory)
    copy.rename(directory)


def _write_more(load):
    wanted = load.acknowledged() + 100
    clusters.wait_until(lambda: load.acknowledged() >= wanted, "more acknowledged records")


def _assert_rejected(cluster, member):
    log = Path(cluster.log.name)
    before = log.read_text().count(ERROR)
    member.launch()
    assert member.wait() == 1
    assert log.read_text().count(ERROR) > before
    advice = log.read_text().rpartition(ERROR)[2]
    assert advice.index("group recover --restored") < advice.index("no lost majority") < advice.index("new node")
    assert any((member.data / "log").iterdir()), "it deletes nothing"


@pytest.mark.parametrize("take_copy", [_copy_running, _copy_stopped], ids=["running", "stopped"])
def a_restored_member_is_detected_and_no_acknowledged_record_is_lost(make_cluster, tmp_path, take_copy):
    cluster, copy = make_cluster(groups=1), tmp_path / "copy"
    restored = cluster.add("--no-limits", "--stream", f"{STREAM}:2", first=True)
    behind, current = cluster.add("--no-limits"), cluster.add("--no-limits")
    cluster.wait_settled()
    clusters.wait_until(lambda: _epochs(behind.data, restored.id)[1] > 0, "a first epoch")
    with Load(cluster, STREAM, writers=1, calls_per_second=20) as load:
        _write_more(load)
        take_copy(restored, copy)
        copied, _ = _epochs(copy, behind.id)
        clusters.wait_until(lambda: _epochs(behind.data, restored.id)[1] > copied, "a later epoch")
        behind.kill()
        _write_more(load)
    cluster.kill_all()
    _restore(copy, restored.data)

    # These two would be a majority without the last records.
    behind.launch()
    _assert_rejected(cluster, restored)
    behind.kill()
    # It stays rejected while no other node runs.
    _assert_rejected(cluster, restored)

    behind.launch()
    current.start()
    new = cluster.replace(restored.id)
    cluster.wait_settled()
    ledger.check(reading.stream_to_tip(clients.kinesis(new.api), STREAM), load.written)


def marked_nodes_wait_for_one_that_was_started_unmarked(make_cluster, tmp_path):
    cluster = make_cluster(groups=1).start_at([None] * 3, f"{STREAM}:1", "--no-limits")
    *marked, forgotten = cluster.nodes.values()
    records = tiered.put(forgotten.api, STREAM)
    back_up(forgotten.api, tmp_path / "backups")
    clusters.wait_until(lambda: all(_epochs(forgotten.data, own.id)[1] for own in marked), "the first epochs")
    cluster.kill_all()

    def run(member, *words):
        return Commands(member.api, **tiered.KEYS).run(*words)

    for member in marked:
        run(member, "group", "recover", "--restored", member.data, "--yes").check_returncode()
    cluster.start_all()
    advice = b"node 3 is not marked"
    clusters.wait_until(lambda: advice in run(forgotten, "health").stdout, "the advice of health")
    clusters.wait_until(lambda: advice in run(marked[0], "group", "recover").stderr, "the rejection")

    forgotten.kill()
    run(forgotten, "group", "recover", "--restored", forgotten.data, "--yes").check_returncode()
    forgotten.start()
    clusters.wait_until(lambda: run(forgotten, "group", "recover").stdout, "the plan")
    run(forgotten, "group", "recover", "--yes").check_returncode()
    run(forgotten, "health", "--wait", "--timeout", 100).check_returncode()
    assert tiered.read(forgotten.api, STREAM) == records
    assert_restorable(forgotten.api, tmp_path / "backups")


def a_single_node_starts_from_a_copy(start_node, tmp_path):
    node, copy = start_node("--stream", f"{STREAM}:1"), tmp_path / "copy"
    clients.kinesis(node.api).put_record(StreamName=STREAM, PartitionKey="key", Data=b"in the copy")
    node.stop()
    shutil.copytree(node.data_dir, copy)
    clients.kinesis(node.restart().api).put_record(StreamName=STREAM, PartitionKey="key", Data=b"after the copy")
    back_up(node.api, tmp_path / "backups")
    node.stop()
    _restore(copy, node.data_dir)

    client = clients.kinesis(node.restart().api)
    client.put_record(StreamName=STREAM, PartitionKey="key", Data=b"after the restore")
    records = reading.shard_to_tip(client, STREAM, reading.only_shard(client, STREAM))
    assert [record["Data"] for record in records] == [b"in the copy", b"after the restore"]
    assert_restorable(node.api, tmp_path / "backups")
