"""What `health` reports while a node throttles a producer that is faster than its disk."""

import base64
import os
import threading
from concurrent.futures import ThreadPoolExecutor

import clients
import pytest
import syncs
from cluster import wait_until
from data_commands import Commands

WRITERS = 16


@pytest.mark.alone
def a_throttled_backfill_is_a_warning(start_node, tmp_path):
    disk = syncs.Syncs(syncs.build(tmp_path), tmp_path / "syncs")
    node = start_node("--no-limits", "--groups=1", "--stream=backfill:32", environment=disk.environment)
    commands = Commands(node.api)
    commands.output("health", "--wait")
    records = [{"PartitionKey": str(key), "Data": base64.b64encode(os.urandom(16 << 10)).decode()} for key in range(16)]
    stopping = threading.Event()

    def write():
        while not stopping.wait(0.2):
            clients.post(node.api, "PutRecords", {"StreamName": "backfill", "Records": records})

    disk.take(800)
    with ThreadPoolExecutor(WRITERS) as pool:
        writers = [pool.submit(write) for _ in range(WRITERS)]
        try:
            wait_until(lambda: b"warning: the pool group_backlog" in commands.output("health"), "the warning")
        finally:
            stopping.set()
            disk.heal()
    for writer in writers:
        writer.result()
