"""The streams and the traffic of an imaginary shop."""

import base64
import contextlib
import hashlib
import json
import random
import threading
import time
from collections.abc import Iterator

import clients
from cluster import wait_until

HOT_KEY = "customer-1042"
KEYS = 2**128


def open_shards(api: str, stream: str) -> list[dict]:
    """The open shards by hash key, once no reshard is in progress."""
    client = clients.kinesis(api)
    summary = client.describe_stream_summary
    wait_until(lambda: summary(StreamName=stream)["StreamDescriptionSummary"]["StreamStatus"] == "ACTIVE", "a reshard")
    shards = client.list_shards(StreamName=stream, ShardFilter={"Type": "AT_LATEST"})["Shards"]
    return sorted(shards, key=lambda shard: int(shard["HashKeyRange"]["StartingHashKey"]))


def reshard(api: str, stream: str, change: str, nth: int) -> None:
    """Splits the `nth` open shard in the middle, or merges it with the next one."""
    client, shards = clients.kinesis(api), open_shards(api, stream)
    shard = shards[nth]["ShardId"]
    if change == "merge":
        client.merge_shards(StreamName=stream, ShardToMerge=shard, AdjacentShardToMerge=shards[nth + 1]["ShardId"])
    else:
        middle = sum(map(int, shards[nth]["HashKeyRange"].values())) // 2 + 1
        client.split_shard(StreamName=stream, ShardToSplit=shard, NewStartingHashKey=str(middle))
    open_shards(api, stream)


def _order(key: str, chance: random.Random) -> dict[str, str]:
    order = {
        "order": f"A-{chance.randrange(10**6):06}",
        "status": chance.choice(["placed", "paid", "packed", "shipped"]),
        "total": chance.randrange(500, 40_000) / 100,
        "items": [{"sku": f"SKU-{chance.randrange(9000) + 1000}", "quantity": chance.randint(1, 3)}],
    }
    return {"PartitionKey": key, "Data": base64.b64encode(json.dumps(order).encode()).decode()}


@contextlib.contextmanager
def traffic(api: str, stream: str, records_per_second: int, hot_share: float = 0) -> Iterator[None]:
    """Puts orders meanwhile. Customers with low hash keys order more, and `HOT_KEY` has `hot_share` of all orders."""
    chance, stop = random.Random(1), threading.Event()
    keys = [f"customer-{number}" for number in range(2000, 4000)]
    weights = [(1.15 - int(hashlib.md5(key.encode()).hexdigest(), 16) / KEYS) ** 2 for key in keys]

    def put() -> None:
        connection = clients.Kept(api)
        while not stop.wait(0.2 - time.monotonic() % 0.2):
            chosen = chance.choices(keys, weights, k=records_per_second // 5)
            records = [_order(HOT_KEY if chance.random() < hot_share else key, chance) for key in chosen]
            connection.call("PutRecords", {"StreamName": stream, "Records": records})
        connection.close()

    thread = threading.Thread(target=put)
    thread.start()
    try:
        yield
    finally:
        stop.set()
        thread.join()
