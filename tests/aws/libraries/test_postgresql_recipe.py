"""Runs the change data capture of docs/guides/integrations.md as it is printed, with a real PostgreSQL."""

import json
import os
import re
import shutil
import signal
import subprocess
import sys
import tempfile
import time
from contextlib import contextmanager
from pathlib import Path

import programs
import pytest
from cluster import wait_until
from data_commands import Commands
from node import binary
from python_library import FOLDER

PAGE = (programs.ROOT / "docs/guides/integrations.md").read_text()
SETUP, PROGRAM = re.findall("```(?:sh|python)\n(.*?)```", PAGE.split("\n## PostgreSQL\n")[1], re.DOTALL)
# Each step inserts this many rows, in transactions of 100.
ROWS = 3000


@pytest.fixture
def database():
    """The variables that select a new server. It listens only on a socket in its own folder."""
    with tempfile.TemporaryDirectory() as folder:
        installed = programs.postgresql(Path(folder))
        owner = {"cwd": folder}
        if os.geteuid() == 0:
            shutil.chown(folder, "nobody")
            owner["user"] = "nobody"

        programs.run(installed / "initdb", "--no-sync", "--no-locale", "--username=postgres", "data", **owner)
        settings = ["--wal_level=logical", "--listen_addresses=", f"--unix_socket_directories={folder}", "--port=5432"]
        variables = {"PGHOST": folder, "PGUSER": "postgres", "PATH": f"{installed}:{Path(binary()).parent}"}
        with subprocess.Popen([installed / "postgres", "-D", "data", *settings], **owner) as server:
            try:
                wait_until(lambda: programs.run("pg_isready", env=variables, check=False).returncode == 0, "PostgreSQL")
                yield variables
            finally:
                server.send_signal(signal.SIGINT)


def _sql(database, script):
    return programs.run("psql", "--no-psqlrc", "-qAt", "--set=ON_ERROR_STOP=1", input=script, env=database).stdout


def _insert(database, step):
    starts = range(step * ROWS, (step + 1) * ROWS, 100)
    _sql(database, "".join(f"INSERT INTO orders SELECT generate_series({at}, {at + 99});" for at in starts))


def _wait_until_confirmed(database):
    end = _sql(database, "SELECT pg_current_wal_flush_lsn()").strip()
    query = f"SELECT confirmed_flush_lsn >= '{end}' FROM pg_replication_slots"
    wait_until(lambda: _sql(database, query) == "t\n", "the slot's position")


@contextmanager
def _killed_afterwards(node, database):
    variables = database | {"ANABRANCH_ENDPOINT": node.api, "PYTHONPATH": f"{FOLDER}:{programs.psycopg()}"}
    with subprocess.Popen([sys.executable, "-c", PROGRAM], env=variables) as program:
        try:
            yield
            assert program.poll() is None
        finally:
            program.kill()
    wait_until(lambda: _sql(database, "SELECT active FROM pg_replication_slots") == "f\n", "the slot's release")


@pytest.mark.slow
def no_change_is_lost_when_the_program_is_killed_with_records_in_flight(database, start_node):
    node = start_node("--groups=1", "--no-limits")
    programs.run("/bin/sh", "-ec", SETUP, env=database | {"ANABRANCH_ENDPOINT": node.api})
    _sql(database, "CREATE TABLE orders (id integer PRIMARY KEY)")

    with _killed_afterwards(node, database):
        _insert(database, 0)
        _wait_until_confirmed(database)
        # The program reads these rows, and the node never does.
        node.process.send_signal(signal.SIGSTOP)
        _insert(database, 1)
        time.sleep(3)
    node.kill()
    node.restart()

    for step in range(2, 6):
        with _killed_afterwards(node, database):
            _wait_until_confirmed(database)
            _insert(database, step)
            time.sleep(step / 10)

    with _killed_afterwards(node, database):
        _sql(database, "BEGIN; INSERT INTO orders VALUES (-1); ROLLBACK;")
        _wait_until_confirmed(database)
        # The slot must also release the log that has no change of this database.
        _sql(database, "CREATE DATABASE other")
        _wait_until_confirmed(database)

    records = Commands(node.api).output("tail", "changes", "--from=start", "--exit-at-end").splitlines()
    changes = [json.loads(record)["change"] for record in dict.fromkeys(records)]
    assert changes == [f"table public.orders: INSERT: id[integer]:{number}" for number in range(6 * ROWS)]
