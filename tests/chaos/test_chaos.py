"""Real processes in chaos: whatever is done to three nodes, clients see what they were promised (I1 to I5, I12).

Nodes are killed with -9, one, two or all at once, and again and again; stopped in their tracks; restarted one after
the other. Disks lose their power, fill up, fail, get slow, are lost for good. What nodes say to each other is cut,
stalled, reset, late. Shards are split and merged all the while, records are encrypted or not, and are to be kept for
one time or another. `tests/checker` judges what clients saw. Beside that, streams are created, split and deleted by
two clients at once. `chaos.py` says how a run is set.
"""

import functools
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import availability
import chaos
import clients
import cluster as clusters
import figures
import history as histories
import leftovers
import operators
import owner as owners
import slow_network
import splitter as splitters
import subscriber
from chaos import SECONDS, SEED
from follower import Follower
from probe import Probe
from racers import Racers

STREAM, SHARDS = "chaos", 6
WRITERS, RECORDS_MAX, KEYS, RECORD_BYTES_MAX = 4, 50, 4, 1_000
FOLLOWERS = 2
# As many as shards are open at the most, evenly apart.
PROBES = SHARDS + 2
PROBE_EVERY_SECONDS = 0.25
CLOCK_EVERY_SECONDS = 0.1
# A stream of so many shards, and parents that still have an end to be read.
THREADS_PER_FOLLOWER = 3 * (SHARDS + 2)
RESHARD_EVERY_SECONDS = 5
CHANGE_EVERY_SECONDS = 7
RACE_EVERY_SECONDS = 0.5
# In so long one is carried out, whatever else happens.
RESHARDS_WITHIN_SECONDS = 120
# How long the calm cluster may take to take a record of every writer again.
SERVES_SECONDS_MAX = 60
# The part of the windows without a stored record, of those in which one node alone was harmed.
UNSERVED_MAX = 0.2
# So many shards are read at once in the end.
FINAL_READERS = 8
# The part of what nodes say of which the proxy may not know whose it is: of processes that were killed as they dialled.
STRANGE_MAX = 0.02


def _until(stop, act):
    while not stop.is_set():
        act()


def _write_and_read_in_chaos(readers, writers, paced, harm, duration):
    """Lets clients write and read while harm is done, and calls each of `paced`, (seconds, what), that often; when
    that began and ended, and who followed the stream."""
    stop = threading.Event()
    with ThreadPoolExecutor(len(writers) + len(readers) * THREADS_PER_FOLLOWER + len(paced)) as pool:
        acts = [functools.partial(writer.write, RECORDS_MAX, KEYS, RECORD_BYTES_MAX) for writer in writers]
        running = [pool.submit(_until, stop, act) for act in acts]
        running += [pool.submit(_every, seconds, stop, act) for seconds, act in paced]
        followers = [Follower(reader, stop, pool, running) for reader in readers]
        for follower in followers:
            follower.follow(range(SHARDS))
        began, ended = harm.run(duration, running, stop)
    return began, ended, followers


def _every(seconds, stop, act):
    while not stop.wait(seconds):
        act()


def _summary(cluster):
    client = clients.kinesis(cluster.apis()[0], attempts=10)
    return client.describe_stream_summary(StreamName=STREAM)["StreamDescriptionSummary"]


def _consumer(cluster):
    """A consumer of the stream."""
    client, stream = clients.kinesis(cluster.apis()[0], attempts=10), _summary(cluster)["StreamARN"]
    return client.register_stream_consumer(StreamARN=stream, ConsumerName="chaos")["Consumer"]["ConsumerARN"]


def _each_leading(cluster):
    """Lets each node lead all groups in turn, so that what is read meanwhile is what its own replicas have."""
    members = cluster.running()
    for nth, member in enumerate(members):
        others = [str(other.id) for other in members if other is not member]
        for other in others:
            operators.told(member.api, "node", "drain", other)

        def leads():
            leaders = cluster.leaders()
            return {leaders.get(group) for group in cluster.data_groups()} == {member.id}

        clusters.wait_until(leads, lambda: f"node {member.id} to lead all groups: {cluster.leaders()}")
        yield nth
        for other in others:
            operators.told(member.api, "node", "undrain", other)


def _probing(history, cluster, harm):
    """What tells the checker of progress, and how often."""

    def tell_time():
        history.tell(event="clock", now_ms=int(time.monotonic() * 1000), majority_is_well=harm.majority_is_well())

    probes = [Probe(history, cluster, STREAM, WRITERS + nth, SEED, (nth + 0.5) / PROBES) for nth in range(PROBES)]
    return [(CLOCK_EVERY_SECONDS, tell_time), *((PROBE_EVERY_SECONDS, probe.step) for probe in probes)]


def _check_nothing_is_left(cluster):
    def stray():
        groups = [0, *cluster.data_groups()]
        return {member.id: leftovers.stray_states(member.data, groups) for member in cluster.running()}

    clusters.wait_until(lambda: not any(stray().values()), lambda: f"one state of each group on each node: {stray()}")
    lines = leftovers.secrets_in(Path(cluster.log.name), cluster.key_file)
    assert not lines, f"lines {lines} of {cluster.log.name} have a master key or data of a record"


