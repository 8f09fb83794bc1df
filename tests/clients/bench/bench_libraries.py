"""`cargo xtask bench libraries`: our clients against AWS's SDKs and against Kafka's best clients, by turns.

With `BENCH_AGAINST`, a Git revision, the libraries run against those of that revision instead.
docs/benchmarks/README.md#client-libraries describes the other variables.
"""

import contextlib
import itertools
import json
import os
import random
import resource
import shutil
import statistics
import subprocess
import sys
import time
from collections import defaultdict
from dataclasses import dataclass
from pathlib import Path

import clients
import kafka_broker
import programs
import pytest
import typescript_library
from node import binary

RATES = Path(__file__).resolve().with_name("rates").relative_to(programs.ROOT)
RECORDS = int(os.environ.get("BENCH_RECORDS", "0"))
ROUNDS = int(os.environ.get("BENCH_ROUNDS", "5"))
SIZES = [int(size) for size in os.environ.get("BENCH_SIZES", "100,1000").split(",")]
KEYS = int(os.environ.get("BENCH_KEYS", "500"))
SHARDS = int(os.environ.get("BENCH_SHARDS", "0"))
IS_JSON = os.environ.get("BENCH_DATA") == "json"
REVISION = os.environ.get("BENCH_AGAINST")
RATE_RATIO_MIN = 0.95 if REVISION else 1
PEERS = {"python": "confluent-kafka", "go": "franz-go", "put": "kcat", "typescript": "SDK"}
CPU_RATIOS_MAX = {
    "python": {"write": 1, "read": 1.5},
    "go": {"write": 0.8, "read": 1.2},
    "put": {"write": 1.2},
    "typescript": {"write": 0.5, "read": 0.5},
}
TRICKLE_SHARDS = 256
TRICKLE_PER_SECOND = 1000
TRICKLE_SECONDS = 5
WORKER_MIB_MAX = 120
WORKER_SECONDS = int(os.environ.get("BENCH_SECONDS", "60"))

_against_kafka = pytest.mark.skipif(bool(REVISION), reason="BENCH_AGAINST compares only with that revision")


@dataclass
class Side:
    """A program of `rates`, and the client in it."""

    command: list
    client: str

    def words(self, job, stream, count):
        return [str(word) for word in (*self.command, f"{self.client}-{job}", stream, count)]

    def run(self, job, stream, count):
        """The seconds and the CPU seconds, without the start of the process."""
        return [float(figure) for figure in programs.run(*self.words(job, stream, count)).stdout.split()]


@pytest.fixture(scope="module")
def kafka(tmp_path_factory):
    folder = tmp_path_factory.mktemp("kafka")
    with kafka_broker.running(folder) as address:
        yield address
    shutil.rmtree(folder)


