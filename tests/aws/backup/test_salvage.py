"""`backup salvage` on copies of one node's directory, which stand for survivors that lag, differ or are corrupt."""

import hashlib
import json
import os
import random
import re
import shutil
import tarfile
from pathlib import Path

import boto3
import clients
import pytest
import reading
from cluster import Cluster, Member, free_address, wait_until
from data_commands import Commands
from node import binary

STREAM = "orders"
SHARD_0 = "shardId-000000000000"
ACTIVE = {"Delay": 0.05, "MaxAttempts": 2000}
# No command of this file that uses it may call a cluster.
OFFLINE = Commands("http://127.0.0.1:1")


def _put(node, *items, size=0):
    client = clients.kinesis(node.api)
    padding = random.Random(1).randbytes(size)
    puts = [client.put_record(StreamName=STREAM, PartitionKey="key", Data=item.encode() + padding) for item in items]
    return puts[-1]["SequenceNumber"]


def _data(node, stream=STREAM):
    shards = reading.stream_to_tip(clients.kinesis(node.api), stream)
    return [record["Data"] for records in shards.values() for record in records]


def _salvage(location, *directories, code=0):
    done = OFFLINE.run("backup", "salvage", location, "--output", "json", "--data-dir", *directories)
    assert done.returncode == code and done.stdout, done.stderr
    return json.loads(done.stdout)


def _restored(start_node, location, code=0, is_salvage=True):
    node = start_node()
    done = Commands(node.api).run("backup", "restore", location)
    assert done.returncode == code and b"restored backup" in done.stdout, done.stderr
    assert (b"its records end earlier" if is_salvage else b"the backup began at") in done.stdout
    return node


def _copy(node, to):
    node.kill()
    shutil.copytree(node.data_dir, to)
    node.restart()
    return to


def _files(directory):
    def state(path):
        return path.stat().st_mtime_ns, path.is_file() and hashlib.sha1(path.read_bytes()).digest()

    return {path: state(path) for path in directory.rglob("*")}


def _flip(directory, pattern, share):
    path = max(directory.glob(pattern), key=lambda path: path.stat().st_size)
    content = bytearray(path.read_bytes())
    content[int(len(content) * share)] ^= 1
    path.write_bytes(content)


def _corrupt_log(node, text):
    [segment] = node.data_dir.glob("log/segment-*")
    segment.write_bytes(segment.read_bytes().replace(text, text.upper()))
    return segment


def _remove_log(directory):
    for segment in directory.glob("log/segment-*"):
        segment.unlink()


def _tables(node):
    keys = {"aws_access_key_id": clients.ACCESS_KEY, "aws_secret_access_key": clients.SECRET_KEY}
    return boto3.client("dynamodb", endpoint_url=node.api, region_name=clients.REGION, **keys)


def _gateway_directory(tmp_path, seed):
    """The directory of a stopped node that has had the catalog with the stream, and no other replica."""
    config, directory, peer = tmp_path / "gateway.toml", tmp_path / "gateway", free_address()
    config.write_text(f"""
data_dir = "{directory}"
listen = "{free_address()}"
credentials = [{{ access_key = "{clients.ACCESS_KEY}", secret_key = "{clients.SECRET_KEY}" }}]
cluster = {{ peer_listen = "{peer}", join = ["{seed}"] }}
""")
    gateway = Member([binary(), "server", "--config", str(config), "--roles", "gateway"], directory, None, peer).start()
    try:
        client = clients.kinesis(gateway.api, attempts=5)
        wait_until(lambda: STREAM in client.list_streams()["StreamNames"], "the gateway's catalog")
    finally:
        gateway.kill()
    return directory


def _create_leases(node):
    key = {"AttributeName": "leaseKey"}
    _tables(node).create_table(
        TableName="kcl",
        KeySchema=[key | {"KeyType": "HASH"}],
        AttributeDefinitions=[key | {"AttributeType": "S"}],
        BillingMode="PAY_PER_REQUEST",
    )


