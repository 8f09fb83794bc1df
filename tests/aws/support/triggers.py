"""Runs `anabranch trigger`, and an HTTP server whose responses a test chooses one by one."""

import base64
import json
import os
import queue
import re
import subprocess
import sys
import threading
from contextlib import ExitStack, suppress
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

import httpx
from cluster import wait_until
from data_commands import SECONDS_MAX, Commands
from node import binary


class Worker:
    def __init__(self, process, stdout, stderr):
        self.process, self.stdout, self.stderr = process, stdout, stderr

    def wait(self, condition):
        return wait_until(condition, self.stderr.read_text, SECONDS_MAX)

    def printed(self, pattern):
        return self.wait(lambda: re.findall(pattern, self.stdout.read_text(), re.MULTILINE))

    def logged(self, text):
        self.wait(lambda: text in self.stderr.read_text())

    def metric(self, name, result=None):
        text = httpx.get(self.printed(r"ready metrics=(.*)\n")[0], timeout=SECONDS_MAX, trust_env=False).text
        labels = f'{{result="{result}"}}' if result else ""
        return float(re.search(f"\nanabranch_trigger_{name}{labels} (.*)", text)[1])

    def stop(self):
        self.process.terminate()
        assert self.process.wait(SECONDS_MAX) == 0, self.stderr.read_text()


class Triggers(ExitStack):
    """Workers of the group `app`. They share one file as their stdout only if `stdout` names it."""

    def __init__(self, endpoint, stream, folder):
        super().__init__()
        path = os.pathsep.join([str(Path(binary()).parent), str(Path(sys.executable).parent), os.environ["PATH"]])
        self.commands = Commands(endpoint, PATH=path, AWS_EC2_METADATA_DISABLED="true", PYTHONDONTWRITEBYTECODE="1")
        self.stream, self.folder, self.count = stream, folder, 0

    def spawn(self, command, cwd=None, stdout=None):
        self.count += 1
        stdout, stderr = stdout or self.folder / f"{self.count}.out", self.folder / f"{self.count}.err"
        with stdout.open("ab") as out, stderr.open("ab") as err:
            place = {"cwd": cwd or self.folder, "env": self.commands.environment, "start_new_session": True}
            process = self.enter_context(subprocess.Popen(command, stdout=out, stderr=err, **place))
        self.callback(lambda: process.poll() is None and os.killpg(process.pid, 9))
        return Worker(process, stdout, stderr)

    def start(self, *options, timeout=SECONDS_MAX, group="app"):
        fixed = [f"--group={group}", "--metrics-listen=127.0.0.1:0", f"--timeout={timeout}"]
        worker = self.spawn([binary(), "trigger", self.stream, *fixed, *options])
        worker.printed("trigger ready")
        return worker

    def put(self, *lines, options=("--key=k",)):
        self.commands.output("put", self.stream, *options, stdin="\n".join(lines).encode())

    def checkpoint(self):
        return self.commands.json("consumer", "describe", self.stream, "app")["shards"][0]["sequence_number"]

    def discarded(self, stream):
        return [json.loads(line) for line in self.commands.output("tail", stream, "--exit-at-end").splitlines()]


def texts(event):
    return [base64.b64decode(record["kinesis"]["data"]).decode("latin-1") for record in json.loads(event)["Records"]]


class Invocation(BaseHTTPRequestHandler):
    def do_POST(self):
        self.body = self.rfile.read(int(self.headers["Content-Length"]))
        self.texts, self.records, self.done = texts(self.body), json.loads(self.body)["Records"], threading.Event()
        self.numbers = [record["kinesis"]["sequenceNumber"] for record in self.records]
        self.server.invocations.put(self)
        self.done.wait(SECONDS_MAX)

    def do_OPTIONS(self):
        if self.server.is_alive:
            self.send_error(405)

    def respond(self, status=200, body=None, headers=()):
        with suppress(ConnectionError):
            self.send_response(status)
            for header in headers:
                self.send_header(*header)
            self.end_headers()
            self.wfile.write(json.dumps(body).encode())
        self.done.set()
        return self.texts

    def log_message(self, *_):
        pass


class Endpoint(ThreadingHTTPServer):
    """Rejects connections until `listen`, or the first `next`."""

    request_queue_size = 64

    def __init__(self):
        super().__init__(("127.0.0.1", 0), Invocation, bind_and_activate=False)
        self.server_bind()
        self.option = f"--url=http://127.0.0.1:{self.server_port}/events"
        self.invocations, self.is_alive = queue.Queue(), True
        self.thread = threading.Thread(target=self.serve_forever, args=(0.02,))

    def listen(self):
        if not self.thread.is_alive():
            self.server_activate()
            self.thread.start()

    def next(self):
        self.listen()
        return self.invocations.get(timeout=SECONDS_MAX)

    def server_close(self):
        if self.thread.is_alive():
            self.shutdown()
        super().server_close()
