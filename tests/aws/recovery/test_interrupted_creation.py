"""A node is killed while clients create streams."""

import contextlib
import threading
import uuid
from concurrent.futures import ThreadPoolExecutor

import clients
from botocore.exceptions import BotoCoreError

MODES = [{"ShardCount": 1}] * 7 + [{"StreamModeDetails": {"StreamMode": "ON_DEMAND"}}]


def _create_until_killed(client, mode, created):
    with contextlib.suppress(BotoCoreError):
        while True:
            client.create_stream(StreamName=uuid.uuid4().hex, Tags={"team": "a"}, MaxRecordSizeInKiB=2048, **mode)
            created.release()


def every_stream_has_its_tags_and_record_size_after_five_kills(start_node):
    node = start_node("--no-limits")
    for _ in range(5):
        client = clients.kinesis(node.api)
        created = threading.Semaphore(0)
        with ThreadPoolExecutor(len(MODES)) as pool:
            for mode in MODES:
                pool.submit(_create_until_killed, client, mode, created)
            has_created = all(created.acquire(timeout=60) for _ in range(20))
            node.kill()
        assert has_created
        node.start()
    client = clients.kinesis(node.api)
    names = [name for page in client.get_paginator("list_streams").paginate() for name in page["StreamNames"]]
    assert len(names) >= 100
    for name in names:
        assert client.list_tags_for_stream(StreamName=name)["Tags"] == [{"Key": "team", "Value": "a"}]
        assert client.describe_stream_summary(StreamName=name)["StreamDescriptionSummary"]["MaxRecordSizeInKiB"] == 2048
