"""Two requests share a producer: `shared_producer.py STREAM`.

The first puts an invalid record, and flushes only after the second has put and flushed. It prints `flushed` or `failed`.
"""

import sys
from concurrent.futures import ThreadPoolExecutor

from anabranch_client import Producer


def main(stream: str) -> None:
    with Producer(stream) as producer, ThreadPoolExecutor(1) as first, ThreadPoolExecutor(1) as second:
        first.submit(producer.put, "", b"invalid").result()
        second.submit(producer.put, "key", b"valid").result()
        second.submit(producer.flush).exception()
        print("failed" if first.submit(producer.flush).exception() else "flushed")


if __name__ == "__main__":
    main(*sys.argv[1:])
