"""A split needs space for a second copy, so a stream is divided by its size while the disks still have that space."""

import os
from contextlib import ExitStack

import disks
import pytest
from bulk import Bulk
from cluster import wait_until
from data_commands import Commands
from splitting import group_ids, split
from tiered import metric

STREAM = "orders"
DISK_MIB = 4 << 10
LEFT_MIB = 400


@pytest.fixture
def small_disks(tmp_path):
    if lacking := disks.lacking(tmp_path):
        pytest.skip(lacking)
    with ExitStack() as stack:
        yield [stack.enter_context(disks.Disk(tmp_path / f"disk-{number}", DISK_MIB)) for number in range(3)]


@pytest.mark.slow
@pytest.mark.alone
def a_stream_whose_retention_has_risen_is_split_once_it_fills_a_quarter_of_a_disk(small_disks, make_cluster):
    # Three nodes split nothing for balance, so only the size can cause this split.
    cluster = make_cluster()
    cluster.splits_groups = True
    first = cluster.add(f"--stream={STREAM}:32", first=True, data=small_disks[0].data)
    for disk in small_disks[1:]:
        cluster.add(data=disk.data)
    cluster.wait_settled()
    Commands(first.api).output("stream", "retention", STREAM, "7d")

    def groups():
        return set(cluster.shard_groups(STREAM).values())

    # A group is too large from a quarter of the space for records. The log takes some of the rest, and a split needs
    # space for a second copy.
    space_mib = min(node["free_bytes"] for node in Commands(first.api).json("node", "ls")["nodes"]) >> 20
    print(f"each node has {space_mib} MiB for records")
    bulk = Bulk(STREAM)
    bulk.fill_to(cluster.apis(), space_mib // 7)
    assert len(groups()) == 1

    bulk.fill_to(cluster.apis(), space_mib * 2 // 7)
    wait_until(lambda: len(groups()) > 1, "a split of the stream's group")
    cluster.wait_settled()
    Commands(first.api).output("health")
    Commands(first.api).output("stream", "limits", STREAM, "--off")
    bulk.check(first.api)


@pytest.mark.slow
def a_split_is_rejected_until_the_disk_has_space_for_both_halves(small_disks, start_node):
    disk = small_disks[0]
    node = start_node("--no-limits", "--groups", "1", "--stream", f"{STREAM}:4", data_dir=disk.data)
    bulk = Bulk(STREAM)
    bulk.fill_to([node.api], 256)
    groups = group_ids(node.api)

    def free_mib():
        return int(metric(node.api, "anabranch_disk_free_for_puts_bytes")) >> 20

    # A stop flushes the records, so that nothing else changes the free space. Puts then still fit, but a copy does not.
    node.stop()
    node.restart()
    with disk.filler.open("wb") as filler:
        os.posix_fallocate(filler.fileno(), 0, (wait_until(free_mib, "the free space") - bulk.mib() // 2) << 20)
    wait_until(lambda: free_mib() < bulk.mib(), "the node to see the filler")
    assert "for both halves" in Commands(node.api).error("group", "split", 1)
    assert group_ids(node.api) == groups

    disk.make_room()
    wait_until(lambda: free_mib() > 2 * bulk.mib(), "the node to see the space")
    split(node.api, 1)
    bulk.check(node.api)
    node.stop()
