"""`cargo xtask bench libraries`: the Python and Go libraries against the AWS SDKs of their languages, by turns.

With `BENCH_AGAINST`, a Git revision, they run against the libraries of that revision instead.
"""

import os
import shutil
import statistics
import sys
from collections import defaultdict
from pathlib import Path

import clients
import programs
import pytest

RATES = Path(__file__).resolve().with_name("rates").relative_to(programs.ROOT)
RECORDS = int(os.environ.get("BENCH_RECORDS", "100000"))
ROUNDS = int(os.environ.get("BENCH_ROUNDS", "5"))
REVISION = os.environ.get("BENCH_AGAINST")
RATIO_MIN = 0.95 if REVISION else 1
SHARDS = 4


def _command(language, root, program):
    """Runs the library below `root`."""
    if language == "python":
        return ["env", f"PYTHONPATH={root / 'clients/python'}", sys.executable, root / RATES / "rates.py"]
    programs.run("go", "vet", ".", cwd=root / RATES)
    programs.run("go", "build", "-o", program, ".", cwd=root / RATES)
    return [program]


def _earlier_command(language, folder):
    programs.run("git", "archive", "--output", folder / "clients.tar", REVISION, "clients", cwd=programs.ROOT)
    programs.run("tar", "-xf", "clients.tar", cwd=folder)
    shutil.copytree(programs.ROOT / RATES, folder / RATES)
    return _command(language, folder, folder / "earlier")


@pytest.mark.parametrize("language", ["python", "go"])
def a_library_writes_and_reads_as_fast_as_its_rival(language, start_cluster, tmp_path):
    assert RECORDS % 500 == 0, "set BENCH_RECORDS to a multiple of 500"
    current = _command(language, programs.ROOT, tmp_path / "current")
    rival = (_earlier_command(language, tmp_path), "library") if REVISION else (current, "sdk")
    sides = {"library": (current, "library"), "rival": rival}
    endpoint = start_cluster("--no-limits").apis()[0]
    kinesis = clients.kinesis(endpoint, attempts=10)
    variables = os.environ | {
        "ANABRANCH_ENDPOINT": endpoint,
        "AWS_ACCESS_KEY_ID": "any",
        "AWS_SECRET_ACCESS_KEY": "any",
    }

    rates = {"write": defaultdict(list), "read": defaultdict(list)}
    for turn in range(ROUNDS):
        # Both use one stream, so that they have the same leaders. Each reads the records of both.
        stream = f"rates-{turn}"
        kinesis.create_stream(StreamName=stream, ShardCount=SHARDS)
        kinesis.get_waiter("stream_exists").wait(StreamName=stream, WaiterConfig={"Delay": 1})
        for job, count in [("write", RECORDS), ("read", 2 * RECORDS)]:
            for side in sorted(sides, reverse=bool(turn % 2)):
                command, client = sides[side]
                seconds = float(programs.run(*command, f"{client}-{job}", stream, count, env=variables).stdout)
                rates[job][side].append(count / seconds)
        kinesis.delete_stream(StreamName=stream)

    print(f"\n{language}: records of 1 KB a second, {SHARDS} shards, medians of {ROUNDS} turns")
    medians = [_report(job, **samples) for job, samples in rates.items()]
    assert min(medians) >= RATIO_MIN


def _report(job, library, rival):
    ratios = [ours / theirs for ours, theirs in zip(library, rival, strict=True)]
    median = statistics.median(ratios)
    rates = f"library {statistics.median(library):,.0f}, {REVISION or 'SDK'} {statistics.median(rival):,.0f}"
    spread = f"{min(ratios):.2f} to {max(ratios):.2f}"
    print(f"  {job}: {rates}, ratio {median:.2f} ({spread}; target: at least {RATIO_MIN})")
    return median
