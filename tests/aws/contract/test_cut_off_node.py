"""Producers leave a node that has lost its peers, while it stays cut off."""

import time
from concurrent.futures import ThreadPoolExecutor

import clients
import places
import pytest
from balancer import Balancer
from cluster import page, wait_until
from driver_programs import LIBRARIES
from numbered_stream import NumberedStream, check_once_in_order
from producer_program import PRODUCERS, ProducerProgram

MOVE_SECONDS = 30


@pytest.fixture
def three_places(tmp_path):
    with places.places(tmp_path / "places", 3, {places.PROXY}) as (all_places, lacking):
        if lacking:
            pytest.skip(f"these faults cannot be injected here: {lacking}")
        yield all_places


@pytest.fixture
def nodes(three_places, make_cluster):
    yield make_cluster().start_at(three_places, "unused:1", "--no-limits").running()
    three_places[0].proxy.heal()


def _cut_off(alone, others):
    for other in others:
        alone.place.proxy.tell("cut", alone.place.name, other.place.name)
        alone.place.proxy.tell("cut", other.place.name, alone.place.name)


def _write_until_stored(producers):
    def waiting():
        return [one.kind for one in producers if len(one.stream.stored()) < len(one.stream.lines)]

    began = time.monotonic()
    for producer in producers:
        producer.write(100)
    wait_until(lambda: not waiting(), lambda: f"the records of {waiting()}", MOVE_SECONDS)
    print(f"all have moved after {time.monotonic() - began:.0f} s")


@pytest.mark.slow
def every_producer_continues_on_another_node_and_stores_each_record_once(nodes, cleanup, tmp_path_factory):
    """The producers share one cut."""
    *others, alone = nodes

    def start(kind):
        stream = NumberedStream([others[0].api], shards=2)
        stream.endpoints = ",".join(node.api for node in (alone, *others))
        source = NumberedStream([others[0].api], shards=2) if kind == "mirror" else None
        return cleanup.enter_context(ProducerProgram(kind, stream, tmp_path_factory.mktemp(kind))).start(source)

    running = [start(kind) for kind in PRODUCERS]
    # They connect at their first record, when the node has long known that it is alone.
    late = [start(kind) for kind in LIBRARIES]
    for producer in running:
        producer.write(10)
        producer.wait_until_stored()

    _cut_off(alone, others)
    _write_until_stored(running)
    wait_until(lambda: page(alone.api, "/health/ready") is None, "the node to turn unready")
    _write_until_stored(late)
    for producer in running + late:
        producer.write(10)
        producer.finish()


@pytest.mark.slow
def an_sdk_behind_a_tcp_balancer_continues_on_another_node(nodes):
    *others, alone = nodes
    stream = NumberedStream([others[0].api])
    with Balancer([alone.api, others[0].api]) as balancer, ThreadPoolExecutor(1) as pool:
        sdk = clients.kinesis(balancer.endpoint, attempts=10)

        def put():
            [line] = stream.next_lines(1)
            sdk.put_record(StreamName=stream.name, PartitionKey="key", Data=line)

        try:
            put()
            _cut_off(alone, others)
            pool.submit(put).result(MOVE_SECONDS)
        finally:
            sdk.close()
    check_once_in_order(list(stream.stored().values()), stream.lines)
