"""`anabranch trigger --url`: batches, retries, discards and checkpoints."""

import json
import ssl

import pytest
from aws_lambda_powertools.utilities.data_classes import KinesisStreamEvent
from aws_lambda_powertools.utilities.parser import parse
from aws_lambda_powertools.utilities.parser.models import KinesisDataStreamModel
from data_commands import SECONDS_MAX, is_in_order_per_key, numbered
from iam_roles import openssl
from name_server import NameServer, by_name
from node import binary
from triggers import Endpoint, Triggers, texts

# Only a full batch starts.
WINDOW = "--maximum-batching-window-in-seconds=300"
NO_RETRY = "--maximum-retry-attempts=0"


@pytest.fixture
def triggers(node, stream, tmp_path):
    with Triggers(node.api, stream, tmp_path) as started:
        yield started


@pytest.fixture
def endpoint():
    with Endpoint() as server:
        yield server


@pytest.fixture
def failed(client, new_name):
    name = new_name()
    client.create_stream(StreamName=name, ShardCount=1)
    yield name
    client.delete_stream(StreamName=name)


def a_stop_waits_for_the_invocation_and_stores_its_checkpoint(triggers, endpoint, stream):
    endpoint.listen()
    worker = triggers.start(endpoint.option, "--batch-size=2", WINDOW, "--header=Authorization: Bearer a:b")
    triggers.put("a")
    triggers.put("b", "c")
    call = endpoint.next()
    record = call.records[0]
    assert (call.path, call.headers["Authorization"]) == ("/events", "Bearer a:b")
    assert (record["eventSource"], record["kinesis"]["partitionKey"]) == ("aws:kinesis", "k")
    assert record["eventID"] == f"shardId-000000000000:{call.numbers[0]}"
    assert record["eventSourceARN"].endswith(f":stream/{stream}")
    worker.process.terminate()
    worker.logged("stopping")
    assert call.respond() == ["a", "b"]
    assert worker.process.wait(SECONDS_MAX) == 0
    assert triggers.checkpoint() == call.numbers[1]
    assert "WARN" not in worker.stderr.read_text()


def bisection_discards_only_the_failing_record(triggers, endpoint, failed):
    triggers.put(*"abcde")
    options = ["--report-batch-item-failures", "--bisect-batch-on-function-error", "--maximum-retry-attempts=1"]
    triggers.start(endpoint.option, "--batch-size=5", WINDOW, *options, f"--on-failure-stream={failed}")
    call = endpoint.next()
    call.respond(body={"batchItemFailures": [{"itemIdentifier": call.numbers[1]}]})
    assert endpoint.next().respond(body="malformed") == ["b", "c"]
    assert endpoint.next().respond(500) == ["b"]
    assert endpoint.next().respond(200, "no stock", [("X-Amz-Function-Error", "Unhandled")]) == ["b"]
    assert [endpoint.next().respond() for _ in range(2)] == [["c"], ["d", "e"]]
    [document] = triggers.discarded(failed)
    assert texts(document["payload"]) == ["b"] and "no stock" in document["responseContext"]["error"]
    assert document["requestContext"]["approximateInvokeCount"] == 2
    assert document["KinesisBatchInfo"]["startSequenceNumber"] == call.numbers[1]


def listed_failures_are_retried_without_an_option_and_other_responses_succeed(triggers, endpoint):
    triggers.put(*"abcdef")
    worker = triggers.start(endpoint.option, "--batch-size=3", WINDOW)
    assert endpoint.next().respond(body={"batchItemFailures": [{"itemIdentifier": "unknown"}]}) == ["a", "b", "c"]
    call = endpoint.next()
    assert call.respond(body={"batchItemFailures": [{"itemIdentifier": call.numbers[1]}]}) == ["a", "b", "c"]
    assert endpoint.next().respond(body="ok") == ["b", "c"]
    last = endpoint.next()
    assert last.respond(body={"batchItemFailures": []}) == ["d", "e", "f"]
    worker.wait(lambda: triggers.checkpoint() == last.numbers[-1])


@pytest.mark.slow
def a_batch_that_times_out_is_halved_and_not_discarded(triggers, endpoint):
    triggers.put(*"abcdefgh")
    worker = triggers.start(endpoint.option, "--batch-size=8", WINDOW, NO_RETRY, timeout=2)
    unanswered = [endpoint.next() for _ in range(2)]
    assert endpoint.next().respond() == ["a", "b"]
    assert [len(call.respond()) for call in unanswered] == [8, 4]
    assert [endpoint.next().respond() for _ in range(2)] == [["c", "d"], ["e", "f", "g", "h"]]
    worker.wait(lambda: worker.metric("records_total", "processed") == 8)


def an_endpoint_that_is_down_uses_no_retry_attempts(triggers, endpoint):
    triggers.put("a")
    worker = triggers.start(endpoint.option, NO_RETRY)
    worker.logged("cannot connect to the URL")
    endpoint.is_alive = False
    endpoint.next().done.set()
    for status in (404, 429, 503, 200):
        assert endpoint.next().respond(status) == ["a"]
    worker.wait(lambda: worker.metric("records_total", "processed") == 1)
    assert worker.metric("records_total", "exhausted") == 0


