"""What the Python programs of bench_libraries.py share: their records, and how they report a turn."""

import itertools
import os
import sys
import time
from pathlib import Path

_LINES = Path(os.environ["RATES_RECORDS"]).read_text().splitlines()
RECORDS = [(key, bytes.fromhex(data)) for key, data in map(str.split, _LINES)]
PER_SECOND = int(os.environ.get("RATES_PER_SECOND", "0"))


def records(count):
    """Pairs of a key and data."""
    pairs = itertools.islice(itertools.cycle(RECORDS), count)
    return _paced(pairs) if PER_SECOND else pairs


def _paced(pairs):
    started = time.perf_counter()
    for number, pair in enumerate(pairs):
        time.sleep(max(started + number / PER_SECOND - time.perf_counter(), 0))
        yield pair


def run(jobs):
    """Runs `JOB STREAM COUNT`, and prints its seconds and its CPU seconds."""
    started = time.perf_counter()
    cpu_before = time.process_time()
    jobs[sys.argv[1]](sys.argv[2], int(sys.argv[3]))
    print(time.perf_counter() - started, time.process_time() - cpu_before)
