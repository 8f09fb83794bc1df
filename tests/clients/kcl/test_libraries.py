"""Each version of KCL and KPL works with one endpoint, against a server that verifies signatures.

A KCL worker is idle for most of its startup, so all clients start at once.
"""

import contextlib

import clients
import pytest
import reading
from applications import KCL, KPL, LIBRARIES, WAIT_SECONDS_MAX, Application, aws, by_key, java

# Each of these applications reads the stream of its own name.
CONSUMERS = ["kcl3-fan-out", "kcl3-polling", "kcl2", "kcl1", "python", "node"]
POLLING = {"kcl3-polling", "kcl1"}
# The producers, with their CloudWatch namespaces. Both write to the stream that the application READER reads.
PRODUCERS = {"kpl1": "KinesisProducerLibrary", "kpl0": "kpl0"}
READER = "aggregated"
AGGREGATE_MAGIC = bytes.fromhex("f3899ac2")


@pytest.fixture(scope="module")
def running(shared_node, tmp_path_factory):
    """All applications, started, by name."""
    for project in (KCL, KPL, LIBRARIES):
        project.build()
    for stream in [*CONSUMERS, READER]:
        clients.kinesis(shared_node.api).create_stream(StreamName=stream, ShardCount=2)
    folder = tmp_path_factory.mktemp("applications")
    with contextlib.ExitStack() as stack:
        names = [*CONSUMERS, *PRODUCERS, READER]
        started = {name: stack.enter_context(Application(name, shared_node.api, folder)) for name in names}
        for name, module, *mode in [
            ("kcl3-fan-out", KCL.folder()),
            ("kcl3-polling", KCL.folder(), "polling"),
            (READER, KCL.folder()),
            ("kcl2", LIBRARIES.folder() / "kcl2"),
            ("kcl1", LIBRARIES.folder() / "kcl1"),
        ]:
            started[name].start(java(module, "Consumer", name, name, "worker-1", *mode))
        for language in ("python", "node"):
            started[language].start_multilang(language, stream=language)
        for name, module in [("kpl1", KPL.folder()), ("kpl0", LIBRARIES.folder() / "kpl0")]:
            command = java(module, f"-Djava.io.tmpdir={folder}", "Producer", shared_node.tls, READER)
            started[name].start(command, AWS_CA_BUNDLE=str(shared_node.data_dir / "tls/self-signed.crt"))
        yield started


def _wait_for_metric(application, namespace, name):
    cloudwatch = aws("cloudwatch", application.endpoint)
    application.wait_for(lambda: cloudwatch.list_metrics(Namespace=namespace, MetricName=name)["Metrics"], name)


@pytest.mark.parametrize("name", CONSUMERS)
def a_kcl_application_gets_its_records_in_order_and_stores_checkpoints_and_metrics(running, name):
    application = running[name]
    kinesis, dynamodb = clients.kinesis(application.endpoint), aws("dynamodb", application.endpoint)
    lines, last = [], {}
    for number in range(40):
        key, data = f"user-{number % 10}", f"click-{number}"
        put = kinesis.put_record(StreamName=name, PartitionKey=key, Data=data)
        lines.append(f"{key} {data}")
        last[put["ShardId"]] = put["SequenceNumber"]
    assert len(last) == 2

    application.wait_for_lines(lines)
    assert by_key(application.lines()) == by_key(lines)

    def checkpoint(shard):
        return dynamodb.get_item(TableName=name, Key={"leaseKey": {"S": shard}})["Item"]["checkpoint"]["S"]

    application.wait_for(lambda: {shard: checkpoint(shard) for shard in last} == last, "the checkpoints")
    _wait_for_metric(application, name, "RecordsProcessed")
    summary = kinesis.describe_stream_summary(StreamName=name)["StreamDescriptionSummary"]
    assert summary["ConsumerCount"] == (0 if name in POLLING else 1)


@pytest.mark.parametrize("name", PRODUCERS)
def kpl_stores_metrics_and_aggregated_records_that_kcl_3_reads(running, name):
    producer = running[name]
    [process] = producer.processes
    first, *others = lines = [f"user-{number % 10} {name}-{number}" for number in range(500)]
    # KPL aggregates only after it has listed the shards. It uploads metrics only while it runs.
    print(first, file=process.stdin, flush=True)
    running[READER].wait_for_lines([first])
    _wait_for_metric(producer, PRODUCERS[name], "UserRecordsPut")
    print(*others, sep="\n", file=process.stdin)
    process.stdin.close()
    assert process.wait(WAIT_SECONDS_MAX) == 0, producer.log.read_text()
    assert producer.lines() == ["put 500 records"]

    running[READER].wait_for_lines(lines)
    shards = reading.stream_to_tip(clients.kinesis(producer.endpoint, attempts=10), READER)
    stored = [record["Data"] for records in shards.values() for record in records if name.encode() in record["Data"]]
    assert len(stored) < len(lines) and any(data.startswith(AGGREGATE_MAGIC) for data in stored)
