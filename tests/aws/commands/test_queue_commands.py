"""`anabranch queue` and `anabranch channel`."""

import json
import signal

import clients
import pytest
from channels.archive import Store
from cluster import wait_until
from data_commands import SECONDS_MAX, Commands, numbered


@pytest.fixture
def store():
    with Store() as running:
        yield running


@pytest.fixture
def run(store, start_node):
    with Commands(start_node("--no-limits", environment=store.variables).api) as commands:
        commands.output("stream", "create", "orders", "--on-demand")
        yield commands


def _create(run, *options):
    return run.json("queue", "create", "jobs", "--stream", "orders", "--visibility-timeout", "10m", *options)["arn"]


def _counts(run):
    def complete():
        counts = run.json("queue", "describe", "jobs")["counts"]
        return not counts["has_more_visible"] and (counts["visible"], counts["in_flight"], counts["dead_letters"])

    return wait_until(complete, "a complete count")


def _lines(run, *arguments):
    return [json.loads(line) for line in run.output("queue", *arguments).splitlines()]


def _receive(run, count, *options):
    return _lines(run, "receive", "jobs", "--count", count, "--wait", "20s", *options)


def _kill(run, count):
    arn = _create(run, "--max-receive-count", 1)
    run.output("put", "orders", stdin=numbered(range(count)))
    assert len(_receive(run, count, "--visibility-timeout", 0)) == count
    wait_until(lambda: _counts(run) == (0, 0, count), "dead letters")
    return arn


def a_queue_is_managed_by_name_or_arn_and_delivers_each_record(run):
    run.output("put", "orders", stdin=numbered(range(5)))
    arn = _create(run, "--from", "start")
    assert run.output("queue", "ls").decode().split() == ["NAME", "STREAM", "ARN", "jobs", "orders", arn]
    run.output("queue", "update", arn, "--max-receive-count", 0)
    assert b"visibility timeout  600s\nmax receive count   no limit" in run.output("queue", "describe", "jobs")
    first, second = _receive(run, 2)
    assert _counts(run) == (3, 2, 0)
    assert run.output("queue", "ack", "jobs", first["receipt_handle"]) == b"acknowledged 1 record\n"
    assert "1 of 2 handles failed, first typo" in run.error("queue", "ack", "jobs", "typo", second["receipt_handle"])
    records = [json.loads(first["data"]), json.loads(second["data"]), *_receive(run, 3, "--ack")]
    assert sorted(record["n"] for record in records) == list(range(5)) and _counts(run) == (0, 0, 0)
    assert "`anabranch queue ls`" in run.error("stream", "delete", "orders")
    run.output("queue", "delete", "jobs")
    assert run.json("queue", "ls", "--stream", "orders") == {"queues": []}
    for queue in ("jobs", arn):
        assert "`anabranch queue ls`" in run.error("queue", "describe", queue)
    assert "`anabranch stream ls`" in run.error("queue", "ls", "--stream", "typo")
    assert "0 to 43200" in run.error("queue", "update", "jobs", "--visibility-timeout", "13h", code=2)
    assert "--max-receive-count" in run.error("queue", "update", "jobs", code=2)


def only_printed_records_are_acknowledged_and_aggregates_are_unpacked(run):
    _create(run)
    run.output("put", "orders", "--aggregate", stdin=numbered(range(300)))
    before = _counts(run)
    assert before[0] < 300
    with open("/dev/full", "wb") as full:
        assert run.start("queue", "receive", "jobs", "--ack", "--follow", stdout=full).wait(SECONDS_MAX) == 1
    assert _counts(run) == before
    assert "--ack" in run.error("queue", "receive", "jobs", "--follow", code=2)
    worker = run.start("queue", "receive", "jobs", "--ack", "--follow")
    assert sorted(json.loads(worker.stdout.readline())["n"] for _ in range(300)) == list(range(300))
    worker.send_signal(signal.SIGINT)
    assert worker.wait(SECONDS_MAX) == 0 and _counts(run) == (0, 0, 0)
    assert run.output("queue", "receive", "jobs", "--wait", 1) == b""
    run.output("put", "orders", "--input=file", stdin=b"\x00\xff")
    repeated = _receive(run, 100, "--visibility-timeout", 0)
    assert [(record["receive_count"], record["data_base64"]) for record in repeated] == [(1, "AP8="), (2, "AP8=")]


