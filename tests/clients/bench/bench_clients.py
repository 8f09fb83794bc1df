"""`cargo xtask bench clients`: our clients against KPL and MultiLangDaemon. It prints figures and checks none.

docs/benchmarks/README.md#producer-daemon-and-agent describes the method.
"""

import contextlib
import os
import re
import subprocess
import time
from pathlib import Path

import bench_agent
import clients
from applications import KPL, LIBRARIES, WAIT_SECONDS_MAX, Application, java
from node import Node, binary
from projects import HERE

RECORDS = int(os.environ.get("BENCH_RECORDS", "200000"))
RECORD_BYTES, KEYS, SHARDS = 100, 1_000, 4
# The highest JIT tier. Which one costs less depends on the length of the run.
JIT_TIERS = {"KPL, default JIT": 4, "KPL, quick JIT only": 1}


def _sample(pid, usage):
    """Notes the CPU seconds and peak resident bytes of a process and its descendants. Source: proc(5)."""
    with contextlib.suppress(FileNotFoundError, ProcessLookupError):
        fields = Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()
        # A process that has exited still reports its CPU time, but not its memory.
        peak = re.search(r"VmHWM:\s+(\d+) kB", Path(f"/proc/{pid}/status").read_text())
        seconds = (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK")
        usage[pid] = seconds, int(peak[1]) * 1024 if peak else usage.get(pid, (0, 0))[1]
        for children in Path(f"/proc/{pid}/task").glob("*/children"):
            with contextlib.suppress(FileNotFoundError, ProcessLookupError):
                for child in children.read_text().split():
                    _sample(int(child), usage)


def _produce(node, folder, stream, count, command):
    """Returns the CPU seconds and the peak bytes that `command` needs to put `count` records."""
    lines = [f'{{"key":"user-{nth % KEYS}","click":"{nth}'.ljust(RECORD_BYTES - 2, ".") + '"}' for nth in range(count)]
    file = folder / f"{stream}.jsonl"
    file.write_text("\n".join(lines) + "\n")
    clients.kinesis(node.api).create_stream(StreamName=stream, ShardCount=SHARDS)
    with Application(stream, node.api, folder) as application:
        process, usage = application.start([*command, stream, file]), {}
        deadline, ended, is_done = time.monotonic() + WAIT_SECONDS_MAX, None, False
        while not (ended or is_done):
            assert time.monotonic() < deadline, application.log.read_text()
            time.sleep(0.005)
            ended = os.waitid(os.P_PID, process.pid, os.WEXITED | os.WNOHANG | os.WNOWAIT)
            is_done = "done" in application.lines()
            _sample(process.pid, usage)
        assert is_done or ended.si_status == 0, application.log.read_text()
        assert len(usage) >= (2 if is_done else 1), "KPL's native process was not measured"
        application.kill(process)
        application.output.write_text("")
        tail = [binary(), "tail", stream, "--from", "start", "--count", str(count), "--endpoint", node.api]
        assert application.start(tail).wait(WAIT_SECONDS_MAX) == 0
        assert set(application.lines()) == set(lines)
    return map(sum, zip(*usage.values(), strict=True))


def our_producer_against_kpl(start_node, tmp_path):
    KPL.build()
    node = start_node(limits="off")
    jars = f"{KPL.folder()}/target/dependency/*"
    subprocess.run(["javac", "-proc:none", "-cp", jars, "-d", tmp_path, HERE / "bench/BulkProducer.java"], check=True)
    tls = ["--endpoint", node.tls, "--ca-file", next(node.data_dir.rglob("self-signed.crt"))]
    commands = {"anabranch put": [binary(), "put", "--aggregate", "--key-field", "key", *tls]}
    for name, tier in JIT_TIERS.items():
        options = [f"-XX:TieredStopAtLevel={tier}", f"-Djava.io.tmpdir={tmp_path}", "-cp", f"{tmp_path}:{jars}"]
        commands[name] = java(KPL.folder(), *options, "BulkProducer", node.tls)

    print(f"\n{RECORDS:,} records of {RECORD_BYTES} bytes, {SHARDS} shards")
    results = []
    for nth, (name, command) in enumerate(commands.items()):
        startup, _ = _produce(node, tmp_path, f"startup-{nth}", 1, command)
        seconds, peak = _produce(node, tmp_path, f"load-{nth}", RECORDS, command)
        # The kernel counts CPU time in steps of 10 ms.
        whole, steady = RECORDS / max(seconds, 0.01), RECORDS / max(seconds - startup, 0.01)
        print(
            f"{name}: {whole:,.0f} records per CPU-second, {steady:,.0f} without startup, {peak / 2**20:.1f} MiB peak"
        )
        results.append((whole, steady, peak))
    (whole, steady, peak), *kpl = results
    wholes, steadies, peaks = zip(*kpl, strict=True)
    print(f"records per CPU-second, ours / KPL's best: {whole / max(wholes):.2f} (target: at least 2)")
    print(f"the same without startup: {steady / max(steadies):.2f}")
    print(f"peak memory, ours / KPL's best: {peak / min(peaks):.3f} (target: at most 0.25)")


def time_to_the_first_record_against_multilangdaemon(start_node, tmp_path):
    LIBRARIES.build()
    seconds = {}
    print()
    for name, native in [("anabranch-multilang", True), ("MultiLangDaemon", False)]:
        node = start_node(limits="off")
        kinesis = clients.kinesis(node.api)
        kinesis.create_stream(StreamName="clicks", ShardCount=1)
        kinesis.put_record(StreamName="clicks", PartitionKey="user", Data=b"click")
        with Application(name, node.api, tmp_path) as application:
            started = time.monotonic()
            application.start_multilang("python", "clicks", native=native)
            application.wait_for_lines(["user click"])
            seconds[native] = time.monotonic() - started
        print(f"{name}: first record after {seconds[native]:.2f} s")
    print(
        f"time to the first record, ours / MultiLangDaemon: {seconds[True] / seconds[False]:.3f} (target: at most 0.1)"
    )


def memory_of_the_agent(tmp_path):
    with contextlib.ExitStack() as stack:

        def start_dev_node(*arguments):
            node = Node(tmp_path / "node", *arguments)
            stack.callback(node.end)
            return node.start()

        bench_agent.memory_with_a_hundred_files(start_dev_node, tmp_path)
    print("target for the agent: under 50 MiB")
