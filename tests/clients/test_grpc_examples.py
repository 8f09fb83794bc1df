"""The gRPC guide's programs, and the producers and workers in Python and Go."""

import re
import signal
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor

import clients
import grpc
import grpc_stubs
import iam_roles
import pytest
import reading
from applications import Application, by_key
from node import Node
from projects import EXAMPLES, RUN_SECONDS_MAX, Project
from tls_cluster import start_with_tls

GO = Project("grpc-go", tools=("go",), builds=(), program="", example="")
STREAM = "app-orders"
# The `commands` fixture writes to the folder of the Go project.
pytestmark = [pytest.mark.xdist_group("grpc")]


@pytest.fixture(scope="module", params=["python", "go"])
def commands(request):
    names = ["producer", "consumer"]
    if request.param == "python":
        return {name: [sys.executable, EXAMPLES / f"grpc-{name}/{name}.py"] for name in names}
    GO.build()
    # These steps depend on clients/ and proto/, which `build` does not watch.
    GO.run(f"go mod edit -replace anabranch={grpc_stubs.ROOT / 'clients/go'}", {})
    GO.run(f"sh generate.sh {grpc_stubs.ROOT / 'proto'} python -m grpc_tools.protoc", {})
    GO.run("go build -o bin/ ./...", {})
    GO.run("go vet ./...", {})
    return {name: [GO.folder() / "bin" / name] for name in names}


@pytest.fixture
def node(tmp_path):
    node = Node(tmp_path / "node", "--stream", f"{STREAM}:1").start()
    yield node
    node.end()


def records_are_stored_once_and_processed_in_order_through_a_freeze_a_split_and_a_kill(
    commands, make_cluster, tmp_path
):
    cluster = make_cluster()
    variables = {"AWS_CA_BUNDLE": tmp_path / "nodes.crt", "PYTHONPATH": grpc_stubs.FOLDER}
    nodes = start_with_tls(cluster, variables["AWS_CA_BUNDLE"])
    frozen, killed, healthy = nodes
    kinesis = clients.kinesis(nodes[healthy].api, attempts=10)
    kinesis.create_stream(StreamName=STREAM, ShardCount=2)
    kinesis.get_waiter("stream_exists").wait(StreamName=STREAM, WaiterConfig={"Delay": 1})
    lines = []
    with Application("producer", "", tmp_path) as producers, Application("workers", "", tmp_path) as workers:
        producer = producers.start([*commands["producer"], ",".join(nodes), STREAM], **variables)
        for name in ("first", "second"):
            workers.start([*commands["consumer"], ",".join(nodes), STREAM, "billing", name], **variables)

        def write(meanwhile=lambda: None):
            new = [f"key-{number % 20} {number}" for number in range(len(lines), len(lines) + 2000)]
            lines.extend(new)
            print(*new, sep="\n", file=producer.stdin, flush=True)
            meanwhile()
            workers.wait_for(lambda: producer.poll() or set(lines) <= set(workers.lines()), "all records")
            assert producer.poll() is None, producers.log.read_text()

        write()
        nodes[frozen].signal(signal.SIGSTOP)
        write()
        nodes[frozen].signal(signal.SIGCONT)
        split = {"ShardToSplit": "shardId-000000000000", "NewStartingHashKey": str(2**126)}
        write(lambda: kinesis.split_shard(StreamName=STREAM, **split))
        kinesis.get_waiter("stream_exists").wait(StreamName=STREAM, WaiterConfig={"Delay": 1})
        write(nodes[killed].kill)
        write()
        producer.stdin.close()
        assert producer.wait(RUN_SECONDS_MAX) == 0
    assert producers.lines() == [f"records stored: {len(lines)}"]
    assert by_key(workers.lines()) == by_key(lines)
    for application in (producers, workers):
        assert {frozen, killed} <= set(re.findall(r"again: (\S+):", application.log.read_text()))
    shards = reading.stream_to_tip(kinesis, STREAM).values()
    assert len(shards) == 4 and all(shards)
    stored = [f"{record['PartitionKey']} {record['Data'].decode()}" for shard in shards for record in shard]
    assert by_key(stored) == by_key(lines)
    nodes[killed].start()