def dead_letters_are_listed_restored_and_discarded_by_id_or_all_at_once(run):
    _kill(run, 2500)
    letters = _lines(run, "dead", "ls", "jobs")
    assert sorted(json.loads(letter["data"])["n"] for letter in letters) == list(range(2500))
    assert len(_lines(run, "dead", "ls", "jobs", "--count", 3)) == 3
    restored, discarded = letters[-1]["record_id"], letters[0]["record_id"]
    assert run.output("queue", "dead", "restore", "jobs", restored) == b"restored 1 dead letter\n"
    assert "no dead letter has the id typo" in run.error("queue", "dead", "discard", "jobs", discarded, "typo")
    assert _receive(run, 1)[0]["record_id"] == restored
    assert "RECORD_ID" in run.error("queue", "dead", "discard", "jobs", code=2)
    assert run.output("queue", "dead", "restore", "jobs", "--all") == b"restored 2498 dead letters\n"
    assert _counts(run) == (2498, 1, 0) and _lines(run, "dead", "ls", "jobs") == []


def dead_letters_that_another_client_holds_are_reported(run):
    arn = _kill(run, 3)
    other = clients.kinesis(run.environment["ANABRANCH_ENDPOINT"])
    wait_until(lambda: other.receive_dead_letter_queue_records(QueueARN=arn, Limit=1)["QueueRecords"], "a dead letter")
    assert "found 2 of 3" in run.error("queue", "dead", "ls", "jobs")
    assert "found 2 of 3" in run.error("queue", "dead", "discard", "jobs", "--all")
    assert _counts(run) == (0, 0, 1)


def a_name_that_a_restore_has_duplicated_is_rejected(run, tmp_path):
    old = _create(run)
    run.output("backup", "create", tmp_path / "backups")
    run.output("queue", "delete", "jobs")
    run.output("stream", "delete", "orders")
    run.output("stream", "create", "other", "--on-demand")
    new = run.json("queue", "create", "jobs", "--stream", "other")["arn"]
    run.output("backup", "restore", tmp_path / "backups", "--stream", "orders")
    error = run.error("queue", "delete", "jobs")
    assert f"{old} (stream orders)" in error and f"{new} (stream other)" in error


def a_channel_reports_its_delivery_and_keeps_its_waiting_records(run, store):
    create = ("channel", "create", "archive", "--stream", "orders", "--format", "JSON", "--bucket")
    assert "elsewhere" in run.error(*create, "elsewhere")
    assert "--key-template" in run.error(*create, "s3://shared/streams", code=2)
    arn = run.json(*create, "lake", "--compression", "zstd", "--storage-class", "GLACIER_IR")["arn"]
    run.output("channel", "update", arn, "--freshness", "2m")
    described = run.json("channel", "describe", "archive")
    assert described.items() >= {"compression": "ZSTD", "storage_class": "GLACIER_IR", "freshness_seconds": 120}.items()
    run.output("channel", "delete", arn, "--force")

    def delivery():
        return run.json("channel", "describe", "archive")["delivery"]

    store.is_down = True
    run.output(*create, "s3://lake/", "--freshness", 10, "--key-template", "good/!{yyyy}")
    run.output("put", "orders", stdin=numbered(range(20)) + b"not json\n")
    wait_until(lambda: delivery()["failure"], "a failure")
    assert b"Delivery fails" in run.output("channel", "describe", "archive")
    assert "--force" in run.error("channel", "delete", "archive")
    store.is_down = False
    wait_until(lambda: delivery().items() >= {"records": 20, "dead_letters": 1, "lag_millis": 0}.items(), "delivery")
    assert store.numbers("/lake/good/") == list(range(20))
    run.output("channel", "delete", "archive")
    assert run.json("channel", "ls") == {"channels": []}


@pytest.mark.slow
@pytest.mark.parametrize("options", [[], ["--visibility-timeout=2s"]], ids=["the queue's", "its own"])
def records_stay_hidden_beyond_their_timeout_while_a_slow_pipe_blocks_them(run, options):
    run.output("queue", "create", "jobs", "--stream=orders", f"--visibility-timeout={'10m' if options else '2s'}")
    lines = [f"{number} ".ljust(100_000, "x").encode() for number in range(5)]
    run.output("put", "orders", "--key=k", stdin=b"\n".join(lines))
    wait_until(lambda: _counts(run) == (5, 0, 0), "the records")

    blocked = run.start("queue", "receive", "jobs", "--count=5", "--ack", *options)
    wait_until(lambda: _counts(run) == (0, 5, 0), "the delivery")
    assert run.output("queue", "receive", "jobs", "--wait=6s") == b""
    output, log = blocked.communicate(timeout=SECONDS_MAX)
    assert (sorted(output.splitlines()), log, blocked.returncode) == (lines, b"", 0)
    assert _counts(run) == (0, 0, 0)
