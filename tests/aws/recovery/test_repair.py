"""The cluster replaces corrupt replicas and those of a dead node with no command, and a single node deletes nothing."""

import json
import os
import signal
from pathlib import Path

import clients
import reading
import servers
from bulk import UNCHECKED_KEY, Bulk
from cluster import free_address, page, wait_until

STREAM = "repaired"
MIB = 4
# Replaces a node soon, and scrubs once a second. A node's file ends with its [cluster] table.
SETTINGS = "replace_down_after_seconds = 10\n[storage]\nscrub_bytes_per_second = 17179869184\n"
# In the first block of an SST file, which a start does not read.
FIRST_BLOCK_OFFSET = 1000
REPAIRS = "anabranch_metadata_repairs_total"


def _flip(path, offset):
    with path.open("r+b") as file:
        os.pwrite(file.fileno(), bytes([os.pread(file.fileno(), 1, offset)[0] ^ 1]), offset)


def _largest_table(data, group):
    return max((data / "groups").glob(f"{group:05}*/*.sst"), key=lambda table: table.stat().st_size)


def _wait_balanced(cluster):
    """Waits until no replica is missing and none is about to move."""
    cluster.wait_settled()
    share = 3 * len(cluster.data_groups()) / len(cluster.nodes)
    wait_until(lambda: all(abs(held - share) < 1 for held, _ in cluster.balance().values()), cluster.balance)
    cluster.wait_settled()


def _start_with_records(cluster, nodes):
    """Returns the records, which are in SST files, and their group."""
    addresses = {number: (free_address(), free_address(), []) for number in range(1, nodes + 1)}
    members = list(servers.of_one_list(cluster, addresses).values())
    for member in members:
        with Path(member.start_command[-1]).open("a") as file:
            file.write(SETTINGS)
    servers.start(cluster, members)
    _wait_balanced(cluster)
    clients.kinesis(cluster.apis()[0]).create_stream(StreamName=STREAM, ShardCount=1)
    records = Bulk(STREAM)
    records.fill_to(cluster.apis(), MIB)
    cluster.wait_settled(lag_entries_max=0)
    # A node flushes when it stops.
    for member in members:
        member.signal(signal.SIGTERM)
    assert [member.wait() for member in members] == [0] * nodes
    cluster.start_all()
    _wait_balanced(cluster)
    assert _repairs(cluster) == 0, "a restart of the whole cluster is no fault"
    (group,) = cluster.shard_groups(STREAM).values()
    return records, group


def _repairs(cluster):
    return sum(member.metric(REPAIRS) for member in cluster.running())


def _replica(cluster, group, member):
    """The ID of the replica of `group` on `member`."""
    replicas = wait_until(lambda: cluster.claims().get(group), f"a leader of group {group}")["replicas"]
    return next(replica["id"] for replica in replicas if replica["node"] == member.id)


def _wait_replaced(cluster, is_old):
    """Waits until every group has three voters, none of which `is_old`."""

    def is_replaced():
        claims = cluster.claims().values()
        voters = [[replica for replica in claim["replicas"] if replica["state"] == "voter"] for claim in claims]
        return len(voters) == cluster.groups + 2 and all(len(own) == 3 and not any(map(is_old, own)) for own in voters)

    wait_until(is_replaced, lambda: f"the replacement of a replica: {cluster.claims()}")


def _flip_a_byte_and_wait_for_the_repair(cluster, group):
    member = cluster.leader(group)
    old = _replica(cluster, group, member)
    _flip(_largest_table(member.data, group), FIRST_BLOCK_OFFSET)
    _wait_replaced(cluster, lambda replica: replica["id"] == old)
    _wait_balanced(cluster)
    wait_until(lambda: _repairs(cluster) == 1, lambda: f"one repair, not {_repairs(cluster)}")
    assert member.metric("anabranch_storage_scrubbed_bytes_total") > 0
    assert member.metric("anabranch_storage_scrub_passes_total") > 0
    return member


