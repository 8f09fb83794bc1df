"""`anabranch dev` on a laptop and under a test suite."""

import signal
import socket
from collections.abc import Callable
from pathlib import Path

import boto3
import clients
import pytest
from botocore.exceptions import ClientError
from clocks import shifted_clock
from node import Node

Start = Callable[..., Node]


def an_ephemeral_node_removes_the_directory_of_a_killed_one_only(start_node: Start, tmp_path: Path) -> None:
    variables = {"TMPDIR": str(tmp_path)}
    start_node("--ephemeral", environment=variables)
    running = set(tmp_path.glob("anabranch-*"))
    start_node("--ephemeral", environment=variables).kill()
    assert len(set(tmp_path.glob("anabranch-*"))) == 2
    start_node("--ephemeral", environment=variables).stop()
    assert set(tmp_path.glob("anabranch-*")) == running


@pytest.mark.parametrize("is_ignored", [False, True])
def a_closed_terminal_stops_the_node_except_under_nohup(start_node: Start, tmp_path: Path, is_ignored: bool) -> None:
    previous = signal.signal(signal.SIGHUP, signal.SIG_IGN if is_ignored else signal.SIG_DFL)
    try:
        node = start_node("--ephemeral", environment={"TMPDIR": str(tmp_path)})
    finally:
        signal.signal(signal.SIGHUP, previous)
    node.process.send_signal(signal.SIGHUP)
    if is_ignored:
        clients.kinesis(node.api).create_stream(StreamName="jobs", ShardCount=1)
    else:
        assert (node.wait(), list(tmp_path.glob("anabranch-*"))) == (0, [])


@pytest.mark.parametrize("hours", [-1, 365 * 24])
def a_client_whose_clock_differs_is_served(start_node: Start, tmp_path: Path, hours: int) -> None:
    node = start_node("--stream=jobs:1", environment=shifted_clock(tmp_path, hours))
    clients.kinesis(node.api).put_record(StreamName="jobs", PartitionKey="k", Data=b"x")


@pytest.mark.parametrize(
    ("service", "operation"),
    [("s3", "list_buckets"), ("firehose", "list_delivery_streams"), ("sns", "list_topics"), ("lambda", "list_layers")],
)
def a_call_to_a_missing_service_names_it(node: Node, service: str, operation: str) -> None:
    session = boto3.Session(clients.ACCESS_KEY, clients.SECRET_KEY, region_name="us-east-1")
    with pytest.raises(ClientError, match=f"UnknownOperationException.*does not serve '{service}'"):
        getattr(session.client(service, endpoint_url=node.api), operation)()


@pytest.mark.parametrize("path", ["metrics", "status", "health/live", "console/index.html"])
def a_bucket_is_not_taken_for_a_route_of_the_node(node: Node, path: str) -> None:
    s3 = boto3.Session(clients.ACCESS_KEY, clients.SECRET_KEY).client("s3", endpoint_url=node.api)
    bucket, _, key = path.partition("/")
    with pytest.raises(ClientError, match="does not serve 's3'"):
        s3.get_object(Bucket=bucket, Key=key) if key else s3.list_objects_v2(Bucket=bucket)


def both_addresses_of_localhost_are_served(node: Node) -> None:
    try:
        socket.create_server(("::1", 0), family=socket.AF_INET6).close()
    except OSError:
        pytest.skip("this machine has no IPv6")
    assert "StreamNames" in clients.kinesis(node.api.replace("127.0.0.1", "[::1]")).list_streams()


def only_an_ephemeral_node_filters_its_syncs(start_node: Start, tmp_path: Path) -> None:
    def filters(node: Node) -> int:
        status = Path(f"/proc/{node.process.pid}/status").read_text()
        return int(status.partition("Seccomp_filters:")[2].split()[0])

    assert filters(start_node("--ephemeral", environment={"TMPDIR": str(tmp_path)})) == filters(start_node()) + 1
