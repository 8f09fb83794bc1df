"""On a terminal, a command asks before it deletes records."""

import os
import pty
import subprocess

import pytest
from data_commands import SECONDS_MAX, Commands
from node import binary


@pytest.fixture
def on_terminal(node):
    keyboard, terminal = pty.openpty()

    def run(typed, *words):
        """Returns the exit code, and whether the command asked."""
        os.write(keyboard, typed)
        options = {"stdin": terminal, "env": Commands(node.api).environment, "timeout": SECONDS_MAX}
        done = subprocess.run([binary(), "stream", *words], capture_output=True, check=False, **options)
        return done.returncode, b"This permanently deletes" in done.stderr

    yield run
    os.close(keyboard)
    os.close(terminal)


@pytest.mark.parametrize(("typed", "options"), [(b"yes\n", []), (b"", ["--yes"])], ids=["typed", "option"])
def a_deletion_and_a_shorter_retention_need_a_yes(node, new_name, on_terminal, typed, options):
    commands, name = Commands(node.api), new_name()
    commands.output("stream", "create", name)
    assert on_terminal(b"", "retention", name, "48h") == (0, False)
    assert on_terminal(b"\n", "retention", name, "30h") == (1, True)
    assert on_terminal(b"no\n", "delete", name) == (1, True)
    assert commands.json("stream", "describe", name)["retention_hours"] == 48

    assert on_terminal(typed, "retention", name, "30h", *options) == (0, bool(typed))
    assert commands.json("stream", "describe", name)["retention_hours"] == 30
    assert on_terminal(typed, "delete", name, *options) == (0, bool(typed))
    assert name.encode() not in commands.output("stream", "ls")
    assert on_terminal(b"", "delete", name) == (1, False)
