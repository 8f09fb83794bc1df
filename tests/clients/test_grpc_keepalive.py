"""With keepalive on, a call of each gRPC library outlasts the lifetime of its connection.

Each client has the arguments `ADDRESS METHOD REQUEST_IN_HEX COUNT [NAME VALUE]...`, and prints `open` after COUNT responses.
"""

import sys
import time
from itertools import chain

import grpc_stubs
import programs
import pytest
import servers
import upgrading
from applications import java
from cluster import Cluster
from grpc_signatures import signature
from projects import HERE, Project

METHOD = "/anabranch.v1.ConsumerGroups/Consume"
# The pause between two heartbeats. It covers two pings and their timeout.
SILENT_SECONDS = 27
PROJECTS = {
    "go": Project("keepalive-go", ("go",), ("go build -buildvcs=false -o hold",), "", ""),
    "java": Project("keepalive-java", ("java", "mvn"), ("mvn -B -q compile",), "", ""),
    "node": Project("keepalive-node", ("node", "npm"), ("npm ci --ignore-scripts",), "", ""),
}
pytestmark = [pytest.mark.xdist_group("keepalive")]


@pytest.fixture(scope="module")
def api(tmp_path_factory):
    cluster = Cluster(tmp_path_factory.mktemp("keepalive"))
    members = upgrading.configure(cluster, 3, "connection_lifetime_seconds = 1")
    try:
        servers.start(cluster, members)
        cluster.wait_settled()
        upgrading.operator(members[0]).output("stream", "create", "idle", "--shards", 1)
        yield members[0].api
    finally:
        cluster.end()


def _command(language):
    if language == "python":
        return [sys.executable, HERE / "keepalive-python/hold.py"]
    PROJECTS[language].build()
    folder = PROJECTS[language].folder()
    return {"go": [folder / "hold"], "java": java(folder, "Hold"), "node": ["node", folder / "hold.js"]}[language]


@pytest.mark.parametrize("language", ["python", *PROJECTS])
def a_silent_call_stays_open_after_the_lifetime_of_its_connection(api, language):
    command = _command(language)
    group = {"stream": {"name": "idle"}, "name": language}
    request = grpc_stubs.pb.ConsumeRequest(group=group, lease_time={"seconds": 3 * SILENT_SECONDS})
    # A heartbeat, the grant, and the next heartbeat.
    arguments = [api.removeprefix("http://"), METHOD, request.SerializeToString().hex(), 3]

    started = time.monotonic()
    assert programs.run(*command, *arguments, *chain(*signature(api, METHOD))).stdout == "open\n"
    assert time.monotonic() - started >= SILENT_SECONDS