def a_killed_node_is_salvaged_without_a_change_to_its_files(start_node, tmp_path):
    old, location = start_node("--stream", f"{STREAM}:1"), tmp_path / "backups"
    _put(old, "backed up")
    Commands(old.api).output("backup", "create", location)
    last = _put(old, "only in the log")
    assert "a node is running" in OFFLINE.error("backup", "salvage", location, "--data-dir", old.data_dir)
    assert "identity.toml" in OFFLINE.error("backup", "salvage", location, "--data-dir", location)
    old.kill()

    before = _files(old.data_dir)
    salvaged = _salvage(location, old.data_dir)
    assert _files(old.data_dir) == before
    assert (salvaged["records"], salvaged["uploaded_records"], salvaged["deleted"]) == (2, 1, [])
    assert [(shard["last_sequence_number"], shard["source"]) for shard in salvaged["shards"]] == [(last, "survivor")]

    new = _restored(start_node, location)
    assert _data(new) == [b"backed up", b"only in the log"]
    assert int(_put(new, "new")) > int(last)
    Commands(new.api).output("backup", "create", location)
    assert "restored cluster" in OFFLINE.error("backup", "salvage", location, "--data-dir", old.data_dir)
    new.kill()
    assert "only one" in OFFLINE.error(
        "backup", "salvage", tmp_path / "other", "--data-dir", old.data_dir, new.data_dir
    )


@pytest.mark.parametrize("damage", ["missing", "empty", "another cluster"])
def the_catalog_replaces_a_damaged_identity(start_node, tmp_path, damage):
    old, location = start_node("--stream", f"{STREAM}:1"), tmp_path / "backups"
    _put(old, "backed up")
    Commands(old.api).output("backup", "create", location)
    _put(old, "only in the log")
    old.kill()
    identity = old.data_dir / "identity.toml"
    text = identity.read_text()
    if damage == "another cluster":
        identity.write_text(re.sub('cluster_id = ".*"', f'cluster_id = "{"1" * 32}"', text))
    else:
        identity.unlink() if damage == "missing" else identity.write_text("")
        assert "backup salvage" in OFFLINE.error("dev", "--listen", "127.0.0.1:0", "--data-dir", old.data_dir)

    assert _salvage(location, old.data_dir)["uploaded_records"] == 1
    assert _data(_restored(start_node, location)) == [b"backed up", b"only in the log"]

    identity.write_text(re.sub("format = .*", "format = 99", text))
    assert "newer build" in OFFLINE.error("backup", "salvage", tmp_path / "other", "--data-dir", old.data_dir)


def survivors_are_merged_in_any_order_and_a_later_leader_wins(start_node, tmp_path):
    node = start_node("--stream", f"{STREAM}:1")
    _put(node, "shared")
    outdated = start_node(data_dir=_copy(node, tmp_path / "outdated"))
    _put(outdated, "overwritten 1", "overwritten 2")
    outdated.kill()
    lagging = _copy(node, tmp_path / "lagging")
    _put(node, "1", "2", "3")
    anabranch = Commands(node.api)
    anabranch.output("stream", "create", "later", "--shards", 1)
    anabranch.output("put", "later", stdin=b"record\n")
    anabranch.output("consume", STREAM, "--group", "readers", "--count", 4)
    node.kill()

    survivors = [outdated.data_dir, node.data_dir, lagging]
    for nth, runs in enumerate([[[one] for one in survivors], [[one] for one in survivors[::-1]], [survivors]]):
        location = tmp_path / f"backups-{nth}"
        salvaged = [_salvage(location, *directories) for directories in runs][-1]
        assert (salvaged["streams"], salvaged["consumer_groups"], salvaged["records"]) == (2, 1, 5)
        restored = _restored(start_node, location)
        assert (_data(restored), _data(restored, "later")) == ([b"shared", b"1", b"2", b"3"], [b"record"])
        restored.stop()


