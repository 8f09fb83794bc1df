"""Workers and producers on three nodes: through a rolling restart, and behind the manual's proxies."""

import signal
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest
from driver_programs import each
from manual_proxies import PROXIES, manual_proxy
from producer_program import CORE_PRODUCERS, PRODUCERS
from worker_group import CORE_WORKERS, WORKERS

# The mirror uses the AWS API.
GRPC_PRODUCERS = [*CORE_PRODUCERS, "agent"]
IDLE_SECONDS = 2


def _restart_each(cluster, then):
    for member in cluster.running():
        member.stop()
        member.start()
        cluster.wait_settled()
        then()


@each(slow=WORKERS)
def a_rolling_restart_during_a_backlog_repeats_nothing(three_nodes, new_stream, workers_of):
    stream = new_stream(2, three_nodes.apis())
    stream.fill(16_000, size=500)
    group = workers_of(stream)
    group.start(delay_ms=50)
    group.wait_for_more(20)
    _restart_each(three_nodes, then=lambda: group.wait_for_more(50))
    group.finish_quickly()


@each(slow=PRODUCERS)
def a_rolling_restart_stores_each_record_once(three_nodes, new_stream, producer_of):
    producer = producer_of(new_stream(2, three_nodes.apis()))
    producer.write(10)
    producer.wait_until_stored()
    done = threading.Event()

    def trickle():
        while not done.wait(0.05):
            producer.write(10)

    with ThreadPoolExecutor(1) as pool:
        writing = pool.submit(trickle)
        try:
            _restart_each(three_nodes, then=producer.wait_until_stored)
        finally:
            done.set()
    writing.result()
    producer.finish()


@pytest.fixture(params=PROXIES)
def proxied_stream(request, three_nodes, new_stream, cleanup, tmp_path):
    def create(**settings):
        stream = new_stream(4, three_nodes.apis())
        stream.endpoints = cleanup.enter_context(manual_proxy(request.param, three_nodes.apis(), tmp_path, **settings))
        return stream

    return create


@each(slow=WORKERS)
def checkpoints_do_not_wait_behind_a_backlog_in_a_proxy(proxied_stream, workers_of):
    stream = proxied_stream()
    stream.fill(6000, size=2500)
    group = workers_of(stream)
    group.start(delay_ms=2)
    group.finish()


@each(slow=GRPC_PRODUCERS)
def a_proxy_passes_a_produce_call_of_many_megabytes(proxied_stream, producer_of):
    producer = producer_of(proxied_stream())
    producer.write(400, size=10_000)
    producer.finish()


@each(slow=WORKERS)
def a_worker_continues_after_a_proxy_has_ended_its_idle_call(proxied_stream, workers_of):
    stream = proxied_stream(idle_timeout=f"{IDLE_SECONDS}s")
    stream.fill(50)
    group = workers_of(stream)
    group.start(lease_seconds=30)
    group.wait_for_all()

    first = group.describe().shards[0].epoch
    group.wait_for(lambda: group.describe().shards[0].epoch > first, "a new lease")
    stream.fill(50)
    group.finish()


@each(slow=GRPC_PRODUCERS)
def a_producer_continues_after_a_proxy_has_ended_its_idle_call(three_nodes, proxied_stream, producer_of):
    producer = producer_of(proxied_stream(idle_timeout=f"{IDLE_SECONDS}s"))
    producer.write(50)
    producer.wait_until_stored()
    nodes = three_nodes.running()
    producer.wait_for(lambda: not any(node.metric("anabranch_grpc_calls_open") for node in nodes), "the call's end")
    producer.write(50)
    producer.finish()


@each(slow=GRPC_PRODUCERS)
def a_producer_leaves_a_frozen_node_behind_nginx(three_nodes, new_stream, producer_of, cleanup, tmp_path):
    stream = new_stream(4, three_nodes.apis())
    stream.endpoints = cleanup.enter_context(manual_proxy("nginx", three_nodes.apis(), tmp_path))
    producer = producer_of(stream)
    producer.write(50)
    producer.wait_until_stored()

    def serving():
        nodes = [node for node in three_nodes.running() if node.metric("anabranch_grpc_calls_open")]
        return len(nodes) == 1 and nodes[0]

    frozen = producer.wait_for(serving, "the node of the Produce call")
    frozen.signal(signal.SIGSTOP)
    try:
        producer.write(50)
        producer.wait_until_stored()
    finally:
        frozen.signal(signal.SIGCONT)
    three_nodes.wait_settled()
    producer.finish()


@each(slow=CORE_WORKERS)
def a_worker_leaves_a_frozen_node_although_the_proxy_sends_its_checks_to_another(
    three_nodes, new_stream, workers_of, cleanup, tmp_path
):
    leader = three_nodes.leader(three_nodes.coordination)
    frozen, other = (member for member in three_nodes.running() if member is not leader)
    stream = new_stream(1, [leader.api])
    other_calls = f"if ($uri !~ /Consume$) {{ grpc_pass {other.api.replace('http', 'grpc')}; }}"
    changes = {"location / {": f"location / {{ {other_calls}"}
    proxy = manual_proxy("nginx", [frozen.api, other.api, leader.api], tmp_path, changes=changes)
    stream.endpoints = cleanup.enter_context(proxy)
    stream.fill(50)
    group = workers_of(stream)
    group.start()
    group.wait_for_all()
    [epoch] = group.epochs()

    frozen.signal(signal.SIGSTOP)
    try:
        group.wait_for(lambda: any(later > epoch for later in group.epochs()), "the next join", seconds=30)
    finally:
        frozen.signal(signal.SIGCONT)
    three_nodes.wait_settled()
    stream.fill(50)
    group.finish()
