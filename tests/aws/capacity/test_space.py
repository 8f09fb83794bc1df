"""Disk space follows the streams."""

import contextlib

import clients
from bulk import Bulk
from cluster import wait_until

KEPT_MIB, DELETED_MIB = 4, 32


def _stored_mib(node):
    total = 0
    for file in node.data_dir.rglob("*.sst"):
        with contextlib.suppress(FileNotFoundError):
            total += file.stat().st_size
    return total >> 20


def a_deleted_stream_frees_its_space_in_a_bucket_that_another_stream_shares(start_node):
    node = start_node("--no-limits", "--groups", "1", "--stream", "kept:2", "--stream", "deleted:2")
    kept = Bulk("kept")
    kept.fill_to([node.api], KEPT_MIB)
    Bulk("deleted").fill_to([node.api], DELETED_MIB)
    # A clean stop flushes the records to SST files.
    node.stop()
    node.restart()
    before = _stored_mib(node)
    assert before >= KEPT_MIB + DELETED_MIB

    clients.kinesis(node.api).delete_stream(StreamName="deleted")
    wait_until(lambda: _stored_mib(node) <= kept.mib() + 1, lambda: f"less than {_stored_mib(node)} of {before} MiB")
    kept.check(node.api)
    node.kill()
    node.restart()
    kept.check(node.api)
