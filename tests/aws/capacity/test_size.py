"""Costs at ten times the data, and cluster operations on large replicas.

Buckets of 1 MiB instead of 1 GiB make a gigabyte behave like a terabyte. The tests print times and memory, and assert
only counts. `cargo xtask show size` runs them with 1,000 buckets and 10 GiB per node.
"""

import os
import statistics
import time
from pathlib import Path

import clients
import ledger
import node as nodes
import reading
import servers
from bulk import UNCHECKED_KEY, Bulk
from cluster import Cluster, Member, free_address, page, wait_until
from load import Load
from places import Place

BUCKETS = int(os.environ.get("ANABRANCH_SIZE_BUCKETS", "200"))
MIB = int(os.environ.get("ANABRANCH_SIZE_MIB", "300"))
BULK, LIVE = "bulk", "live"
SHARDS = 24
RESTARTS = 3
SETTLED_SECONDS_MAX = 240 + MIB * 60 // 1024
RECEIVED = "anabranch_consensus_snapshot_received_bytes_total"
SENT = "anabranch_consensus_snapshot_sent_bytes_total"


def _start(cluster, **settings):
    """Starts a node of `anabranch server`, which creates the cluster or joins it. `settings` name variables."""
    name, peer = f"server-{len(cluster.nodes) + 1}", free_address()
    data, secret = cluster.directory / name, cluster.directory / "secret"
    secret.write_text(servers.SECRET)
    file = cluster.directory / f"{name}.toml"
    file.write_text(
        f'data_dir = "{data}"\nlisten = "{free_address()}"\nlimits = "off"\ngroups = {cluster.groups}\n'
        f'[[credentials]]\naccess_key = "{clients.ACCESS_KEY}"\nsecret_key = "{clients.SECRET_KEY}"\n'
        f'[cluster]\npeer_listen = "{peer}"\nsecret_file = "{secret}"\n'
    )
    start = ["--join", next(iter(cluster.nodes.values())).peer] if cluster.nodes else ["--bootstrap"]
    variables = {f"ANABRANCH_SERVER_{key.upper()}": str(value) for key, value in settings.items()}
    command = [nodes.binary(), "server", "--config", str(file), *start]
    member = Member(command, data, cluster.open_log(f"{name}.log"), peer, Place(name, data, environment=variables))
    member.start()
    cluster.nodes[member.id] = member
    return member


def _create(api, stream, shards):
    client = clients.kinesis(api, attempts=5)
    client.create_stream(StreamName=stream, ShardCount=shards)
    _wait_active(client, stream)


def _wait_active(client, stream):
    def status():
        return client.describe_stream_summary(StreamName=stream)["StreamDescriptionSummary"]["StreamStatus"]

    wait_until(lambda: status() == "ACTIVE", f"{stream} to be active")


def _split(api, stream):
    """Splits the open shard with the lowest id, and returns its children."""
    client = clients.kinesis(api, attempts=5)
    shards = client.list_shards(StreamName=stream)["Shards"]
    parent = next(shard for shard in shards if "EndingSequenceNumber" not in shard["SequenceNumberRange"])
    middle = sum(map(int, parent["HashKeyRange"].values())) // 2
    client.split_shard(StreamName=stream, ShardToSplit=parent["ShardId"], NewStartingHashKey=str(middle))
    _wait_active(client, stream)
    return client.list_shards(StreamName=stream)["Shards"][len(shards) :]


def _first_read_seconds(api):
    """The time of the first GetRecords from TRIM_HORIZON of a new child shard, which KCL sends after each split."""
    client, connection, times = clients.kinesis(api, attempts=5), clients.Kept(api, 60), []
    for child in [child for _ in range(3) for child in _split(api, BULK)]:
        key = child["HashKeyRange"]["StartingHashKey"]
        client.put_record(StreamName=BULK, PartitionKey=UNCHECKED_KEY, ExplicitHashKey=key, Data=b"first")
        position = reading.iterator(client, BULK, child["ShardId"])
        started = time.monotonic()
        response = connection.call("GetRecords", {"ShardIterator": position})
        times.append(time.monotonic() - started)
        assert len(response.json()["Records"]) == 1
    connection.close()
    return statistics.median(times)


def _column_families(member):
    """The largest number of column families in one of the node's databases."""
    databases = [sorted(folder.glob("OPTIONS-*")) for folder in (member.data / "groups").iterdir() if folder.is_dir()]
    return max(files[-1].read_text().count("[CFOptions ") for files in databases if files)


