"""A bad object is uploaded again while its records are on disk. Afterwards it costs only its own range."""

import re
from collections import Counter

import clients
import pytest
import reading
import tiered
from bad_objects import FailingStore
from botocore.exceptions import ClientError
from channels.archive import shift_signatures
from clocks import confirm_clock, shifted_clock
from cluster import wait_until
from data_commands import Commands
from seaweed import BUCKET, Seaweed
from tiered import LOCAL, payloads, put, put_object, read, wait_for_release

SHARD = "shardId-000000000000"
REPAIRS = "anabranch_tier_repaired_objects_total"


@pytest.fixture
def store():
    with FailingStore() as running:
        yield running


@pytest.fixture
def api(start_node, store):
    return start_node("--no-limits", LOCAL, "--tier-grace=1s", "--stream=orders:1", environment=store.variables).api


def _keep(api, local):
    Commands(api).output("stream", "retention", "orders", f"--local={local}")


def _health(api):
    return Commands(api).run("health").stdout.decode()


def _trim(api, number):
    Commands(api).output("stream", "trim", "orders", "--before-sequence-number", number, "--yes")


def _from(api, kind, **start):
    client = clients.kinesis(api, attempts=10)
    return reading.to_tip(client, reading.iterator(client, "orders", SHARD, kind, **start))


def _unreleased_objects(api, store, count):
    """Full objects are uploaded at once, long before their release."""
    _keep(api, "1h")
    records = {}
    for _ in range(4 * count + 1):
        records |= put(api, "orders", 8, 500_000)
    wait_until(lambda: len(store.paths()) >= count and _backlog(api) < 16 << 20, "the uploads")
    return records


def _backlog(api):
    return tiered.storage(api, "orders")["tier"]["backlog_bytes"]


def _flip(store, path, at):
    changed = bytearray(store.objects[path])
    changed[at] ^= 1
    store.objects[path] = bytes(changed)