def a_record_whose_response_is_lost_is_stored_once(commands, node, tmp_path):
    def lose_responses(requests, context):
        with grpc.insecure_channel(node.api.removeprefix("http://")) as channel:
            list(channel.stream_stream("/anabranch.v1.Records/Produce")(requests))
        context.abort(grpc.StatusCode.UNAVAILABLE, "lost the response")

    methods = {"Produce": grpc.stream_stream_rpc_method_handler(lose_responses)}
    relay = grpc.server(ThreadPoolExecutor(1), [grpc.method_handlers_generic_handler("anabranch.v1.Records", methods)])
    addresses = f"127.0.0.1:{relay.add_insecure_port('127.0.0.1:0')},{node.api}"
    relay.start()
    with Application("producer", "", tmp_path) as example:
        producer = example.start([*commands["producer"], addresses, STREAM], PYTHONPATH=grpc_stubs.FOLDER)
        producer.communicate("key once", RUN_SECONDS_MAX)
    relay.stop(None)
    assert "lost the response" in example.log.read_text()
    assert example.lines() == ["records stored: 1"]
    [records] = reading.stream_to_tip(clients.kinesis(node.api), STREAM).values()
    assert [record["Data"] for record in records] == [b"once"]


def an_invalid_record_an_expired_session_and_a_revoked_one_each_end_with_their_own_code(commands, tmp_path):
    users = iam_roles.users_file()
    with iam_roles.Server(tmp_path, users) as server, Application("example", "", tmp_path) as example:
        server.create(STREAM)

        def start(keys, name, *arguments):
            variables = dict(zip(["AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY", "AWS_SESSION_TOKEN"], keys))
            variables |= {"AWS_CA_BUNDLE": server.data_dir / "tls/self-signed.crt", "PYTHONPATH": grpc_stubs.FOLDER}
            return example.start([*commands[name], server.tls, STREAM, *arguments], **variables)

        def error(process, text=""):
            process.communicate(text, RUN_SECONDS_MAX)
            assert process.returncode == 1
            example.processes.remove(process)
            return example.log.read_text().splitlines()[-1]

        session = iam_roles.assume(server.api, "app")
        brief = iam_roles.assume(server.api, "brief")
        assert error(start(brief, "consumer", "billing", "first")).startswith("ExpiredTokenException: ")
        assert error(start(brief, "producer"), "key late").startswith("ExpiredTokenException: ")
        assert error(start(session, "producer"), f"key good\n{'k' * 257} bad").startswith("line 2: ValidationException")

        worker = start(session, "consumer", "billing", "first")
        example.wait_for_lines(["key good"])
        server.users.write_text(iam_roles.toml(users | {"roles": []}))
        assert error(worker).startswith("UnrecognizedClientException: ")
        assert error(start(session, "producer"), "key late").startswith("UnrecognizedClientException: ")


def the_guide_prints_what_it_shows_and_its_resend_loop_stops_at_an_invalid_record(node):
    guide = (grpc_stubs.ROOT / "docs/reference/grpc.md").read_text().split("\n## Write a client\n")[1].split("\n## ")[0]
    program = "".join(re.findall(r"```python\n(.*?)```", guide, re.DOTALL)) + "store({3: bytes(2 << 20)})"
    command = [sys.executable, "-c", program.replace("127.0.0.1:4567", node.api.removeprefix("http://"))]
    done = subprocess.run(
        command, cwd=grpc_stubs.FOLDER, capture_output=True, text=True, check=False, timeout=RUN_SECONDS_MAX
    )
    assert f"```text\n{done.stdout}```" in guide, done.stderr
    assert done.stderr.splitlines()[-1].startswith("RuntimeError: record 3: ")
