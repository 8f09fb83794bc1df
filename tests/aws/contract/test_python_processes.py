"""The Python producer in the processes of real services: at their exit, in signal handlers and under gevent."""

import subprocess
import sys

import pytest
from driver_programs import Processes

START = """
import os, sys
from anabranch_client import Error, Producer
producer = Producer(sys.argv[1], linger=3600)
def put_all():
    for number in range(100):
        producer.put("key", b"%d" % number)
"""
ALL = [b"%d" % number for number in range(100)]
IN_CHILD = """
import multiprocessing
if __name__ == "__main__":
    child = multiprocessing.get_context("{}").Process(target=put_all)
    child.start()
    child.join()
"""
EXITS = {
    "main": "put_all()",
    "atexit": "import atexit; atexit.register(put_all)",
    "fork": IN_CHILD.format("fork"),
    "spawn": IN_CHILD.format("spawn"),
    "celery": """
import celery, signal
app = celery.Celery(broker="memory://")
@app.task(name="put")
def put():
    put_all()
@celery.signals.worker_ready.connect
def begin(**_):
    put.delay()
@celery.signals.task_postrun.connect
def end(**_):
    os.kill(os.getppid(), signal.SIGTERM)
app.worker_main(["worker", "--concurrency=1", "--without-mingle", "--without-gossip", "--without-heartbeat"])
""",
}
GEVENT = """
import gevent
def request(number):
    producer.put("key", b"%d" % number)
    producer.flush(60)
gevent.joinall([gevent.spawn(request, number) for number in range(50)], raise_error=True)
for number in range(50, 100):
    producer.put("key", b"%d" % number)
"""
# Each producer gets the signal at another line of its second put. The program prints the records that must be stored.
SIGNALS = """
import itertools, signal

def interrupt_at(line):
    left = line
    def trace(frame, event, _):
        nonlocal left
        left -= event == "line"
        if left == 0:
            sys.settrace(None)
            signal.raise_signal(signal.SIGTERM)
        return trace if frame.f_code.co_name == "put" and left > 0 else None

    signal.signal(signal.SIGTERM, lambda *_: producer.close(timeout=60))
    producer.put("key", b"first %d" % line)
    print("first", line)
    sys.settrace(trace)
    try:
        future = producer.put("key", b"second %d" % line)
        sys.settrace(None)
        if left > 0:
            producer.close()
        future.result(0)
        print("second", line)
    except Error as error:
        assert error.code == "Closed"
    return left > 0

for line in itertools.count(1):
    producer = Producer(sys.argv[1], linger=3600)
    if interrupt_at(line):
        break
"""


@pytest.fixture
def stream(new_stream):
    return new_stream()


def _run(stream, folder, text):
    """Returns the lines of the output, and the log."""
    program = folder / "program.py"
    program.write_text(text)
    with Processes("python", stream, folder) as processes:
        process = processes.spawn([sys.executable, program, stream.name], stdout=subprocess.PIPE)
        assert processes.exit_code(process) == 0
        return process.stdout.read().splitlines(), processes.log.read_text()


@pytest.mark.parametrize(
    "kind", ["main", "fork", *(pytest.param(kind, marks=pytest.mark.slow) for kind in ("atexit", "spawn", "celery"))]
)
def a_process_sends_its_buffer_at_a_normal_exit(stream, tmp_path, kind):
    _, log = _run(stream, tmp_path, START + EXITS[kind])
    assert list(stream.stored().values()) == ALL
    assert "records" not in log


def a_child_logs_the_records_that_fail_at_its_exit(stream, tmp_path):
    _, log = _run(stream, tmp_path, START + "producer = Producer('absent', linger=3600)" + EXITS["fork"])
    assert "records for absent have failed" in log


@pytest.mark.parametrize(
    "setup", ["", "from grpc.experimental.gevent import init_gevent; init_gevent()"], ids=["plain", "initialised"]
)
def greenlets_of_gevent_share_a_producer(stream, tmp_path, setup):
    _, log = _run(stream, tmp_path, f"from gevent import monkey; monkey.patch_all()\n{setup}{START}{GEVENT}")
    assert (sorted(stream.stored().values()), log) == (sorted(ALL), "")


def a_signal_handler_can_close_the_producer_at_any_line_of_a_put(stream, tmp_path):
    acknowledged, log = _run(stream, tmp_path, START + SIGNALS)
    assert (list(stream.stored().values()), log) == (acknowledged, "")
    assert b"first 15" in acknowledged and b"second 1" not in acknowledged