def _costs(cluster, member):
    """Restarts the node several times, and returns what it costs at its current size."""
    times = []
    for _ in range(RESTARTS):
        member.stop()
        started = time.monotonic()
        member.start()
        wait_until(lambda: page(member.api, "/health/ready"), "readiness")
        times.append(time.monotonic() - started)
    cluster.wait_settled(SETTLED_SECONDS_MAX)
    return {
        "SST MiB": sum(file.stat().st_size for file in member.data.rglob("*.sst")) >> 20,
        "start-up, s": round(statistics.median(times), 2),
        "memory, MiB": nodes.resident_bytes(member.pid) >> 20,
        "open files": len(list(Path(f"/proc/{member.pid}/fd").iterdir())),
        "column families": _column_families(member),
        "first read, ms": round(_first_read_seconds(member.api) * 1000, 1),
    }


def _print(small, large):
    for name in small:
        print(f"| {name} | {small[name]} | {large[name]} |", flush=True)


def column_families_and_open_files_stay_bounded_at_ten_times_the_data(tmp_path, request):
    cluster, bulk = Cluster(tmp_path, groups=1), Bulk(BULK)
    request.addfinalizer(cluster.end)
    member = _start(cluster, storage_bucket_bytes=1 << 20)
    _create(member.api, BULK, SHARDS)
    bulk.fill_to([member.api], BUCKETS // 10)
    small = _costs(cluster, member)
    bulk.fill_to([member.api], BUCKETS)
    large = _costs(cluster, member)
    _print(small, large)
    bulk.check(member.api)
    assert large["column families"] <= 100
    assert large["open files"] <= small["open files"] + 128


def _interrupt_a_move(cluster, receiver):
    """Kills the receiver of a replica during its copy, and later a sender."""
    part = (MIB << 20) // 30
    wait_until(lambda: receiver.metric(RECEIVED) > part, "the copy to start", SETTLED_SECONDS_MAX)
    print(f"killing the receiver after {int(receiver.metric(RECEIVED)) >> 20} MiB", flush=True)
    receiver.kill()
    receiver.start()
    sent = {member: member.metric(SENT) for member in cluster.running()}
    wait_until(lambda: receiver.metric(RECEIVED) > part, "the copy to resume", SETTLED_SECONDS_MAX)
    sender = max(sent, key=lambda member: member.metric(SENT) - sent[member])
    assert receiver.metric("anabranch_consensus_snapshots_incoming") > 0
    print(f"killing node {sender.id}, a sender, after {int(receiver.metric(RECEIVED)) >> 20} MiB more", flush=True)
    sender.kill()
    sender.start()


def a_large_cluster_survives_a_restart_a_split_and_an_interrupted_move_to_a_fourth_node(make_cluster):
    cluster, bulk = make_cluster(), Bulk(BULK)
    # At any size, the log is too short for a new node, and the rate leaves time to interrupt its copy.
    settings = {
        "storage_bucket_bytes": (MIB << 20) // 10,
        "log_quota_bytes": MIB << 20,
        "cluster_snapshot_bytes_per_second": MIB << 14,
    }
    first, _, third = [_start(cluster, **settings) for _ in range(3)]
    cluster.wait_settled()
    _create(first.api, BULK, SHARDS)
    _create(first.api, LIVE, 8)
    bulk.fill_to(cluster.apis(), MIB // 10)
    small = _costs(cluster, third)
    bulk.fill_to(cluster.apis(), MIB * 4 // 5)
    with Load(cluster, LIVE, writers=2, calls_per_second=5) as load:
        third.kill()
        bulk.fill_to(cluster.apis(), MIB)
        started = time.monotonic()
        third.start()
        cluster.wait_settled(SETTLED_SECONDS_MAX)
        snapshots = int(third.metric(RECEIVED)) >> 20
        print(f"caught up in {time.monotonic() - started:.0f} s, with {snapshots} MiB of snapshots", flush=True)
        assert snapshots <= 1.5 * MIB / 5
        _print(small, _costs(cluster, third))

        started = time.monotonic()
        cluster.splits_groups = True
        fourth = _start(cluster, **settings)
        _interrupt_a_move(cluster, fourth)
        _split(first.api, LIVE)
        wait_until(lambda: cluster.balance()[fourth.id][0] >= 4, cluster.balance, SETTLED_SECONDS_MAX)
        cluster.wait_settled(SETTLED_SECONDS_MAX)
        print(f"four nodes after {time.monotonic() - started:.0f} s: {cluster.balance()}", flush=True)
    bulk.check(fourth.api)
    ledger.check(reading.stream_to_tip(clients.kinesis(fourth.api), LIVE), load.written)
    print(f"{bulk.mib()} MiB and {load.acknowledged()} concurrent records read back", flush=True)
