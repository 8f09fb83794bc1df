"""Every producer and worker, all running at once, with a timeline for each.

The producers share the stream `puts`. The workers and the mirrors read `feed`, which the observer fills.
"""

import hashlib
import itertools
import json
import os
import re
import subprocess
import sys
import threading
import time
from contextlib import ExitStack, suppress
from datetime import datetime
from pathlib import Path

import clients
from applications import KCL, KPL, Application, java
from driver_programs import LIBRARIES
from named_cluster import GRPC_PROXY, LISTED, TCP_PROXY
from node import binary
from numbered_stream import KEYS
from producer_program import ProducerProgram
from timelines import SHARDS, TICK_SECONDS, Timeline
from worker_group import WORKERS, WorkerGroup

PUTS, FEED = "puts", "feed"
CALL_MS = 100
# The period has no factor in common with the shards, so that each of them gets large records.
LARGE_PERIOD, LARGE_BYTES, SMALL_BYTES = 29, 100_000, 100
# One of our workers stops within a lease time of its last checkpoint, and checkpoints about once a second.
REWIND_SECONDS = 12
DEFAULT_BATCHES = {"trigger": {"max_records": 100}, "multilang": {"max_records": 10_000}}
NUMBER = re.compile(rb'"n":(\d+)')
BOTO3_CLIENT = Path(__file__).with_name("boto3_client.py")


def _key_of(shard):
    """`put` takes the field as the key, and the drivers take the first word. Both must lead to the shard."""
    for key in (f"key-{number}" for number in itertools.count()):
        hashes = (int.from_bytes(hashlib.md5(word.encode()).digest()) for word in (key, f'{{"k":"{key}",'))
        if all(value * SHARDS >> 128 == shard for value in hashes):
            return key


SHARD_KEYS = [_key_of(shard) for shard in range(SHARDS)]


