"""Fixtures that give a pytest suite its own Kinesis endpoint. With `anabranch` on the PATH:

pip install boto3 pytest && pytest
"""

import os
import subprocess
import uuid
from collections.abc import Iterator
from typing import Any

import boto3
import pytest

COMMAND = ["anabranch", "dev", "--ephemeral", "--no-limits", "--listen", "127.0.0.1:0"]
READY = "anabranch ready api="


@pytest.fixture(scope="session")
def endpoint() -> Iterator[str]:
    """The URL of a node on a free port. The node deletes its data when the session ends."""
    with subprocess.Popen(COMMAND, stdout=subprocess.PIPE, text=True) as node:
        try:
            assert node.stdout
            line = node.stdout.readline()
            assert line.startswith(READY), "anabranch did not start: see the captured stderr"
            yield line.removeprefix(READY).split()[0]
        finally:
            node.terminate()


@pytest.fixture(scope="session", autouse=True)
def aws_environment(endpoint: str) -> Iterator[None]:
    """Directs new AWS clients and `anabranch` commands to the node, also those of the code under test."""
    with pytest.MonkeyPatch.context() as patch:
        for name in ("AWS_ENDPOINT_URL", "AWS_ENDPOINT_URL_KINESIS", "ANABRANCH_ENDPOINT"):
            patch.setenv(name, endpoint)
        patch.setenv("AWS_ACCESS_KEY_ID", "any")
        patch.setenv("AWS_SECRET_ACCESS_KEY", "any")
        patch.setenv("AWS_DEFAULT_REGION", "us-east-1")
        for name in ("ANABRANCH_PROFILE", "AWS_CREDENTIAL_EXPIRATION", "AWS_PROFILE", "AWS_SESSION_TOKEN"):
            patch.delenv(name, raising=False)
        exempt = os.environ.get("no_proxy") or os.environ.get("NO_PROXY") or "localhost"
        patch.setenv("no_proxy", exempt if exempt == "*" else f"{exempt},127.0.0.1")
        yield


@pytest.fixture(scope="session")
def kinesis(endpoint: str) -> Any:
    return boto3.Session().client("kinesis", endpoint_url=endpoint)


@pytest.fixture
def stream(kinesis: Any) -> Iterator[str]:
    """The name of a new stream with one shard. It is active at once."""
    name = f"test-{uuid.uuid4()}"
    kinesis.create_stream(StreamName=name, ShardCount=1)
    yield name
    kinesis.delete_stream(StreamName=name, EnforceConsumerDeletion=True)
