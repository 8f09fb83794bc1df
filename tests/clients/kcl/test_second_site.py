"""Follows docs/operations/disaster-recovery.md from site A to site B and back, with KCL 3 and SeaweedFS."""

import contextlib
from pathlib import Path

import reading
import tiered
from applications import KCL, Application, aws, by_key, java
from cluster import wait_until
from seaweed import BUCKET, Seaweed
from sites import LOCATION, TIER, Site

NAME = "orders"
SHARD_0 = "shardId-000000000000"
# The shard and the sequence number of each line that a worker prints.
_Records = dict[str, tuple[str, str]]


def _put(site: Site, label: str) -> _Records:
    records = {}
    for number in range(30):
        key = f"user-{number % 3}"
        data = f"{label}-{number}"
        hash_key = str(number % 3 * 2**126)
        put = site.kinesis.put_record(StreamName=NAME, PartitionKey=key, ExplicitHashKey=hash_key, Data=data)
        assert put["EncryptionType"] == "KMS"
        records[f"{key} {data}"] = (put["ShardId"], put["SequenceNumber"])
    return records


def _put_in_tier(site: Site, label: str) -> _Records:
    """Leaves all records only in the tier. Later ones stay on the disks."""
    records = _put(site, label)
    site.run.output("stream", "retention", NAME, "--local=1s")
    tiered.wait_for_release(site.api, NAME)
    site.run.output("stream", "retention", NAME, "--local=1h")
    return records


def _served(site: Site) -> _Records:
    return {
        f"{record['PartitionKey']} {record['Data'].decode()}": (shard, record["SequenceNumber"])
        for shard, records in reading.stream_to_tip(site.kinesis, NAME).items()
        for record in records
    }


def _process(site: Site, records: _Records) -> None:
    """Runs a worker until it has checkpointed `records`, and kills it. It must print those and nothing else."""
    dynamodb = aws("dynamodb", site.api)
    expected = dict(records.values()) | {SHARD_0: "SHARD_END"}

    def has_checkpointed() -> bool:
        leases = [item for item in dynamodb.scan(TableName=NAME)["Items"] if "checkpoint" in item]
        return {lease["leaseKey"]["S"]: lease["checkpoint"]["S"] for lease in leases} == expected

    folder = site.cluster.directory
    with Application("kcl", site.api, folder) as application:
        application.start(java(KCL.folder(), "Consumer", NAME, NAME, folder.name))
        application.wait_for_lines(records)
        application.wait_for(has_checkpointed, "the checkpoints")
        assert by_key(application.lines()) == by_key(records)


def _restore(site: Site) -> str:
    """Returns the command's warnings and progress."""
    done = site.run.run("backup", "restore", LOCATION)
    assert done.returncode == 0, done.stderr
    site.take_over()
    return done.stderr.decode()


def _return(old: Site, new: Site, store: Seaweed) -> None:
    """The old site comes back before it has lost its write access, and a producer still uses it."""
    before = {key: size for key, size in store.objects().items() if tiered.RECORDS_KEY.search(key)}
    backups = new.run.json("backup", "ls", LOCATION)
    old.cluster.start_all()
    old.cluster.wait_settled()
    _put_in_tier(old, "abandoned")

    old.start_series()
    assert old.series.wait(120) == 1 and b"another cluster" in old.series.stderr.read()
    assert "is running and uses its objects" in new.run.error("backup", "adopt-tier")
    assert new.run.json("backup", "ls", LOCATION) == backups
    assert before and before.items() < store.objects().items()


def _wait_for_denied_rejections(old: Site, store: Seaweed) -> None:
    """A put that began before the revocation can still replace a claim. It has ended once its node's next one fails."""
    [claim] = (key for key in store.objects() if key.endswith("/claim"))

    def all_have_failed() -> bool:
        store.client.put_object(Bucket=BUCKET, Key=claim, Body=b"another cluster")
        logs = [path.read_text() for path in old.cluster.directory.glob("server-*.log")]
        return sum("cannot guard against the claims" in log for log in logs) == len(old.cluster.nodes)

    wait_until(all_have_failed, "a denied put of each node")
    store.client.delete_object(Bucket=BUCKET, Key=claim)


def kcl_3_keeps_its_place_from_one_site_to_another_and_back(tmp_path: Path) -> None:
    KCL.build()
    with Seaweed(tmp_path / "store") as store, contextlib.ExitStack() as sites:

        def start(name: str) -> Site:
            return sites.enter_context(Site(tmp_path, name, store.grant(name)))

        a = start("a")
        a.run.output("stream", "create", NAME, "--shards=2")
        a.kinesis.start_stream_encryption(StreamName=NAME, EncryptionType="KMS", KeyId="alias/aws/kinesis")
        a.kinesis.get_waiter("stream_exists").wait(StreamName=NAME, WaiterConfig={"Delay": 0.1, "MaxAttempts": 1200})
        read_at_a = _put(a, "parent")
        a.run.output("stream", "split", NAME, 0, "--at", 2**126)
        read_at_a |= _put(a, "children")
        _process(a, read_at_a)
        read_at_b = _put_in_tier(a, "tiered-at-a") | _put(a, "local-at-a")
        a.start_series()
        a.wait_for_backups(2)

        # The unplanned switch.
        a.series.kill()
        lost = _put(a, "lost")
        a.kill()
        b = start("b")
        _restore(b)
        assert _served(b) == read_at_a | read_at_b
        new = _put(b, "new-at-b")
        assert all(int(number) > int(dict(lost.values())[shard]) for shard, number in new.values())
        read_at_b |= new

        _return(a, b, store)
        store.revoke_writes("a")
        _wait_for_denied_rejections(a, store)
        assert len(b.run.json("backup", "adopt-tier")["adopted_clusters"]) == 1
        wait_until(lambda: not tiered.storage(b.api, NAME)["tier"]["has_borrowed_objects"], "the adoption")
        a.kill()
        b.start_series()
        b.wait_for_backups(1)
        _process(b, read_at_b)

        # The way back is a planned switch to an empty cluster. No backup has the last records.
        back = start("a-again")
        b.stop_series()
        read_at_last = _put_in_tier(b, "tiered-at-b") | _put(b, "local-at-b")
        b.stop_nodes()
        b.salvage()
        assert "WARNING" not in _restore(back)
        store.revoke_writes("b")
        assert len(back.run.json("backup", "adopt-tier")["adopted_clusters"]) == 2
        read_at_last |= _put(back, "back-at-a")
        _process(back, read_at_last)

        assert _served(back) == read_at_a | read_at_b | read_at_last
        back.run.output("tier", "verify", NAME)
        back.run.output("backup", "verify", LOCATION, "--tier", TIER)
