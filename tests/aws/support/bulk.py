"""Writes gigabytes of incompressible records and reads them back, with little CPU and memory in the client."""

import base64
import itertools
import random
from concurrent.futures import ThreadPoolExecutor

import clients
import reading

# A multiple of three, so that the base64 of a record is the base64 of its number followed by that of its block.
BLOCK_BYTES = 32_766
NUMBER_DIGITS = 12
RECORDS_PER_CALL = 32
CONNECTIONS = 4
CALL_SECONDS_MAX = 120
# The partition key of other records in the stream.
UNCHECKED_KEY = "unchecked"
BLOCKS = [base64.b64encode(random.Random(seed).randbytes(BLOCK_BYTES)).decode() for seed in range(251)]
# A few are text, so that copies and repairs also meet compressed chunks.
BLOCKS[::32] = [base64.b64encode(block[:BLOCK_BYTES].encode()).decode() for block in BLOCKS[::32]]


def _data(number):
    return base64.b64encode(b"%0*d" % (NUMBER_DIGITS, number)).decode() + BLOCKS[number % len(BLOCKS)]


class Bulk:
    """The acknowledged records of one stream."""

    def __init__(self, stream):
        self.stream = stream
        self.numbers = itertools.count()
        self.acknowledged = {}

    def mib(self):
        return len(self.acknowledged) * BLOCK_BYTES >> 20

    def fill_to(self, apis, mib):
        """Writes through `apis` until the stream holds `mib`. Resends what the server rejects or leaves unknown."""

        def write(api):
            connection = clients.Kept(api, CALL_SECONDS_MAX)
            while self.mib() < mib:
                numbers = [next(self.numbers) for _ in range(RECORDS_PER_CALL)]
                records = [{"Data": _data(number), "PartitionKey": str(number)} for number in numbers]
                response = connection.call("PutRecords", {"StreamName": self.stream, "Records": records})
                if response.status != 200:
                    assert response.is_retryable(), response.body
                    continue
                for number, result in zip(numbers, response.json()["Records"], strict=True):
                    if "ErrorCode" not in result:
                        self.acknowledged[result["ShardId"], result["SequenceNumber"]] = number
                if numbers[0] % (1 << 15) < RECORDS_PER_CALL:
                    print(f"  {self.mib()} of {mib} MiB written", flush=True)
            connection.close()

        with ThreadPoolExecutor(CONNECTIONS) as pool:
            list(pool.map(write, itertools.islice(itertools.cycle(apis), CONNECTIONS)))

    def check(self, api):
        """Every acknowledged record is stored under its sequence number, with its data."""
        client, left = clients.kinesis(api, attempts=5), dict(self.acknowledged)

        def read(shard):
            connection = clients.Kept(api, CALL_SECONDS_MAX)
            position = reading.iterator(client, self.stream, shard)
            while position is not None:
                response = connection.call("GetRecords", {"ShardIterator": position})
                assert response.status == 200, response.body
                page = response.json()
                for record in [record for record in page["Records"] if record["PartitionKey"] != UNCHECKED_KEY]:
                    assert record["Data"] == _data(int(record["PartitionKey"]))
                    number = left.pop((shard, record["SequenceNumber"]), None)
                    assert number in (None, int(record["PartitionKey"]))
                position = page.get("NextShardIterator") if page["Records"] or page["MillisBehindLatest"] else None
            connection.close()
            print(f"  {shard} read, {len(left)} records left", flush=True)

        with ThreadPoolExecutor(2) as pool:
            list(pool.map(read, reading.shard_ids(client, self.stream)))
        assert not left, f"{len(left)} acknowledged records are missing"