@pytest.mark.parametrize("harm", ["missing", "header", "page", "failing"])
def a_release_uploads_bad_objects_again(api, store, harm):
    records = _unreleased_objects(api, store, 2)
    originals = {path: store.objects[path] for path in store.paths()[:2]}
    for path, original in originals.items():
        if harm == "missing":
            del store.objects[path]
        elif harm != "failing":
            _flip(store, path, 20 if harm == "header" else len(original) // 2)

    def until_replaced(method, path):
        is_bad = method == "GET" and path in originals and store.objects[path] is originals[path]
        return (500, "InternalError") if is_bad else None

    if harm == "failing":
        store.fault = until_replaced
    _keep(api, "1s")
    wait_for_release(api, "orders")
    assert read(api, "orders") == records
    assert tiered.metric(api, REPAIRS) == 2


def verify_repairs_an_object_and_nothing_is_released_or_given_up_before_that(api, store):
    records = _unreleased_objects(api, store, 1)
    run = Commands(api)
    # The backlog is an estimate, so the remaining records can have a second object already.
    path = store.paths()[0]
    del store.objects[path]
    assert b"repaired" in run.output("tier", "verify", "orders")
    assert b"repaired" not in run.output("tier", "verify", "orders")

    del store.objects[path]
    store.fault = lambda method, own: (403, "AccessDenied") if (method, own) == ("PUT", path) else None
    assert "still on disk" in run.error("tier", "give-up", "orders", "--through", min(records.values()))
    _keep(api, "1s")
    wait_until(lambda: "stay on disk" in _health(api), "the fault")
    assert read(api, "orders") == records

    store.fault = lambda _method, _path: None
    wait_for_release(api, "orders")
    assert read(api, "orders") == records
    wait_until(lambda: "tier" not in _health(api), "the end of the fault")


def a_referring_backup_outlasts_a_repair_that_joins_small_objects(api, start_node, store, tmp_path):
    def until_checked(_method, path):
        # Only a check reads an object after its first request, its put and its read-back.
        requests[path] += 1
        return (503, "SlowDown") if tiered.RECORDS_KEY.search(path) and requests[path] > 3 else None

    requests = Counter()
    saved = put_object(api, "orders")
    store.fault = until_checked
    saved |= put(api, "orders")
    wait_until(lambda: not _backlog(api), "the upload")
    Commands(api).output("backup", "create", tmp_path / "backups", "--refer-to-tier")
    later = put(api, "orders")
    wait_until(lambda: not _backlog(api), "the upload")
    for path in store.paths()[1:]:
        del store.objects[path]
    store.fault = lambda _method, _path: None
    wait_for_release(api, "orders")
    assert read(api, "orders") == saved | later and tiered.metric(api, REPAIRS) == 2

    for chosen in [[], ["--stream=orders"]]:
        target = start_node("--no-limits", environment=store.variables).api
        Commands(target).output("backup", "restore", tmp_path / "backups", *chosen)
        assert read(target, "orders") == saved | later, "the object that the backup names now has both"


@pytest.mark.parametrize("harm", ["last page", "missing"])
def an_object_that_spans_two_buckets_is_checked_for_each(start_node, store, tmp_path, monkeypatch, harm):
    node = start_node("--no-limits", "--tier-local-retention=10h", "--stream=orders:1", environment=store.variables)
    _keep(node.api, "10h")
    early = put(node.api, "orders", 4, 100_000)
    node.stop()
    node.environment = store.variables | shifted_clock(tmp_path, 2)
    shift_signatures(monkeypatch, 2)
    # The commands keep the real clock, so they must not sign.
    monkeypatch.setattr(tiered, "KEYS", {})
    api = node.restart().api
    confirm_clock(api, node.environment)
    late = put(api, "orders", 4, 100_000)
    run = Commands(api)
    _keep(api, "1h")
    wait_until(lambda: not _backlog(api) and 0 < tiered.storage(api, "orders")["stored_bytes"] < 500_000, "a release")

    [path] = store.paths()
    store.objects.pop(path) if harm == "missing" else _flip(store, path, -1)
    _keep(api, "1s")
    if harm == "missing":
        [through] = wait_until(lambda: re.findall(r"stay on disk.* --through (\d+)", _health(api)), "the fault")
        assert not store.paths() and max(early.values()) <= through < min(late.values())
        run.output("tier", "give-up", "orders", "--through", through)
    wait_for_release(api, "orders")
    assert payloads(_from(api, "AFTER_SEQUENCE_NUMBER", StartingSequenceNumber=max(early.values()))) == late
    assert (b"given up" in run.output("tier", "verify", "orders")) == (harm == "missing")
    backup = run.run("backup", "create", tmp_path / "backups", "--refer-to-tier")
    assert backup.returncode == 0 and (b"given up" in backup.stderr) == (harm == "missing"), backup.stderr
    assert harm == "missing" or read(api, "orders") == early | late


def _costs_only_its_range(api, key, rounds):
    """The first of `rounds` is in the bad object."""
    lost, second, third = rounds
    run = Commands(api)
    rest = _from(api, "AT_SEQUENCE_NUMBER", StartingSequenceNumber=min(second.values()))
    assert payloads(rest) == second | third
    assert payloads(_from(api, "AT_TIMESTAMP", Timestamp=rest[-1]["ApproximateArrivalTimestamp"])) == third

    verified = run.run("tier", "verify", "orders")
    [through] = re.findall(rf"unreadable: .* through (\d+): GET {key} failed", verified.stdout.decode())
    assert verified.returncode == 1 and max(lost.values()) <= through < min(second.values())
    client = clients.kinesis(api)
    with pytest.raises(ClientError, match=f"GET {key} failed"):
        client.get_records(ShardIterator=reading.iterator(client, "orders", SHARD))

    _trim(api, sorted(lost.values())[5])
    run.output("tier", "give-up", "orders", "--through", through)
    assert b"given up" in run.output("tier", "verify", "orders")
    _trim(api, min(third.values()))
    assert read(api, "orders") == third


@pytest.mark.parametrize("answer", [(206, ""), (500, "InternalError"), (503, "SlowDownRead"), (403, "AccessDenied")])
def an_object_that_keeps_failing_costs_only_its_range(api, store, answer):
    rounds = [put_object(api, "orders") for _ in range(3)]
    bad, _, last = store.paths()
    store.fault = lambda method, path: answer if (method, path) == ("GET", bad) else None
    _costs_only_its_range(api, bad.removeprefix("/records/tier/"), rounds)
    wait_until(lambda: store.paths() == [last], "the deletion")


def a_flipped_bit_in_seaweedfs_costs_only_its_range(start_node, tmp_path):
    with Seaweed(tmp_path / "seaweed") as seaweed:
        options = f"--tier=s3://{BUCKET}/tier", "--tier-grace=1s", LOCAL
        node = start_node("--no-limits", *options, "--stream=orders:1", environment=seaweed.variables())
        rounds = [put_object(node.api, "orders") for _ in range(3)]
        part = min(rounds[0])[100:116]
        [volume] = [path for path in seaweed.folder.glob("*.dat") if part in path.read_bytes()]
        with volume.open("r+b") as file:
            file.seek(file.read().index(part))
            file.write(bytes([part[0] ^ 1]))

        def keys():
            return sorted(filter(tiered.RECORDS_KEY.search, seaweed.objects()))

        bad, _, last = keys()
        _costs_only_its_range(node.api, bad.removeprefix("tier/"), rounds)
        wait_until(lambda: keys() == [last], "the deletion")
        node.stop()


def neither_throttling_nor_an_outage_can_be_given_up(api, store):
    first, second = (put_object(api, "orders") for _ in range(2))
    paths = store.paths()
    for answer, fails in [
        ((503, "SlowDown"), paths[:1].__contains__),
        ((500, "InternalError"), paths.__contains__),
        ((403, "AccessDenied"), tiered.RECORDS_KEY.search),
        ((503, "ServiceUnavailable"), bool),
    ]:
        store.fault = lambda _method, path, answer=answer, fails=fails: answer if fails(path) else None
        error = Commands(api).error("tier", "give-up", "orders", "--through", max(first.values()))
        assert re.search(rf"GET \S+ failed: {answer[1]}", error)
    store.fault = lambda _method, _path: None
    assert read(api, "orders") == first | second


@pytest.mark.parametrize("rejected", ["PUT", "DELETE"])
def a_removal_that_keeps_failing_does_not_keep_later_objects(api, store, rejected):
    rounds = [put_object(api, "orders") for _ in range(3)]
    first, second, _ = store.paths()

    def fault(method, path):
        return (403, "AccessDenied") if method == rejected and (method == "PUT" or path == first) else None

    store.fault = fault
    _trim(api, sorted(rounds[1].values())[5])
    wait_until(lambda: f"cannot remove objects: {rejected}" in _health(api), "the fault")
    _trim(api, min(rounds[2].values()))
    wait_until(lambda: second not in store.objects, "the deletion")
    assert read(api, "orders") == rounds[2]