def a_catalog_that_lags_is_reported_and_checkpoints_ahead_of_it_are_reset(start_node, tmp_path):
    node, location = start_node("--stream", f"{STREAM}:1"), tmp_path / "backups"
    last = _put(node, "plain")
    # The catalog is flushed every few seconds, so its store is put back as it is now.
    node.stop()
    catalog = node.data_dir / "groups/00000"
    earlier = shutil.copytree(catalog, tmp_path / "catalog")
    node.start()
    client, anabranch, tables = clients.kinesis(node.api), Commands(node.api), _tables(node)
    client.start_stream_encryption(StreamName=STREAM, EncryptionType="KMS", KeyId="alias/aws/kinesis")
    client.get_waiter("stream_exists").wait(StreamName=STREAM, WaiterConfig=ACTIVE)
    _put(node, "under a lost key")
    anabranch.output("stream", "split", STREAM, 0)
    in_child = client.put_record(StreamName=STREAM, PartitionKey="key", Data=b"in a lost shard")
    anabranch.output("consume", STREAM, "--group", "readers", "--count", 3)
    _create_leases(node)
    for shard, checkpoint in [(SHARD_0, "SHARD_END"), (in_child["ShardId"], in_child["SequenceNumber"])]:
        tables.put_item(TableName="kcl", Item={"leaseKey": {"S": shard}, "checkpoint": {"S": checkpoint}})
    node.kill()
    shutil.rmtree(catalog)
    earlier.rename(catalog)
    # The catalog then ends before the entry that starts the encryption.
    _corrupt_log(node, b"alias/aws/kinesis")

    salvaged = _salvage(location, node.data_dir, code=1)
    assert [(shard["last_sequence_number"], shard["source"]) for shard in salvaged["shards"]] == [(last, "unknown_key")]
    assert any(f"the catalog lacks {in_child['ShardId']}" in problem for problem in salvaged["problems"])
    new = _restored(start_node, location, code=1)
    assert _tables(new).scan(TableName="kcl")["Items"] == [{"leaseKey": {"S": SHARD_0}, "checkpoint": {"S": last}}]
    _put(new, "new")
    with Commands(new.api) as target:
        worker = target.start("consume", STREAM, "--group", "readers")
        # The group may have dropped the finished lease already, and then repeats the shard.
        assert b"new\n" in (worker.stdout.readline() for _ in range(2))


def a_corrupt_block_leaves_a_gap_that_the_log_or_another_survivor_fills(start_node, tmp_path):
    node, location = start_node("--stream", f"{STREAM}:1", "--no-limits"), tmp_path / "backups"
    Commands(node.api).output("backup", "create", tmp_path / "catalog")
    _put(node, *map(str, range(30)), size=40_000)
    expected = _data(node)
    node.stop()
    other = shutil.copytree(node.data_dir, tmp_path / "other")
    for directory, share in [(node.data_dir, 0.3), (other, 0.7)]:
        _flip(directory, "groups/*/*.sst", share)

    anabranch = Commands(node.restart().api)
    created = anabranch.run("backup", "create", location, "--output", "json")
    [gap] = json.loads(created.stdout)["missing"]
    assert created.returncode == 1 and json.loads(created.stdout)["records"] == 29
    assert gap["from"].encode() in anabranch.output("backup", "ls", location)
    assert "gaps" in anabranch.error("backup", "verify", location)
    with anabranch:
        series = anabranch.start("backup", "create", tmp_path / "series", "--every", "5s")
        assert b"gaps" in series.stderr.readline() and series.poll() is None
    node.kill()
    target = Commands(start_node().api)
    assert "--allow-gaps" in target.error("backup", "restore", location)
    restored = target.run("backup", "restore", location, "--allow-gaps", "--generation", 127)
    assert restored.returncode == 1 and gap["until"].encode() in restored.stdout

    assert _salvage(tmp_path / "from-log", other)["records"] == 30
    for directory in (node.data_dir, other):
        _remove_log(directory)
    for name, directories, count in [("one", [other], 29), ("both", [node.data_dir, other], 30)]:
        copy = shutil.copytree(tmp_path / "catalog", tmp_path / name)
        assert _salvage(copy, *directories, code=1)["records"] == count
    assert _salvage(location, other, code=1)["missing"] == []
    assert _data(_restored(start_node, location, code=1)) == expected


def a_corrupt_log_is_salvaged_past_its_corruption(start_node, tmp_path):
    node = start_node("--stream", f"{STREAM}:1")
    last = _put(node, "before", "this record is hit", "after")
    node.kill()
    segment = _corrupt_log(node, b"record is hit")
    salvaged = _salvage(tmp_path / "backups", node.data_dir, code=1)
    assert salvaged["shards"][0]["last_sequence_number"] == last and segment.name in salvaged["problems"][0]


