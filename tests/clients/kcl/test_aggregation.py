"""Our producer and consumer share the aggregation format with the real KCL and KPL."""

import json

import clients
import lost_responses
import pytest
import reading
from applications import KCL, KPL, LIBRARIES, WAIT_SECONDS_MAX, Application, by_key, java
from node import binary

AGGREGATE_MAGIC = bytes.fromhex("f3899ac2")


def _assert_aggregated(kinesis, stream, count):
    stored = [record["Data"] for records in reading.stream_to_tip(kinesis, stream).values() for record in records]
    assert len(stored) < count and any(data.startswith(AGGREGATE_MAGIC) for data in stored)


def _finish(application, process, lines=()):
    process.stdin.writelines(f"{line}\n" for line in lines)
    process.stdin.close()
    assert process.wait(WAIT_SECONDS_MAX) == 0, application.log.read_text()
    application.kill(process)


def kcl_deaggregates_the_records_of_our_producer(shared_node, tmp_path):
    KCL.build()
    kinesis = clients.kinesis(shared_node.api, attempts=10)
    kinesis.create_stream(StreamName="ours", ShardCount=2)
    records = [{"user": f"user-{number % 10}", "click": number} for number in range(500)]
    with Application("ours", shared_node.api, tmp_path) as application:
        put = [binary(), "put", "ours", "--aggregate", "--key-field", "user", "--endpoint", shared_node.api]
        _finish(application, application.start(put, prints_records=False), map(json.dumps, records))
        _assert_aggregated(kinesis, "ours", len(records))

        application.start(java(KCL.folder(), "Consumer", "ours", "ours", "worker-1"))
        lines = [f"{record['user']} {json.dumps(record)}" for record in records]
        application.wait_for_lines(lines)
        assert by_key(application.lines()) == by_key(lines)


def our_consumer_deaggregates_the_records_of_kpl(shared_node, tmp_path):
    KPL.build()
    kinesis = clients.kinesis(shared_node.api, attempts=10)
    kinesis.create_stream(StreamName="theirs", ShardCount=2)
    first, *others = lines = [f"user-{number % 10} click-{number}" for number in range(500)]
    with (
        Application("kpl", shared_node.api, tmp_path) as producer,
        Application("consumer", shared_node.api, tmp_path) as consumer,
    ):
        flags = ["--group", "g", "--count", str(len(lines)), "--output", "json", "--endpoint", shared_node.api]
        consume = consumer.start([binary(), "consume", "theirs", *flags])
        command = java(KPL.folder(), f"-Djava.io.tmpdir={tmp_path}", "Producer", shared_node.tls, "theirs")
        kpl = producer.start(command, AWS_CA_BUNDLE=str(shared_node.data_dir / "tls/self-signed.crt"))
        # KPL aggregates only after it has listed the shards.
        print(first, file=kpl.stdin, flush=True)
        producer.wait_for(consumer.lines, "the first record")
        _finish(producer, kpl, others)
        _assert_aggregated(kinesis, "theirs", len(lines))

        _finish(consumer, consume)
        # KPL does not keep the order of a key.
        read = [f"{record['partition_key']} {record['data']}" for record in map(json.loads, consumer.lines())]
        assert sorted(read) == sorted(lines)


@pytest.mark.parametrize(("name", "project", "module"), [("kpl1", KPL, ""), ("kpl0", LIBRARIES, "kpl0")])
def kcl_gets_every_record_of_a_kpl_whose_stream_becomes_auto(shared_node, tmp_path, name, project, module):
    KCL.build()
    project.build()
    kinesis = clients.kinesis(shared_node.api, attempts=10)
    kinesis.create_stream(StreamName=name, StreamModeDetails={"StreamMode": "ON_DEMAND"})
    arn = kinesis.describe_stream_summary(StreamName=name)["StreamDescriptionSummary"]["StreamARN"]
    first, *others = lines = [f"user-{number % 50} click-{number}" for number in range(2_000)]
    with (
        Application("producer", shared_node.api, tmp_path) as producer,
        Application(name, shared_node.api, tmp_path) as consumer,
    ):
        consumer.start(java(KCL.folder(), "Consumer", name, name, "worker-1"))
        program = java(project.folder() / module, f"-Djava.io.tmpdir={tmp_path}", "Producer", shared_node.tls, name)
        kpl = producer.start(program, AWS_CA_BUNDLE=str(shared_node.data_dir / "tls/self-signed.crt"))
        print(first, file=kpl.stdin, flush=True)
        consumer.wait_for_lines([first])
        kinesis.update_stream_record_distribution_strategy(StreamARN=arn, RecordDistributionStrategy="AUTO")
        print(*others[8:], sep="\n", file=kpl.stdin, flush=True)
        consumer.wait_for_lines(others[8:])
        # KPL sends a lone record as it is, so the stream spreads it. KPL 1.1 then stops aggregating.
        for line in others[:8]:
            print(line, file=kpl.stdin, flush=True)
            consumer.wait_for_lines([line])
        _finish(producer, kpl)
        assert any(data.startswith(AGGREGATE_MAGIC) for _, data in lost_responses.stored(shared_node.api, name))
        kinesis.put_record(StreamName=name, Data="keyless")
        consumer.wait_for_lines([*lines, "null keyless"])