@pytest.fixture
def prepare(monkeypatch, tmp_path):
    """Sets the variables of the programs in `rates`."""

    def set_variables(endpoint, size, **more):
        # Enough different records that no batch compresses for having one twice.
        count = max(KEYS, min(10_000, 10_000_000 // size))
        lines = (f"key-{number % KEYS} {_data(size).hex()}\n" for number in range(count))
        (tmp_path / "records").write_text("".join(lines))
        variables = {"ANABRANCH_ENDPOINT": endpoint, "AWS_ACCESS_KEY_ID": "any", "AWS_SECRET_ACCESS_KEY": "any"}
        variables["AWS_EC2_METADATA_DISABLED"] = "true"
        for name, value in (variables | {"RATES_RECORDS": tmp_path / "records"} | more).items():
            monkeypatch.setenv(name, str(value))

    return set_variables


def _data(size):
    if not IS_JSON:
        return random.randbytes(size)
    kinds = ["scanned", "loaded", "delivered"]
    events = [{"id": random.randbytes(6).hex(), "kind": random.choice(kinds)} for _ in range(size // 30 + 1)]
    return json.dumps(events).encode()[:size]


def _command(language, root, program):
    """Runs the library below `root`."""
    if language == "python":
        return ["env", f"PYTHONPATH={root / 'clients/python'}", sys.executable, root / RATES / "rates.py"]
    if language == "typescript":
        return ["node", typescript_library.built(root) / "test/programs/rates.ts"]
    programs.run("go", "vet", ".", cwd=root / RATES)
    programs.run("go", "build", "-o", program, ".", cwd=root / RATES)
    return [program]


def _earlier_command(language, folder):
    programs.run("git", "archive", "--output", folder / "clients.tar", REVISION, "clients", cwd=programs.ROOT)
    programs.run("tar", "-xf", "clients.tar", cwd=folder)
    shutil.copytree(programs.ROOT / RATES, folder / RATES)
    return _command(language, folder, folder / "earlier")


def _confluent_kafka():
    return [programs.confluent_kafka(), programs.ROOT / RATES / "kafka_rates.py"]


def _library_and_peer(language, folder):
    command = _command(language, programs.ROOT, folder / "current")
    return [Side(command, "library"), Side(_confluent_kafka() if language == "python" else command, "kafka")]


def _in_turn(sides, turn):
    """Each side with its index. They take turns in going first."""
    return sorted(enumerate(sides), key=lambda pair: pair[0], reverse=bool(turn % 2))


@contextlib.contextmanager
def _stream(endpoint, shards):
    name = f"rates-{random.randbytes(4).hex()}"
    kinesis = clients.kinesis(endpoint, attempts=10)
    kinesis.create_stream(StreamName=name, ShardCount=shards)
    kinesis.get_waiter("stream_exists").wait(StreamName=name, WaiterConfig={"Delay": 1})
    yield name
    kinesis.delete_stream(StreamName=name)


@contextlib.contextmanager
def _stream_and_topic(endpoint, shards):
    with _stream(endpoint, shards) as name:
        programs.run(*_confluent_kafka(), "create", name, shards)
        yield name
        programs.run(*_confluent_kafka(), "delete", name, 0)


def _report(job, samples, rival, layout, target=""):
    """Prints a row, and returns the median of the turns' ratios."""
    ratios = [ours / theirs for ours, theirs in zip(samples[0], samples[1], strict=True)]
    median = statistics.median(ratios)
    ours, theirs = (format(statistics.median(samples[side]), layout) for side in (0, 1))
    spread = f"{min(ratios):.2f} to {max(ratios):.2f}"
    print(f"  {job}: ours {ours}, {rival} {theirs}, ratio {median:.2f} ({spread}{target and '; target: '}{target})")
    return median


def _check_costs(client, size, shards, costs):
    print(f"\n{client}: CPU µs for a record of {size} bytes, {shards} shards, medians of {ROUNDS} turns")
    limits = CPU_RATIOS_MAX[client]
    ratios = {job: _report(job, costs[job], PEERS[client], ".2f", f"at most {limits[job]}") for job in limits}
    assert all(ratios[job] <= limits[job] for job in limits), ratios


def _count(size):
    return RECORDS or min(1_000_000, 300_000_000 // size)


@pytest.mark.parametrize("language", ["python", "go", "typescript"])
def a_library_writes_and_reads_as_fast_as_its_rival(language, start_cluster, prepare, tmp_path):
    records = RECORDS or 100_000
    shards = SHARDS or 4
    assert records % 500 == 0, "set BENCH_RECORDS to a multiple of 500"
    current = _command(language, programs.ROOT, tmp_path / "current")
    rival = Side(_earlier_command(language, tmp_path), "library") if REVISION else Side(current, "sdk")
    endpoint = start_cluster("--no-limits").apis()[0]
    prepare(endpoint, 1000)

    rates = {"write": defaultdict(list), "read": defaultdict(list)}
    for turn in range(ROUNDS):
        # Both use one stream, so that they have the same leaders. Each reads the records of both.
        with _stream(endpoint, shards) as stream:
            for job, count in [("write", records), ("read", 2 * records)]:
                for index, side in _in_turn([Side(current, "library"), rival], turn):
                    rates[job][index].append(count / side.run(job, stream, count)[0])

    print(f"\n{language}: records of 1 KB a second, {shards} shards, medians of {ROUNDS} turns")
    target = f"at least {RATE_RATIO_MIN}"
    medians = [_report(job, samples, REVISION or "SDK", ",.0f", target) for job, samples in rates.items()]
    assert min(medians) >= RATE_RATIO_MIN


@_against_kafka
@pytest.mark.parametrize("size", SIZES)
@pytest.mark.parametrize("language", ["python", "go"])
def a_library_costs_no_more_than_its_share_of_its_kafka_peer(language, size, node, kafka, prepare, tmp_path):
    sides = _library_and_peer(language, tmp_path)
    count = _count(size)
    shards = SHARDS or 16
    prepare(node.api, size, KAFKA_BROKER=kafka)

    costs = {"write": defaultdict(list), "read": defaultdict(list)}
    for turn in range(ROUNDS):
        with _stream_and_topic(node.api, shards) as stream:
            for job, (index, side) in itertools.product(costs, _in_turn(sides, turn)):
                costs[job][index].append(side.run(job, stream, count)[1] / count * 1e6)
    _check_costs(language, size, shards, costs)


@_against_kafka
@pytest.mark.parametrize("size", SIZES)
def the_typescript_library_costs_at_most_half_of_the_sdk(size, node, prepare):
    command = _command("typescript", programs.ROOT, None)
    sides = [Side(command, "library"), Side(command, "sdk")]
    count = _count(size)
    shards = SHARDS or 16
    prepare(node.api, size)

    costs = {"write": defaultdict(list), "read": defaultdict(list)}
    for index, side in (pair for turn in range(ROUNDS) for pair in _in_turn(sides, turn)):
        with _stream(node.api, shards) as stream:
            for job in costs:
                costs[job][index].append(side.run(job, stream, count)[1] / count * 1e6)
    _check_costs("typescript", size, shards, costs)


def _cpu_seconds_of_children():
    usage = resource.getrusage(resource.RUSAGE_CHILDREN)
    return usage.ru_utime + usage.ru_stime


@_against_kafka
@pytest.mark.parametrize("size", SIZES)
def put_costs_no_more_than_its_share_of_kcat(size, node, kafka, prepare, tmp_path):
    count = _count(size)
    shards = SHARDS or 16
    prepare(node.api, size, KAFKA_BROKER=kafka)
    with (tmp_path / "lines").open("w") as lines:
        lines.writelines(f"{random.randbytes(size).hex()[:size]}\n" for _ in range(count))
    kcat = [programs.kcat(), "-P", "-b", kafka, "-X", "enable.idempotence=true", "-X", "acks=all", "-X", "linger.ms=20"]

    costs = defaultdict(list)
    for turn in range(ROUNDS):
        with _stream_and_topic(node.api, shards) as stream:
            for index, command in _in_turn([[binary(), "put", stream], [*kcat, "-t", stream]], turn):
                before = _cpu_seconds_of_children()
                with (tmp_path / "lines").open() as lines:
                    programs.run(*command, stdin=lines)
                costs[index].append((_cpu_seconds_of_children() - before) / count * 1e6)
    _check_costs("put", size, shards, {"write": costs})


def _cpu_seconds(process):
    """Reads the clock that clock_getcpuclockid(3) returns on Linux."""
    return time.clock_gettime(~process.pid << 3 | 2)


def _trickle(side, stream):
    """The percent of a core of a writer and of its reader, once they have had as long to connect and join."""
    count = TRICKLE_PER_SECOND * (2 * TRICKLE_SECONDS + 1)
    with contextlib.ExitStack() as stack:
        processes = {}
        for job in ("read", "write"):
            words = side.words(job, stream, count)
            processes[job] = stack.enter_context(subprocess.Popen(words, stdout=subprocess.PIPE))
            stack.callback(processes[job].kill)
        time.sleep(TRICKLE_SECONDS)
        before = {job: _cpu_seconds(process) for job, process in processes.items()}
        time.sleep(TRICKLE_SECONDS)
        used = {job: _cpu_seconds(process) - before[job] for job, process in processes.items()}
        assert [process.wait(programs.SECONDS_MAX) for process in processes.values()] == [0, 0]
    return {job: seconds / TRICKLE_SECONDS * 100 for job, seconds in used.items()}


@_against_kafka
@pytest.mark.parametrize("language", ["python", "go"])
def a_trickle_on_many_shards_arrives(language, node, kafka, prepare, tmp_path):
    """Reports its cost, which has no target."""
    sides = _library_and_peer(language, tmp_path)
    rounds = min(ROUNDS, 3)
    prepare(node.api, SIZES[0], KAFKA_BROKER=kafka, RATES_PER_SECOND=TRICKLE_PER_SECOND)

    costs = {"write": defaultdict(list), "read": defaultdict(list)}
    for turn in range(rounds):
        with _stream_and_topic(node.api, TRICKLE_SHARDS) as stream:
            for index, side in _in_turn(sides, turn):
                for job, percent in _trickle(side, stream).items():
                    costs[job][index].append(percent)

    load = f"{TRICKLE_PER_SECOND:,} records a second on {TRICKLE_SHARDS} shards"
    print(f"\n{language}: % of a core for {load}, medians of {rounds} turns")
    for job, samples in costs.items():
        _report(job, samples, PEERS[language], ".1f")


# Plain JavaScript, because the SDK and the compiler for rates.ts would count too.
PEAK_MEMORY = """
import { readFileSync } from 'node:fs';
import { Worker } from 'anabranch-client';
const worker = new Worker(process.argv[1], `memory-${process.pid}`);
let left = Number(process.argv[2]);
await worker.run(() => --left || worker.stop());
console.log(/VmHWM:(.*)kB/.exec(readFileSync('/proc/self/status', 'utf8'))[1] / 1024);
"""


@_against_kafka
def a_typescript_worker_serves_14_shards_in_little_memory(node, prepare):
    """Also reports the peak while it catches up, which depends on how far V8 lets its garbage grow."""
    writer = Side(_command("python", programs.ROOT, None), "library")
    trickled = TRICKLE_PER_SECOND * WORKER_SECONDS

    def peak_mib(stream, count):
        command = ["node", "-e", PEAK_MEMORY, stream, str(count)]
        timeout = WORKER_SECONDS + programs.SECONDS_MAX
        return float(subprocess.check_output(command, cwd=typescript_library.built(), timeout=timeout))

    with _stream(node.api, 14) as stream:
        prepare(node.api, 1000, RATES_PER_SECOND=TRICKLE_PER_SECOND)
        with subprocess.Popen(writer.words("write", stream, trickled), stdout=subprocess.DEVNULL):
            following = peak_mib(stream, trickled)
        prepare(node.api, 100, RATES_PER_SECOND=0)
        writer.run("write", stream, _count(100))
        catching_up = peak_mib(stream, trickled + _count(100))

    print("\ntypescript: peak MiB of a worker with 14 shards")
    print(f"  at {TRICKLE_PER_SECOND:,} records of 1 KB a second: {following:.0f} (target: under {WORKER_MIB_MAX})")
    print(f"  in a backlog of small records: {catching_up:.0f}")
    assert following < WORKER_MIB_MAX