def a_missing_or_truncated_log_is_reported_once(start_node, tmp_path):
    node = start_node("--stream", f"{STREAM}:1")
    _put(node, "flushed")
    Commands(node.api).output("backup", "create", tmp_path / "missing")
    node.stop()
    _put(node.restart(), "logged")
    node.kill()
    [segment] = node.data_dir.glob("log/segment-*")
    os.truncate(segment, segment.read_bytes().index(b"logged"))
    [problem] = _salvage(tmp_path / "truncated", node.data_dir, code=1)["problems"]
    assert segment.name in problem and "truncated" in problem and "byte" not in problem
    segment.unlink()
    shutil.rmtree(node.data_dir / "groups/00000")
    assert "log is missing" in OFFLINE.error("backup", "salvage", tmp_path / "empty", "--data-dir", node.data_dir)
    salvaged = _salvage(tmp_path / "missing", node.data_dir, code=1)
    [problem] = salvaged["problems"]
    assert salvaged["records"] == 1 and "its log is missing" in problem


@pytest.mark.parametrize("is_whole", [True, False])
def a_restored_stream_without_a_survivor_keeps_the_records_of_its_backup(start_node, tmp_path, is_whole):
    peers, location = [free_address(), free_address()], tmp_path / "backups"
    node = start_node("--stream", f"{STREAM}:1", "--peer-listen", peers[0])
    anabranch = Commands(node.api)
    _put(node, "1", "2")
    anabranch.output("consume", STREAM, "--group", "readers", "--count", 1)
    _create_leases(node)
    ordinary = anabranch.json("backup", "create", location)["id"]
    if is_whole:
        node = start_node("--peer-listen", peers[1])
        Commands(node.api).output("backup", "restore", location)
    else:
        anabranch.output("stream", "delete", STREAM, "--force")
        ordinary = anabranch.json("backup", "create", location)["id"]
        anabranch.output("backup", "restore", location, "--stream", STREAM)
    _put(node, "3")
    gateway = _gateway_directory(tmp_path, peers[is_whole])
    node.kill()
    continued = _salvage(shutil.copytree(location, tmp_path / "copy"), node.data_dir)
    assert (continued["records"], continued["uploaded_records"], continued["consumer_groups"]) == (3, 1, 1)

    salvaged = _salvage(location, gateway, code=1)
    assert (salvaged["records"], salvaged["tables"], salvaged["consumer_groups"]) == (2, 1, 1)
    OFFLINE.output("backup", "prune", location, "--keep", 1, "--cluster", salvaged["cluster"])
    assert [backup["id"] for backup in OFFLINE.json("backup", "ls", location)["backups"]] == [ordinary, salvaged["id"]]
    assert b"no survivor" in OFFLINE.output("backup", "ls", location)
    new = _restored(start_node, location, code=1)
    assert _data(new) == [b"1", b"2"]
    assert Commands(new.api).output("consume", STREAM, "--group", "readers", "--count", 1) == b"2\n"


def an_earlier_restore_is_continued_from_the_backup_that_fits_its_survivor(start_node, tmp_path):
    node, location = start_node("--stream", f"{STREAM}:1", "--stream", "other:1"), tmp_path / "backups"
    anabranch = Commands(node.api)
    _put(node, "kept")
    chosen = anabranch.json("backup", "create", location)["id"]
    _put(node, "undone")
    anabranch.output("backup", "create", location)
    for stream, flags in [(STREAM, ["--id", chosen]), ("other", [])]:
        anabranch.output("stream", "delete", stream, "--force")
        anabranch.output("backup", "restore", location, "--stream", stream, *flags)
    _put(node, "new")
    node.kill()
    assert _salvage(location, node.data_dir)["uploaded_records"] == 1
    assert _data(_restored(start_node, location)) == [b"kept", b"new"]


