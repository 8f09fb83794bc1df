"""A backup location on a bad day: corrupt objects, a wrong key file, a full disk, and commands that overlap."""

import base64
import hashlib
import http.server
import random
import signal
import tarfile
import threading
from datetime import UTC, datetime
from pathlib import Path

import clients
import disks
import pytest
import reading
from cluster import Cluster, wait_until
from data_commands import SECONDS_MAX, Commands, numbered
from load import Load

MIB = 1 << 20


def _put(api, stream, size, seed=1):
    data = random.Random(seed).randbytes(size)
    clients.kinesis(api).put_record(StreamName=stream, PartitionKey="key", Data=data)


def _data(api, stream):
    shards = reading.stream_to_tip(clients.kinesis(api), stream)
    return sorted(record["Data"] for records in shards.values() for record in records)


def _flip_largest(location):
    largest = max(location.glob("objects/*/*"), key=lambda path: path.stat().st_size)
    content = bytearray(largest.read_bytes())
    content[len(content) // 2] ^= 1
    largest.write_bytes(content)
    return largest.name


def one_flipped_byte_is_found_survived_and_replaced(start_node, tmp_path):
    old, location = start_node("--stream", "hit:1", "--stream", "intact:1"), tmp_path / "backups"
    anabranch = Commands(old.api)
    _put(old.api, "hit", 50_000)
    _put(old.api, "intact", 10)
    anabranch.output("backup", "create", location)
    _put(old.api, "hit", 10)
    corrupt = anabranch.json("backup", "create", location)["id"]
    assert len(anabranch.json("backup", "verify", location)["intact"]) == 2
    name = _flip_largest(location)
    verified = anabranch.run("backup", "verify", location)
    assert verified.returncode == 1 and name.encode() in verified.stdout and b"1 records of hit" in verified.stdout
    assert anabranch.json("backup", "create", location)["uploaded_records"] == 1

    new = start_node()
    target = Commands(new.api)
    assert "--allow-gaps" in target.error("backup", "restore", location, "--id", corrupt)
    health = target.run("health")
    assert health.returncode == 1 and f"backup {corrupt} is partly restored".encode() in health.stdout
    restored = target.run("backup", "restore", location, "--allow-gaps")
    [[survivor]] = reading.stream_to_tip(clients.kinesis(new.api), "hit").values()
    assert restored.returncode == 1 and b"gap in hit: 1 records" in restored.stdout
    assert b"except for 1 of those records" in restored.stdout
    assert f"between its start and {survivor['SequenceNumber']}".encode() in restored.stdout
    assert _data(new.api, "intact") == _data(old.api, "intact")
    target.output("health")

    whole = start_node()
    Commands(whole.api).output("backup", "restore", location)
    assert _data(whole.api, "hit") == _data(old.api, "hit")


def a_wrong_key_file_fails_the_restore_before_it_changes_the_cluster(start_node, tmp_path):
    old, location = start_node("--stream", "secrets:1"), tmp_path / "backups"
    client = clients.kinesis(old.api)
    client.start_stream_encryption(StreamName="secrets", EncryptionType="KMS", KeyId="alias/aws/kinesis")
    client.get_waiter("stream_exists").wait(StreamName="secrets", WaiterConfig={"Delay": 0.05, "MaxAttempts": 2000})
    _put(old.api, "secrets", 10)
    Commands(old.api).output("backup", "create", location)

    wrong = Commands(start_node().api)
    assert "cannot decrypt stream secrets" in wrong.error("backup", "restore", location)
    wrong.output("health")
    assert {path.name for path in location.iterdir()} == {"manifests", "objects"}
    forced = wrong.run("backup", "restore", location, "--allow-gaps")
    assert forced.returncode == 1 and b"gap in secrets" in forced.stdout

    right = start_node("--key-file", str(old.data_dir / "master-keys"))
    Commands(right.api).output("backup", "restore", location)
    assert _data(right.api, "secrets") == _data(old.api, "secrets")


def a_location_of_the_last_release_is_restored_and_continued(start_node, tmp_path):
    """The fixture has two backups and the node that they are from. Its clock was in 2077, so nothing has expired."""
    with tarfile.open(Path(__file__).parents[1] / "fixtures/backup-1.tar.xz") as fixture:
        fixture.extractall(tmp_path / "fixture")
    location, new = tmp_path / "fixture/backups", start_node()
    Commands(new.api).output("backup", "restore", location, "--generation", 127)
    lines = sorted(f"{part} {number}".encode() for part in ("first", "second") for number in range(20))
    assert _data(new.api, "orders") == lines

    anabranch = Commands(start_node(data_dir=tmp_path / "fixture/data").api)
    anabranch.output("put", "orders", stdin=b"third\n")
    created = anabranch.json("backup", "create", location, "--keep", 1)
    assert (created["records"], created["uploaded_records"], len(created["deleted"])) == (41, 1, 2)
    assert anabranch.json("backup", "verify", location)["intact"] == [created["id"]]


def backups_of_format_version_2_are_restored_with_their_gaps_and_problems(start_node, tmp_path):
    """The fixture has a backup with a gap, and a salvage of the same node without its log. Its clock was in 2077."""
    with tarfile.open(Path(__file__).parents[1] / "fixtures/backup-2.tar.xz") as fixture:
        fixture.extractall(tmp_path)
    location, nodes = tmp_path / "backups", [start_node(), start_node()]
    assert [path.read_bytes()[:5] for path in location.glob("manifests/*")] == [b"ANBK\x02"] * 2
    backups = Commands(nodes[0].api).json("backup", "ls", location)["backups"]
    assert [(len(backup["missing"]), len(backup["problems"])) for backup in backups] == [(1, 0), (1, 1)]
    for node, backup, count in zip(nodes, backups, [10, 12], strict=True):
        done = Commands(node.api).run("backup", "restore", location, "--id", backup["id"], "--allow-gaps")
        assert done.returncode == 1 and b"gap in orders" in done.stdout, done.stderr
        assert (b"is missing" in done.stdout) == bool(backup["problems"])
        digests = [hashlib.sha256(bytes([number])).hexdigest() for number in range(count) if number != 4]
        assert _data(node.api, "orders") == sorted(digest.encode() * 320 for digest in digests)


def a_backup_of_format_version_3_is_restored_with_the_records_that_it_refers_to(start_node, tmp_path):
    """The fixture has the tier too. Five records were trimmed, and the clock was in 2077."""
    with tarfile.open(Path(__file__).parents[1] / "fixtures/backup-3.tar.xz") as fixture:
        fixture.extractall(tmp_path)
    assert [path.read_bytes()[:5] for path in tmp_path.glob("backups/manifests/*")] == [b"ANBK\x03"]
    run = Commands(start_node(f"--tier={tmp_path / 'tier'}").api)
    run.output("backup", "restore", tmp_path / "backups")
    expected = [f"{part} {number:0500}" for part in ("flushed", "logged", "local") for number in range(20)]
    assert run.output("tail", "orders", "--exit-at-end").decode().splitlines() == expected[5:]


def a_manifest_with_histories_is_restored(start_node, tmp_path):
    """The fixture's stream was trimmed and split, and the clock was in 2077."""
    with tarfile.open(Path(__file__).parents[1] / "fixtures/backup-histories.tar.xz") as fixture:
        fixture.extractall(tmp_path)
    api = start_node().api
    Commands(api).output("backup", "restore", tmp_path / "backups")
    assert _data(api, "orders") == [b"child", b"kept"]


def a_manifest_with_ages_is_restored_with_the_delay_of_its_source(start_node, tmp_path):
    """The fixture's cluster was stopped at this time. Ten days later it was started, and took the location over."""
    stopped = datetime(2027, 1, 5, 21, 35, 5, tzinfo=UTC)
    with tarfile.open(Path(__file__).parents[1] / "fixtures/backup-ages.tar.xz") as fixture:
        fixture.extractall(tmp_path)
    anabranch = Commands(start_node().api)
    anabranch.output("backup", "restore", tmp_path / "backups")
    assert anabranch.output("tail", "orders", "--from=start", "--exit-at-end").split() == [b"old"]
    delay = anabranch.json("stream", "describe", "orders")["storage"].get("expiry_delay_seconds", 0)
    assert delay == pytest.approx(max((datetime.now(UTC) - stopped).total_seconds(), 0), abs=300)
    anabranch.output("backup", "create", tmp_path / "backups")


def every_put_to_a_bucket_has_the_checksum_that_object_lock_requires(node):
    class Store(http.server.BaseHTTPRequestHandler):
        def do_PUT(self):
            digest = hashlib.sha256(self.rfile.read(int(self.headers["content-length"]))).digest()
            sent = self.headers["x-amz-sdk-checksum-algorithm"], self.headers["x-amz-checksum-sha256"]
            matches.append(sent == ("SHA256", base64.b64encode(digest).decode()))
            self.send_error(403)

    matches, keys = [], {"ANABRANCH_S3_ACCESS_KEY_ID": "key", "ANABRANCH_S3_SECRET_ACCESS_KEY": "secret"}
    with http.server.HTTPServer(("127.0.0.1", 0), Store) as store:
        threading.Thread(target=store.serve_forever).start()
        try:
            endpoint = f"http://127.0.0.1:{store.server_port}"
            Commands(node.api, **keys).error("backup", "create", "s3://bucket/prefix", "--s3-endpoint", endpoint)
        finally:
            store.shutdown()
    assert matches == [True]


def prune_frees_a_full_disk(start_node, tmp_path):
    if lacking := disks.lacking(tmp_path):
        pytest.skip(lacking)
    node = start_node("--no-limits", "--stream", "deleted:1", "--stream", "kept:1")
    anabranch = Commands(node.api)
    with disks.Disk(tmp_path, mib=16) as disk:
        _put(node.api, "deleted", MIB // 2)
        anabranch.output("backup", "create", disk.data)
        anabranch.output("stream", "delete", "deleted")
        anabranch.output("backup", "create", disk.data)
        _put(node.api, "kept", MIB // 4)
        disk.fill()
        assert "backup prune" in anabranch.error("backup", "create", disk.data, "--keep", 1)
        assert anabranch.json("backup", "prune", disk.data, "--keep", 1)["deleted_bytes"] > MIB // 2
        assert anabranch.json("backup", "create", disk.data)["uploaded_records"] == 1


def a_paused_run_loses_the_lock_and_then_neither_commits_nor_deletes(start_node, tmp_path):
    node, location = start_node("--stream", "orders:1"), tmp_path / "backups"
    with Commands(node.api) as anabranch:
        anabranch.output("put", "orders", stdin=numbered(range(10)))
        first = anabranch.json("backup", "create", location)["id"]
        # A paused node holds the command between its lock and its commit.
        node.process.send_signal(signal.SIGSTOP)
        paused = anabranch.start("backup", "create", location, "--keep", 1)
        wait_until(lambda: any(location.glob("lock-*.alive")), "the first renewal of the lock")
        paused.send_signal(signal.SIGSTOP)
        node.process.send_signal(signal.SIGCONT)
        second = anabranch.json("backup", "create", location)["id"]
        paused.send_signal(signal.SIGCONT)
        assert paused.wait(SECONDS_MAX) == 1 and b"took the lock" in paused.stderr.read()
        assert anabranch.json("backup", "verify", location)["intact"] == [first, second]
    assert not any(location.glob("lock-*"))


def a_continuous_backup_of_a_destroyed_cluster_has_all_that_preceded_its_last_start(start_node, tmp_path):
    old, location, acknowledged = Cluster(tmp_path / "old"), tmp_path / "backups", []
    try:
        old.start_parent(3, "--no-limits", "--stream", "orders:4").wait_settled()
        with Commands(",".join(old.apis())) as anabranch:
            with Load(old, "orders", writers=2, calls_per_second=20) as load:
                series = anabranch.start("backup", "create", location, "--every", "5s")
                while len(acknowledged) < 5:
                    line = series.stdout.readline()
                    assert line, series.stderr.read()
                    if line.startswith(b"created backup"):
                        puts = [put for written in load.written for put, _ in list(written.acknowledged)]
                        acknowledged.append({put["SequenceNumber"] for put in puts})
            old.kill_parent()
            series.terminate()
            assert series.wait(SECONDS_MAX) == 0
    finally:
        old.end()
    assert len(list(location.glob("manifests/*"))) == 2 and not any(location.glob("lock-*"))

    new = start_node("--no-limits")
    Commands(new.api).output("backup", "restore", location)
    shards = reading.stream_to_tip(clients.kinesis(new.api), "orders")
    assert set() < acknowledged[-2] <= {record["SequenceNumber"] for records in shards.values() for record in records}
