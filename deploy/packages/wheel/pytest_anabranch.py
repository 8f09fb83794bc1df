"""The pytest fixtures `anabranch`, which gives a test a node of its own, and `anabranch_session`.

pytest imports this module in every run, so it imports only what pytest has already loaded, and acts only for a test
that requests a fixture. PYTEST_DONT_REWRITE saves pytest from compiling it again.
"""

# Otherwise pytest would load `_ast_unparse` to read the fixtures' signatures.
from __future__ import annotations

import os
import subprocess
import sys
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from importlib import metadata
from pathlib import Path
from typing import NamedTuple

import pytest

__all__ = ["Node", "running_node"]

_READY = "anabranch ready api="
# Only ends a hung node. It is longer than the start of a cluster and the drain of a node.
_SECONDS_MAX = 120
# Each of these could send a client to a real service, or make it reject the placeholder keys.
_HIDDEN_VARIABLES = (
    "ANABRANCH_PROFILE",
    "AWS_CREDENTIAL_EXPIRATION",
    "AWS_DEFAULT_PROFILE",
    "AWS_PROFILE",
    "AWS_SESSION_TOKEN",
)


class Node(NamedTuple):
    """A running node. It accepts any credentials."""

    endpoint: str
    """Its URL, such as `http://127.0.0.1:40123`."""
    program: Path
    """The `anabranch` binary, which is on the PATH only in an activated environment."""


def pytest_configure(config: pytest.Config) -> None:
    config.addinivalue_line(
        "markers", "anabranch(*options): gives the test a node with these options of `anabranch dev`"
    )


@pytest.fixture
def anabranch(request: pytest.FixtureRequest) -> Iterator[Node]:
    """A new, empty Anabranch node. Kinesis clients that the test and its fixtures create use it by default."""
    marker = request.node.get_closest_marker("anabranch")
    if marker and marker.kwargs:
        raise TypeError(
            f"the marker anabranch takes no keyword arguments, but got {', '.join(marker.kwargs)}: "
            'pass the words of the command line, as in anabranch("--stream", "jobs:1")'
        )
    with running_node(*map(str, marker.args if marker else ())) as node, _as_default(node):
        yield node


@pytest.fixture(scope="session")
def anabranch_session() -> Iterator[Node]:
    """One Anabranch node for the whole run. Kinesis clients use it by default, also in fixtures of any scope."""
    with running_node() as node, _as_default(node):
        yield node


# A plugin's automatic fixtures run first in their scope. A client that another fixture or `setup_method` created before
# the node would call AWS.
@pytest.fixture(autouse=True)
def _anabranch_first(request: pytest.FixtureRequest) -> None:
    if "anabranch" in request.fixturenames or request.node.get_closest_marker("anabranch"):
        request.getfixturevalue("anabranch")


@pytest.fixture(scope="session", autouse=True)
def _anabranch_session_first(request: pytest.FixtureRequest) -> None:
    if any("anabranch_session" in getattr(item, "fixturenames", ()) for item in request.session.items):
        request.getfixturevalue("anabranch_session")


@contextmanager
def running_node(*options: str) -> Iterator[Node]:
    """Runs `anabranch dev` with `options` on a free port, and deletes its data at the end. It sets no variables.

    Raises RuntimeError if the node does not start. The node's warnings and errors go to stderr.
    """
    program = _program()
    environment = {name: value for name, value in os.environ.items() if not name.startswith("ANABRANCH_")}
    # As variables, these defaults yield to `options`.
    environment |= {
        "ANABRANCH_LISTEN": "127.0.0.1:0",
        "ANABRANCH_LOG_FILTER": "warn,openraft=error,anabranch_audit=off",
    }
    # The node then exits when its stdin closes, even if pytest is killed.
    environment["ANABRANCH_PARENT"] = str(os.getpid())

    command = [str(program), "dev", "--ephemeral", "--no-limits", *options]
    process = subprocess.Popen(command, env=environment, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)
    with process:
        try:
            yield Node(_endpoint(process), program)
        finally:
            process.terminate()
            with _killed_if_hung(process):
                process.wait()


def _program() -> Path:
    """The binary of this wheel, whichever other one is on the PATH."""
    recorded = [Path(str(file.locate())) for file in metadata.files("anabranch") or () if file.name == "anabranch"]
    # `pip install --target` moves the binary here, and records another place.
    for path in [Path(__file__).parent / "bin/anabranch", *recorded]:
        if path.is_file():
            return path.resolve()
    raise RuntimeError("the binary of the package anabranch is missing: install its wheel again")


def _endpoint(process: subprocess.Popen[str]) -> str:
    """Waits for the ready line."""
    with _killed_if_hung(process):
        for line in process.stdout or ():
            if line.startswith(_READY):
                return line.removeprefix(_READY).split()[0]
        code = process.wait()
    raise RuntimeError(f"anabranch exited with code {code} before it was ready: see the captured stderr")


@contextmanager
def _killed_if_hung(process: subprocess.Popen[str]) -> Iterator[None]:
    timer = threading.Timer(_SECONDS_MAX, process.kill)
    timer.start()
    try:
        yield
    finally:
        timer.cancel()


@contextmanager
def _as_default(node: Node) -> Iterator[None]:
    """Directs new Kinesis clients and `anabranch` commands to the node."""
    with pytest.MonkeyPatch.context() as patch:
        for name in ("AWS_ENDPOINT_URL_KINESIS", "ANABRANCH_ENDPOINT"):
            patch.setenv(name, node.endpoint)
        for name in ("AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY"):
            patch.setenv(name, "any")
        for name in ("AWS_REGION", "AWS_DEFAULT_REGION"):
            patch.setenv(name, "us-east-1")
        for name in _HIDDEN_VARIABLES:
            patch.delenv(name, raising=False)
        patch.setenv("AWS_IGNORE_CONFIGURED_ENDPOINT_URLS", "false")
        exempt = os.environ.get("no_proxy") or os.environ.get("NO_PROXY")
        if exempt != "*":
            # Not a lazy import of the module: pytest's search for fixtures would resolve that.
            from urllib.parse import urlsplit

            for name in ("no_proxy", "NO_PROXY"):
                patch.setenv(name, ",".join(filter(None, [exempt, urlsplit(node.endpoint).hostname])))

        # boto3's default session caches its credentials, which would carry ours into later tests.
        earlier = _replace_boto3_session(None)
        try:
            yield
        finally:
            _replace_boto3_session(earlier)


def _replace_boto3_session(session: object) -> object:
    """Returns the previous default session. It never imports boto3."""
    names = vars(sys.modules["boto3"]) if "boto3" in sys.modules else {}
    previous = names.get("DEFAULT_SESSION")
    names["DEFAULT_SESSION"] = session
    return previous