def a_salvage_during_a_restore_of_a_stream_names_its_backup_and_keeps_it(start_node, tmp_path):
    node, location = start_node("--stream", f"{STREAM}:1"), tmp_path / "backups"
    anabranch = Commands(node.api)
    _put(node, "record", size=10_000)
    expected, needed = _data(node), anabranch.json("backup", "create", location)["id"]
    corrupt = shutil.copytree(location, tmp_path / "corrupt")
    _flip(corrupt, "objects/*/*", 0.5)
    anabranch.output("stream", "delete", STREAM, "--force")
    anabranch.output("backup", "create", location)
    assert "unfinished" in anabranch.error("backup", "restore", corrupt, "--stream", STREAM)
    node.kill()

    [problem] = _salvage(location, node.data_dir, code=1)["problems"]
    assert f"backup restore {location} --id {needed} --stream {STREAM}`" in problem
    assert OFFLINE.json("backup", "prune", location, "--keep", 1)["deleted"] == []
    new = _restored(start_node, location, code=1)
    Commands(new.api).output("backup", "restore", location, "--id", needed, "--stream", STREAM)
    assert _data(new) == expected


def the_corrupt_objects_of_the_last_backup_are_uploaded_again(start_node, tmp_path):
    node, location = start_node("--stream", f"{STREAM}:1"), tmp_path / "backups"
    for number in range(20):
        _put(node, str(number), size=2_000)
        Commands(node.api).output("backup", "create", location)
    expected, folders = _data(node), sorted(location.glob("objects/*"))
    node.kill()
    # More than `backup verify` can locate.
    for folder in folders[1:10] + folders[11:]:
        _flip(folder, "*", 0.5)
    stateless = shutil.copytree(location, tmp_path / "stateless")
    assert _salvage(location, node.data_dir)["uploaded_records"] == 18
    assert _data(_restored(start_node, location)) == expected

    state = min((stateless / "objects" / folders[-1].name).iterdir(), key=lambda path: path.stat().st_size)
    _flip(state.parent, state.name, 0.5)
    salvaged = _salvage(stateless, node.data_dir, code=1)
    assert salvaged["records"] == 20 and state.name in salvaged["problems"][0]


def an_old_image_warns_of_a_stream_that_the_last_backup_lacks(start_node, tmp_path):
    node, location = start_node("--stream", "gone:1"), tmp_path / "backups"
    image, anabranch = _copy(node, tmp_path / "image"), Commands(node.api)
    anabranch.output("stream", "delete", "gone", "--force")
    anabranch.output("backup", "create", location)
    anabranch.output("stream", "create", "later", "--shards", 1)
    node.kill()
    current = OFFLINE.run(
        "backup", "salvage", shutil.copytree(location, tmp_path / "copy"), "--data-dir", node.data_dir
    )
    assert current.returncode == 0 and b"WARNING" not in current.stderr
    done = OFFLINE.run("backup", "salvage", location, "--data-dir", image)
    assert done.returncode == 0 and b"stream gone may have been deleted" in done.stderr and b"1 streams" in done.stdout


@pytest.mark.parametrize("level", [8, 11])
def a_directory_of_an_earlier_release_is_salvaged(start_node, tmp_path, level):
    with tarfile.open(Path(__file__).parents[1] / f"fixtures/level-{level}.tar.xz") as fixture:
        fixture.extractall(tmp_path)
    _salvage(tmp_path / "backups", tmp_path / "data")
    expected = sorted(f"{part} {number}".encode() for part in ("flushed", "logged") for number in range(20))
    assert sorted(_data(_restored(start_node, tmp_path / "backups"))) == expected


def three_replicas_that_are_corrupt_in_different_places_give_a_whole_backup(start_node, tmp_path):
    # The fixture would compare the replicas at the end, and corrupt ones may have stopped.
    cluster, location = Cluster(tmp_path / "cluster"), tmp_path / "backups"
    try:
        members = list(cluster.start_at([None] * 3, f"{STREAM}:1", "--no-limits").nodes.values())
        _put(members[0], *map(str, range(30)), size=20_000)
        expected = _data(members[0])
        cluster.wait_settled(lag_entries_max=0)
        for member, share in zip(members, [0.2, 0.5, 0.8], strict=True):
            member.stop()
            _flip(member.data, "groups/*/*.sst", share)
        cluster.start_all()
        Commands(members[0].api).output("backup", "create", location)
    finally:
        cluster.kill_all()
        cluster.end()
    assert _data(_restored(start_node, location, is_salvage=False)) == expected