def four_nodes_repair_a_flipped_byte_and_a_dead_node_which_then_returns(make_cluster):
    cluster = make_cluster()
    records, group = _start_with_records(cluster, 4)
    _flip_a_byte_and_wait_for_the_repair(cluster, group)
    records.check(cluster.apis()[0])

    voters = {replica["node"] for replica in cluster.claims()[0]["replicas"] if replica["state"] == "voter"}
    holders = {replica["node"] for replica in cluster.claims()[group]["replicas"]}
    dead = cluster.nodes[min(voters & holders)]
    dead.kill()
    _wait_replaced(cluster, lambda replica: replica["node"] == dead.id)
    records.fill_to(cluster.apis(), 2 * MIB)
    records.check(cluster.apis()[0])

    identity = dead.id
    assert dead.start().id == identity
    _wait_balanced(cluster)
    records.check(dead.api)


def three_nodes_replace_corrupt_replicas_in_place_and_start_with_them(make_cluster):
    cluster = make_cluster()
    records, group = _start_with_records(cluster, 3)
    member = _flip_a_byte_and_wait_for_the_repair(cluster, group)

    # One group gets a corrupt entry in the shared log, and another a store that does not open.
    marker, other = os.urandom(64), group % cluster.groups + 1
    # In the log's last batch, the flip would look like a torn write.
    for data in (marker, b"a later batch"):
        clients.kinesis(member.api, attempts=5).put_record(StreamName=STREAM, PartitionKey="unchecked", Data=data)
        cluster.wait_settled(lag_entries_max=0)
    old = {_replica(cluster, group, member), _replica(cluster, other, member)}
    # A clean stop would flush the entry, and the replica would not need it.
    member.kill()
    offsets = {segment: segment.read_bytes().find(marker) for segment in (member.data / "log").iterdir()}
    _flip(*max(offsets.items(), key=lambda found: found[1]))
    (_largest_table(member.data, other).parent / "CURRENT").unlink()
    member.start()
    _wait_replaced(cluster, lambda replica: replica["id"] in old)
    _wait_balanced(cluster)
    records.check(member.api)


def a_single_node_reports_corruption_and_deletes_nothing(start_node):
    node = start_node("--no-limits", "--groups", "1", "--stream", f"{STREAM}:1")
    Bulk(STREAM).fill_to([node.api], MIB)
    node.stop()
    table = _largest_table(node.data_dir, 1)
    _flip(table, FIRST_BLOCK_OFFSET)
    content = table.read_bytes()
    for finder in ("the scrub", "the marker that it left"):
        node.restart()
        (repair,) = wait_until(lambda: json.loads(page(node.api, "/status") or "{}").get("repairs"), finder)
        assert repair.startswith("group 1 has a corrupt replica on node 1: waiting")
        clients.kinesis(node.api).put_record(StreamName=STREAM, PartitionKey="k", Data=b"still accepted")
        node.stop()
    assert table.read_bytes() == content


def three_replicas_that_are_corrupt_in_different_places_repair_each_other_during_puts(make_cluster):
    cluster = make_cluster()
    records, group = _start_with_records(cluster, 3)
    members = list(cluster.nodes.values())
    for member in members:
        member.signal(signal.SIGTERM)
    assert [member.wait() for member in members] == [0] * 3
    tables = [_largest_table(member.data, group) for member in members]
    for nth, table in enumerate(tables):
        _flip(table, FIRST_BLOCK_OFFSET + nth * (1 << 20))
    corrupt = [table.open("rb") for table in tables]
    cluster.start_all()
    kinesis = clients.kinesis(cluster.apis()[0], attempts=10)
    later = set()

    def is_repaired():
        later.add(kinesis.put_record(StreamName=STREAM, PartitionKey=UNCHECKED_KEY, Data=b"later")["SequenceNumber"])
        return all(os.fstat(file.fileno()).st_nlink == 0 for file in corrupt)

    wait_until(is_repaired, "the removal of the corrupt files")
    for file in corrupt:
        file.close()
    _wait_balanced(cluster)
    for member in members:
        records.check(member.api)
    (stored,) = reading.stream_to_tip(kinesis, STREAM).values()
    assert later <= {record["SequenceNumber"] for record in stored}
