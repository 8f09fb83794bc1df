"""Runs the programs of docs/guides/consuming.md as they are printed."""

import base64
import gzip
import json
import re
import shutil
import socket
import sqlite3
import subprocess
import sys
from contextlib import ExitStack, closing
from pathlib import Path

import programs
import pytest
from cluster import PATIENCE_SECONDS, wait_until
from data_commands import Commands
from node import binary
from python_library import FOLDER

PAGE = (programs.ROOT / "docs/guides/consuming.md").read_text().split("\n## Write a handler\n")[1]
FIRST_DEPOSIT = b'{"account": "ann", "cents": 250}'


def _deposits(count):
    return [b'{"account": "ann", "cents": %d}' % cents for cents in range(count)]


class _Guide(ExitStack):
    def __init__(self, api, folder):
        super().__init__()
        self.commands = Commands(api, PYTHONPATH=str(FOLDER))
        self.folder = folder

    def create_streams(self):
        [script] = re.findall("```sh\n(.*?)```", PAGE, re.DOTALL)
        environment = self.commands.environment | {"PATH": str(Path(binary()).parent)}
        programs.run("/bin/sh", "-ec", script, env=environment)

    def put(self, lines, *options):
        self.commands.output("put", "deposits", "--key=ann", *options, stdin=b"\n".join(lines))

    def last_number(self):
        """All deposits have one key."""
        lines = self.commands.output("tail", "deposits", "--from=start", "--exit-at-end", "--output=json").splitlines()
        return json.loads(lines[-1])["sequence_number"]

    def code(self, heading):
        return re.search("```python\n(.*?)```", PAGE.split(f"\n### {heading}\n")[1], re.DOTALL)[1]

    def place(self, **variables):
        return {"cwd": self.folder, "env": self.commands.environment | variables}

    def start(self, heading, **variables):
        command = [sys.executable, "-c", self.code(heading)]
        process = self.enter_context(subprocess.Popen(command, stdout=subprocess.PIPE, **self.place(**variables)))
        self.callback(process.kill)
        return process


def _stop(process):
    process.terminate()
    assert process.wait(PATIENCE_SECONDS) == 0


@pytest.fixture
def guide(node, tmp_path):
    with _Guide(node.api, tmp_path) as guide:
        guide.create_streams()
        for stream in ("deposits", "deposits-dead"):
            guide.callback(guide.commands.output, "stream", "delete", stream)
        yield guide


def the_loader_writes_a_full_batch_as_one_file(guide, tmp_path):
    lines = _deposits(10_500)
    guide.put(lines, "--aggregate")
    loader = guide.start("Load one large batch a minute")
    wait_until(lambda: list(tmp_path.glob("*.jsonl")), "the file")
    _stop(loader)
    [file] = tmp_path.glob("*.jsonl")
    assert file.read_bytes().splitlines() == [FIRST_DEPOSIT, *lines[:9_999]]


def the_loader_does_not_replace_a_file_with_a_shorter_batch(guide, tmp_path):
    def load(count):
        code = guide.code("Load one large batch a minute").split("worker = ")[0]
        batch = f"[Record('key', b'%d' % n, 'shard', str(n), None, None, 1) for n in range({count})]"
        subprocess.run([sys.executable, "-c", f"{code}load({batch})"], **guide.place(), check=True)

    load(100)
    load(10)
    assert len({line for file in tmp_path.glob("*.jsonl") for line in file.read_bytes().splitlines()}) == 100


def _book_until(guide, cents):
    """Runs the worker until it has checkpointed the last record."""
    last = guide.last_number()

    def is_done():
        described = guide.commands.run("consumer", "describe", "deposits", "accounts", "--output=json")
        return last in described.stdout.decode()

    worker = guide.start("Write to a database exactly once")
    wait_until(is_done, "the last checkpoint")
    _stop(worker)
    with closing(sqlite3.connect(guide.folder / "accounts.db")) as database:
        assert database.execute("SELECT sum(cents) FROM balances").fetchone() == (cents,)


def _replay(guide):
    guide.commands.output("consumer", "reset", "deposits", "accounts", "--from=start")


def the_database_books_each_record_once_although_all_arrive_again(guide):
    guide.put(_deposits(100), "--aggregate")
    _book_until(guide, 250 + sum(range(100)))
    _replay(guide)
    guide.put([json.dumps({"account": "ann", "cents": 7}).encode()])
    _book_until(guide, 250 + sum(range(100)) + 7)


def the_database_books_new_records_once_after_the_node_starts_from_a_copy_of_its_disk(start_node, tmp_path):
    node = start_node("--groups=1")

    with _Guide(node.api, tmp_path) as guide:
        guide.create_streams()
        _book_until(guide, 250)
    node.stop()
    shutil.copytree(node.data_dir, tmp_path / "copy")

    with _Guide(node.restart().api, tmp_path) as guide:
        for line in _deposits(20):
            guide.put([line])
        lost = guide.last_number()
        _book_until(guide, booked := 250 + sum(range(20)))
    node.stop()
    shutil.rmtree(node.data_dir)
    (tmp_path / "copy").rename(node.data_dir)

    with _Guide(node.restart().api, tmp_path) as guide:
        guide.put(_deposits(8))
        assert int(guide.last_number()) < int(lost)
        _book_until(guide, booked + sum(range(8)))
        _replay(guide)
        _book_until(guide, booked + sum(range(8)))


def the_async_handler_keeps_its_connection_across_calls(guide):
    with socket.create_server(("127.0.0.1", 0)) as ledger:
        ledger.settimeout(PATIENCE_SECONDS)
        forwarder = guide.start("Use asyncio", LEDGER_PORT=str(ledger.getsockname()[1]))
        connection, _ = ledger.accept()
    connection.settimeout(PATIENCE_SECONDS)
    with connection, connection.makefile("rb") as lines:
        assert lines.readline() == FIRST_DEPOSIT + b"\n"
        connection.sendall(b"ok\n")
        guide.put([b"second"])
        assert lines.readline() == b"second\n"
        connection.sendall(b"ok\n")
        _stop(forwarder)


def bad_records_become_dead_letters_and_the_shard_continues(guide):
    bad = [b"not JSON", b"[]", b"{}", b'{"cents": 1e999}', b"[" * 100_000]
    guide.put([*bad, b'{"cents": 3}'])
    worker = guide.start("Set bad records aside")
    assert [worker.stdout.readline() for _ in range(2)] == [b"250\n", b"3\n"]
    _stop(worker)
    assert guide.commands.output("tail", "deposits-dead", "--from=start", "--exit-at-end").splitlines() == bad


def gzip_records_are_expanded_and_corrupt_or_huge_ones_become_dead_letters(guide):
    good = gzip.compress(b"first\nsecond\n")
    bad = [good[:-4], good[:-8] + bytes(8), good[:10] + b"\xff" * 20, gzip.compress(bytes(17 << 20))]
    for data in [good, *bad, gzip.compress(b"third\n") + gzip.compress(b"fourth")]:
        guide.put([data], "--input=file")
    worker = guide.start("Read gzip records")
    printed = [worker.stdout.readline().strip() for _ in range(5)]
    assert printed == [FIRST_DEPOSIT, b"first", b"second", b"third", b"fourth"]
    _stop(worker)
    dead = guide.commands.output("tail", "deposits-dead", "--from=start", "--exit-at-end", "--output=json")
    assert [base64.b64decode(json.loads(line)["data_base64"]) for line in dead.splitlines()] == bad