def _issue(certificate, *fields):
    key = certificate.with_suffix(".key")
    openssl("req", "-x509", "-newkey=rsa:2048", "-nodes", "-keyout", key, "-out", certificate, *fields)
    return key


def _use_tls(endpoint, certificate, *signer):
    fields = ["-subj=/CN=hook", "-addext=subjectAltName=IP:127.0.0.1", "-addext=basicConstraints=CA:FALSE"]
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(certificate, _issue(certificate, *fields, *signer))
    endpoint.socket = context.wrap_socket(endpoint.socket, server_side=True)


def the_ca_file_applies_to_an_https_url(triggers, endpoint, tmp_path):
    authority, other, url = tmp_path / "authority", tmp_path / "other", endpoint.option.replace("http:", "https:")
    _use_tls(endpoint, tmp_path / "hook", "-CA", authority, "-CAkey", _issue(authority, "-subj=/CN=private"))
    key = _issue(other, "-subj=/CN=other")
    endpoint.listen()
    triggers.put("a")
    worker = triggers.start(url, f"--ca-file={other}")
    worker.logged("UnknownIssuer")
    worker.stop()
    triggers.start(url, f"--ca-file={authority}")
    assert endpoint.next().respond() == ["a"]
    assert str(key) in triggers.commands.error("trigger", triggers.stream, "--group=app", url, f"--ca-file={key}")


def an_https_response_may_end_with_its_connection_unless_it_has_a_length(triggers, endpoint, tmp_path):
    certificate, url = tmp_path / "certificate", endpoint.option.replace("http:", "https:")
    triggers.commands.environment |= {"SSL_CERT_FILE": str(certificate), "SSL_CERT_DIR": str(tmp_path / "none")}
    assert "set --ca-file" in triggers.commands.error("trigger", triggers.stream, "--group=app", url)
    _use_tls(endpoint, certificate)
    triggers.put("a", "b")
    triggers.start(url, "--batch-size=2", WINDOW, "--report-batch-item-failures")
    endpoint.next().respond(headers=[("Content-Length", "100")])
    call = endpoint.next()
    assert call.respond(body={"batchItemFailures": [{"itemIdentifier": call.numbers[1]}]}) == ["a", "b"]
    assert endpoint.next().respond() == ["b"]


def a_timeout_of_a_live_endpoint_is_a_failure_that_stdout_records(triggers, endpoint):
    triggers.put("a")
    worker = triggers.start(endpoint.option, NO_RETRY, timeout=1)
    call = endpoint.next()
    document = json.loads(worker.printed(r"^\{.*\n")[0])
    assert document["KinesisBatchInfo"]["endSequenceNumber"] == call.numbers[0]
    assert "--timeout" in document["responseContext"]["error"]


def a_record_that_gets_too_old_is_discarded(triggers, endpoint, failed):
    triggers.put("a")
    worker = triggers.start(endpoint.option, "--maximum-record-age-in-seconds=1", f"--on-failure-stream={failed}")
    worker.wait(triggers.checkpoint)
    [document] = triggers.discarded(failed)
    assert (document["requestContext"]["condition"], texts(document["payload"])) == ("RecordAgeExceeded", ["a"])


def a_record_does_not_get_too_old_in_its_batching_window(triggers, endpoint):
    triggers.start(endpoint.option, "--maximum-batching-window-in-seconds=30", "--maximum-record-age-in-seconds=30")
    triggers.put("alone")
    assert endpoint.next().respond() == ["alone"]


def a_batch_waits_while_the_on_failure_stream_is_missing(triggers, endpoint, failed, client):
    worker = triggers.start(endpoint.option, NO_RETRY, "--batch-size=1", f"--on-failure-stream={failed}")
    client.delete_stream(StreamName=failed)
    triggers.put("a", "b")
    endpoint.next().respond(500)
    worker.wait(lambda: worker.metric("discard_failures_total") >= 3)
    assert triggers.checkpoint() is None and endpoint.invocations.empty()
    client.create_stream(StreamName=failed, ShardCount=1)
    assert endpoint.next().respond() == ["b"]
    assert [texts(document["payload"]) for document in triggers.discarded(failed)] == [["a"]]


def large_records_are_delivered_and_their_discarding_is_recorded(triggers, endpoint, failed, client, stream):
    arn = client.describe_stream_summary(StreamName=stream)["StreamDescriptionSummary"]["StreamARN"]
    client.update_max_record_size(StreamARN=arn, MaxRecordSizeInKiB=10240)
    triggers.put(*["x" * 600_000] * 8, "y" * 5_000_000)
    worker = triggers.start(endpoint.option, WINDOW, NO_RETRY, f"--on-failure-stream={failed}")
    assert [len(endpoint.next().respond(413)) for _ in range(3)] == [7, 1, 1]
    worker.wait(lambda: worker.metric("records_total", "exhausted") == 9)
    assert sorted("payload" in document for document in triggers.discarded(failed)) == [False] + [True] * 8


