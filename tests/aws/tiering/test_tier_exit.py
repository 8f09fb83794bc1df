"""Turning the tier off, emptying a full store, and giving up the records of a protected stream."""

import os
import pty
import re
import subprocess
from pathlib import Path
from typing import Any
from urllib.parse import unquote

import tiered
from cluster import wait_until
from data_commands import SECONDS_MAX, Commands
from node import binary
from tiered import LOCAL, put, put_object, read


def a_cluster_without_the_settings_is_healthy_once_no_record_needs_the_tier(start_node: Any, tmp_path: Path) -> None:
    settings = [f"--tier={tmp_path / 'tier'}", LOCAL]
    node = start_node("--no-limits", *settings, "--stream=orders:1", "--stream=deleted:1")
    put_object(node.api, "orders")
    Commands(node.api).output("stream", "delete", "deleted")
    Commands(node.api).output("stream", "retention", "orders", "--local=off")
    node.stop()
    node.arguments = [word for word in node.arguments if word not in [*settings, "--stream=deleted:1"]]
    api = node.restart().api
    run = Commands(api)
    run.output("stream", "create", "new")
    assert "tier" not in tiered.storage(api, "new")
    assert "has no tier" in run.error("stream", "retention", "new", "--local=1h")

    wait_until(lambda: b"its configuration has none" in run.run("health").stdout, "the fault")
    local = put(api, "orders")
    run.output("stream", "trim", "orders", "--before-sequence-number", min(local.values()), "--yes", "--no-wait")
    run.output("health", "--wait", "--timeout=30")
    assert read(api, "orders") == local

    node.stop()
    node.arguments += settings
    api = node.restart().api
    Commands(api).output("stream", "create", "again")
    assert put_object(api, "again") == read(api, "again")


class _FullStore(tiered._Handler):
    """Rejects puts, and permits deletions."""

    def do_PUT(self) -> None:
        self.rfile.read(int(self.headers["Content-Length"]))
        self.respond(403)

    def do_DELETE(self) -> None:
        self.server.objects.pop(unquote(self.path), None)
        self.respond(204)

    def do_POST(self) -> None:
        [key] = re.findall("<Key>(.*?)</Key>", self.rfile.read(int(self.headers["Content-Length"])).decode())
        self.server.objects.pop(f"/records/{key}", None)
        self.respond(200, f"<DeleteResult><Deleted><Key>{key}</Key></Deleted></DeleteResult>".encode())


def a_node_that_starts_while_the_store_rejects_puts_still_empties_it(start_node: Any) -> None:
    with tiered.Store() as store:
        node = start_node("--no-limits", LOCAL, "--tier-grace=1s", "--stream=orders:1", environment=store.variables)
        put_object(node.api, "orders")
        wait_until(lambda: any("/node-" in key for key in list(store.objects)), "the node's note")
        node.stop()
        store.RequestHandlerClass = _FullStore
        Commands(node.restart().api).output("stream", "trim", "orders", "--before=now", "--yes", "--no-wait")
        wait_until(lambda: not any(map(tiered.RECORDS_KEY.search, list(store.objects))), "the deletion")


def giving_up_records_of_a_protected_stream_warns_and_asks_on_a_terminal(start_node: Any, tmp_path: Path) -> None:
    api = start_node("--no-limits", f"--tier={tmp_path / 'tier'}", LOCAL, "--stream=orders:1").api
    run = Commands(api)
    give_up = ["tier", "give-up", "orders", "--through", max(put_object(api, "orders").values())]
    tiered.objects(tmp_path / "tier")[0].unlink()
    run.output("stream", "protect", "orders")

    keyboard, terminal = pty.openpty()
    for typed, flags, code in [(b"\n", [], 1), (b"yes\n", [], 0), (b"", ["--yes"], 0)]:
        os.write(keyboard, typed)
        command = [binary(), *give_up, *flags]
        done = subprocess.run(command, stdin=terminal, env=run.environment, timeout=SECONDS_MAX, check=False)
        assert done.returncode == run.run("tier", "verify", "orders").returncode == code
    os.close(keyboard)
    os.close(terminal)

    assert "orders is protected" in run.error(*give_up, code=0)
    run.output("stream", "protect", "orders", "--off")
    assert not run.error(*give_up, code=0)
