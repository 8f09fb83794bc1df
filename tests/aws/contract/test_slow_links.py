"""Workers and producers on a link that is slow but healthy. They stay on their call, and each byte crosses once.

The kernel limits the link, because a proxy would add buffers of its own.
"""

import base64
import os
import subprocess
from collections.abc import Callable, Iterator
from contextlib import ExitStack
from pathlib import Path

import network
import pytest
from driver_programs import LIBRARIES, each
from network import CLIENTS, OWN_PLACE
from node import Node
from numbered_stream import NumberedStream
from producer_program import ProducerProgram
from worker_group import CORE_WORKERS, WorkerGroup

FAR_PLACE = 1
# The minimum rate, with the packets' headers.
SLOWEST_KBIT = 140
# Headers and retransmissions.
OVERHEAD_MAX = 1.2
LOADS = {
    "a record of 8 s": (1000, 1, 1, 1_000_000),
    "a record of twice the lease time": (1000, 1, 1, 2_500_000),
    "a record at the minimum rate": (SLOWEST_KBIT, 1, 1, 600_000),
    "small records": (1000, 8, 4000, 1000),
    "medium records": (2000, 4, 80, 100_000),
}


class NodeAt(Node):
    def __init__(self, address: str, folder: Path) -> None:
        super().__init__(folder, "--no-limits")
        self.address = address

    def command(self) -> list[str]:
        return [word.replace("127.0.0.1", self.address) for word in super().command()]


class RandomStream(NumberedStream):
    """Compression would shorten the transfer of the usual padding."""

    def next_lines(self, count: int, size: int = 100, keys: int | None = None) -> list[bytes]:
        starts = [line.removesuffix(b'"}') for line in super().next_lines(count, 0, keys)]
        lines = [(start + base64.b64encode(os.urandom(size)))[: size - 2] + b'"}' for start in starts]
        self.lines[-count:] = lines
        return lines


class SlowLink:
    """Leads from a node to the programs that `wrap` starts."""

    def __init__(self, site: network.Network, api: str) -> None:
        self.site = site
        self.api = api

    def new_stream(self, kbit: int, shards: int) -> RandomStream:
        for port in ("tests", f"{CLIENTS}-{FAR_PLACE}"):
            queue = f"tbf rate {kbit}kbit burst 16kb latency 200ms"
            subprocess.run(f"tc -netns {self.site.hub} qdisc add dev {port} root {queue}".split(), check=True)
        stream = RandomStream([self.api], shards)
        summary = stream.kinesis.describe_stream_summary(StreamName=stream.name)["StreamDescriptionSummary"]
        stream.kinesis.update_max_record_size(StreamARN=summary["StreamARN"], MaxRecordSizeInKiB=10_240)
        return stream

    def wrap(self, *words: object) -> list[object]:
        return [*self.site.command_at(FAR_PLACE), *words]

    def carried_bytes(self) -> int:
        """In the busier direction."""
        command = ["ip", "netns", "exec", self.site.hub, "cat"]
        files = [f"/sys/class/net/{port}/statistics/tx_bytes" for port in ("tests", f"{CLIENTS}-{FAR_PLACE}")]
        return max(map(int, subprocess.check_output([*command, *files]).split()))


@pytest.fixture
def link(tmp_path: Path) -> Iterator[SlowLink]:
    if lacking := network.lacking():
        pytest.skip(lacking)
    with network.Network(FAR_PLACE) as site:
        node = NodeAt(site.address(CLIENTS, OWN_PLACE), tmp_path / "node").start()
        try:
            yield SlowLink(site, node.api)
        finally:
            node.end()


@each(slow=CORE_WORKERS)
@pytest.mark.parametrize("load", LOADS)
def a_worker_gets_its_records_and_keeps_its_leases(
    link: SlowLink, workers_of: Callable[[NumberedStream], WorkerGroup], load: str
) -> None:
    kbit, shards, count, size = LOADS[load]
    stream = link.new_stream(kbit, shards)
    group = workers_of(stream)
    group.wrap = link.wrap
    group.start()
    epochs = group.wait_for_owners()

    stream.fill(count, size)
    group.wait_for_all()
    assert group.epochs() == epochs
    group.finish()
    assert group.log.read_text() == ""
    assert link.carried_bytes() < OVERHEAD_MAX * count * size


@each(slow=LIBRARIES)
@pytest.mark.parametrize("load", LOADS)
def a_producer_sends_each_record_once(link: SlowLink, cleanup: ExitStack, tmp_path: Path, kind: str, load: str) -> None:
    kbit, shards, count, size = LOADS[load]
    producer = ProducerProgram(kind, link.new_stream(kbit, shards), tmp_path)
    cleanup.enter_context(producer).start(wrap=link.wrap)

    producer.write(count, size=size)
    producer.finish()
    assert producer.log.read_text() == ""
    assert link.carried_bytes() < OVERHEAD_MAX * count * size
