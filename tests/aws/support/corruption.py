"""Fills a shard, and flips bytes in the files that hold its records."""

import os
import random
import re
from pathlib import Path
from typing import Any

SHARD = "shardId-000000000000"
RECORDS = 600
RECORDS_PER_PUT = 20
RANGE = re.compile(rf"records of {SHARD} in stream \S+ from sequence number (\d+) to (\d+) are corrupt")


def fill(kinesis: Any, stream: str) -> list[str]:
    """Puts records whose partition key is their position, and returns their sequence numbers.

    Each put is one compressed chunk, and two fill a block.
    """
    numbers: list[str] = []
    while len(numbers) < RECORDS:
        positions = range(len(numbers), len(numbers) + RECORDS_PER_PUT)
        entries = [
            {"PartitionKey": str(at), "ExplicitHashKey": "0", "Data": random.Random(at).randbytes(850).hex()}
            for at in positions
        ]
        results = kinesis.put_records(StreamName=stream, Records=entries)["Records"]
        numbers += [result["SequenceNumber"] for result in results]
    return numbers


def flip(data_dir: Path, share: float, of_bytes: int | None = None) -> None:
    """Flips a bit of the largest SST file, at that share of `of_bytes` or else of its length."""
    table = max(data_dir.glob("groups/*/*.sst"), key=lambda path: path.stat().st_size)
    offset = int((of_bytes or table.stat().st_size) * share)
    with table.open("r+b") as file:
        os.pwrite(file.fileno(), bytes([os.pread(file.fileno(), 1, offset)[0] ^ 1]), offset)


def reported(text: str, numbers: list[str]) -> tuple[list[int], list[int], str]:
    """Returns the positions before and after the range in an error, and the sequence number that skips it."""
    found = RANGE.search(text)
    assert found, text
    first, last = map(int, found.groups())
    before = [at for at, number in enumerate(numbers) if int(number) < first]
    after = [at for at, number in enumerate(numbers) if int(number) > last]
    assert before and after and 0 < len(numbers) - len(before) - len(after) <= 2 * RECORDS_PER_PUT
    return before, after, str(last)
