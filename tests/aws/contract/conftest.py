"""Fixtures: streams, the programs of a test's `kind`, and a cluster that the tests of a file share."""

from contextlib import ExitStack

import pytest
import servers
import upgrading
from cluster import Cluster
from numbered_stream import NumberedStream
from producer_program import ProducerProgram
from worker_group import WorkerGroup


@pytest.fixture(scope="module")
def three_nodes(tmp_path_factory):
    """Production nodes, which verify signatures."""
    cluster = Cluster(tmp_path_factory.mktemp("contract"))
    try:
        servers.start(cluster, upgrading.configure(cluster, 3))
        cluster.wait_settled()
        yield cluster
    finally:
        cluster.end()


@pytest.fixture
def cleanup(tmp_path):
    """Requests the folder, so that it outlasts the programs that use it."""
    with ExitStack() as stack:
        yield stack


@pytest.fixture
def new_stream(node, cleanup):
    def create(shards=1, apis=None):
        stream = NumberedStream(apis or [node.api], shards)
        cleanup.callback(stream.kinesis.delete_stream, StreamName=stream.name, EnforceConsumerDeletion=True)
        return stream

    return create


@pytest.fixture
def workers_of(kind, cleanup, tmp_path):
    return lambda stream: cleanup.enter_context(WorkerGroup(kind, stream, tmp_path))


@pytest.fixture
def producer_of(kind, new_stream, cleanup, tmp_path):
    def start(stream, **options):
        source = new_stream(stream.shards) if kind == "mirror" else None
        return cleanup.enter_context(ProducerProgram(kind, stream, tmp_path)).start(source, **options)

    return start
