"""`anabranch multilang` runs processors on the real amazon_kclpy and aws-kcl packages, and the examples."""

import json
import re
import subprocess
import sys

import clients
import pytest
from applications import LIBRARIES, WAIT_SECONDS_MAX, Application, by_key
from node import binary
from projects import HERE, Project

COMMANDS = {
    "python": f"{sys.executable} {HERE}/multilang/processors/processor.py",
    "node": f"node {HERE}/multilang/processors/processor.js",
}
RUBY = Project("multilang-ruby", ("ruby",), (), program="", example="")
DOTNET = Project("multilang-dotnet", ("dotnet",), ("dotnet build --output out --disable-build-servers",), "", "")
DOTNET_VARIABLES = {
    "DOTNET_CLI_TELEMETRY_OPTOUT": "1",
    "DOTNET_CLI_WORKLOAD_UPDATE_NOTIFY_DISABLE": "true",
    "DOTNET_GENERATE_ASPNET_CERTIFICATE": "false",
    "DOTNET_SYSTEM_GLOBALIZATION_INVARIANT": "1",
}


def _put(kinesis, stream, numbers):
    lines = [f"user-{number % 10} clïck-{number}" for number in numbers]
    for key, data in map(str.split, lines):
        kinesis.put_record(StreamName=stream, PartitionKey=key, Data=data)
    return lines


def _reshard(kinesis, stream, shards):
    kinesis.update_shard_count(StreamName=stream, TargetShardCount=shards, ScalingType="UNIFORM_SCALING")
    kinesis.get_waiter("stream_exists").wait(StreamName=stream, WaiterConfig={"Delay": 0.1, "MaxAttempts": 1000})


def _stop(application, daemon):
    daemon.terminate()
    assert daemon.wait(WAIT_SECONDS_MAX) == 0, application.log.read_text()
    application.kill(daemon)


@pytest.mark.parametrize("language", COMMANDS)
def a_real_processor_gets_every_record_in_order_through_reshards_and_a_killed_worker(language, shared_node, tmp_path):
    LIBRARIES.build()
    packages = {"PYTHONPATH": f"{LIBRARIES.folder()}/python", "NODE_PATH": f"{LIBRARIES.folder()}/node/node_modules"}
    kinesis = clients.kinesis(shared_node.api, attempts=10)
    kinesis.create_stream(StreamName=language, ShardCount=2)
    with Application(language, shared_node.api, tmp_path) as application:
        settings = {"executableName": f"{COMMANDS[language]} {application.output}", "failoverTimeMillis": 3000}
        lines = _put(kinesis, language, range(20))
        first = application.start_daemon(settings, **packages)
        application.wait_for_lines(lines)
        second = application.start_daemon(settings, **packages)
        application.wait_for(lambda: application.log.read_text().count("started a processor") >= 3, "a handover")

        lines += _put(kinesis, language, range(20, 40))
        application.kill(first)
        # The killed worker still holds a parent, whose children have to wait for the takeover.
        lines += _put(kinesis, language, range(40, 60))
        _reshard(kinesis, language, 1)
        lines += _put(kinesis, language, range(60, 80))
        _reshard(kinesis, language, 2)
        lines += _put(kinesis, language, range(80, 100))
        application.wait_for_lines(lines)
        assert by_key(application.lines()) == by_key(lines)

        _stop(application, second)
        application.output.write_text("")
        lines = _put(kinesis, language, range(100, 110))
        application.start_daemon(settings, **packages)
        application.wait_for_lines(lines)
        assert sorted(application.output.read_text().splitlines()) == sorted(lines)


def the_properties_of_the_java_daemon_work_and_a_missing_final_checkpoint_is_an_error(shared_node, tmp_path):
    LIBRARIES.build()
    kinesis = clients.kinesis(shared_node.api, attempts=10)
    kinesis.create_stream(StreamName="unfinished", ShardCount=1)
    with Application("unfinished", shared_node.api, tmp_path) as application:
        lines = _put(kinesis, "unfinished", range(3))
        _reshard(kinesis, "unfinished", 2)
        _put(kinesis, "unfinished", range(3, 6))
        assert application.start_multilang("python", "unfinished", native=True).wait(WAIT_SECONDS_MAX) == 1
        assert application.lines() == lines
        log = application.log.read_text()
        assert "error: shardId-000000000000: the processor did not checkpoint at the end of the shard" in log
        assert re.search("these keys are ignored: .*dynamoDBEndpoint", log)


@pytest.mark.parametrize("example", [RUBY, DOTNET], ids=lambda example: example.name)
def an_example_reads_through_a_split(example, start_node, monkeypatch):
    for name, value in DOTNET_VARIABLES.items():
        monkeypatch.setenv(name, value)
    example.build()
    node = start_node()
    kinesis = clients.kinesis(node.api, attempts=10)
    kinesis.create_stream(StreamName="visits", ShardCount=1)
    lines = _put(kinesis, "visits", range(10))
    _reshard(kinesis, "visits", 2)
    lines += _put(kinesis, "visits", range(10, 20))
    with Application("example", node.api, example.folder()) as application:
        application.log.write_text("")
        flags = ["--properties-file", "app.properties", "--endpoint", node.api, "--log-format", "json"]
        daemon = application.start([binary(), "multilang", *flags], **DOTNET_VARIABLES)

        def read():
            messages = re.findall(r'"message":("read [^"]*")', application.log.read_text())
            return [json.loads(message).removeprefix("read ") for message in messages]

        application.wait_for(lambda: len(read()) >= len(lines), "the records")
        _stop(application, daemon)
        assert by_key(read()) == by_key(lines)


def a_file_without_an_endpoint_is_rejected(tmp_path):
    properties = tmp_path / "app.properties"
    properties.write_text("\ufeffstreamName = s \r\napplicationName = a\r\nexecutableName = true\r\n")
    done = subprocess.run(
        [binary(), "multilang", "-p", properties], check=False, env={}, capture_output=True, text=True
    )
    assert done.returncode == 2 and "kinesisEndpoint is not set; set it or --endpoint" in done.stderr