class Route:
    """A stream as one client sees it, with the interface of the contract's `NumberedStream`."""

    def __init__(self, site, name, endpoints, writer=""):
        self.name = name
        self.endpoints = endpoints
        self.api = site.cluster.apis()[0]
        self.writer = writer
        self.numbers = itertools.count()
        self.variables = KEYS | {
            "PATH": os.environ["PATH"],
            "ANABRANCH_ENDPOINT": endpoints,
            "AWS_ENDPOINT_URL": endpoints.split(",")[0],
            "AWS_CA_BUNDLE": str(site.authority.certificate),
            "AWS_REGION": clients.REGION,
            "AWS_DEFAULT_REGION": clients.REGION,
            "AWS_EC2_METADATA_DISABLED": "true",
        }

    def environment(self):
        return self.variables

    def next_lines(self, count):
        return [self._line(number) for number in itertools.islice(self.numbers, count)]

    def _line(self, number):
        size = SMALL_BYTES if number % LARGE_PERIOD else LARGE_BYTES
        # KCL's driver prints only the first word, so a line without a writer has no space.
        writer = self.writer and f' "by":"{self.writer}",'
        padding = os.urandom(size // 2).hex()
        return f'{{"k":"{SHARD_KEYS[number % SHARDS]}",{writer}"n":{number},"pad":"{padding}"}}'.encode()


class RunningClients(ExitStack):
    def __init__(self, site, rng):
        super().__init__()
        self.site = site
        self.rng = rng
        self.timelines = {}
        self.processes = {}
        # Open files, each with what takes its lines.
        self.followed = []
        self.writers = []
        self.is_over = threading.Event()
        self.lock = threading.Lock()

    def start(self):
        for project in (KCL, KPL):
            project.build()
        for stream in (PUTS, FEED):
            self.site.create_spread_stream(stream, SHARDS)
        self.began = time.time()

        self._start_feed()
        self._observe(PUTS, lambda line: line[line.index('"by":"') + 6 :].partition('"')[0])
        for kind, route in self._routes([*LIBRARIES, "put", "agent"]):
            self._start_producer(kind, route)
        for kind, route in self._routes(WORKERS):
            self._start_worker(kind, route)
        for route in (LISTED, TCP_PROXY):
            self._start_mirror(route)
        for route in (LISTED, GRPC_PROXY):
            self._start_tail(route)
        self._start_aws_clients()

        self.callback(self.is_over.set)
        for write in self.writers:
            threading.Thread(target=self._keep_writing, args=[write], daemon=True).start()
        threading.Thread(target=self._keep_following, daemon=True).start()

    def _routes(self, kinds):
        return [(kind, route) for kind in kinds for route in (LISTED, self.rng.choice([TCP_PROXY, GRPC_PROXY]))]

    def _route(self, stream, route, writer=""):
        order = self.rng.sample(self.site.numbers, len(self.site.numbers))
        return Route(self.site, stream, self.site.endpoints(route, order), writer)

    def _folder(self, name):
        folder = self.site.folder / "clients" / name.replace(" ", "-")
        folder.mkdir(parents=True)
        return folder

    def _add(self, name, process=None, **rules):
        self.timelines[name] = Timeline(name, self.began, **rules)
        if process:
            self.processes[name] = process
        return self.timelines[name]

    def _start_feed(self):
        route = Route(self.site, FEED, ",".join(self.site.cluster.apis()))
        feed = self.enter_context(ProducerProgram("put", route, self._folder("feed"))).start()
        self._add("feed", feed.process)
        self._observe(FEED, lambda _line: "feed")
        self.writers.append(feed.write)

    def _observe(self, stream, timeline_of):
        """Notes each stored record at its arrival time, so that the observer's own pauses do not count."""

        def note(line):
            record = json.loads(line)
            arrival = datetime.fromisoformat(record["arrival"]).timestamp()
            number = int(NUMBER.search(record["data"][:200].encode())[1])
            self.timelines[timeline_of(record["data"])].note(arrival, record["shard_id"], number)

        file = self._folder(f"observer of {stream}") / "records"
        operator = self.enter_context(self.site.operator(self.site.numbers))
        with file.open("wb") as output, file.with_name("log").open("wb") as log:
            command = [binary(), "tail", stream, "--from=start", "--output=json"]
            operator.started.append(subprocess.Popen(command, env=operator.environment, stdout=output, stderr=log))
        self.processes[f"observer of {stream}"] = operator.started[0]
        self._follow(file, note)

    def _start_producer(self, kind, route):
        name = f"{kind} producer {route}"
        program = self.enter_context(ProducerProgram(kind, self._route(PUTS, route, name), self._folder(name)))
        program.agent_keys = "RANDOM"
        program.start(retry_seconds="default", wrap=self.site.among_clients)
        self._add(name, program.process, is_ordered=kind != "agent")
        self.writers.append(program.write)
        if kind in LIBRARIES:
            self._follow_results(name, program.output)

    def _follow_results(self, name, file):
        """The application's view of a producer. A result does not name its record, so all count as one shard."""
        timeline = self._add(f"{name}, results")
        numbers = itertools.count()

        def note(line):
            if line != b"flushed":
                timeline.problems.append(line.decode())
            timeline.note(time.time(), 0, next(numbers))

        self._follow(file, note)

    def _start_worker(self, kind, route):
        name = f"{kind} worker {route}"
        stream = self._route(FEED, route)
        group = WorkerGroup(kind, stream, self._folder(name), f"{kind}-{route}", self.site.own_address)
        self.enter_context(group).wrap = self.site.among_clients
        cost = {} if kind == "consume" else {"call_ms": CALL_MS}
        process = group.start(lease_seconds=None, **cost, **DEFAULT_BATCHES.get(kind, {}))
        self._follow_handler(self._add(name, process, rewind_seconds=REWIND_SECONDS), group.output)

    def _follow_handler(self, timeline, file):
        def note(line):
            number = int(NUMBER.search(line[:200])[1])
            if line.startswith(b"checkpoint "):
                timeline.checkpoints[number % SHARDS] = number
            else:
                timeline.note(time.time(), number % SHARDS, number)

        self._follow(file, note)

    def _start_tail(self, route):
        name = f"tail {route}"
        stream = self._route(FEED, route)
        file = self._folder(name) / "records"
        operator = self.enter_context(self.site.operator(self.site.numbers))
        with file.open("wb") as output, file.with_name("log").open("wb") as log:
            command = self.site.among_clients(binary(), "tail", FEED, "--from=start")
            operator.started.append(subprocess.Popen(command, env=stream.environment(), stdout=output, stderr=log))
        self._follow_handler(self._add(name, operator.started[0]), file)

    def _start_mirror(self, route):
        name = f"mirror {route}"
        source = self._route(FEED, route)
        source.api = source.endpoints
        target = self._route(f"copy-{route}", route)
        self.site.operator(self.site.numbers).output("stream", "create", target.name, "--shards", SHARDS)
        program = self.enter_context(ProducerProgram("mirror", target, self._folder(name)))
        self._add(name, program.start(source, wrap=self.site.among_clients).process)
        self._observe(target.name, lambda _line: name)

    def _start_aws_clients(self):
        """An application's own resend, and every retry of KPL, can repeat a record and change the order."""
        endpoint = self.site.endpoints(TCP_PROXY)
        producers = {
            "boto3 producer": [sys.executable, BOTO3_CLIENT, "produce", PUTS, 0],
            "kpl producer": java(KPL.folder(), "ReportingProducer", endpoint, PUTS),
        }
        for name, command in producers.items():
            route = self._route(PUTS, TCP_PROXY, name)
            process, output = self._start_application(name, route, command)
            self._add(name, process, rewind_seconds=float("inf"), is_ordered=False)
            self._follow_results(name, output)
            self.writers.append(lambda count, route=route, pipe=process.stdin: _write(pipe, route.next_lines(count)))

        workers = {"boto3 poller": [sys.executable, BOTO3_CLIENT, "poll", FEED, CALL_MS]}
        for name in ("kcl fan-out", "kcl polling"):
            options = [*self._java_trust(), "-DproductionLeases=true", "-DprintCheckpoints=true"]
            options.append(f"-Dpolling={name == 'kcl polling'}")
            arguments = [FEED, name.replace(" ", "-"), "worker", CALL_MS, 0]
            workers[name] = java(KCL.folder(), *options, "CostlyConsumer", *arguments)
        for name, command in workers.items():
            process, output = self._start_application(name, self._route(FEED, TCP_PROXY), command)
            # KCL continues after a failed checkpoint, so only those that it has stored limit its repeats.
            rewind_seconds = None if name == "boto3 poller" else float("inf")
            self._follow_handler(self._add(name, process, rewind_seconds=rewind_seconds), output)

    def _start_application(self, name, route, command):
        application = self.enter_context(Application("client", route.endpoints, self._folder(name)))
        return application.start(self.site.among_clients(*command), **route.variables), application.output

    def _java_trust(self):
        store = self.site.folder / "trust.p12"
        if not store.exists():
            files = ["-file", self.site.authority.certificate, "-keystore", store, "-storepass", "password"]
            subprocess.run(["keytool", "-importcert", "-noprompt", *files], check=True, capture_output=True)
        return [f"-Djavax.net.ssl.trustStore={store}", "-Djavax.net.ssl.trustStorePassword=password"]

    def _follow(self, file, note):
        self.followed.append((self.enter_context(file.open("rb")), note))

    def _keep_writing(self, write):
        # `problems` reports a producer that has exited.
        with suppress(BrokenPipeError):
            for tick in itertools.count():
                if self.is_over.wait(self.began + tick * TICK_SECONDS - time.time()):
                    return
                write(SHARDS)

    def _keep_following(self):
        while not self.is_over.wait(0.1):
            for file, note in self.followed:
                while (line := file.readline()).endswith(b"\n"):
                    with self.lock:
                        note(line[:-1])
                file.seek(-len(line), os.SEEK_CUR)

    def behind(self, until):
        """The clients that lack a record which was due by then."""
        with self.lock:
            return [name for name, timeline in self.timelines.items() if not timeline.has_all(until)]

    def pauses(self, since):
        with self.lock:
            return {name: timeline.pause(since, time.time()) for name, timeline in self.timelines.items()}

    def take_repeats(self):
        with self.lock:
            repeats = {name: timeline.repeats for name, timeline in self.timelines.items() if timeline.repeats}
            for timeline in self.timelines.values():
                timeline.repeats = 0
        return repeats

    def take_problems(self):
        """The first problem of each client since the last call. An exit is reported once."""
        problems = []
        with self.lock:
            for name, timeline in self.timelines.items():
                if timeline.problems:
                    problems.append(f"{name} has {len(timeline.problems)} problems: {timeline.problems[0]}")
                    timeline.problems.clear()
        for name, process in list(self.processes.items()):
            if process.poll() is not None:
                problems.append(f"{name} has exited with {self.processes.pop(name).returncode}")
        return problems


def _write(pipe, lines):
    pipe.write("".join(f"{line.decode()}\n" for line in lines))
    pipe.flush()
