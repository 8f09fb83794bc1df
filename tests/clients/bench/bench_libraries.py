"""`cargo xtask bench libraries`: the Python and Go libraries against the AWS SDKs of their languages, by turns."""

import os
import statistics
import sys
from collections import defaultdict
from pathlib import Path

import clients
import programs
import pytest

RATES = Path(__file__).with_name("rates")
RECORDS = int(os.environ.get("BENCH_RECORDS", "100000"))
ROUNDS = int(os.environ.get("BENCH_ROUNDS", "5"))
SHARDS = 4


def _command(language, folder):
    if language == "python":
        return [sys.executable, RATES / "rates.py"]
    programs.run("go", "vet", ".", cwd=RATES)
    programs.run("go", "build", "-o", folder, ".", cwd=RATES)
    return [folder / "rates"]


@pytest.mark.parametrize("language", ["python", "go"])
def a_library_writes_and_reads_at_least_as_fast_as_the_sdk(language, start_cluster, tmp_path):
    assert RECORDS % 500 == 0, "set BENCH_RECORDS to a multiple of 500"
    command = _command(language, tmp_path)
    endpoint = start_cluster("--no-limits").apis()[0]
    kinesis = clients.kinesis(endpoint, attempts=10)
    variables = os.environ | {"ANABRANCH_ENDPOINT": endpoint, "PYTHONPATH": programs.ROOT / "clients/python"}
    variables |= {"AWS_ACCESS_KEY_ID": "any", "AWS_SECRET_ACCESS_KEY": "any"}

    rates = {"write": defaultdict(list), "read": defaultdict(list)}
    for turn in range(ROUNDS):
        # Both use one stream, so that they have the same leaders. Each reads the records of both.
        stream = f"rates-{turn}"
        kinesis.create_stream(StreamName=stream, ShardCount=SHARDS)
        kinesis.get_waiter("stream_exists").wait(StreamName=stream, WaiterConfig={"Delay": 1})
        for job, count in [("write", RECORDS), ("read", 2 * RECORDS)]:
            for client in sorted(["library", "sdk"], reverse=bool(turn % 2)):
                seconds = float(programs.run(*command, f"{client}-{job}", stream, count, env=variables).stdout)
                rates[job][client].append(count / seconds)
        kinesis.delete_stream(StreamName=stream)

    print(f"\n{language}: records of 1 KB a second, {SHARDS} shards, medians of {ROUNDS} turns")
    medians = [_report(job, **samples) for job, samples in rates.items()]
    assert min(medians) >= 1


def _report(job, library, sdk):
    ratios = [ours / theirs for ours, theirs in zip(library, sdk, strict=True)]
    median = statistics.median(ratios)
    rates = f"library {statistics.median(library):,.0f}, SDK {statistics.median(sdk):,.0f}"
    print(f"  {job}: {rates}, ratio {median:.2f} ({min(ratios):.2f} to {max(ratios):.2f}; target: at least 1)")
    return median
