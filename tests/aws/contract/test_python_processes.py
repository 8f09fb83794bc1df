"""The Python producer in the processes of real services: at their exit, in signal handlers and under gevent."""

import signal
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
# The main thread of a child counts as ended once its target has returned.
IN_LATE_THREAD = """
import threading
def put_all(put=put_all):
    {}
    threading.Thread(target=lambda: (threading.main_thread().join(), put())).start()
"""
INTERRUPTED = "def put_all(put=put_all): put(); raise KeyboardInterrupt"
EXITS = {
    "main": "put_all()",
    "atexit": "import atexit; atexit.register(put_all)",
    "fork": IN_CHILD.format("fork"),
    "spawn": IN_CHILD.format("spawn"),
    "thread": IN_LATE_THREAD.format("") + IN_CHILD.format("fork"),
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
GEVENT_SIGNAL = """
import gevent, signal
def interrupt(function):
    def trace(frame, *_):
        if frame.f_code.co_name == function:
            sys.settrace(None)
            signal.raise_signal(signal.SIGTERM)
    sys.settrace(trace)
def acknowledge():
    future = producer.put("key", b"100")
    future.add_done_callback(lambda _: signal.raise_signal(signal.SIGTERM))
    producer.put("key", b"101")
    producer.flush()

signal.signal(signal.SIGTERM, lambda *_: (producer.close(60), sys.exit(0)))
put_all()
{}
gevent.sleep(3600)
"""
# How the signal arrives in each greenlet, and the number of records by then.
GREENLETS = {
    "hub": ("gevent.get_hub().loop.run_callback(signal.raise_signal, signal.SIGTERM)", 100),
    "producer": ("interrupt('_responses')", 100),
    "requests": ("interrupt('_next_batch')", 100),
    "results": ("acknowledge()", 102),
}
PATCH = "from gevent import monkey; monkey.patch_all(ssl=False)\n"
# The handler holds its lock while it waits for the producer.
LOGGING = """
import logging
class Handler(logging.Handler):
    def emit(self, record):
        print(record.getMessage())
        if record.name == "root":
            failing.put("key", b"line")
            try:
                failing.flush(60)
            except Error as error:
                print(error.code)
logging.getLogger().addHandler(Handler())
logging.warning("first")
failing.close()
"""
UNREACHABLE = """
import socket
from anabranch_client import Client
(bound := socket.socket()).bind(("127.0.0.1", 0))
producer = Producer("any", client=Client(f"127.0.0.1:{bound.getsockname()[1]}"), retry_timeout=3600)
"""
# No thread can start with such a stack.
THREAD_LIMIT = """
import threading
threading.stack_size(1 << 46)
try:
    producer.put("key", b"rejected")
except RuntimeError:
    print("no thread")

# The producer's thread now starts, and the first one of gRPC does not.
def start(thread, start=threading.Thread.start):
    is_limited = threading.current_thread().name == "anabranch-producer" and not limited
    limited.extend([thread] * is_limited)
    threading.stack_size(1 << 46 if is_limited else 0)
    start(thread)
limited = []
threading.Thread.start = start
put_all()
producer.close(60)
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


def _run(stream, folder, text, codes=(0,)):
    """Returns the lines of the output, and the log."""
    program = folder / "program.py"
    program.write_text(text)
    with Processes("python", stream, folder) as processes:
        process = processes.spawn([sys.executable, program, stream.name], stdout=subprocess.PIPE)
        assert processes.exit_code(process) in codes
        return process.stdout.read().splitlines(), processes.log.read_text()


@pytest.mark.parametrize(
    "kind",
    ["main", "fork", "thread", *(pytest.param(kind, marks=pytest.mark.slow) for kind in ("atexit", "spawn", "celery"))],
)
def a_process_sends_its_buffer_at_a_normal_exit(stream, tmp_path, kind):
    _, log = _run(stream, tmp_path, START + EXITS[kind])
    assert list(stream.stored().values()) == ALL
    assert "records" not in log


def a_child_sends_what_a_thread_adds_to_a_used_producer_after_the_main_thread(stream, tmp_path):
    _run(stream, tmp_path, START + IN_LATE_THREAD.format("producer.put('key', b'early')") + IN_CHILD.format("fork"))
    assert list(stream.stored().values()) == [b"early", *ALL]


def a_child_logs_the_records_that_fail_at_its_exit(stream, tmp_path):
    _, log = _run(stream, tmp_path, START + "producer = Producer('absent', linger=3600)" + EXITS["fork"])
    assert "records for absent have failed" in log


def the_exit_also_sends_what_a_callback_puts_meanwhile(stream, tmp_path):
    text = """
producer.put("key", b"first")
Producer("absent", linger=3600).put("key", b"").add_done_callback(lambda _: producer.put("key", b"dead letter"))
"""
    _run(stream, tmp_path, START + text)
    assert list(stream.stored().values()) == [b"first", b"dead letter"]


@pytest.mark.slow
@pytest.mark.parametrize(
    ("text", "codes"),
    [
        # An import during the exit makes Python forget the signal.
        ("put_all(); raise KeyboardInterrupt", [-signal.SIGINT, 1]),
        (INTERRUPTED + EXITS["fork"], [0]),
        (INTERRUPTED + EXITS["spawn"], [0]),
    ],
    ids=["main", "fork", "spawn"],
)
def an_interrupted_process_does_not_wait_for_the_retry_time(stream, tmp_path, text, codes):
    _, log = _run(stream, tmp_path, START + UNREACHABLE + text, codes)
    assert "100 records have no result at exit" in log


@pytest.mark.parametrize(("argument", "code"), [("", 1), ("0", 1), ("3", 3)])
def a_failure_in_a_with_block_replaces_only_a_successful_exit(stream, tmp_path, argument, code):
    _, log = _run(
        stream, tmp_path, f"{START}with Producer('absent') as producer: put_all(); sys.exit({argument})", [code]
    )
    assert "ResourceNotFoundException" in log


@pytest.mark.parametrize(
    "setup",
    [PATCH + START, f"{PATCH}from grpc.experimental.gevent import init_gevent; init_gevent(){START}", START + PATCH],
    ids=["plain", "initialised", "preloaded"],
)
def greenlets_of_gevent_share_a_producer(stream, tmp_path, setup):
    _, log = _run(stream, tmp_path, setup + GEVENT)
    assert sorted(stream.stored().values()) == sorted(ALL)
    assert log == ""


@pytest.mark.parametrize("greenlet", GREENLETS)
def a_handler_that_closes_and_exits_in_any_greenlet_drops_nothing(stream, tmp_path, greenlet):
    delivery, count = GREENLETS[greenlet]
    _, log = _run(stream, tmp_path, PATCH + START + GEVENT_SIGNAL.format(delivery))
    assert (list(stream.stored().values()), log) == ([b"%d" % number for number in range(count)], "")


@pytest.mark.parametrize(
    ("arguments", "code"),
    [
        ("'absent'", b"ResourceNotFoundException"),
        ("'any', client=Client(f'127.0.0.1:{bound.getsockname()[1]}'), retry_timeout=0.1", b"TimedOut"),
    ],
    ids=["rejected", "retried"],
)
def a_logging_handler_can_wait_for_a_failing_producer(stream, tmp_path, arguments, code):
    setup = "import socket; from anabranch_client import Client; (bound := socket.socket()).bind(('127.0.0.1', 0))"
    lines, _ = _run(stream, tmp_path, f"{START}{setup}\nfailing = Producer({arguments}){LOGGING}")
    assert lines[:2] == [b"first", code]
    assert any(b"have failed: 1" in line for line in lines)


def a_producer_outlives_a_limit_of_threads(stream, tmp_path):
    lines, log = _run(stream, tmp_path, START + THREAD_LIMIT)
    assert (lines, list(stream.stored().values())) == ([b"no thread"], ALL)
    assert "can't start new thread" in log


def a_signal_handler_can_close_the_producer_at_any_line_of_a_put(stream, tmp_path):
    acknowledged, log = _run(stream, tmp_path, START + SIGNALS)
    assert (list(stream.stored().values()), log) == (acknowledged, "")
    assert b"first 15" in acknowledged and b"second 1" not in acknowledged