def clients_see_what_they_were_promised_in_chaos(start_at_places, tmp_path):
    _run(start_at_places, tmp_path, SECONDS, splits_groups=False)


def clients_see_the_same_while_groups_split(start_at_places, tmp_path):
    _run(start_at_places, tmp_path, chaos.SECONDS_WITH_SPLITS, splits_groups=True)


def _run(start_at_places, tmp_path, seconds, splits_groups):
    # A group with one shard cannot be split, so all shards start in one.
    layout = {"groups": 1} if splits_groups else {}
    cluster, lacking = start_at_places(f"{STREAM}:{SHARDS}", "--no-limits", **layout)
    print(f"\nchaos for {seconds:.0f} s, seed {SEED}", flush=True)
    groups = cluster.shard_groups(STREAM)
    groups = {int(shard.split("-")[1]): group for shard, group in groups.items()}
    history = histories.History(tmp_path / "history.jsonl")
    writers = [histories.Writer(history, cluster, STREAM, nth, SEED) for nth in range(WRITERS)]
    network = slow_network.SlowNetwork(cluster, SEED) if slow_network.IS_ENABLED else None
    kinds = [kind for kind in chaos.KINDS if not (network and kind.name in slow_network.REPLACED_FAULTS)]
    harm = chaos.Chaos(cluster, sorted(set(groups.values())), lacking, kinds)
    resharder = histories.Resharder(history, cluster, STREAM, SHARDS - 2, SHARDS + 2, SEED)
    owner, consumer = owners.Owner(cluster, STREAM, SEED, seconds), _consumer(cluster)
    racers = Racers(history, cluster, SEED)
    splitter = splitters.Splitter(cluster, STREAM, harm.events, SEED) if splits_groups else None

    def reads(shard, number):
        return histories.Reader(history, cluster, STREAM, number, shard, SEED)

    def listens(shard, number=FOLLOWERS):
        return subscriber.Subscriber(history, cluster, consumer, number, shard, SEED)

    readers = [functools.partial(reads, number=nth) for nth in range(FOLLOWERS)]
    paced = [(RESHARD_EVERY_SECONDS, resharder.step), (CHANGE_EVERY_SECONDS, owner.step), (RACE_EVERY_SECONDS, racers.step)]
    paced += _probing(history, cluster, harm)
    paced += [(slow_network.STEP_SECONDS, network.step)] if network else []
    paced += [(splitters.STEP_SECONDS, splitter.step)] if splitter else []
    began, ended, followers = _write_and_read_in_chaos([*readers, listens], writers, paced, harm, seconds)
    cluster.wait_settled()
    calm_since = time.monotonic()
    for writer in writers:
        writes = functools.partial(writer.write, RECORDS_MAX, KEYS, RECORD_BYTES_MAX)
        clusters.wait_until(writes, f"an acknowledgement for writer {writer.number}", SERVES_SECONDS_MAX)
    clusters.wait_until(lambda: _summary(cluster)["StreamStatus"] == "ACTIVE", f"{STREAM} to be ACTIVE", SERVES_SECONDS_MAX)
    owner.change_once_more(lambda: _summary(cluster), calm_since)
    racers.delete_all()
    # The cluster has recovered on the slow network. Reading everything three times there would take too long.
    network_rows = network.end() if network else []
    groups = {int(shard.split("-")[1]): group for shard, group in cluster.shard_groups(STREAM).items()}
    with ThreadPoolExecutor(FINAL_READERS) as pool:
        for follower in followers:
            follower.arrive(set(groups), pool)
        history.tell(event="final")
        for nth in _each_leading(cluster):
            readers = [(reads if (shard + nth) % 2 else listens)(shard, FOLLOWERS + 1 + nth) for shard in groups]
            list(pool.map(lambda reader: reader.to_tip(), readers))
    history.close()
    judged = history.judged()
    rows = harm.rows() + network_rows
    rows += [("reshards", resharder.begun), ("shards in the end", len(groups)), ("settings changed", owner.made)]
    served = availability.Availability(history.stored_calls, harm.spans, began, ended)
    rows += served.rows()
    rows += availability.after_killed_leaders(history.stored_calls, harm.spans, groups)
    least, carried, strange = harm.events.proxy.carried() if harm.events.proxy else (None, None, None)
    rows += [("bytes through the proxy", carried), ("at least each way", least), ("of who had gone", strange)]
    rows += [(f"races to {operation} that were won", count) for operation, count in racers.won.items()]
    rows += [("judged", judged)]
    print(figures.table(rows), flush=True)
    _check_nothing_is_left(cluster)
    assert served.unserved_with_one_faulty() <= UNSERVED_MAX, "one node alone has kept the others from serving"
    if splitter:
        splitter.check(seconds)
    if seconds >= RESHARDS_WITHIN_SECONDS:
        assert resharder.begun and max(groups) >= SHARDS, "no shard was split or merged"
        assert all(racers.won.values()), f"not every kind of race was won: {racers.won}"
    if harm.events.proxy:
        assert least > 0 and strange < STRANGE_MAX * carried, "the proxy does not know who speaks"
