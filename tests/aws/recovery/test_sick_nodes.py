"""Nodes that run, but are cut off, lack one path or have a slow disk. Run with -s to see the measured times."""

import http.client
import json
import os
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing, contextmanager, suppress

import clients
import operators
import places
import pytest
import reading
from cluster import page, wait_until

STREAM = "orders"
RECORDS = [{"PartitionKey": str(key), "Data": os.urandom(2000)} for key in range(200)]


@pytest.fixture
def three_places(tmp_path):
    with places.places(tmp_path / "places", 3, {places.SYNCS, places.PROXY}) as (all_places, lacking):
        if lacking:
            pytest.skip(f"these faults cannot be injected here: {lacking}")
        yield all_places


@pytest.fixture
def cluster(three_places, make_cluster):
    cluster = make_cluster().start_at(three_places, f"{STREAM}:12", "--no-limits")
    _wait_healthy(cluster)
    wait_until(lambda: {leads for _, leads in cluster.balance().values()} == {2}, "balanced leaders")
    return cluster


def _health(member):
    done = operators.ask(member.api, "health")
    health = json.loads(done.stdout)
    assert done.returncode == (1 if health["problems"] else 0)
    return health


def _wait_healthy(cluster):
    for member in cluster.running():
        operators.told(member.api, "health", "--wait", "--timeout=100")
    cluster.wait_settled()


def _wait_reported(members, field, text):
    for member in members:
        wait_until(lambda m=member: any(text in line for line in _health(m)[field]), lambda m=member: _health(m))


def _cut(one, other):
    one.place.proxy.tell("cut", one.place.name, other.place.name)
    one.place.proxy.tell("cut", other.place.name, one.place.name)


def _put(member, stream=STREAM):
    assert clients.kinesis(member.api).put_records(StreamName=stream, Records=RECORDS)["FailedRecordCount"] == 0


@contextmanager
def _puts(member):
    """Keeps every node's log busy. Yields the HTTP statuses so far."""
    done = threading.Event()
    statuses = []

    def write():
        with closing(clients.Kept(member.api)) as connection:
            while not done.wait(0.05):
                record = {"StreamName": STREAM, "Data": "", "PartitionKey": str(len(statuses))}
                statuses.append(connection.call("PutRecord", record).status)

    with ThreadPoolExecutor(1) as pool:
        writing = pool.submit(write)
        try:
            yield statuses
        finally:
            done.set()
        writing.result()


def a_node_that_is_cut_off_turns_unready_and_still_serves_operators(cluster):
    *others, alone = cluster.running()
    began = time.monotonic()
    for other in others:
        _cut(alone, other)
    wait_until(lambda: page(alone.api, "/health/ready") is None, "the node to turn unready")
    print(f"\nunready after {time.monotonic() - began:.1f} s")
    assert page(alone.api, "/health/live") and page(alone.api, "/metrics")
    wait_until(lambda: "this node is cut off" in str(alone.status()["reasons"]), "the reason")
    assert _health(alone)["problems"][0].startswith("node 3 is cut off")
    assert [node["down"] for node in operators.told(alone.api, "node", "ls")["nodes"]] == [True, True, False]
    for other in others:
        assert page(other.api, "/health/ready")
        _put(other)
    first, second = (_health(other)["problems"] for other in others)
    assert first == second and first[0].endswith("is down")
    alone.place.proxy.heal()
    _wait_healthy(cluster)


def two_nodes_without_a_path_serve_all_streams_and_return_to_it(cluster):
    leader = cluster.leader(0)
    relay, follower = (member for member in cluster.running() if member is not leader)
    began = time.monotonic()
    _cut(leader, follower)
    wait_until(lambda: {each.metric("anabranch_cluster_paths_broken") for each in cluster.running()} == {2}, "relays")
    print(f"\nall nodes report the relay after {time.monotonic() - began:.1f} s")
    # The follower learns of this stream only from the catalog's leader.
    client = clients.kinesis(follower.api)
    client.create_stream(StreamName="new", ShardCount=12)
    for member in cluster.running():
        assert page(member.api, "/health/ready")
        _put(member, "new")
    assert sum(map(len, reading.stream_to_tip(client, "new").values())) == 3 * len(RECORDS)
    broken = [
        f"the path from node {start} to node {end} is broken, so node {relay.id} relays it: "
        "check the network between them"
        for start, end in sorted([(leader.id, follower.id), (follower.id, leader.id)])
    ]
    assert [_health(member)["problems"] for member in cluster.running()] == [broken] * 3

    follower.stop()
    follower.start()
    cluster.wait_settled()
    with _puts(follower) as statuses:
        leader.place.proxy.heal()
        _wait_healthy(cluster)
    assert set(statuses) == {200}
    relay.kill()
    _put(follower)
    relay.start()


def a_slow_path_is_measured_and_reported_but_healthy(cluster):
    first, second, _ = cluster.running()
    second.place.proxy.tell("set", "2", "3", "delay=220")
    _wait_reported(cluster.running(), "slow", "the path from node 2 to node 3 is slow")
    assert _health(first)["healthy"]
    near, far = (second.metric(f'anabranch_peer_round_trip_seconds{{peer="{peer}"}}') for peer in (1, 3))
    assert 0 < near < far and far >= 0.22
    micros = [node["round_trip_micros"] for node in second.status()["nodes"]]
    assert micros[0] > 0 and micros[1] is None and micros[2] > 0
    second.place.proxy.heal()


def a_node_with_a_slow_disk_leads_nothing_until_it_recovers(cluster):
    slow = cluster.leader(0)
    with _puts(slow) as statuses:
        began = time.monotonic()
        slow.place.syncs.take(400)
        wait_until(lambda: slow.id not in cluster.leaders().values(), "the node to hand over all groups")
        print(f"\nit leads nothing after {time.monotonic() - began:.1f} s")
        _wait_reported(cluster.running(), "slow", f"the disk of node {slow.id} has been slow")
        assert _health(slow)["healthy"] and slow.metric("anabranch_disk_slow") == 1
        slow.place.syncs.heal()
        wait_until(lambda: slow.id in cluster.leaders().values(), "the node to lead again")
        assert slow.metric("anabranch_disk_slow") == 0
    assert set(statuses) == {200}


def health_names_a_group_that_commits_nothing(cluster):
    for member in cluster.running():
        member.place.syncs.take(25_000)
    with _puts(cluster.nodes[1]):
        try:
            _wait_reported(cluster.running(), "problems", "has entries but commits nothing")
            wait_until(lambda: cluster.nodes[1].metric("anabranch_cluster_groups_stalled"), "the gauge")
        finally:
            for member in cluster.running():
                member.place.syncs.heal()
    _wait_healthy(cluster)


def health_names_memory_that_stays_exhausted(cluster):
    full, other, _ = cluster.running()
    body = b" " * (2 << 20)
    headers = clients.signed_headers(full.api, body, clients.target("PutRecords")) | {"Content-Length": str(len(body))}
    with ExitStack() as uploads:

        def problems_after_another_unfinished_upload():
            connection = uploads.enter_context(closing(http.client.HTTPConnection(full.api.removeprefix("http://"))))
            with suppress(ConnectionError):
                connection.request("POST", "/", body[:-1], headers)
            return _health(other)["problems"]

        [problem] = wait_until(problems_after_another_unfinished_upload, "a problem")
        assert problem.startswith("the request memory of node 1 stays exhausted")
        assert _health(full)["problems"] == [problem]
    _wait_healthy(cluster)