def the_checkpoint_waits_for_the_slowest_of_parallel_batches(triggers, endpoint):
    lines = numbered(range(200)).decode().splitlines()
    triggers.put(*lines, options=["--key-field=k"])
    worker = triggers.start(endpoint.option, "--parallelization-factor=4", "--batch-size=10")
    *others, slow = sorted((endpoint.next() for _ in range(4)), key=lambda call: int(call.numbers[0]))
    seen = [text for call in others for text in call.respond()]
    worker.wait(lambda: worker.metric("records_total", "processed") == len(seen))
    assert int(worker.wait(triggers.checkpoint)) < int(slow.numbers[0])
    seen += slow.respond()
    while len(seen) < len(lines):
        seen += endpoint.next().respond()
    assert sorted(seen) == sorted(lines) and is_in_order_per_key(seen)


def records_without_a_key_run_in_parallel_and_powertools_accepts_them(triggers, endpoint, client, new_name):
    name = triggers.stream = new_name()
    client.create_stream(
        StreamName=name, StreamModeDetails={"StreamMode": "ON_DEMAND"}, RecordDistributionStrategy="AUTO"
    )
    put = client.put_records(StreamName=name, Records=[{"Data": b"x"}] * 10)["Records"]
    assert len({record["ShardId"] for record in put}) < len(put)
    endpoint.listen()
    triggers.start(endpoint.option, "--parallelization-factor=10", "--batch-size=1", timeout=900)
    for call in [endpoint.next() for _ in put]:
        event = json.loads(call.body)
        [wrapped], [parsed] = KinesisStreamEvent(event).records, parse(event, KinesisDataStreamModel).Records
        assert (wrapped.kinesis.partition_key, wrapped.kinesis.data_as_bytes()) == ("", b"x")
        assert (parsed.kinesis.partitionKey, parsed.kinesis.data) == ("", b"x")
        call.respond()
    client.delete_stream(StreamName=name)


def filtered_records_are_skipped_and_checkpointed(triggers, endpoint, stream):
    triggers.put('{"n": 1}', "text", '{"n": 7}', '{"n": 2}')
    criteria = json.dumps({"Filters": [{"Pattern": '{"data": {"n": [{"numeric": [">", 5]}]}}'}]})
    (triggers.folder / "filters.json").write_text(criteria, encoding="utf-8-sig")
    filters = ["--filter-criteria=file://filters.json", '--filter={"partitionKey": ["k"], "data": {"n": [1]}}']
    worker = triggers.start(endpoint.option, "--batch-size=2", WINDOW, *filters)
    assert endpoint.next().respond() == ['{"n": 1}', '{"n": 7}']
    last = triggers.commands.records(stream, 4)[-1]["sequence_number"]
    worker.wait(lambda: triggers.checkpoint() == last)
    assert worker.metric("records_total", "filtered") == 2


def an_aggregate_arrives_whole_after_a_checkpoint_inside_it(triggers, endpoint, stream):
    triggers.put(*numbered(range(50)).decode().splitlines(), options=["--key-field=k", "--aggregate"])
    records = triggers.commands.records(stream, 50)
    second = next(index for index, record in enumerate(records) if record.get("sub_sequence_number") == 1)
    triggers.commands.output("consume", stream, "--group=app", "--count", second)
    triggers.start(endpoint.option, '--filter={"data": {"n": [{"exists": true}]}}')
    call = endpoint.next()
    assert call.numbers[0] == records[second]["sequence_number"] and call.texts[0].startswith("\xf3\x89\x9a\xc2")


def invalid_settings_are_rejected_before_the_group_is_created(triggers, endpoint, stream):
    for options, code, cause in [
        ([], 2, "--url"),
        (["--url=localhost:1"], 2, "use a URL such as"),
        ([endpoint.option, "--maximum-record-age-in-seconds=0"], 2, "-1 for no limit"),
        ([endpoint.option, '--filter={"type": ["a"]}'], 2, "only the fields data"),
        ([endpoint.option, "--on-failure-stream=missing"], 1, "anabranch stream create"),
        ([endpoint.option, f"--on-failure-stream={stream}"], 1, "failures would loop"),
        (["--exec=./missing"], 1, "exit status: 127"),
        (["--exec=python -m awslambdaric missing.handler"], 1, "Runtime.ImportModuleError"),
    ]:
        assert cause in triggers.commands.error("trigger", stream, "--group=app", *options, code=code)
    assert triggers.commands.json("consumer", "ls", stream) == {"groups": []}


@pytest.mark.slow
def the_timeout_starts_only_when_a_slow_lookup_has_ended(triggers, endpoint, stream, tmp_path):
    triggers.put("a")
    with NameServer(tmp_path, delay_seconds=4) as names:
        endpoint.listen()
        options = ["--group=app", "--timeout=3", NO_RETRY, by_name(endpoint.option)]
        worker = triggers.spawn(names.command(binary(), "trigger", stream, *options))
        call = endpoint.next()
        assert call.respond() == ["a"]
        worker.wait(lambda: triggers.checkpoint() == call.numbers[0])
    assert "WARN" not in worker.stderr.read_text()
