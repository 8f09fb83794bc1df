"""I16: every client keeps moving while one fault lasts.

PROGRESS_SEED selects the number of nodes, the order of the faults, their victims and variants, and the clients'
routes. Run it with `-s` to see the pauses, and select faults with `-k`.
"""

import os
import random
import re
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager

import history
import pytest
from cluster import wait_until
from lasting_faults import FAULTS, steer_clients
from named_cluster import NamedCluster
from running_clients import RunningClients
from timelines import SHARDS

pytestmark = [pytest.mark.alone]

SEED = int(os.environ.get("PROGRESS_SEED", "1"))
PAUSE_SECONDS_MAX = 30
# A fault lasts this long, and then until every client has the records of that time.
FAULT_SECONDS = 35
OUTAGE_SECONDS = 50
# With its default timings, a new KCL application needs over a minute for its first record.
START_SECONDS_MAX = 300
CHECKED = "checked"


@contextmanager
def _checked_history(site):
    """One more writer, whose history the checker judges after a read of every shard."""
    site.operator(site.numbers).output("stream", "create", CHECKED, "--shards", SHARDS)
    told = history.History(site.folder / "history.jsonl")
    writer = history.Writer(told, site.cluster, CHECKED, 0, SEED)
    is_over = threading.Event()

    def write():
        while not is_over.wait(0.2):
            writer.write(records_max=5, keys=20, record_bytes_max=2_000)

    with ThreadPoolExecutor(1) as pool:
        writing = pool.submit(write)
        try:
            yield
        finally:
            is_over.set()
        writing.result()

    for shard in range(SHARDS):
        history.Reader(told, site.cluster, CHECKED, shard + 1, shard, SEED).to_tip()
    told.close()
    print(told.judged())


@pytest.fixture(scope="module")
def site(tmp_path_factory):
    with NamedCluster(tmp_path_factory.mktemp("progress"), 3 if SEED % 2 else 5) as site:
        with _checked_history(site):
            yield site
        wait_until(lambda: site.health(site.numbers)[0] == 0, "a healthy cluster")
        site.operator(site.numbers).output("group", "verify")


@pytest.fixture(scope="module")
def running(site):
    with RunningClients(site, random.Random(SEED)) as running:
        running.start()

        def is_up():
            assert not running.take_problems()
            return not running.behind(time.time() - 5) and not running.behind(running.began)

        wait_until(is_up, lambda: f"the first records of {running.behind(time.time() - 5)}", START_SECONDS_MAX)
        yield running


def _catch_up(running, seconds):
    """Returns the clients that still lack a record of the time before the call."""
    began = time.time()
    while (behind := running.behind(began)) and time.time() < began + seconds:
        time.sleep(0.2)
    return behind


def _check_health(site, victim, expected):
    exit_code, report = site.health([node for node in site.numbers if node != victim])
    print(f"health exits with {exit_code}:\n{report}")
    pattern = expected.report.replace("VICTIM", str(site.members[victim].id))
    is_right = expected.exit_code in (exit_code, None) and re.search(pattern, report)
    return [] if is_right else [f"health should give {expected}, but exits with {exit_code}: {report}"]


def _summary(pauses):
    worst = sorted(pauses, key=pauses.get, reverse=True)
    return "\n".join(f"  {pauses[name]:5.1f} s  {name}" for name in worst if pauses[name] >= 2 or name == worst[0])


@pytest.mark.parametrize("fault", random.Random(SEED).sample(list(FAULTS), len(FAULTS)))
def every_client_keeps_moving(fault, site, running):
    rng = random.Random(f"{SEED} {fault}")
    site.cluster.wait_settled()
    # These leaders matter to every client.
    leader = site.cluster.leader(rng.choice([0, site.cluster.coordination]))
    [victim] = [node for node, member in site.members.items() if member is leader]
    steer_clients(site, victim)
    problems = [f"{name} was behind before the fault" for name in _catch_up(running, 2 * PAUSE_SECONDS_MAX)]

    since = time.time()
    print(f"\n{time.strftime('%T', time.gmtime())} seed {SEED}: {fault}, at node {victim} of {len(site.numbers)}")
    with FAULTS[fault](site, victim, rng) as expected:
        time.sleep(FAULT_SECONDS)
        if fault != "lost_majority":
            problems += [f"{name} fell behind" for name in _catch_up(running, PAUSE_SECONDS_MAX)]
        problems += _check_health(site, victim, expected)
        if fault == "lost_majority":
            time.sleep(max(since + OUTAGE_SECONDS - time.time(), 0))
    if fault == "lost_majority":
        since = time.time()

    print(f"{time.strftime('%T', time.gmtime())} the fault has ended")
    wait_until(lambda: site.health(site.numbers)[0] == 0, lambda: f"a healthy cluster: {site.health(site.numbers)}")
    problems += [f"{name} has not caught up" for name in _catch_up(running, 4 * PAUSE_SECONDS_MAX)]
    problems += [f"node {member.id} has exited" for member in site.cluster.running() if member.has_ended()]
    pauses = running.pauses(since)
    print(f"{_summary(pauses)}\nrepeats: {running.take_repeats()}")
    problems += [f"{name} paused for {pause:.0f} s" for name, pause in pauses.items() if pause > PAUSE_SECONDS_MAX]
    problems += running.take_problems()
    assert not problems, "\n".join(problems)
