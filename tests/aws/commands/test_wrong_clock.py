"""The data commands on a machine whose clock differs from the node's."""

import time

import pytest
from clocks import shifted_clock
from data_commands import Commands


@pytest.fixture(params=[-200, 200], ids=["slow", "fast"])
def anabranch(request, node, tmp_path):
    with Commands(node.api, **shifted_clock(tmp_path, request.param / 3600)) as commands:
        yield commands


def ages_count_from_the_clock_of_the_node(anabranch, stream):
    anabranch.output("put", stream, stdin=b"a\n")
    assert anabranch.output("tail", stream, "--from", "100s", "--until", "now") == b"a\n"
    assert anabranch.output("tail", stream, "--until", "100s") == b""
    assert anabranch.output("consume", stream, "--group", "g", "--from", "100s", "--count", 1) == b"a\n"
    anabranch.output("consumer", "reset", stream, "g", "--from", "100s")
    assert anabranch.output("consume", stream, "--group", "g", "--count", 1) == b"a\n"


def a_future_until_ends_when_the_clock_of_the_node_reaches_it(anabranch, stream):
    until = int(time.time()) + 2
    anabranch.output("tail", stream, "--until", until)
    assert time.time() >= until
