"""KCL 3 with fan-out and CBOR, its defaults, keeps up although its processor is slow."""

import contextlib
import itertools
import re
import threading
import time
from collections import defaultdict
from concurrent.futures import ThreadPoolExecutor

import clients
import pytest
import servers
import upgrading
from applications import KCL, WAIT_SECONDS_MAX, Application, java
from cluster import Cluster
from mirroring import Stream
from places import Place

pytestmark = [pytest.mark.alone]

RECORDS_PER_SECOND = 40
KEYS = 8
# The largest lag in seconds, by the milliseconds of a call.
LAGS_MAX = {0: 5, 50: 5, 200: 5, 1_000: 35}
SUBSCRIPTION_PROBLEM = re.compile(r".*(WARN|ERROR) software\.amazon\.kinesis\.(retrieval|lifecycle).*")


def _start_worker(application, name, call_ms=0, record_ms=0, options=()):
    arguments = ["orders", application.name, name, str(call_ms), str(record_ms)]
    return application.start(java(KCL.folder(), *options, "CostlyConsumer", *arguments))


def _handled(application):
    """The key, number, worker and time of each record, repeats included."""
    lines = map(str.split, application.output.read_text().split("\n")[:-1])
    return [(key, int(number), worker, int(millis) / 1_000) for key, number, worker, millis in lines]


def _problems(application):
    return [found[0] for found in SUBSCRIPTION_PROBLEM.finditer(application.log.read_text())]


class _Trickle(contextlib.AbstractContextManager):
    """Puts single numbered records at a steady rate. `sent` has their times."""

    def __init__(self, api):
        self.kinesis = clients.kinesis(api, attempts=10)
        self.sent = []
        self.is_over = threading.Event()
        self.putting = ThreadPoolExecutor(1).submit(self._put)

    def __exit__(self, *_):
        self.is_over.set()
        self.putting.result()

    def _put(self):
        began = time.time()
        for number in itertools.count():
            if self.is_over.wait(began + number / RECORDS_PER_SECOND - time.time()):
                return
            sent_at = time.time()
            self.kinesis.put_record(StreamName="orders", PartitionKey=str(number % KEYS), Data=f"{number} ".ljust(200))
            self.sent.append(sent_at)

    def wait_until_handled(self, applications, end):
        expected = set(range(end))
        for application in applications:
            application.wait_for(
                lambda own=application: expected <= {number for _, number, *_ in _handled(own)}, f"{end} records"
            )

    def check_lags(self, applications, seconds):
        """Checks the records of the next `seconds`."""
        first = len(self.sent)
        end = first + seconds * RECORDS_PER_SECOND
        self.wait_until_handled(applications.values(), end)
        for call_ms, application in applications.items():
            lags = sorted(at - self.sent[number] for _, number, _, at in _handled(application) if first <= number < end)
            print(f"{call_ms} ms a call: lag p50 {lags[len(lags) // 2]:.2f} s, at most {lags[-1]:.2f} s")
            assert lags[-1] < LAGS_MAX[call_ms], f"with {call_ms} ms a call"


def a_processor_with_a_cost_for_each_call_keeps_up_through_a_reshard_and_a_handover(start_node, tmp_path):
    KCL.build()
    node = start_node()
    stream = Stream(node.api).create(1)
    with contextlib.ExitStack() as stack:
        applications = {ms: stack.enter_context(Application(f"cost-{ms}", node.api, tmp_path)) for ms in LAGS_MAX}
        first_workers = {ms: _start_worker(application, "first", ms) for ms, application in applications.items()}
        trickle = stack.enter_context(_Trickle(node.api))
        trickle.wait_until_handled(applications.values(), 1)
        trickle.wait_until_handled(applications.values(), len(trickle.sent))
        trickle.check_lags(applications, 70)
        assert [problem for application in applications.values() for problem in _problems(application)] == []

        stream.split(0)
        trickle.wait_until_handled(applications.values(), len(trickle.sent) + 10 * KEYS)
        for ms, application in applications.items():
            _start_worker(application, "second", ms)
            application.processes.remove(first_workers[ms])
            first_workers[ms].stdin.close()
        assert [worker.wait(WAIT_SECONDS_MAX) for worker in first_workers.values()] == [0] * len(LAGS_MAX)
        trickle.wait_until_handled(applications.values(), len(trickle.sent) + 10 * KEYS)
        trickle.check_lags(applications, 45)

        for application in applications.values():
            numbers = defaultdict(list)
            for key, number, *_ in _handled(application):
                numbers[int(key)].append(number)
            for key, own in numbers.items():
                assert own == list(range(key, own[-1] + 1, KEYS)), f"{application.name} has each record once, in order"
            assert _handled(application)[-1][2] == "second"


def an_application_catches_up_on_128_shards_within_the_memory_of_the_charts_pod(tmp_path):
    shards, rounds = 128, 200
    KCL.build()
    cluster = Cluster(tmp_path / "cluster")
    members = upgrading.configure(cluster, 3)
    for member in members:
        member.place = Place("pod", member.data, environment={"ANABRANCH_SERVER_MEMORY_BUDGET_BYTES": "384MiB"})
    with contextlib.ExitStack() as stack:
        stack.callback(cluster.end)
        servers.start(cluster, members)
        cluster.wait_settled()
        stream = Stream(members[0].api).create(shards)
        starts = [shard["HashKeyRange"]["StartingHashKey"] for shard in stream.shards()]
        for number in range(rounds):
            data = f"{number} ".ljust(12_500, "x")
            records = [{"PartitionKey": start, "ExplicitHashKey": start, "Data": data} for start in starts]
            assert stream.call("put_records", Records=records)["FailedRecordCount"] == 0

        application = stack.enter_context(Application("backlog", members[0].api, tmp_path))
        _start_worker(application, "only", record_ms=100, options=["-Xmx2g"])
        backlog = set(itertools.product(starts, range(rounds)))
        application.wait_for(lambda: {record[:2] for record in _handled(application)} == backlog, "the whole backlog")

        assert _problems(application) == []
        assert members[0].metric("anabranch_memory_claimed_back_total") == 0
